import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { publishedLogOf } from '../../../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { signedLog, witness } from '../../../../testutils/fixtures/signed-log.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { trustKey } from '../../../core/verify/trust.ts';
import { copyArchive } from '../copy/copy-archive.ts';
import { checkpointName, MANIFEST, parseCheckpointName } from '../object-names.ts';
import { discoverArchive } from '../repair/discover.ts';
import { lockCheckpoint } from './lock-checkpoint.ts';
import { ArchiveWriter } from './archive-writer.ts';
import { createSchedule } from './schedule.ts';

const MINUTE = 60_000;
const log = signedLog(['a', 'b', 'c', 'd', 'e'].map((event) => payloadRequest([event])));
const key = log.trust.log;
const noteOf = (size: number): string => log.signedSnapshot(size - 1).checkpoint;

function setUp(locksCheckpoints = true) {
  const memory = memoryObjectStore();
  const store = { ...memory, locksCheckpoints };
  const now = { time: 0, size: 0 };
  const source = { ...publishedLogOf(log), checkpoint: () => noteOf(now.size) };
  /** A process, which keeps nothing of its predecessors. */
  function start() {
    const writer = new ArchiveWriter(store, source);
    const round = createSchedule({ writer, log: source, everyMs: 1, monotonic: () => now.time });
    return (minutes: number, size: number, isLast = false) => {
      Object.assign(now, { time: minutes * MINUTE, size });
      return round(isLast);
    };
  }
  const locked = () => [...store.content.keys()].flatMap((name) => parseCheckpointName(name)?.size ?? []);
  return { memory, store, start, locked };
}

it('locks a checkpoint every hour in which the log grew', async () => {
  const { store, start, locked } = setUp();
  const round = start();
  await round(0, 1);
  await round(30, 2);
  await round(59, 3);
  expect(locked()).toEqual([1]);
  await round(60, 3);
  expect(locked()).toEqual([1, 3]);
  store.calls.length = 0;
  await round(200, 3);
  expect(store.calls.map(({ name }) => name)).toEqual([MANIFEST]);
  await round(201, 4);
  // A day has passed, so this round sweeps.
  await round(2_000, 4);
  expect(locked()).toEqual([1, 3, 4]);
});

it('locks what a crashed leader left unlocked, and before a shutdown', async () => {
  const { start, locked } = setUp();
  const crashed = start();
  await crashed(0, 1);
  await crashed(1, 2);
  const next = start();
  await next(2, 2);
  await next(3, 3, true);
  expect(locked()).toEqual([1, 2, 3]);
});

it('locks nothing without a period, or for another key', async () => {
  const { start, locked } = setUp(false);
  await start()(0, 1);
  expect(locked()).toEqual([]);
  expect(await lockCheckpoint(setUp().store, noteOf(1), { ...key, name: 'example.org/next' })).toBe(false);
});

it('reports a failure, keeps publishing, and retries', async () => {
  const { memory, start, locked } = setUp();
  memory.onCall = ({ name }) => (parseCheckpointName(name) ? 'lost' : undefined);
  const round = start();
  expect((await round(0, 1)).lockError).toHaveProperty('code', 'unreachable');
  memory.onCall = undefined;
  expect((await round(1, 2)).lockError).toBeUndefined();
  expect(locked()).toEqual([2]);
});

it('accepts other cosignatures under its name, but no other content', async () => {
  const { store } = setUp();
  const line = witness(3).cosign({ origin: key.name, size: 1, root: log.snapshots[0]!.historyDigest }, 1);
  store.content.set(checkpointName(1, key), encodeUtf8(noteOf(1) + line));
  expect(await lockCheckpoint(store, noteOf(1), key)).toBe(true);
  store.content.set(checkpointName(2, key), encodeUtf8('planted'));
  await expect(lockCheckpoint(store, noteOf(2), key)).rejects.toHaveProperty('code', 'archive-damaged');
});

it('copies the checkpoints, and locks the newest in a locked backup', async () => {
  const from = setUp();
  const to = setUp();
  const round = from.start();
  await round(0, 1);
  await round(1, 2);
  await copyArchive({ from: from.store, to: to.store, trust: trustKey(key), now: Date.now });
  expect(to.locked()).toEqual([1, 2]);
});

it('recovers without a manifest from the largest checkpoint, and reads no smaller one', async () => {
  const { store, start } = setUp();
  const round = start();
  for (const size of [1, 2, 3]) await round(60 * size, size);
  await round(181, 4);
  store.content.delete(MANIFEST);
  store.calls.length = 0;
  const { files, knownSize } = await discoverArchive(store, key);
  expect([(await files.get('checkpoint'))?.bytes, knownSize]).toEqual([encodeUtf8(noteOf(3)), 4]);
  expect(store.calls.filter(({ name }) => parseCheckpointName(name))).toHaveLength(1);
});
