import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import {
  batchAt,
  headerAt,
  openOnFakeDisk,
  SEGMENTS,
  sequence,
} from '../../../../testutils/fixtures/segments.ts';
import { splitHeaders } from '../../../../testutils/fixtures/split-headers.ts';
import { concat, concatAll, encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { decodeEntry } from '../../../core/trees/history/entry.ts';
import { crashDisk, openMemoryStore } from '../memory.ts';
import { openSegments } from './open.ts';
import { type Entries } from './entries.ts';

function expectBatches(entries: Entries, batches: ReturnType<typeof batchAt>[], from = 0): void {
  expect(encodeHex(entries.entries(from, entries.size))).toBe(
    encodeHex(concatAll(batches.map(([all]) => all))),
  );
  expect(entries.headers(from, entries.size).map(encodeHex)).toEqual(
    batches.flatMap(([, all]) => splitHeaders(all).map(encodeHex)),
  );
  for (const first of [from, entries.size - 1])
    expect(encodeHex(entries.headerBytes(first, entries.size))).toBe(
      encodeHex(concatAll(entries.headers(first, entries.size))),
    );
}

it('returns the same events before, during and after a flush, and after reopening', async () => {
  const random = seededRandom(1);
  const store = openMemoryStore();
  const batches: ReturnType<typeof batchAt>[] = [];
  for (let round = 0; round < 4; round++) {
    const { entries, writeBuffer } = await openSegments({ store, hash });
    const flushes: Promise<void>[] = [];
    for (let i = 0; i < 4; i++) {
      batches.push(batchAt(entries.size, entries.size + random.pick([1, 1, 2, 31, 32, 100])));
      entries.append(...batches.at(-1)!);
      flushes.push(writeBuffer.flush({ durable: false }));
      await random.pick([Promise.resolve(), ...flushes]);
      for (const version of [random.below(entries.size), entries.size - 1])
        expect(decodeEntry(entries.entries(version, version + 1))).toMatchObject({
          eventDigest: entries.eventDigest(version),
          time: entries.time(version),
          kind: entries.kind(version),
        });
    }
    expectBatches(entries, batches);
    await Promise.all(flushes);
    expectBatches(entries, batches);
    expect(() => entries.header(entries.size)).toThrow('no version');
  }
});

it('preserves malformed headers byte for byte', async () => {
  const { entries, flush } = await openOnFakeDisk();
  const valid = headerAt(0, 4);
  const headers = sequence(0, valid.length).flatMap((at) => [valid.slice(0, at), valid, valid.with(at, 255)]);
  headers.push(concat(valid, Uint8Array.of(0)));
  const batch = batchAt(0, headers.length, (version) => headers[version]!);
  entries.append(...batch);
  await flush();
  expectBatches(entries, [batch]);
});

it.each([
  [1000, 155],
  [1, 230],
])('packs batches of %d with four labels into %d bytes per event', async (count, bytesMax) => {
  const { entries, flush, disk } = await openOnFakeDisk();
  for (let at = 0; at < 1000; at += count)
    entries.append(...batchAt(at, at + count, (version) => headerAt(version, 4)));
  await flush();
  expect(disk.contents(`${SEGMENTS}/0000000000.entries`).length / 1000).toBeLessThanOrEqual(bytesMax);
});

it('continues in a new file in the middle of a batch', async () => {
  const { entries, flush, disk, db } = await openOnFakeDisk({ segmentLength: 512 });
  entries.append(...batchAt(0, 500));
  const from = entries.size;
  const batch = batchAt(from, 552);
  entries.append(...batch);
  await flush();
  crashDisk(db);
  expect(await disk.list(SEGMENTS)).toHaveLength(2);
  expectBatches((await openOnFakeDisk({ disk, db })).entries, [batch], from);
});
