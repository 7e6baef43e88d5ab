import { mkdtemp, rm } from 'node:fs/promises';
import { filesContaining } from '../../../testutils/fixtures/files-containing.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describeStore } from './store.suite.ts';
import { openLevelStore } from './level.ts';
import { seedList } from '../../../testutils/fixtures/seeds.ts';

describeStore('LevelDB', async () => {
  const path = await mkdtemp(join(tmpdir(), 'qed-test-'));
  return {
    open: () => openLevelStore(path),
    remove: () => rm(path, { recursive: true }),
  };
});

it.each(seedList(1))('leaves no byte of what it erases in any file, seed %i', async (seed) => {
  const random = seededRandom(seed);
  await withTempDir(async (path) => {
    // A small write buffer spreads the values over all levels.
    const store = await openLevelStore(path, { writeBufferBytes: 64 * 1024 });
    const key = (number: number): Uint8Array => Uint8Array.of(number >> 8, number & 255);
    const values = Array.from({ length: 3_000 }, () => random.bytes(random.below(2_000)));
    let written = 0;
    const write = async (count: number): Promise<void> => {
      const next = values.slice(written, written + count);
      const writes = next.map((value, at) => ({ type: 'put', key: key(written + at), value }) as const);
      await store.write(writes, { durable: random.chance(0.1) });
      written += next.length;
    };
    for (let round = 0; round < 4; round++) {
      while (written < ((round + 1) * values.length) / 4) await write(1 + random.below(60));
      const erased = Array.from({ length: 3 }, () => random.below(written)).concat(written - 1);
      const reading = store.range({ from: key(0) })[Symbol.asyncIterator]();
      await reading.next();
      const erasing = store.erase(erased.sort((a, b) => a - b).map((at) => [key(at), key(at + 1)]));
      await write(20);
      await reading.return?.();
      await erasing;
      for (const at of erased) {
        expect(store.get(key(at))).toBeUndefined();
        if (values[at]!.length > 16) expect(filesContaining(path, values[at]!.slice(-16))).toEqual([]);
      }
      const other = random.below(written);
      if (!erased.includes(other) && values[other]!.length > 16 && store.get(key(other)))
        expect(filesContaining(path, values[other]!.slice(-16))).not.toEqual([]);
    }
    await store.close();
  });
});

it('erases values that are still in the memtable', async () => {
  await withTempDir(async (path) => {
    const store = await openLevelStore(path);
    const key = Uint8Array.of(1);
    const value = seededRandom(4).bytes(50);
    await store.write([{ type: 'put', key, value }]);
    expect(filesContaining(path, value)).not.toEqual([]);
    await store.erase([[key, Uint8Array.of(2)]]);
    expect(filesContaining(path, value)).toEqual([]);
    await store.close();
  });
});
