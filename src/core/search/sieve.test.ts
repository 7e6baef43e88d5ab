import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInThisContext } from 'node:vm';
import { transformSync } from 'esbuild';
import { meanCpuMs } from '../../../testutils/fixtures/growth.ts';
import { seededRandom, testSeed, type Random } from '../../../testutils/fixtures/random.ts';
import { seedCount } from '../../../testutils/fixtures/seeds.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { type LabelRule } from '../protocol/label-rules/rule.ts';
import { evaluate } from './evaluate.ts';
import { SearchedEvent } from './event.ts';
import { LACK_NEEDLES, NearMisses } from './notes/near-misses.ts';
import { parseQuery, type Query } from './parse.ts';
import * as original from './sieve.ts';

const RULES: readonly LabelRule[] = [{ name: 'day', pointer: '/a', type: 'date' }];
const WORDS = ['ok', 'as', 'x.y', 'x-1', 'x_z', 'caf\u00e9', 'cafe\u0301', 'a/b', 'p q', '10', '10.0.0.1'];
const OTHERS = ['1e1', '010.0.0.1', '2026-03-01T23:00:00-02:00', 'O\u212a', 'a\u017f', 'okay', 'qed:invalid'];

interface Sample {
  readonly payload: string;
  readonly labels: readonly string[];
}

const hex = (code: number, digits: number) => code.toString(16).padStart(digits, '0');
const ESCAPES = [
  (char: string) => `\\u${hex(char.charCodeAt(0), 4)}`,
  (char: string) => Array.from(encodeUtf8(char), (byte) => `%${hex(byte, 2).toUpperCase()}`).join(''),
];

/** Each text, and each way to escape one of its characters, and then the escape. */
const SPELLINGS = [...WORDS, ...OTHERS, 'AS'].flatMap((text) => [
  text,
  ...Array.from(text).flatMap((char, i) =>
    ESCAPES.map((escape) => escape(char))
      .flatMap((once) => [once, ...ESCAPES.map((escape) => escape(once[0]!) + once.slice(1))])
      .map((escaped) => text.slice(0, i) + escaped + text.slice(i + 1)),
  ),
]);
const FORMS: readonly ((text: string) => Sample)[] = [
  (text) => ({ payload: `{"a":"${text}"}`, labels: [] }),
  (text) => ({ payload: `{"${text}":1}`, labels: [] }),
  (text) => ({ payload: `{"${text}":{"error":""},"qed:unparsed":[]}`, labels: [] }),
  (text) => ({ payload: `<13>host app: a=${text} b=1`, labels: [] }),
  (text) => ({ payload: JSON.stringify({ a: `["\\n${text}"]` }), labels: [] }),
  (text) => ({ payload: JSON.stringify({ log: `app: {"msg":"a='${text}'"}` }), labels: [] }),
  (text) => ({ payload: '{}', labels: [`a:${text}`] }),
];
const TERMS = [
  ...WORDS.flatMap((word) => [`"${word}"`, `a:"${word}"`, `a="${word}"`, `label:"a:${word}"`]),
  ...[
    'o*y',
    'a:*k',
    'a>=10',
    'a:*',
    '10.0.0.0/8',
    'day=2026-03-02',
    'day:*-03-02',
    '@day=2026-03-02',
    '@a=ok',
    'message:ok',
    'a>=2026-03-02',
    '-ok',
    'ok OR a>1',
    'ok OR as',
  ],
];

function searched({ payload, labels }: Sample): SearchedEvent {
  const link = { position: 0, previous: 0 };
  const none = new Uint8Array();
  const given = labels.map((label) => ({ ...link, labelDigest: encodeUtf8(label) }));
  const header = {
    salt: none,
    tenantId: none,
    stored: true,
    expiresAt: 0,
    writer: '',
    link,
    given,
    derived: [],
  };
  return new SearchedEvent(
    { kind: 0, time: 0, payload: encodeUtf8(payload), labels, decodedHeader: header },
    { rules: [], current: RULES, digestOf: encodeUtf8 },
  );
}

function textsOf({ payload, labels }: Sample): readonly string[] {
  const text = payload + JSON.stringify(labels);
  return [text, Buffer.from(text).toString('latin1')];
}

function testOf({ sieveOf, compileSieve }: typeof original, query: Query): (text: string) => boolean {
  const sieve = sieveOf(query, (field) => field === 'day');
  return sieve ? compileSieve(sieve) : () => true;
}

/** Each query, with the texts of the events for which it is not false. */
let cases: readonly { readonly text: string; readonly query: Query; readonly texts: readonly string[] }[];

beforeAll(() => {
  const samples = SPELLINGS.flatMap((text) => FORMS.map((form) => form(text)));
  const events = samples.map(searched);
  cases = TERMS.map((text) => {
    const query = parseQuery(text);
    return {
      text,
      query,
      texts: samples.filter((_, i) => evaluate(query, events[i]!) !== false).flatMap(textsOf),
    };
  });
});

function firstMissOf(implementation: typeof original): string | undefined {
  for (const { text, query, texts } of cases) {
    const passes = testOf(implementation, query);
    const missed = texts.find((one) => !passes(one));
    if (missed !== undefined) return `${text} in ${missed}`;
  }
  return undefined;
}

it('passes every spelling for which a query is not false', () => {
  expect(firstMissOf(original)).toBeUndefined();
});

it.each([
  ['2[de]|', '2d|'],
  ['2[de]|', '2e|'],
  ['3[0-9]|', ''],
  ['[46][1-9a-f]|', ''],
  ['[57][0-9a]|', ''],
  ['|5f', ''],
  ['|25', ''],
  ['|5c', ''],
  ['|212a', ''],
  ['|017f', ''],
  ['|e2%84%aa', ''],
  ['|c5%bf', ''],
  ["c5%bf)`, 'i'", 'c5%bf)`'],
  [String.raw`'\u212a', `, ''],
  [String.raw`, '\xc5\xbf'`, ''],
  ['PARTIAL.test(text)', 'false'],
  [String.raw`(?!\p{M})`, ''],
  [String.raw`[\w.-]+`, String.raw`[\w./-]+`],
  ['&& mayBeDate(', '&& false && mayBeDate('],
  [".replace(/^@/, '')", ''],
  ["'not') return []", "'not') return clausesOf(query.operand, mayBeDate)"],
  ["query.type === 'and'", 'true'],
  [
    'operands.some(({ length }) => length === 0)) return []',
    'operands.at(-1)!.length === 0) return operands[0]!',
  ],
  ['[term.label] : []', '[term.label] : [term.number ?? ""]'],
  ['[term.label] : []', '[term.label] : [term.range?.slice(0, 5) + "0.1"]'],
  [String.raw`'\\.'), 'i')`, String.raw`'\\.'))`],
])('catches the mutant that replaces %s with %s', (from, to) => {
  const source = readFileSync(join(process.cwd(), 'src/core/search/sieve.ts'), 'utf8');
  expect(source).toContain(from);
  const { code } = transformSync(source.replace(from, to), {
    loader: 'ts',
    format: 'iife',
    globalName: 'mutant',
  });
  const load = runInThisContext(`(require) => { ${code}; return mutant; }`) as (
    require: NodeJS.Require,
  ) => typeof original;
  const mutant = load(require);
  expect(firstMissOf(mutant)).toBeDefined();
});

/** The parser limits the nesting. */
function randomQuery(random: Random, depthLeft = 8): string {
  if (depthLeft === 0 || random.chance(0.6)) return `(${random.pick(TERMS)})`;
  const operand = () => randomQuery(random, depthLeft - 1);
  return `(${operand()}${random.pick([' ', ' OR ', ' -'])}${operand()})`;
}

it('changes neither the result of a random query nor the counts of its near misses', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  const word = () => random.pick(random.chance(0.8) ? [...WORDS, ...OTHERS, 'AS'] : SPELLINGS);
  const samples = Array.from({ length: 150 }, () =>
    random.pick(FORMS)(random.chance(0.5) ? word() : `${word()} ${word()}`),
  );
  const events = samples.map((sample) => ({ event: searched(sample), text: textsOf(sample)[1]! }));
  for (let i = 0; i < seedCount(12); i++) {
    const query = parseQuery(randomQuery(random));
    const [all, sieved] = [() => true, testOf(original, query)].map((passes) => {
      const nearMisses = new NearMisses({ query, bounds: {}, time: 'log' });
      const truths = events.map(({ event, text }) => {
        if (!passes(text)) return false;
        const truth = evaluate(query, event);
        nearMisses.observe(event, truth === true);
        return truth;
      });
      const counts = nearMisses
        .tally()
        .alternatives.filter(
          ({ kind, added, removed }) => !LACK_NEEDLES.includes(kind) && added + removed > 0,
        )
        .map((one) => `${one.query} +${one.added} -${one.removed}`);
      return { seed, query, truths, counts: counts.sort() };
    });
    expect(sieved).toEqual(all);
  }
});

it.each([
  ['"Failed password"', [['password'], ['failed']]],
  ['errorCode:AccessDenied -root', [['accessdenied']]],
  [
    'ip=10.1.2.3 OR "no route"',
    [
      ['10.1.2.3', 'route'],
      ['10.1.2.3', 'no'],
    ],
  ],
  ['EventID=4624', [['4624']]],
  ['day=2026-03-02', undefined],
  ['ok OR size>1', undefined],
  ['ann@example.com OR bob@example.com', [['example.com'], ['ann', 'bob']]],
  ['', undefined],
])('derives from %s the sieve %j', (text, sieve) => {
  expect(original.sieveOf(parseQuery(text), (field) => field === 'day')).toEqual(sieve);
});

it('is not in doubt about ordinary escapes', () => {
  const text = String.raw`{"path":"C:\\users\\zo\u00eb\r\n","url":"/a%20b%2Fc?d=%C3%A9","html":"\u003cb\u003e"}`;
  expect(original.compileSieve([['password']])(text)).toBe(false);
});

it('finds any of many needles exactly, also where they overlap', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  const word = (letters: string, length: number) =>
    Array.from({ length }, () => random.pick(Array.from(letters))).join('');
  for (let i = 0; i < seedCount(100); i++) {
    const clause = () => Array.from({ length: 1 + random.below(8) }, () => word('aab.', 2 + random.below(8)));
    const sieve = Array.from({ length: 1 + random.below(3) }, clause);
    const texts = Array.from({ length: 30 }, () => word('aaaAAbB.. \u00e1\u0161', 40));
    const expected = texts.filter((text) =>
      sieve.every((needles) => needles.some((needle) => text.toLowerCase().includes(needle))),
    );
    expect([seed, sieve, texts.filter(original.compileSieve(sieve))]).toEqual([seed, sieve, expected]);
  }
});

it('needs about the same time for the largest event, however nearly the needles match', async () => {
  const needles = Array.from({ length: 63 }, (_, i) =>
    ['b', 'c'].map((letter) => 'a'.repeat(63 - i) + letter + 'a'.repeat(i)),
  ).flat();
  const passes = original.compileSieve(Array.from({ length: 8 }, () => needles));
  const costOf = (filler: string) => {
    const text = `${filler.repeat(1e6)}ab${'a'.repeat(64)}`;
    expect(passes(text)).toBe(true);
    return meanCpuMs(() => passes(text), 100);
  };
  const ratio = (await costOf('a')) / (await costOf('z'));
  // A regular expression would try every needle at every position of the first text.
  expect(ratio).toBeLessThan(20);
});

it('passes a number with fewer trailing zeros, which a note reports', () => {
  expect(testOf(original, parseQuery('amount=10.50'))('{"amount":10.5}')).toBe(true);
});
