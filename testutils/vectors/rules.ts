// Vectors for label rules. The expected labels are written by hand, from the specification.
import type { LabelRule } from '../../src/core/protocol/label-rules/rule.ts';

interface Options {
  readonly given?: readonly string[];
  readonly gatewayRange?: number;
}

type Case = [
  why: string,
  rules: LabelRule[],
  payload: string | Buffer | null,
  derived: string[],
  options?: Options,
];

const rule = (pointer: string, name = 'r'): LabelRule => ({ name, pointer, type: 'value' });
const ROOT = [rule('')];
const DATE: LabelRule[] = [{ name: 'r', pointer: '', type: 'date' }];
const UNPARSED = ['qed:unparsed'];
const UNINDEXED = ['qed:unindexed:r'];

const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth);
const nestedObjects = (depth: number) => `${'{"a":'.repeat(depth)}1${'}'.repeat(depth)}`;
const numbers = (length: number) => Array.from({ length }, (_, i) => i);
const array = (length: number) => JSON.stringify(numbers(length));
const labels = (length: number) => numbers(length).map((i) => `r:${i}`);
const days = (length: number) => numbers(length).map((i) => `2024-01-${10 + i}`);
const dates = (length: number) => JSON.stringify(days(length).map((day) => `${day}T00:00:00Z`));

const PARSING: Case[] = [
  ['no rules and no payload', [], null, []],
  ['no rules and plain text', [], 'text', []],
  ['no payload', ROOT, null, UNPARSED],
  ['an empty payload', ROOT, '', UNPARSED],
  ['two values', ROOT, '1 2', UNPARSED],
  ['a syntax error after the field', [rule('/a')], '{"a":1,}', UNPARSED],
  ['surrounding white space', ROOT, ' \t1\r\n', ['r:1']],
  ['a leading byte order mark', ROOT, '\ufeff1', UNPARSED],
  ['a byte order mark in a string', ROOT, '"\ufeffa"', ['r:\ufeffa']],
  ['64 containers', ROOT, nested(64), []],
  ['65 containers', ROOT, nested(65), UNPARSED],
  ...['c080', 'e09fbf', 'eda080', 'f08fbfbf', 'f4908080', 'e282'].map((bytes): Case => [
    `the invalid UTF-8 ${bytes}`,
    [rule('/a')],
    Buffer.from(`22${bytes}22`, 'hex'),
    UNPARSED,
  ]),
  ['64 objects', ROOT, nestedObjects(64), []],
  ['65 objects', ROOT, nestedObjects(65), UNPARSED],
  ['an invalid escape in a name', [rule('/a')], '{"\\x":1}', UNPARSED],
  ['an escape that is not hex', ROOT, '"\\u00g0"', UNPARSED],
  ['a comma in place of a colon', [rule('/a')], '{"a",1}', UNPARSED],
  ['an object closed as an array', [rule('/a')], '{"a":1]', UNPARSED],
  ['an array closed as an object', ROOT, '[1}', UNPARSED],
  ['a letter in place of a UTF-8 continuation byte', ROOT, Buffer.from('22c36122', 'hex'), UNPARSED],
];

const VALUES: Case[] = [
  ['a nested field', [rule('/user/id', 'user')], '{"user":{"id":"Alice"}}', ['user:Alice']],
  ['a missing field, null and an object', [rule('/a'), rule('/b'), rule('/c')], '{"b":null,"c":{"d":1}}', []],
  ['escapes in a pointer', [rule('/a~1b/~01')], '{"a/b":{"~1":1,"/":2}}', ['r:1']],
  ['repeated names', [rule('/a/b')], '{"a":{"b":1},"\\u0061":{"b":"","b":1}}', ['r:1', 'r:']],
  ['only canonical array indices', [rule('/01'), rule('/-'), rule('/0')], '["a","b"]', ['r:a']],
  ['* is a wildcard only in arrays', [rule('/*/*')], '[{"*":1,"a":2},[3]]', ['r:1', 'r:3']],
  ['source text, one level deep', ROOT, '[1.50,1e999,true,null,[2],{}]', ['r:1.50', 'r:1e999', 'r:true']],
  ['a lone surrogate', ROOT, '"\\ud800"', ['r:\ufffd']],
  ['a surrogate pair', ROOT, '"\\ud83d\\ude00"', ['r:\u{1f600}']],
  ['no normalization', ROOT, '["\u00e9","e\u0301"]', ['r:\u00e9', 'r:e\u0301']],
];

const DATES: Case[] = [
  ['an offset and a leap second', DATE, '"2024-03-01T00:30:60+01:00"', ['r:2024-02', 'r:2024-02-29']],
  ['a leap second stays in its day', DATE, '"2016-12-31T23:59:60Z"', ['r:2016-12', 'r:2016-12-31']],
  ['lower case, a fraction and year 0', DATE, '"0000-01-01t00:00:00.5z"', ['r:0000-01', 'r:0000-01-01']],
  ['a missing date', DATE, 'null', []],
  ['a day that does not exist', DATE, '"2023-02-29T00:00:00Z"', UNINDEXED],
  ['hour 24', DATE, '"2024-01-01T24:00:00Z"', UNINDEXED],
  ['no time zone', DATE, '"2024-01-01T00:00:00"', UNINDEXED],
  ['year 10000 in UTC', DATE, '"9999-12-31T23:30:00-01:00"', UNINDEXED],
  ['a number after a valid date', DATE, '["2024-01-01T00:00:00Z",1704067200]', UNINDEXED],
];

const LIMIT_AND_ORDER: Case[] = [
  ['16 labels, one of them given', ROOT, array(16), labels(16).slice(1), { given: ['r:0'] }],
  ['17 labels, one of them given', ROOT, array(17), UNINDEXED, { given: ['r:0'] }],
  ['17 values, 16 of them distinct', ROOT, JSON.stringify([...numbers(16), '0']), labels(16)],
  ['a month and 15 days', DATE, dates(15), ['2024-01', ...days(15)].map((date) => `r:${date}`)],
  ['a month and 16 days', DATE, dates(16), UNINDEXED],
  ['the limit applies per rule', [rule(''), rule('/3')], array(17), [...UNINDEXED, 'r:3']],
  [
    'rule order, then document order',
    [rule('/b'), rule('/a')],
    '{"a":[1,2],"b":[3,2]}',
    ['r:3', 'r:2', 'r:1'],
  ],
  ['the gateway label is last', ROOT, null, [...UNPARSED, 'gateway:0'], { gatewayRange: 0 }],
  ['a gateway without rules', [], '1', ['gateway:7'], { gatewayRange: 7 }],
];

export function makeRuleVectors() {
  return {
    about: 'the derived labels of an event, in order; `eventBase64` is null if the payload is not stored',
    cases: [...PARSING, ...VALUES, ...DATES, ...LIMIT_AND_ORDER].map(
      ([why, rules, payload, derived, options]) => ({
        why,
        rules,
        eventBase64: payload === null ? null : Buffer.from(payload).toString('base64'),
        given: options?.given ?? [],
        gatewayRange: options?.gatewayRange ?? null,
        derived,
      }),
    ),
  };
}
