import { existsSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { recordBytes } from '../../../../testutils/fixtures/records.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { openStateMachine } from '../open-state-machine.ts';
import { memoryDisk, openMemoryStore } from '../../storage/memory.ts';
import { hyperOnDisk, type BalloonEvent } from './open-hyper.ts';
import { TABLES } from '../../administration/tables.ts';
import { add, leafFiles, MEMORY, open, rootOf, START, TUNING } from './open-hyper.suite.ts';

it.each([
  ['', 20, 1_000],
  ['large ', 4, 10_000],
])('moves leaves while the next %srecord is prepared already', async (_, records, count) => {
  await withTempDir(async (dir) => {
    const log = await openStateMachine({
      tables: TABLES,
      store: openMemoryStore(),
      hash: nativeHash,
      openHyper: hyperOnDisk(join(dir, 'hyper'), MEMORY, TUNING),
    });
    const random = seededRandom(3);
    const payloads = Array.from({ length: records + 1 }, () =>
      recordBytes({ time: START, requests: [{ key: undefined, eventDigests: random.bytes(32 * count) }] }),
    );
    for (let i = 0; i < records; i++) {
      const applied = log.applyAll([{ index: i + 1, payload: payloads[i]! }]);
      log.prepare(payloads[i + 1]!);
      await applied;
    }
    expect(log.balloon.size).toBe(records * count);
    // A second file implies that the first eviction was committed.
    expect(leafFiles(join(dir, 'hyper')).at(-1)).not.toBe('leaves-1');
    await log.close();
  });
});

it('continues on a full disk and retries once space is available', async () => {
  await withTempDir(async (dir) => {
    const path = join(dir, 'hyper');
    const events: BalloonEvent[] = [];
    const tuning = { ...TUNING, imageAfter: [5_000, 5_000] } as const;
    const disk = memoryDisk();
    const log = await openStateMachine({
      tables: TABLES,
      store: openMemoryStore(disk),
      hash: nativeHash,
      openHyper: hyperOnDisk(path, MEMORY, tuning),
      onEvent: (event) => void events.push(event),
    });
    for (const name of ['leaves-1', 'image.next']) symlinkSync('/dev/full', join(path, name));
    await add(log, 20);
    const root = rootOf(log);
    await log.close();
    const failed = events.flatMap((event) => (event.kind === 'image-failed' ? [String(event.error)] : []));
    expect(failed.filter((text) => text.includes('ENOSPC'))).toHaveLength(2);
    expect(existsSync(join(path, 'leaves-1'))).toBe(false);
    expect(leafFiles(path).length).toBeGreaterThan(0);
    const again = await open(disk, path, MEMORY);
    expect([rootOf(again.log), again.events]).toEqual([root, []]);
    await again.log.close();
  });
});
