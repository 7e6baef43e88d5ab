import { encodeUtf8 } from '../crypto/encoding.ts';
import { fieldsOf, highlight } from './display.ts';
import { parseQuery } from './parse.ts';

it('lists labels and scalars, also after a deep member', () => {
  const event = encodeUtf8(`{"d":${'{"d":'.repeat(999)}0${'}'.repeat(999)},"a":[{"b":1.0}],"c":"x"}`);
  expect(fieldsOf({ event, labels: ['c:x', 'plain'] }).join(' ')).toBe('c,x a.b,1.0');
});

it.each([
  ['AB *bc', '3,5 6,8'],
  ['user:abc', '2,5'],
  ['-ab other:*', ''],
  ['.user:*c*b', '4,5 7,8'],
  ['user.name:"İ abc ab"', '0,8'],
])('highlights %s', (query, ranges) => {
  expect(highlight(parseQuery(query), 'İ abc ab', 'user.name').join(' ')).toBe(ranges);
});
