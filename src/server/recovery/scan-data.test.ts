import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { refOf, type Part } from '../archive/manifest.ts';
import { scanEvicted } from './scan-data.ts';

it.each([
  ['is complete', 10, 0, []],
  ['is truncated', 9, 0, ['payloads of memory is missing or has the wrong length']],
  ['was rewritten without a payload', 10, 1, ['evicted segments with missing payloads: 1']],
])('judges an evicted segment whose object %s', async (_, length, withheld, losses) => {
  const store = memoryObjectStore(new Map([['payloads', new Uint8Array(length)]]));
  const range = { first: 0, end: 256 };
  const footer = { footerOffset: 0, footerSha256: new Uint8Array(32) };
  const tallies = { count: 256 - withheld, erased: 0, withheld, lastErasure: 0, deadline: 0 };
  const ref = refOf('payloads', new Uint8Array(10));
  const segment: Part = {
    ...range,
    objects: [{ kind: 'payloads', ...ref, ...range, ...footer, ...tallies }],
  };
  expect(await scanEvicted(store, [segment])).toEqual(losses);
});
