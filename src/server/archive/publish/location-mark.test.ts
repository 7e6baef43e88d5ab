import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { COPY_MARK } from '../object-names.ts';
import { checkOpen, markLeft, readUse, useOf } from './location-mark.ts';

const markOf = (json: unknown) => ({ bytes: encodeUtf8(JSON.stringify(json)) });

it.each<[string, unknown, string]>([
  ['a backup', { size: 3 }, 'backup'],
  ['a move from here', { movedFrom: 'here', movedTo: 'there' }, 'left'],
  ['a move that names no source', { movedTo: 'there' }, 'left'],
  ['a move to here', { movedFrom: 'there', movedTo: 'here' }, 'open'],
  ['a move to here that names no source', { movedTo: 'here' }, 'open'],
  ['a move between other locations', { movedFrom: 'first', movedTo: 'second' }, 'open'],
  ['a malformed move', { movedTo: 7 }, 'backup'],
])('reads the mark of %s', (_, json, kind) => {
  expect(useOf('here', markOf(json)).kind).toBe(kind);
});

it('admits a node only to an open location, and says why not', () => {
  expect(() => checkOpen('here', useOf('here', undefined))).not.toThrow();
  expect(() => checkOpen('here', { kind: 'backup' })).toThrow('is a copy of an archive');
  expect(() => checkOpen('here', { kind: 'left', movedTo: 'there' })).toThrow('moved from here to "there"');
});

it('replaces a replicated mark, but no mark that closes the location', async () => {
  const store = memoryObjectStore(new Map([[COPY_MARK, markOf({ movedTo: 'memory' }).bytes]]));
  expect([await markLeft(store, 'second'), await markLeft(store, 'third')]).toEqual([true, true]);
  expect(await readUse(store)).toEqual({ kind: 'left', movedTo: 'second' });
  const contested = { ...memoryObjectStore(), swap: () => Promise.resolve(undefined) };
  expect(await markLeft(contested, 'second')).toBe(false);
});
