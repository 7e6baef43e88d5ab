import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { refOf } from '../manifest.ts';
import { findMissingObject } from './missing-object.ts';

it.each([
  ['absent', undefined, 'object-39'],
  ['empty', 0, 'object-39'],
  ['truncated', 9, 'object-39'],
  ['too long', 11, 'object-39'],
  ['complete', 10, undefined],
])('judges an object that is %s, and downloads none', async (_, length, expected) => {
  const names = Array.from({ length: 40 }, (_unused, at) => `object-${at}`);
  const store = memoryObjectStore(new Map(names.map((name) => [name, new Uint8Array(10)])));
  const refs = [...store.content].map(([name, bytes]) => refOf(name, bytes));
  if (length === undefined) store.content.delete('object-39');
  else store.content.set('object-39', new Uint8Array(length));
  expect(await findMissingObject(store, refs)).toBe(expected);
  expect(store.calls.filter(({ method }) => method === 'get')).toEqual([]);
});
