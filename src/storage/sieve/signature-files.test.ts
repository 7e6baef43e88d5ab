// Signatures speed up a scan, never change its result, and never outlive their payloads.
import { batchAt, openOnFakeDisk, SEGMENTS, sequence } from '../../../testutils/fixtures/segments.ts';
import { type FakeDisk } from '../../../testutils/fakes/fake-disk.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { ENTRY_BYTES } from '../../trees/history/entry.ts';
import { tileKey } from '../../trees/history/store-layout.ts';
import { emptyTile, pushLeaves, storedTile } from '../../trees/history/tile.ts';
import { uncompressedCodec } from '../sealed/codec.ts';
import { crashedCopy } from '../segments/crash.suite.ts';
import { diskFiles } from '../segments/disk-files.ts';
import { signaturesNameOf } from '../segments/sealed-files.ts';
import { type SegmentFiles } from '../segments/types.ts';
import { put } from '../store.ts';
import { candidateBlocks } from './signatures.ts';

type Log = Awaited<ReturnType<typeof openOnFakeDisk>>;

const SECRET = 100;
let blockReads = 0;

function open(options: Parameters<typeof openOnFakeDisk>[0] = {}, more?: (files: SegmentFiles) => object) {
  const wrapFiles = (files: SegmentFiles): SegmentFiles => ({
    ...files,
    ...uncompressedCodec,
    readSync(name, ...range) {
      if (name.endsWith('.payloads')) blockReads++;
      return files.readSync(name, ...range);
    },
    ...more?.(files),
  });
  return openOnFakeDisk({ segmentLength: 256, wrapFiles, ...options });
}

const reopen = ({ disk, db }: Log) => open({ disk, db: crashedCopy(db, db.undo.length) });

async function sealedLog(expiresAt = 0, more?: Parameters<typeof open>[1]): Promise<Log> {
  const log = await open({}, more);
  const [entries, headers] = batchAt(0, 260, undefined, KIND.client);
  const tile = emptyTile();
  const root = pushLeaves(nativeHash, tile, entries.subarray(0, 256 * ENTRY_BYTES))!;
  log.writeBuffer.add([put(tileKey(0, 0), storedTile(tile)), put(tileKey(1, 0), root)]);
  log.entries.append(entries, headers);
  const textOf = (version: number) => (version === SECRET ? 'whistleblower' : 'routine').padEnd(500);
  log.payloads.add(
    sequence(0, 260).map((version) => {
      return { version, payload: encodeUtf8(textOf(version)), labels: [], time: 0, expiresAt };
    }),
  );
  await log.sealed.seal();
  return log;
}

const find = (log: Log, needle = 'whistleblower', signal?: AbortSignal) =>
  log.scan({ first: 0, end: 260, sieve: [[needle]], order: 'asc', limit: 1_000, signal });

const signaturesOn = async (disk: FakeDisk) =>
  (await disk.list(SEGMENTS)).filter((name) => name.endsWith('.signatures'));

/** Each file must belong to a present payloads file, and have no block with the secret. */
async function expectNoAnswer(log: Log): Promise<void> {
  const files = log.sealed.all().flatMap(({ payloads }) => payloads);
  for (const name of await signaturesOn(log.disk)) {
    const file = files.find((one) => signaturesNameOf(one.name) === name);
    expect([name, file !== undefined]).toEqual([name, true]);
    const read = (at: number, length: number) =>
      Promise.resolve(log.disk.contents(`${SEGMENTS}/${name}`).subarray(at, at + length));
    const sieve = [['whistleblower']];
    expect(await candidateBlocks(uncompressedCodec, file!.descriptor, read, { sieve })).toEqual([]);
  }
}

async function readsOf(log: Log): Promise<number> {
  blockReads = 0;
  expect(await find(log)).toEqual([SECRET]);
  return blockReads;
}

it('reads only candidate blocks once they are built, also after a restart', async () => {
  const log = await sealedLog();
  expect(await readsOf(log)).toBeGreaterThan(16);
  await log.signatures.build();
  // One is of the open segment.
  expect(await readsOf(log)).toBe(2);
  const reopened = await reopen(log);
  expect([await readsOf(reopened), reopened.signatures.unsigned()]).toEqual([2, []]);
  const [name] = await signaturesOn(log.disk);
  expect(reopened.signatures.bytesOf(reopened.sealed.at(0)!)).toBe(
    log.disk.contents(`${SEGMENTS}/${name}`).length,
  );
});

it.each(['zeroed', 'truncated', 'deleted'])('scans if they are %s, and builds them again', async (damage) => {
  const log = await sealedLog();
  await log.signatures.build();
  const [name] = await signaturesOn(log.disk);
  const files = diskFiles(log.disk, SEGMENTS);
  if (damage === 'zeroed') await files.write(name!, 100, new Uint8Array(8_000));
  else await (damage === 'deleted' ? files.remove(name!) : files.truncate(name!, 100));
  expect(await readsOf(log)).toBeGreaterThan(16);
  await log.signatures.build();
  expect(await readsOf(log)).toBe(2);
});

it('answers for no erased text after the purge, and selects none before it', async () => {
  const log = await sealedLog();
  await log.signatures.build();
  await expect(expectNoAnswer(log)).rejects.toThrow();
  log.payloads.erase([SECRET], 259);
  expect(await find(log)).toEqual([]);
  await log.payloads.purge();
  await expectNoAnswer(log);
  await log.signatures.build();
  expect(await signaturesOn(log.disk)).toHaveLength(1);
  await expectNoAnswer(log);
});

it('discards a build whose file was purged meanwhile', async () => {
  const log = await sealedLog();
  let steps = 0;
  await log.signatures.build(async () => {
    if (++steps === 2) {
      log.payloads.erase([SECRET], 259);
      await log.payloads.purge();
    }
    return true;
  });
  expect([steps, await signaturesOn(log.disk)]).toEqual([2, []]);
});

it('deletes them at the next start if a purge is interrupted after its commit', async () => {
  let isCrashed = false;
  const log = await sealedLog(0, (files) => ({
    remove: (name: string) => (isCrashed ? Promise.reject(new Error('crash')) : files.remove(name)),
  }));
  await log.signatures.build();
  log.payloads.erase([SECRET], 259);
  isCrashed = true;
  await expect(log.payloads.purge()).rejects.toThrow('crash');
  expect(await signaturesOn(log.disk)).toHaveLength(1);
  await reopen(log);
  expect(await signaturesOn(log.disk)).toEqual([]);
});

it.each<[string, (log: Log) => Promise<unknown>]>([
  ['expiry', (log) => log.payloads.expire(2_000)],
  ['eviction', (log) => log.sealed.evict(log.sealed.at(0)!)],
])('deletes them at %s', async (_, remove) => {
  const log = await sealedLog(1_000);
  await log.signatures.build();
  expect(await signaturesOn(log.disk)).toHaveLength(1);
  await remove(log);
  expect(await signaturesOn(log.disk)).toEqual([]);
});

it('reports a block that was corrupt during the build, instead of skipping it', async () => {
  const log = await sealedLog();
  const { name, offset } = log.payloads.blockOf(SECRET)!;
  await diskFiles(log.disk, SEGMENTS).write(name, offset + 5, Uint8Array.of(1, 2, 3));
  await log.signatures.build();
  await expect(find(log)).rejects.toMatchObject({ code: 'block-damaged' });
});

it('stops a scan that is cancelled', async () => {
  await expect(find(await sealedLog(), 'routine', AbortSignal.abort(new Error('left')))).rejects.toThrow(
    'left',
  );
});

it('lets other work run before each payload that no file has yet', async () => {
  let pauses = 0;
  const log = await open({}, () => ({ pause: () => Promise.resolve(pauses++) }));
  log.entries.append(...batchAt(0, 10, undefined, KIND.client));
  log.payloads.add(
    sequence(0, 10).map((version) => ({
      version,
      payload: encodeUtf8('a'),
      labels: [],
      time: 0,
      expiresAt: 0,
    })),
  );
  pauses = 0;
  expect(await find(log, 'a')).toHaveLength(10);
  expect(pauses).toBeGreaterThanOrEqual(10);
});
