import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';
import {
  FIELD_CHARS_MAX,
  NESTING_MAX,
  parseQuery,
  PATTERN_CHARS_MAX,
  QUERY_CHARS_MAX,
  type Query,
  type QueryError,
} from './parse.ts';
import { addFilter, fieldTerm, formatQuery } from './print.ts';

it.each([
  ['a b or not c and d', '(a AND b) OR ((-c) d)'],
  ['order android notes', '"order" "android" "notes"'],
  ['.arn:aws:s3:::a/b', '.arn:"aws:s3:::a/b"'],
  [String.raw`.a\:b:c\*\ d`, '".a:b":"c\\* d"'],
  [String.raw`user:CORP\alice`, String.raw`user:"CORP\\alice"`],
  [' * ', ''],
  ['a = b c:=d e == f g: h i >= 1 j:< 2', 'a=b c=d e=f g:h i:>=1 j<2'],
  ['a!=b && !c||d', '(NOT a=b NOT c) OR d'],
  ['a:(b OR "c d" OR -1) e:(>1 AND NOT f)', '(a:b OR a:"c d" OR a:-1) (e>1 -e:f)'],
  ['a IN (b,"c d", e*) f not in (g)', '(a=b OR a="c d" OR a:e*) -f=g'],
  ['label:(a OR b:c) label=d', '(label:a OR label:"b:c") label:d'],
  ['(sshd[1] /blog/ [error] f(a:b))', '"sshd[1]" "/blog/" "[error]" "f(a:b)"'],
  ['a:in(b, c) d:!=e', 'a IN (b, c) d!=e'],
  ['a:[1 TO 2] OR b:{-1 to *] OR c:[* TO 2.5}', '(a>=1 a<=2) OR b>-1 OR c<2.5'],
  ['a:1,b c:../1 d IN (1,2)', 'a:"1,b" c:"../1" (d=1 OR d=2)'],
  ['a:2022-01-01.. OR b:..2022-01-01T10:00:00.5Z', 'a>=2022-01-01 OR b<="2022-01-01T10:00:00.5Z"'],
  ['arn:arn:aws:s3 db:2001:db8::1', '"arn":"arn:aws:s3" "db":"2001:db8::1"'],
  ['a ::1', 'a "::1"'],
  ['"a*b"', 'a*b'],
  ['a:"b*" c:"::/0"', 'a=b* c=::/0'],
  ['a="b*" c!="::/0"', String.raw`a=b\* c!=::\/0`],
  [String.raw`a="CORP\nancy" b="C:\Users\*"`, String.raw`a=CORP\\nancy b=C\:\\Users\*`],
])('reads %s as %s', (text, same) => {
  expect(parseQuery(text)).toEqual(parseQuery(same));
});

it.each([
  'a OR‸',
  '‸AND a',
  'a ‸(b',
  'a‸)',
  '(‸)',
  'a:‸"b',
  'a: ‸OR b',
  'a=‸ b=c',
  'a:(b‸, c)',
  'a IN (b ‸c)',
  'a:‸any(b,c)',
  'a:‸i(b)',
  'a:‸[b TO c]',
  'a:‸[* TO *]',
  'a‸[0].b:c',
  'a ‸| stats count',
  'a ‸|= "b"',
  '‸{a="b"}',
  'a=‸~"b"',
  'a !‸~ "b"',
  '‸/failed password/',
  '‸earliest=-1h',
  '‸_time:5m',
  'a:‸10.0.0.0/33',
  'a:"C:\\Users‸\\*"',
  'a:C:‸\\*',
  'C:‸\\*',
  'a:>=‸x',
  'a=‸null',
  'a IN (b, ‸NULL)',
  'a:(b OR ‸null)',
  'a ‸null',
  'a:22‸,2222',
  'a=22‸, 2222',
  'a:1‸..1024',
  'a:(1.5‸.. OR 0)',
  'a‸~2',
  '"a b"‸~2',
  'a:b‸?',
  'a:‸/b.*/',
  'a ‸& b',
  '‸+a',
  'a ‸- b',
  'a <‸> 1',
  '‸a*:b',
  'label:‸a*',
  '_exists_:‸a*',
  'a:‸2022-01..2022-03',
  'a:‸2022-01-01..now',
  'a:‸[1 TO 2022-01-01]',
  'a>‸2022-02-30',
  'a‸\\',
])('rejects %s at the caret', (text) => {
  expect(() => parseQuery(text.replace('‸', ''))).toThrow(
    expect.objectContaining({ position: text.indexOf('‸') }) as Error,
  );
});

it('bounds length, nesting and pattern cost', () => {
  expect(() => parseQuery(`a:${'b'.repeat(QUERY_CHARS_MAX)}`)).toThrow('it exceeds');
  for (const level of ['(', 'NOT '])
    expect(() => parseQuery(`${level.repeat(NESTING_MAX + 1)}a`)).toThrow('nested');
  expect(() => parseQuery(`${'a'.repeat(FIELD_CHARS_MAX + 1)}=b`)).toThrow('name exceeds');
  expect(() => parseQuery('a:*b '.repeat(PATTERN_CHARS_MAX))).toThrow('wildcards exceed');
});

it('prints any query so that it is parsed back', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  const pieces = [
    'label',
    'in',
    '_time',
    '10.0.0.0/8',
    '1.1.1.1/99',
    '::/0',
    'C:*',
    '1..2',
    '1,2',
    '=',
    '|',
    'or',
    'NOT',
    'null',
    '_exists_',
    ...String.raw`aé1.:-/*"\ ()>?`.split(''),
    '\n',
  ];
  const text = (length: number) => Array.from({ length }, () => random.pick(pieces)).join('');
  for (let i = 0; i < 400; i++) {
    const field = text(1 + random.below(3));
    const value = text(random.below(4));
    expect([seed, parseQuery(fieldTerm(field, value))]).toEqual([seed, { type: 'equals', field, value }]);
    const literals = [value, text(1), text(random.below(2))];
    const operands: Query[] = [
      { type: 'text', literals: random.pick([literals, [value]]) },
      { type: 'not', operand: { type: 'pattern', field, literals } },
      { type: 'contains', field, value: text(2) },
      { type: 'label', label: field },
      parseQuery('a>=1 OR (::/0 b:10.0.0.0/8 c<"2022-01-01 10:00+02" "arn":aws:s3)'),
    ];
    const query: Query = { type: 'and', operands };
    expect([seed, parseQuery(formatQuery(query))]).toEqual([seed, query]);
  }
});

it('applies a filter to the whole query', () => {
  expect(addFilter('a OR b', 'c', 'd e', true)).toBe('(a OR b) -c="d e"');
  expect(addFilter('', 'c', 'd')).toBe('c=d');
});

function refusalOf(text: string): QueryError {
  try {
    parseQuery(text);
  } catch (error) {
    return error as QueryError;
  }
  throw new Error(`${text} was accepted`);
}

it.each([
  ['x port:22,2222', "'x port IN (22, 2222)'"],
  ['port:1..1024 x', "'port:[1 TO 1024] x'"],
  ["user IN ('a b', 'c')", `'user IN ("a b", "c")'`],
  ['a:(b, "c d")', `'a IN (b, "c d")'`],
  ['items[0].id=1 x', "'items.id=1 x'"],
  ['name=~"^(Get|List).*"', "'name:(Get* OR List*)'"],
  ['/fail.*root/', "'*fail*root*'"],
  ['a=b|c', "'a=(b OR c)'"],
  ['{app="web",env="prod"} |= "a" != "b" | json | c="d"', `'app="web" env="prod" "a" NOT "b" c="d"'`],
  ['a OR b | where c>1', "'(a OR b) c>1'"],
  ['x earliest=-1h | stats count by user | head 5', "'x' --since 1h --count-by user -n 5"],
  ['@timestamp>now-7d AND x', "'x' --since 7d"],
  ['isnull(a) b <> 1', "'NOT a:* b != 1'"],
  ['"it\'s', String.raw`'"it'\''s"'`],
  ['a=null b != null c:null', "'NOT a:* b:* NOT c:*'"],
  ['a IS NULL OR b is not null', "'NOT a:* OR b:*'"],
  ['rm --force', `'rm "--force"'`],
  ['a | stats avg(b)', undefined],
  [String.raw`a:/\d+/`, undefined],
])('corrects %s to %s', (text, corrected) => {
  expect(refusalOf(text).hintFor('cli').split('Try: ')[1]).toBe(corrected);
});

it.each([
  ['http', 'since=2h'],
  ['sdk', "since: '2h'"],
  ['explorer', 'the time range starting at 2h'],
] as const)('names options as the interface %s has them', (where, option) => {
  const hint = refusalOf('denied _time:2h').hintFor(where);
  expect(hint).toContain(`Use ${option}, with the query: denied`);
  expect(hint).not.toContain('--');
});
