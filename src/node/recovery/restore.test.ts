import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf as codeOfCall } from '../../../testutils/fixtures/error-code.ts';
import { filesOfLog, memoryFiles, type MemoryFiles } from '../../../testutils/fakes/memory-files.ts';
import { rotatedLog, retiredKeyLogs } from '../../../testutils/fixtures/rotated-log.ts';
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';
import { keyOfSeed, signedLog, type SignedLog } from '../../../testutils/fixtures/signed-log.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { erasureOf, secret } from '../../../testutils/fixtures/replay-inputs.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { nativeHash as hash } from '../../crypto/hash-node.ts';
import { QedError } from '../../base/errors.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import { openLevelStore } from '../../storage/level.ts';
import { hyperOnDisk } from '../../state/hyper-disk/open-hyper.ts';
import { createArchiver } from '../../archive/archiver.ts';
import {
  cleanUp,
  createBackup,
  deleteBackup,
  listBackups,
  defaultBackupName,
  verifyBackup,
} from '../../archive/backups.ts';
import { restore, type RestoreOptions } from './restore.ts';
import { createLogSigner } from '../../crypto/signer.ts';
import { recordSuccessorAfterLoss } from '../../features/closing/create-successor.ts';
import { archiveCheck } from '../../server/recover-preconditions.ts';
import { TABLES } from '../../features/tables.ts';
import { diskFiles } from '../../storage/segments/disk-files.ts';
import { nodeDisk } from '../../storage/disk.ts';

const seed = testSeed();
const random = seededRandom(seed);
const digests = (count: number): Uint8Array[] => Array.from({ length: count }, () => random.bytes(32));
const first = digests(300);
const batches = [
  digests(3),
  first,
  first.slice(0, 20),
  digests(10_000),
  digests(1),
  digests(4_000),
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
        let left = runs === 0 ? 30 : 30 + 20 * runs + random.below(60);
        const get: MemoryFiles['get'] = (path) =>
          left-- > 0 ? files.get(path) : Promise.reject(new QedError('unreachable', 'the store is gone'));
        isDone = (await codeOf(restore({ ...options, files: { ...files, get } }))) === 'accepted';
        expect(existsSync(join(options.path, 'restored.json'))).toBe(isDone);
      }
      expect(runs).toBeGreaterThan(1);
      expect(await rootsIn(options.path)).toMatchObject(log.snapshots.at(-1)!);
    }));

  it('restores a backup whose partial tiles were garbage-collected', () =>
    inDirectory(async (options) => {
      const files = memoryFiles();
      const directory = { files, log: trust.log, hash };
      const backup = await createBackup(directory, archiverOf(log, files, 3), 'early');
      await archiverOf(log, files).advance();
      expect(await cleanUp(directory, Date.now())).toBeGreaterThan(0);
      const restored = await restore({ ...options, files, checkpointPath: 'backups/early' });
      expect(restored).toMatchObject({ size: backup.size, before: 0 });
      expect(await rootsIn(options.path)).toMatchObject(log.snapshots[2]!);
    }));

  it.each(['tile/entries/000', 'tile/0/000'])('keeps the partial tiles of a corrupt %s', async (path) => {
    const files = memoryFiles();
    const small = signedLog([200, 100].map((count) => Array.from({ length: count }, () => random.bytes(32))));
    for (const published of [1, 2]) await archiverOf(small, files, published).advance();
    files.content.set(path, Uint8Array.of(0));
    expect(await codeOf(cleanUp({ files, log: small.trust.log, hash }, Date.now()))).toBe('archive-damaged');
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
      files.content.delete('tile/entries/020');
      expect(await restore({ ...options, files })).toMatchObject({ size: 323, signed: size });
    }));

  it('can be repeated after it has completed', () =>
    inDirectory(async (options) => {
      await restore({ ...options, files: await archived(3) });
      const files = await archived();
      expect(await restore({ ...options, files })).toMatchObject({ size, before: 323 });
      expect(await restore({ ...options, files })).toMatchObject({ size, before: size });
      expect(await rootsIn(options.path)).toMatchObject(log.snapshots.at(-1)!);
    }));

  it('follows a key rotation from the initial vkey', () =>
    inDirectory(async (options) => {
      const { before, after, files: source } = rotatedLog(batches.slice(0, 3), [digests(300)]);
      const files = memoryFiles();
      await archiverOf(before, files).advance();
      await createArchiver({ source, files, log: trust.log, hash }).advance();
      expect(files.content.get('log.vkey')).toEqual(encodeUtf8(`${before.signer.vkey}\n`));
      await restore({ ...options, files });
      expect(await rootsIn(options.path)).toMatchObject(after.snapshots.at(-1)!);

      // Without the rotation, the new key is untrusted.
      files.content.delete('rotations');
      const again = { ...options, path: `${options.path}-2`, files };
      expect(await codeOf(restore(again))).toBe('note-unsigned');
    }));

  it('does not modify a directory with other data', () =>
    inDirectory(async (options) => {
      const files = await archived();
      await restore({ ...options, files });
      await mkdir(join(options.path, 'raft'));
      expect(await codeOf(restore({ ...options, files }))).toBe('node-mismatch');
      await writeFile(join(options.path, 'restoring.json'), '{}');
      expect(await codeOf(restore({ ...options, files }))).toBe('node-mismatch');
    }));

  it('rejects an archive with a modified byte', () =>
    inDirectory(async (options) => {
      const files = await archived();
      files.content.get('tile/entries/017')![1_000]! ^= 4;
      expect(await codeOf(restore({ ...options, files }))).toBe('archive-damaged');
      expect(existsSync(join(options.path, 'restored.json'))).toBe(false);
    }));
});

describe('backups', () => {
  it('are named checkpoints that share all files', async () => {
    const files = memoryFiles();
    const directory = { files, log: trust.log, hash };
    for (const published of [2, 5, 7]) {
      const { name } = await createBackup(directory, archiverOf(log, files, published), `b${published}`);
      expect(await codeOf(createBackup(directory, archiverOf(log, files), name))).toBe('backup-exists');
    }
    const expected = [2, 5, 7].map((published) => {
      const { version, time } = log.snapshots[published - 1]!;
      return { name: `b${published}`, size: version + 1, time };
    });
    expect(await listBackups(directory)).toMatchObject(expected);
    await cleanUp(directory, Date.now());
    for (const { name, size: events } of expected)
      expect((await verifyBackup(directory, name, () => undefined)).size).toBe(events);
    const before = files.content.size;
    await deleteBackup(directory, 'b5');
    expect(files.content.size).toBe(before - 1);
    expect(await codeOf(deleteBackup(directory, 'b5'))).toBe('not-found');
    expect(await codeOf(verifyBackup(directory, 'b5', () => undefined))).toBe('not-found');
  });

  it('require names that are valid on every backend', async () => {
    const files = memoryFiles();
    const directory = { files, log: trust.log, hash };
    for (const name of ['', '../x', '.hidden', 'a/b', 'ä', 'x'.repeat(65)])
      expect(await codeOf(createBackup(directory, archiverOf(log, files), name))).toBe('option-malformed');
    expect(defaultBackupName(Date.UTC(2026, 11, 17, 9, 5, 7))).toBe('2026-12-17T09-05-07');
  });
});

it('restores a checkpoint of a retired key only if it is a prefix of the archive', () =>
  inDirectory(async (given) => {
    const { before, after, forged, forgedFiles, files: source } = retiredKeyLogs();
    const options = { ...given, log: after.trust.log };
    expect(await codeOf(restore({ ...options, files: forgedFiles }))).toBe('key-retired');
    const copy = createArchiver({ ...options, source: forgedFiles, files: memoryFiles() });
    await expect(copy.advance()).rejects.toMatchObject({ cause: { code: 'key-retired' } });

    const files = memoryFiles();
    await createArchiver({ source, files, log: trust.log, hash }).advance();
    const restoreBackup = (of: SignedLog) => {
      files.content.set('backups/old', encodeUtf8(of.signedSnapshot(1).checkpoint));
      return restore({ ...options, files, checkpointPath: 'backups/old' });
    };
    expect(await codeOf(restoreBackup(forged))).toBe('retired-key-misused');
    expect(await restoreBackup(before)).toMatchObject({ size: 2, unapplied: [] });
    const forked = await restore({ ...options, files, checkpointPath: 'backups/old', acceptsFork: true });
    expect(forked.unapplied).toContainEqual(expect.stringContaining('log key rotation'));
  }));

it('reports a corrupt pending checkpoint, but not a stale one', () =>
  inDirectory(async (options) => {
    const { before, files: source } = retiredKeyLogs();
    const files = memoryFiles();
    await createArchiver({ source, files, log: trust.log, hash }).advance();
    const next = files.content.get('next')!;
    const isCorrupt = async (bytes: Uint8Array): Promise<boolean> => {
      files.content.set('next', bytes);
      return (await restore({ ...options, files })).hasCorruptCheckpoint;
    };
    expect(await isCorrupt(next)).toBe(false);
    expect(await isCorrupt(encodeUtf8(before.signedSnapshot(1).checkpoint))).toBe(false);
    const resized = next.with(next.indexOf(0x0a) + 1, 0x31);
    for (const bytes of [new Uint8Array(0), Uint8Array.of(0xff), next.subarray(0, 40), resized])
      expect(await isCorrupt(bytes)).toBe(true);
  }));

it.each(['new', 'old'])('reports a pending rotation whose checkpoint the %s key has signed', (key) =>
  inDirectory(async (given) => {
    const { before, after, files: source } = retiredKeyLogs();
    const files = memoryFiles();
    await archiverOf(before, files).advance();
    const interrupted = memoryFiles({
      content: files.content,
      onPut: (path) => (path === 'rotations' ? 'lost' : undefined),
    });
    const archiver = createArchiver({ source, files: interrupted, log: trust.log, hash });
    expect(await codeOf(archiver.advance())).toBe('store-failed');
    if (key === 'old') {
      const root = after.snapshots.at(-1)!.historyDigest;
      const note = before.signer.signCheckpoint({ size: 7, root });
      interrupted.content.set('next', encodeUtf8(note));
    }
    expect(await restore({ ...given, files: interrupted, acceptsDataLoss: true })).toMatchObject({
      size: 3,
      signed: 7,
      mode: 'superseded',
    });
  }),
);

it('restores and ends an archive whose archiver crashed between the rotations and the checkpoint', () =>
  inDirectory(async (given) => {
    const { before, forged, files: source } = retiredKeyLogs();
    const files = memoryFiles();
    await archiverOf(before, files).advance();
    const onPut = (path: string) => (path === 'checkpoint' ? 'lost' : undefined);
    const interrupted = memoryFiles({ content: files.content, onPut });
    const archiver = createArchiver({ source, files: interrupted, log: trust.log, hash });
    expect(await codeOf(archiver.advance())).toBe('store-failed');
    const end = (archive: typeof files) =>
      recordSuccessorAfterLoss({
        files: archive,
        old: trust.log,
        oldKeys: [keyOfSeed(2)],
        successor: createLogSigner('example.org/new', keyOfSeed(3)).verifier,
      });

    const changed = () => memoryFiles({ content: new Map(files.content) });
    const [stolen, incomplete] = [changed(), changed()];
    stolen.content.set('checkpoint', encodeUtf8(forged.signedSnapshot(2).checkpoint));
    incomplete.content.delete('private/headers/000/3');
    expect(await codeOf(restore({ ...given, files: stolen }))).toBe('retired-key-misused');
    expect(await codeOf(end(incomplete))).toBe('key-retired');

    expect(await restore({ ...given, files })).toMatchObject({ size: 7, signed: 7 });
    expect(await end(files)).toMatchObject({ size: 7 });
  }));

it('makes qed recover require a backup that is newer than the checkpoint', async () => {
  const { before } = retiredKeyLogs();
  const files = memoryFiles();
  await createArchiver({ source: filesOfLog(before, 2), files, log: trust.log, hash }).advance();
  files.content.set('backups/new', encodeUtf8(before.signedSnapshot(2).checkpoint));
  const heads = await archiveCheck(files, trust.log).run(new AbortController().signal);
  expect(heads.at(-1)).toMatchObject({ size: 3 });
});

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
