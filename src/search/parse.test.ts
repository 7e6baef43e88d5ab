import { seededRandom, testSeed } from '../../testutils/fixtures/random.ts';
import {
  addFilter,
  fieldTerm,
  NESTING_MAX,
  parseQuery,
  PATTERN_CHARS_MAX,
  QUERY_CHARS_MAX,
} from './parse.ts';

it.each([
  ['a b or not c and d', '(a AND b) OR ((-c) d)'],
  ['order android notes', '"order" "android" "notes"'],
  ['.arn:aws:s3:::a/b', '.arn:"aws:s3:::a/b"'],
  [String.raw`.a\:b:c\*\ d`, '".a:b":"c* d"'],
  [String.raw`user:CORP\alice`, String.raw`user:"CORP\\alice"`],
  [' * ', ''],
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
  'a:‸ b',
  'a:‸(b OR c)',
  'a:‸[1 TO 2]',
  'a:>=‸x',
  'a‸~2',
  '"a b"‸~2',
  'a:b‸?',
  'a:‸/b.*/',
  'a ‸&& b',
  '‸!a',
  '‸+a',
  'a ‸- b',
  'a‸>1',
  '‸a*:b',
  '‸label:a*',
  '‸_exists_:a',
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
  expect(() => parseQuery('a:*b '.repeat(PATTERN_CHARS_MAX))).toThrow('wildcards exceed');
});

it('quotes any field and value', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  const pieces = ['label', 'or', 'NOT', '_exists_', ...String.raw`aé1.:-/*"\ ()>?`.split(''), '\n'];
  const text = (length: number) => Array.from({ length }, () => random.pick(pieces)).join('');
  for (let i = 0; i < 400; i++) {
    const [field, value] = [text(1 + random.below(3)), text(random.below(4))];
    expect([seed, parseQuery(fieldTerm(field, value))]).toEqual([seed, { type: 'equals', field, value }]);
  }
});

it('applies a filter to the whole query', () => {
  expect(addFilter('a OR b', 'c', 'd e', true)).toBe('(a OR b) -c:"d e"');
  expect(addFilter('', 'c', 'd')).toBe('c:d');
});
