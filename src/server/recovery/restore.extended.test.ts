import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf as codeOfCall } from '../../../testutils/fixtures/error-code.ts';
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { erasureOf, secret } from '../../../testutils/fixtures/replay-inputs.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { openLevelStore } from '../storage/level.ts';
import { hyperOnDisk } from '../state/hyper-disk/open-hyper.ts';
import { archiveFiles } from '../archive/open-archive.ts';
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { publishLog } from '../../../testutils/fixtures/publish-log.ts';
import { checkRestoreFinished } from '../runtime/startup/directory-state.ts';
import { openUnverifiedCopy, restore, type RestoreOptions } from './restore.ts';
import { stateOf } from '../runtime/startup/directory-state.ts';
import { TABLES } from '../administration/tables.ts';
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

async function published(of = log, count?: number) {
  const store = memoryObjectStore();
  await publishLog(store, of, { batches: count });
  return store;
}

const archived = async (count?: number) => archiveFiles(await published(log, count));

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
  });
  const { snapshot } = state.balloon;
  expect(state.isImporting).toBe(false);
  await state.close();
  return snapshot;
}

describe(`restoring, seed ${seed}`, () => {
  it('reaches the signed state despite repeated interruptions', () =>
    inDirectory(async (options) => {
      const store = await published();
      let runs = 0;
      for (let isDone = false; !isDone; runs += 1) {
        let left = 4 + 3 * runs + random.below(3);
        store.onCall = () => (left-- > 0 ? undefined : 'lost');
        isDone = (await codeOf(restore({ ...options, files: archiveFiles(store) }))) === 'accepted';
        expect(stateOf(options.path) === 'read-only').toBe(isDone);
      }
      expect(runs).toBeGreaterThan(1);
      expect(await rootsIn(options.path)).toMatchObject(log.snapshots.at(-1)!);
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
      const store = await published();
      [...store.content].find(([name]) => name.startsWith('entries/'))![1][1_000]! ^= 4;
      expect(await codeOf(restore({ ...options, files: archiveFiles(store) }))).toBe('block-damaged');
      expect(stateOf(options.path) === 'read-only').toBe(false);
    }));
});

it('counts damaged payloads as withheld, and fetches them when it is repeated', () =>
  inDirectory(async (options) => {
    const store = await published(signedLog([payloadRequest(['x'.repeat(40_000), 'kept', 'kept too'])]));
    const [name, bytes] = [...store.content].find(([one]) => one.startsWith('payloads/'))!;
    const messages: string[] = [];
    const onDamage = ({ message }: Error) => messages.push(message);
    for (const payloads of [
      { present: 2, withheld: 1 },
      { present: 1, withheld: 0 },
    ]) {
      bytes[5]! ^= 1;
      expect(await restore({ ...options, files: archiveFiles(store), onDamage })).toMatchObject({ payloads });
    }
    expect(messages).toEqual([expect.stringContaining(name)]);
  }));

it('lets no node start on an unverified copy', () =>
  inDirectory(async (options) => {
    const { state } = await openUnverifiedCopy({ ...options, files: await archived(2) });
    await state.close();
    expect(state.balloon.size).toBe(303);
    expect(() => checkRestoreFinished(options.path)).toThrow('the restore is incomplete');
  }));

it('stops at a given head', () =>
  inDirectory(async (options) => {
    await restore({
      ...options,
      files: await archived(3),
      method: { kind: 'replay', head: log.signedSnapshot(302).checkpoint },
    });
    expect(await rootsIn(options.path)).toMatchObject(log.snapshots[1]!);
  }));

it('counts a payload as withheld, and not also as erased, if its erasure is not restored', () =>
  inDirectory(async (options) => {
    const all = [secret, payloadRequest(['kept', 'private']), erasureOf(2), payloadRequest(['last'])];
    const files = archiveFiles(await published(signedLog(all)));
    const head = signedLog(all).signedSnapshot(2).checkpoint;
    expect(await restore({ ...options, files, method: { kind: 'replay', head } })).toMatchObject({
      size: 3,
      payloads: { present: 1, erased: 0, expired: 0, withheld: 1 },
    });
  }));
