import { encodeUtf8 } from '../crypto/encoding.ts';
import { fieldsOf, highlight } from './display.ts';
import { parseQuery } from './parse.ts';

it('lists labels and scalars, also after a deep member', () => {
  const payload = encodeUtf8(`{"d":${'{"d":'.repeat(999)}0${'}'.repeat(999)},"a":[{"b":1.0}],"c":"x"}`);
  expect(fieldsOf({ payload, labels: ['c:x', 'plain'] }).join(' ')).toBe('c,x a.b,1.0');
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

it('lists the fields of a line, unless a member hides them', () => {
  const log = '06:55:46 a=2 b="x y" {"c":{"d":3}}';
  const payload = encodeUtf8(JSON.stringify({ a: { z: 'e=1' }, log }));
  expect(fieldsOf({ payload })).toEqual([
    ['a.z', 'e=1'],
    ['log', log],
    ['b', 'x y'],
    ['c.d', '3'],
  ]);
});

it('highlights a pair only in a line', () => {
  const ranges = [undefined, 'msg', 'agent'].map((field) =>
    highlight(parseQuery('a>1'), 'a=1 a=2', field).join(),
  );
  expect(ranges).toEqual(['4,7', '4,7', '']);
});
