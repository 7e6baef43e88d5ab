import { memoryFiles, type MemoryFiles } from '../../testutils/fakes/memory-files.ts';
import { seededRandom, testSeed } from '../../testutils/fixtures/random.ts';
import { type PayloadItem } from '../replay/log-source.ts';
import { archivedPayloads, itemOf } from '../../testutils/fixtures/archived-payloads.ts';
import { bundleEnd, decodeChunk, encodeChunk, PAYLOADS, updateChunks } from './chunks.ts';

const seed = testSeed();
const random = seededRandom(seed);
const events: readonly PayloadItem[] = Array.from({ length: 1_000 }, (_, version) =>
  version % 7 === 3 ? undefined : itemOf(`event ${version} ${'x'.repeat(version % 50)}`),
);

/** Writes a few payloads at a time. */
async function appendPayloads(files: MemoryFiles, start: number, end: number): Promise<void> {
  for (let from = start; from < end;) {
    const to = Math.min(end, bundleEnd(from), from + 1 + random.below(120));
    await updateChunks(files, PAYLOADS, {
      from,
      to,
      createFrom: start,
      itemAt: (version, stored) => stored ?? events[version],
    });
    from = to;
  }
}

describe(`events in an archive, seed ${seed}`, () => {
  it('reads back payloads appended in steps of any size', async () => {
    const files = memoryFiles();
    for (let size = 0; size < 1_000;) {
      const next = Math.min(1_000, size + 1 + random.below(300));
      await appendPayloads(files, size, next);
      size = next;
      expect(await archivedPayloads(files, size)).toEqual(events.slice(0, size));
    }
    const stored = [...files.content.values()].reduce((sum, bytes) => sum + bytes.length, 0);
    expect(stored).toBeLessThan(1_000 * 60);
  });

  it('stores each payload once with concurrent writers', async () => {
    const { content } = memoryFiles();
    const run = async (): Promise<void> => {
      for (let size = 0; size < 1_000;) {
        const next = Math.min(1_000, size + 1 + random.below(200));
        await appendPayloads(memoryFiles({ content }), size, next);
        size = next;
      }
    };
    await Promise.all([run(), run(), run()]);
    expect(await archivedPayloads(memoryFiles({ content }), 1_000)).toEqual(events);
  });

  it('loses none of several concurrent changes', async () => {
    const { content } = memoryFiles();
    const files = memoryFiles({ content });
    await appendPayloads(files, 0, 700);
    const erased = [0, 5, 254, 256, 301, 699];
    await Promise.all(
      erased.map((version) =>
        updateChunks(files, PAYLOADS, { from: version, to: version + 1, itemAt: () => ({ erasedBy: 800 }) }),
      ),
    );
    await appendPayloads(files, 0, 1_000);
    const expected = events.map((item, version) => (erased.includes(version) ? { erasedBy: 800 } : item));
    expect(await archivedPayloads(files, 1_000)).toEqual(expected);
    const all = [...content.values()].map((bytes) => Buffer.from(bytes).toString('latin1')).join('\n');
    for (const version of erased) expect(all).not.toMatch(new RegExp(`event ${version} `));
  });

  it('rejects malformed chunks', () => {
    const chunk = encodeChunk(PAYLOADS, events.slice(0, 20));
    expect(decodeChunk(PAYLOADS, chunk)).toEqual(events.slice(0, 20));
    for (let length = 0; length < chunk.length; length += 1) {
      const cut = decodeChunk(PAYLOADS, chunk.subarray(0, length));
      expect(cut === undefined || cut.length < 20).toBe(true);
    }
    expect(decodeChunk(PAYLOADS, encodeChunk(PAYLOADS, []))).toBeUndefined();
    expect(decodeChunk(PAYLOADS, Uint8Array.of(...encodeChunk(PAYLOADS, [undefined]), 3))).toBeUndefined();
  });
});
