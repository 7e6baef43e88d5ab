import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf as codeOfCall } from '../../testutils/fixtures/error-code.ts';
import { filesOfLog, memoryFiles, type MemoryFiles } from '../../testutils/fakes/memory-files.ts';
import { seededRandom, testSeed } from '../../testutils/fixtures/random.ts';
import { signedLog, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { erasureOf, secret } from '../../testutils/fixtures/replay-inputs.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { QedError } from '../base/errors.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { openLevelStore } from '../storage/level.ts';
import { hyperOnDisk } from '../state/hyper-disk/open-hyper.ts';
import { createArchiver } from '../archive/archiver.ts';
import { cleanUp } from '../archive/clean-up.ts';
import { restore, type RestoreOptions } from './restore.ts';
import { stateOf } from '../node/startup/directory-state.ts';
import { TABLES } from '../features/tables.ts';
import { diskFiles } from '../storage/segments/disk-files.ts';
import { nodeDisk } from '../storage/disk.ts';

const seed = testSeed();
const random = seededRandom(seed);
const digests = (count: number): Uint8Array[] => Array.from({ length: count }, () => random.bytes(32));
const first = digests(300);
const batches = [
  digests(3),
  first,
  first.slice(0, 20),
  digests(1_000),
  digests(1),
  digests(400),
  digests(777),
];
const log = signedLog(batches, { timeOf: (index) => 1_000 * Math.ceil(index / 2) });
const { trust } = log;
const size = log.balloon.size;

const archiverOf = (of: SignedLog, files: MemoryFiles, published = of.snapshots.length) =>
  createArchiver({ source: filesOfLog(of, published), files, log: of.trust.log, hash });

async function archived(published?: number): Promise<MemoryFiles> {
  const files = memoryFiles();
  await archiverOf(log, files, published).advance();
  return files;
}

/** All files are there, and the checkpoint is still that of the third batch. */
async function archivedUpToCheckpoint(): Promise<MemoryFiles> {
  const files = await archived(3);
  const checkpoint = files.content.get('checkpoint')!;
  await archiverOf(log, files).advance();
  files.content.set('checkpoint', checkpoint);
  return files;
}

const inDirectory = (work: (options: Omit<RestoreOptions, 'files'>) => Promise<void>): Promise<void> =>
  withTempDir((path) => work({ tables: TABLES, path: join(path, 'data'), log: trust.log, hash }));

async function codeOf(work: Promise<unknown>): Promise<string> {
  const done = await work.then(
    () => undefined,
    (error: unknown) => ({ error }),
  );
  return codeOfCall(() => {
    if (done) throw done.error;
  });
}

/** The tree roots in a data directory. */
async function rootsIn(path: string): Promise<unknown> {
  const store = await openLevelStore(join(path, 'db'));
  const openHyper = hyperOnDisk(join(path, 'hyper'));
  const state = await openStateMachine({
    tables: TABLES,
    store,
    files: diskFiles(nodeDisk, join(path, 'segments')),
    hash,
    openHyper,
    durable: false,
  });
  const { snapshot } = state.balloon;
  expect(state.isImporting).toBe(false);
  await state.close();
  return snapshot;
}

describe(`restoring, seed ${seed}`, () => {
  it('reaches the signed state despite repeated interruptions', () =>
    inDirectory(async (options) => {
      const files = await archived();
      let runs = 0;
      for (let isDone = false; !isDone; runs += 1) {
        let left = 12 + 10 * runs + random.below(5);
        const get: MemoryFiles['get'] = (path) =>
          left-- > 0 ? files.get(path) : Promise.reject(new QedError('unreachable', 'the store is gone'));
        isDone = (await codeOf(restore({ ...options, files: { ...files, get } }))) === 'accepted';
        expect(stateOf(options.path) === 'read-only').toBe(isDone);
      }
      expect(runs).toBeGreaterThan(1);
      expect(await rootsIn(options.path)).toMatchObject(log.snapshots.at(-1)!);
    }));

  it('restores an archive whose partial tiles were cleaned up', () =>
    inDirectory(async (options) => {
      const files = await archived(1);
      await archiverOf(log, files, 3).advance();
      expect(await cleanUp(files, trust.log, Date.now())).toBeGreaterThan(0);
      await restore({ ...options, files });
      expect(await rootsIn(options.path)).toMatchObject(log.snapshots[2]!);
    }));

  it.each(['tile/entries/000', 'tile/0/000'])('keeps the partial tiles of a corrupt %s', async (path) => {
    const files = memoryFiles();
    const small = signedLog([200, 100].map((count) => Array.from({ length: count }, () => random.bytes(32))));
    for (const published of [1, 2]) await archiverOf(small, files, published).advance();
    files.content.set(path, Uint8Array.of(0));
    expect(await codeOf(cleanUp(files, small.trust.log, Date.now()))).toBe('archive-damaged');
    expect(files.content.has(`${path}.p/200`)).toBe(true);
  });

  it('includes the pending checkpoint of a crashed archiver if its files are complete', () =>
    inDirectory(async (options) => {
      const files = await archivedUpToCheckpoint();
      expect(await restore({ ...options, files })).toMatchObject({ size, signed: size });
    }));

  it('reports the signed size if the pending files are incomplete', () =>
    inDirectory(async (options) => {
      const files = await archivedUpToCheckpoint();
      files.content.delete('tile/entries/005');
      expect(await restore({ ...options, files })).toMatchObject({ size: 323, signed: size });
    }));

  it('can be repeated after it has completed', () =>
    inDirectory(async (options) => {
      await restore({ ...options, files: await archived(2) });
      const files = await archived(3);
      expect(await restore({ ...options, files })).toMatchObject({ size: 323, before: 303 });
      expect(await restore({ ...options, files })).toMatchObject({ size: 323, before: 323 });
      expect(await rootsIn(options.path)).toMatchObject(log.snapshots[2]!);
    }));

  it('does not modify a directory with other data', () =>
    inDirectory(async (options) => {
      const files = await archived(1);
      await restore({ ...options, files });
      await writeFile(join(options.path, 'node.json'), '{}');
      expect(await codeOf(restore({ ...options, files }))).toBe('node-mismatch');
    }));

  it('rejects an archive with a modified byte', () =>
    inDirectory(async (options) => {
      const files = await archived();
      files.content.get('tile/entries/004')![1_000]! ^= 4;
      expect(await codeOf(restore({ ...options, files }))).toBe('archive-damaged');
      expect(stateOf(options.path) === 'read-only').toBe(false);
    }));
});

it('reports a corrupt pending checkpoint, but not a stale one', () =>
  inDirectory(async (options) => {
    const files = await archived(2);
    const next = files.content.get('next')!;
    const isCorrupt = async (bytes: Uint8Array): Promise<boolean> => {
      files.content.set('next', bytes);
      return (await restore({ ...options, files })).hasCorruptCheckpoint;
    };
    expect(await isCorrupt(next)).toBe(false);
    expect(await isCorrupt(encodeUtf8(log.signedSnapshot(2).checkpoint))).toBe(false);
    const resized = next.with(next.indexOf(0x0a) + 1, 0x31);
    for (const bytes of [new Uint8Array(0), Uint8Array.of(0xff), next.subarray(0, 40), resized])
      expect(await isCorrupt(bytes)).toBe(true);
  }));

it('stops at a given head, although the archive has no tiles of that size', () =>
  inDirectory(async (options) => {
    await restore({ ...options, files: await archived(3), head: log.signedSnapshot(302).checkpoint });
    expect(await rootsIn(options.path)).toMatchObject(log.snapshots[1]!);
  }));

it('counts a payload as withheld, and not also as erased, if its erasure is not restored', () =>
  inDirectory(async (options) => {
    const all = [secret, payloadRequest(['kept', 'private']), erasureOf(2), payloadRequest(['last'])];
    const archive = (count: number) => archiverOf(signedLog(all.slice(0, count)), files).advance();
    const files = memoryFiles();
    await archive(2);
    const checkpoint = files.content.get('checkpoint')!;
    for (const count of [3, 4]) await archive(count);
    files.content.set('checkpoint', checkpoint);
    files.content.delete('private/headers/000/4');
    expect(await restore({ ...options, files })).toMatchObject({
      size: 3,
      payloads: { present: 1, erased: 0, expired: 0, withheld: 1 },
    });
  }));
