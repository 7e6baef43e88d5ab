import assert from 'node:assert/strict';
import { findSuperlinear } from '../../../testutils/fixtures/growth.ts';
import { seededRandom, testSeed, type Random } from '../../../testutils/fixtures/random.ts';
import { seedCount } from '../../../testutils/fixtures/seeds.ts';
import { referenceLabels } from '../../../testutils/reference/label-rules.ts';
import { referenceTruth, referenceValues, type ReferenceEvent } from '../../../testutils/reference/search.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { runAtOnce } from '../../server/ingest/steps.ts';
import { truncateRecord } from '../../server/ingest/truncate.ts';
import { type LabelRule } from '../protocol/label-rules/rule.ts';
import { fieldsOf } from './display.ts';
import { evaluate, evaluateStrictly, matcher } from './evaluate.ts';
import { SearchedEvent } from './event.ts';
import { parseQuery } from './parse.ts';
import { plan } from './plan.ts';
import { fieldTerm } from './print.ts';
import { dateLabels, parseTime } from './time.ts';

const LOGGED = Date.parse('2026-06-01T00:00:00Z');
const DATE: LabelRule = { name: 'date', pointer: '/b', type: 'date' };
const RULES = [
  DATE,
  ...['/a', '/b', '/a/*/b', '/b/0'].map((pointer): LabelRule => ({ name: 'a', pointer, type: 'value' })),
];
const SCALARS =
  String.raw`"x" "X" "\u0078y" "x\/y" "É" "a:x:1" "x:1" "" "\ud800" 1 1.0 -2e1 "7" true null "2026-03-01T23:00:00-02:00" "x-y" "y\nx" "a=x" "b=xy;a=7" "a=x.y" "%78%2Fy" "%2578" "[\"y\\nx\"]" "\\u0078" "e\u0301" "{\"a\":\"x\"}" "张x" "2026-03-02T00:00:00" "A=1.0." "b='a=x';a:y" "msg='a=x';b=%78" "b=7;{\"a\":{\"b\":1},\"log\":\"a=y\"}" "a=x,y"`.split(
    ' ',
  );
const VALUES = [
  'x',
  'xy',
  'x/y',
  'é',
  'a',
  '',
  '\ufffd',
  '1',
  '1.0',
  'true',
  'null',
  '2026-03-02',
  'y',
  '张',
  'x,y',
];
const MARKERS = [
  '"qed:truncated":{"sha256":"00"}',
  '"qed:invalid":{"error":"e"},"qed:unparsed":[]',
  '"scope":{"qed:invalid":{"error":"e"}},"qed:unparsed":[]',
  '"scope":{"qed:invalid":{"error":"e"}}',
];
const FIELDS = ['a', 'a', 'b', '.a', 'a.b', 'a.b.a', 'date', '@a', 'message', 'log.a'];

function searched({ payload, labels, given, hasNames, rules, current }: ReferenceEvent): SearchedEvent {
  const link = { position: 0, previous: 0 };
  const none = new Uint8Array();
  const links = labels.map((label) => ({ position: 0, previous: 0, labelDigest: encodeUtf8(label) }));
  const decodedHeader = {
    salt: none,
    tenantId: none,
    stored: true,
    expiresAt: 0,
    writer: '',
    link,
    given: links.slice(0, given.length),
    derived: links.slice(given.length),
  };
  const data = { kind: 0, time: LOGGED, payload, labels: hasNames ? labels : undefined, decodedHeader };
  return new SearchedEvent(data, { rules, current, digestOf: encodeUtf8 });
}

function logged(payload: Uint8Array, rules: readonly LabelRule[] = [], current = rules): ReferenceEvent {
  return {
    payload,
    labels: rules.length > 0 ? referenceLabels(rules, payload) : [],
    given: [],
    hasNames: true,
    rules,
    current,
  };
}

const erased = (event: ReferenceEvent) => ({ ...event, payload: undefined, hasNames: false });

function randomJson(random: Random, depth: number): string {
  if (random.chance(depth / 3 + 0.02)) return random.pick(SCALARS);
  const items = Array.from({ length: random.below(5) }, () => randomJson(random, depth + 1));
  if (random.chance(0.3)) return `[${items.join(', ')}]`;
  const name = () =>
    random.chance(0.02)
      ? 'qed:invalid'
      : random.pick(['a', 'b', 'a.b', '\\u0061', '0', '@a', 'log', 'message']);
  const members = items.map((item) => `"${name()}": ${item}`);
  if (random.chance(0.1)) members.push(random.pick(MARKERS));
  return `{${members.join(',')}}`;
}

function randomEvent(random: Random): ReferenceEvent {
  const payload = encodeUtf8((random.chance(0.05) ? '\ufeff' : '') + randomJson(random, 0));
  if (random.chance(0.2))
    payload[random.below(payload.length)] = random.pick([0xff, ...encodeUtf8('\n,]}"\\')]);
  const rules = () => RULES.filter(() => random.chance(0.3));
  const event = logged(payload, rules(), random.chance(0.5) ? rules() : undefined);
  const given = ['a:x', 'b:1', '.a:x', 'b:x-y'].filter(() => random.chance(0.1));
  const labelled = { ...event, given, labels: [...given, ...event.labels] };
  return random.chance(0.15) ? erased(labelled) : { ...labelled, hasNames: random.chance(0.9) };
}

function randomQuery(random: Random): string {
  if (random.chance(0.25))
    return `(${randomQuery(random)}${random.pick([' ', ' OR ', ' -', ' OR NOT '])}${randomQuery(random)})`;
  const field = random.pick(FIELDS);
  const value = random.pick(VALUES);
  const test = random.pick([
    '*',
    'x*',
    '*Y',
    'x*x',
    '*/*',
    'x:1',
    '*:1',
    '>1',
    '>=1',
    '<1',
    '<=-20',
    '>2026-03-01',
    '<=2026-03-02T00:00:00Z',
  ]);
  return random.pick([
    `"${value}"`,
    random.pick(['x*', '*y', 'x*y']),
    `${field}:"${value}"`,
    fieldTerm(field, value),
    `${field}:${test}`,
    `label:${field}:x`,
  ]);
}

it('agrees with the reference on random events, rules and queries', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  const queries = Array.from({ length: 500 }, () => parseQuery(randomQuery(random)));
  for (let i = 0; i < seedCount(100); i++) {
    const event = randomEvent(random);
    const subject = searched(event);
    const sample = Array.from({ length: 20 }, () => random.pick(queries));
    const field = random.pick(FIELDS);
    expect({
      seed,
      truths: sample.map((query) => Number(evaluate(query, subject) ?? 0.5)),
      values: subject.values(field).toSorted(),
    }).toEqual({
      seed,
      truths: sample.map((query) => referenceTruth(query, event)),
      values: [...new Set(referenceValues(field, event))].sort(),
    });
  }
});

it('selects strictly only events that the search selects', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  const queries = Array.from({ length: 60 }, () =>
    parseQuery(`${random.pick(['', '-'])}${randomQuery(random)}`),
  );
  queries.push(parseQuery('x'));
  const outcomes = new Set<string>();
  for (let i = 0; i < 100; i++) {
    const event = searched(randomEvent(random));
    for (const query of queries)
      if (evaluate(query, event) === true) outcomes.add(evaluateStrictly(query, event) ? 'both' : 'search');
      else if (evaluateStrictly(query, event)) outcomes.add('erasure');
  }
  expect([seed, [...outcomes].sort()]).toEqual([seed, ['both', 'search']]);
});

it.each([
  ['103.207.39.16', 'from 103.207.39.16:22', 'strict'],
  ['103.207.39.16', 'from 103.207.39.165', 'none'],
  ['denied', 'AccessDenied', 'none'],
  ['"*denied"', 'AccessDenied', 'strict'],
  ['ann', 'jo.ann@ex.com', 'search'],
  ['-ann', 'jo.ann@ex.com', 'none'],
  ['name:ann', '{"name":"Mary Ann"}', 'search'],
  ['name:ann', '{"name":"Ann"}', 'strict'],
  ['name=ann', '{"name":"Ann"}', 'none'],
  ['name:ann', 'name="Ann Lee"', 'search'],
  ['name:ann', '{"name":"Bo","note":"name=ann"}', 'none'],
  ['user=test', 'user=test_1 ruser=test', 'none'],
  ['user:*adm*', 'user=bo role=admin', 'none'],
  ['status>=400', 'path=/ status=404 ms=3', 'strict'],
  ['status>=500 status<=500', 'failed with status=500.', 'strict'],
  ['load>0.4 load<=.5', 'load=.50', 'strict'],
  ['a>=0', 'a=. a=-. a=.e1', 'none'],
  ['a>1', 'a="b=x;a=7"', 'none'],
  ['s3:GetObject', '{"Action":["s3:GetObject"]}', 'none'],
  ['s3:GetObject', 'denied s3:GetObject', 'strict'],
  ['ms>1 ms=1.5', 'took ms=1.5.', 'strict'],
  ['NOT mfa=true NOT mfa:*', '{"userAgent":"curl/8 mfa=true"}', 'strict'],
  ['mfa:true', '{"request":{"body":"mfa=true"}}', 'none'],
  ['mfa:true', String.raw`agent="curl \" mfa=true" ua=curl%20mfa%3Dtrue`, 'none'],
  ['mfa:true', `agent='{"mfa":true}'`, 'none'],
  ['mfa:true', JSON.stringify({ log: 'app: {"agent":"curl mfa=true"}' }), 'none'],
  ['mfa=true', '{"mfa":false,"msg":"mfa=true"}', 'none'],
  ['mfa=true msg.mfa=true NOT .mfa=true', '{"msg":"login mfa=true"}', 'strict'],
  ['user.id=7 ms=3', JSON.stringify({ log: 'app: {"user":{"id":7},"msg":"ms=3"}' }), 'strict'],
  ['acct=root res=failed uid=0', `uid=0 msg='op=PAM acct="root" res=failed'`, 'strict'],
  ['user=root command="/bin/ls -l"', 'sudo: USER=root ; COMMAND=/bin/ls -l', 'strict'],
  ['error:"not authorized"', 'error: Not authorized to read', 'strict'],
  ['"Account Name"=bob', 'Subject: Account Name:\t\tbob', 'strict'],
  ['src=10.0.0.1 a=1', 'CEF:0|x|10|src=10.0.0.1 a=1|b=2', 'strict'],
  ['email=zoe@ex.com', 'GET /reset?email=zoe%40ex.com&x=1', 'strict'],
  ['@user.id=7', '{"user":{"id":7}}', 'strict'],
  ['@type=a', '{"@type":"b","type":"a"}', 'none'],
  ['list{}.name=a _exists_:list NOT _exists_:(b OR c)', '{"list":[{"name":"a"}]}', 'strict'],
  ['message:"failed password"', 'sshd: Failed password for root', 'search'],
  ['message:failed', '{"reason":"failed"}', 'none'],
  ['t:2022-01-01..2022-12-31 t<=2022-12-31 t>2022-12-30', '{"t":"2022-12-31T23:59:59Z"}', 'strict'],
  ['t>2022-12-31 OR t<2022-12-31 OR t:{2022-12-31 TO *]', '{"t":"2022-12-31 12:00:00"}', 'none'],
  ['t:[2001-09-09T01:46 TO "2001-09-09 03:46:40+02:00"]', '{"t":1000000000}', 'strict'],
  ['t>=2022-03-01 t<2022-03-02', 'due t=2022-03-01.', 'strict'],
  ['t:2025-12-10..2025-12-10', '{"t":"Dec 10 06:55:46"}', 'strict'],
  ['t<2022-03-01', '{"t":["soon",5]}', 'none'],
  ['error: failed', 'error: failed', 'strict'],
  ['pam_unix(sshd:auth) sshd[24200]', 'sshd[24200]: pam_unix(sshd:auth): check', 'strict'],
  ['/find?q=x', 'GET /find?q=x HTTP/1.1', 'strict'],
  ['zoe@ex.com', 'GET /reset?email=zoe%40ex.com', 'strict'],
  ['name:Zoë', String.raw`{"body":"{\"name\": \"Zo\\u00eb\"}"}`, 'strict'],
  ['Zo', String.raw`app: "Zo\u00eb"`, 'search'],
  [String.raw`CORP\rsmith ntdll.dll`, String.raw`CORP\rsmith System32\ntdll.dll`, 'strict'],
  ['zoe@ex.com', '/login?next=%2Fu%3Fe%3Dzoe%2540ex.com', 'strict'],
  ['zoe@ex.com', 'zoe%252540ex.com', 'none'],
  ['"Ann Lee" body:ann*', JSON.stringify({ body: ['ann', JSON.stringify(['Dear\nAnn Lee'])] }), 'strict'],
  ['/home/ann', JSON.stringify({ body: String.raw`["\/home\/ann"]` }), 'strict'],
  ['smith', JSON.stringify({ body: JSON.stringify([String.raw`CORP\rsmith`]) }), 'none'],
  ['smith', JSON.stringify([String.raw`"CORP\rsmith"`, String.raw`[CORP\rsmith]`]), 'none'],
  ['𝒳', '𝒳𝒳', 'none'],
  ['ip:10.0.0.0/9', '{"ip":"10.127.0.1:22"}', 'strict'],
  ['ip:10.0.0.0/9', '{"ip":["10.128.0.1","110.0.0.1","10.0.0.1.5"]}', 'none'],
  ['10.0.0.0/8', 'from ::ffff:10.1.2.3', 'strict'],
  ['2001:db8::/32', 'from [2001:DB8:0:1::5]:22', 'strict'],
  ['ip:"2001:db8::/32"', '{"ip":"2001:db9::"}', 'none'],
  ['cidr:0.0.0.0/0', '{"cidr":"10.0.0.0/8"}', 'none'],
  ['cidr:0.0.0.0/0', '{"cidr":"0.0.0.0/0"}', 'strict'],
])('%s on %s matches: %s', (text, payload, level) => {
  const query = parseQuery(text);
  const event = searched(logged(encodeUtf8(payload)));
  expect([evaluate(query, event), evaluateStrictly(query, event)]).toEqual([
    level !== 'none',
    level === 'strict',
  ]);
});

it.each([
  'arn:aws:iam::123456789012:user/ann',
  'https://example.org/a?b=c',
  'example.org/a?b=c',
  '10.0.0.1:22',
  '2001:db8::1',
  'fe80::1',
  '[::1]:22',
  'aa:bb:cc:00:11:22',
  '2026-03-01T06:55:00Z',
  String.raw`C:\Windows\cmd.exe`,
])('finds the pasted text %s in any member', (text) => {
  const event = searched(logged(encodeUtf8(JSON.stringify({ arn: 'other', detail: `at ${text} today` }))));
  expect(evaluateStrictly(parseQuery(text), event)).toBe(true);
});

it('lists only fields that a query finds and counts', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  for (let i = 0; i < seedCount(200); i++) {
    const payload = encodeUtf8(`{"log":${random.pick(SCALARS)},"b":${randomJson(random, 2)}}`);
    const event = searched(logged(payload));
    for (const [name, value] of fieldsOf({ payload })) {
      const found = [
        evaluate({ type: 'equals', field: name, value }, event),
        event.values(name).includes(value),
      ];
      expect([seed, name, value, ...found]).toEqual([seed, name, value, true, true]);
    }
  }
});

it('gives a date rule the day of a time without a zone, although no label has it', () => {
  const event = logged(encodeUtf8('{"b":"2026-03-01T12:00:00"}'), [DATE]);
  expect(event.labels).toEqual(['qed:unindexed:date']);
  expect(evaluate(parseQuery('date=2026-03-01 date:2026-03'), searched(event))).toBe(true);
});

it('finds a record despite a deep, wide or oversized member', () => {
  const record = (member: string) => encodeUtf8(`{"b":${member},"a":"x"}`);
  const truths = (payload: Uint8Array) => {
    const event = searched(logged(payload, [RULES[1]!]));
    return ['a:x', 'b:needle', '-needle'].map((query) => evaluate(parseQuery(query), event));
  };
  expect(truths(record(`${'[{"k":'.repeat(20_000)}"needle"${'}]'.repeat(20_000)}`))).toEqual([
    true,
    true,
    false,
  ]);
  expect(truths(record(`[${'0,'.repeat(2_000)}"needle"]`))).toEqual([true, true, false]);
  const oversized = runAtOnce(truncateRecord(record(`["${'y'.repeat(2 ** 20)}","needle"]`), nativeHash));
  expect(truths(oversized)).toEqual([true, undefined, undefined]);
});

it('matches wildcards without backtracking', () => {
  expect(
    evaluate(parseQuery(`${'a*'.repeat(200)}b`), searched(logged(encodeUtf8('a'.repeat(100_000))))),
  ).toBe(false);
});

it.each([
  ['unordered marks', '\u0301\u0323'],
  ['escapes', '%61'],
  ['pairs', 'a='],
  ['addresses', '1:'],
  ['letters', 'a'],
  ['digits', '11'],
  ['spaces', '  '],
  ['quotes', 'a="\\'],
  ['short pairs', 'a=1 '],
  ['nested lines', 'msg="'],
  ['unfinished objects', '{"a":'],
])('reads a long run of %s in linear time', async (_, unit) => {
  const query = parseQuery('b OR a:*b*1 OR a<0 OR a>2026-01-01 OR 10.0.0.0/8');
  const read = (text: string) => {
    const event = searched(logged(encodeUtf8(text)));
    assert.equal(evaluate(query, event), false);
    event.values('a');
  };
  const text = { prefix: 'a=', unit, suffix: ': ab' };
  expect(await findSuperlinear(read, [text], 50_000 * unit.length)).toBeUndefined();
});

describe('time', () => {
  const range = (since: string, until: string) =>
    ({
      time: 'event',
      bounds: { since: parseTime(since, 'since', LOGGED), until: parseTime(until, 'until', LOGGED) },
    }) as const;

  it.each([
    ['{"b":["noon","2026-03-01T01:00:00.5+01:00"],"a":"2025-01-01T00:00:00Z"}', '2026-03-01T00:00:00.500Z'],
    ['{"a":"2016-12-31T23:59:60Z","b":"2026-03-01T00:00:00Z"}', '2016-12-31T23:59:59.999Z'],
    ['{"a":"2027-01-01T00:00:00Z","b":"2026-03-01T00:00:00Z"}', '2026-06-01'],
    ['{"b":"2026-02-30T00:00:00Z"}', '2026-06-01'],
  ])('of %s is %s', (text, time) => {
    expect(searched(logged(encodeUtf8(text), [DATE], [{ ...DATE, pointer: '/a' }])).time()).toBe(
      Date.parse(time),
    );
  });

  it.each([
    ['2026-03-01', '2026-03-01', [true, undefined, undefined, undefined]],
    ['2026-03-02', '2026-04-30', [false, false, undefined, undefined]],
    ['1h', '2026-06-01', [false, true, true, true]],
    ['2026-06-02', '2026-06-03', [false, false, false, false]],
  ])('from %s to %s is unknown only if an erased event may be in range', (since, until, truths) => {
    const payload = encodeUtf8('{"b":"2026-03-01T12:00:00Z"}');
    const covered = logged(payload, [DATE]);
    const events = [covered, ...[covered, logged(payload, [], [DATE]), logged(payload)].map(erased)];
    expect(events.map(searched).map(matcher({ query: parseQuery(''), ...range(since, until) }))).toEqual(
      truths,
    );
  });

  it.each([
    ['{"time":1000000000}', [], [], 1_000_000_000_000],
    ['{"time":1000000000}', [DATE], [], LOGGED],
    ['{"time":1000000000}', [], [DATE], 1_000_000_000_000],
    ['{"time":1000000000,"b":1000000001}', [], [DATE], 1_000_000_001_000],
    ['{"time":1000000000,"b":1000000001}', [DATE], [DATE], 1_000_000_001_000],
    ['1000000000 text', [DATE], [DATE], 1_000_000_000_000],
  ])('is detected in JSON only if logged without a date rule: %s %j %j', (text, rules, current, time) => {
    expect(searched(logged(encodeUtf8(text), rules, current)).time()).toBe(time);
  });

  it.each([
    ['date', true],
    ['value', false],
  ] as const)('skips later events by the labels of a %s rule named date: %s', (type, skips) => {
    const request = { query: parseQuery(''), ...range('2026-03-01', '2026-03-01') };
    const rules = [{ ...DATE, type }];
    const { steps } = plan(request, {
      history: [{ version: -1, rules }],
      last: 99,
      scope: {},
      system: [],
      length: ({ label }) => (label === undefined ? 100 : 0),
    });
    expect(steps.at(-1)!.chains.length === 0).toBe(skips);
    const event = searched(erased(logged(encodeUtf8('{}'), rules)));
    expect(matcher(request)(event)).toBe(skips ? false : undefined);
  });

  it('labels a range by whole months and days', () => {
    expect(dateLabels(range('2026-01-31', '2026-03-01'))).toEqual([
      'date:2026-01-31',
      'date:2026-02',
      'date:2026-03-01',
    ]);
  });

  it.each(['yesterday', '2026-02-30', '2026-03-01T12:00:00', '5'])('rejects %s', (text) => {
    expect(() => parseTime(text, 'since', 0)).toThrow('not a time');
  });
});

it.each([
  ['9007199254740993', '>', '9007199254740992'],
  ['-9007199254740993', '<', '-9007199254740992'],
  ['99999999999999999999', '<', '1e20'],
  ['0.10000000000000000001', '>', '0.1'],
  ['2e400', '<', '1e401'],
  ['-1e-400', '<', '0'],
  ['1.50', '=', '+015E-1'],
  ['-0', '=', '0.0e5'],
])('compares exactly: %s %s %s', (value, relation, bound) => {
  const event = searched(logged(encodeUtf8(`{"a":${value}}`), RULES));
  for (const operator of ['=', '<', '<=', '>', '>='])
    expect(evaluate(parseQuery(`a:${operator}${bound}`), event)).toBe(
      operator !== '=' && operator.includes(relation),
    );
});
