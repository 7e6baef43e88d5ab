// An archive records its log's closure, and the successor is created from that record.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOfPromise as codeOf } from '../../testutils/fixtures/error-code.ts';
import { filesOfLog, memoryFiles, type MemoryFiles } from '../../testutils/fakes/memory-files.ts';
import { secret } from '../../testutils/fixtures/replay-inputs.ts';
import { disksOf } from '../../testutils/fixtures/series.ts';
import { keyOfSeed, signedLog, witness } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { openTestNode } from '../../testutils/fixtures/test-node.ts';
import { isClosed } from '../protocol/system-events/closing.ts';
import { openCheckpoint } from '../crypto/checkpoint.ts';
import { decodeUtf8, encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { addSignatures } from '../crypto/note.ts';
import { createLogSigner, signSuccession } from '../crypto/signer.ts';
import { type Node } from '../node/node.ts';
import { hyperOnDisk } from '../state/hyper-disk/open-hyper.ts';
import { type StateMachine } from '../state/state-machine.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { openLevelStore } from '../storage/level.ts';
import { createArchiver } from './archiver.ts';
import { majorityClosure, readClosure, verifyClosure } from './successor-file.ts';
import { type Files } from '../storage/archive-files.ts';
import { openTileSource } from '../node/archive/tile-source.ts';
import { restore } from '../node/recovery/restore.ts';
import {
  createSuccessor,
  recordSuccessorAfterLoss,
  openFirstNode,
} from '../features/closing/create-successor.ts';
import { openTree } from '../replay/tile-reader.ts';
import { closeLog } from '../features/closing/service.ts';
import { TABLES } from '../features/tables.ts';
import { EMPTY_VIEW } from '../protocol/system-events/index.ts';
import { diskFiles } from '../storage/segments/disk-files.ts';
import { nodeDisk } from '../storage/disk.ts';

const next = createLogSigner('example.org/2027', keyOfSeed(2));
const { verifier: log } = createLogSigner('example.org/2026', keyOfSeed(1));

/** A log of one node that is closed, and what the node serves. */
async function closedLog(work: (files: Files, node: Node) => Promise<void>): Promise<void> {
  const { node } = await openTestNode({ disks: disksOf(log.name, 1) });
  try {
    await node.writer.add({ key: undefined, eventDigests: hash.digest(encodeUtf8('paid')) });
    await closeLog(node, next.verifier);
    await work(
      openTileSource(node, () => node.reader.latest().signedSnapshot.checkpoint),
      node,
    );
  } finally {
    await node.close();
  }
}

async function inRestored(files: Files, work: (state: StateMachine) => void): Promise<void> {
  await withTempDir(async (directory) => {
    const path = join(directory, 'data');
    const { end } = await restore({ tables: TABLES, files, path, log, hash });
    expect(end).toEqual(await readClosure(files, log));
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
    work(state);
    await state.close();
  });
}

it('rejects a note that replaces the closing', () =>
  closedLog(async (served, node) => {
    const last = openCheckpoint(node.reader.latest().signedSnapshot.checkpoint, log);
    const { verifier: successor } = createLogSigner('example.org/other', keyOfSeed(3));
    const note = signSuccession(keyOfSeed(1), { successor, last });
    const files = memoryFiles({ content: new Map([['successor', encodeUtf8(JSON.stringify({ note }))]]) });
    const tree = await openTree({ files: served, hash, checkpoint: last });
    expect(await codeOf(verifyClosure(files, log, tree))).toBe('archive-damaged');
  }));

it('rejects the end of another history of the same size', () =>
  closedLog(async (files, node) => {
    const checkpoint = openCheckpoint(node.reader.latest().signedSnapshot.checkpoint, log);
    const tree = await openTree({ files, hash, checkpoint });
    expect(await verifyClosure(files, log, tree)).toMatchObject({ size: 2 });
    expect(await codeOf(verifyClosure(files, log, { ...tree, root: new Uint8Array(32) }))).toBe(
      'archive-damaged',
    );
  }));

it('is archived and restored with the log, and does not block new cosignatures', () =>
  closedLog(async (source, node) => {
    const files = memoryFiles();
    const archiver = createArchiver({ source, files, log, hash });
    expect(await archiver.advance()).toMatchObject({ size: 2 });
    expect(await readClosure(files, log)).toMatchObject({ size: 2, successor: next.verifier });

    const { checkpoint } = node.reader.latest().signedSnapshot;
    const cosigned = addSignatures(
      checkpoint,
      witness(7).cosign(openCheckpoint(checkpoint, log), 4_000_000_000),
    );
    const later = createArchiver({
      source: openTileSource(node, () => cosigned),
      files,
      log,
      hash,
    });
    expect(await later.advance()).toMatchObject({ size: 2 });
    expect(decodeUtf8(files.content.get('checkpoint')!)).toBe(cosigned);

    await inRestored(files, ({ balloon, systemPayload }) => {
      expect(isClosed(balloon.snapshot)).toBe(true);
      expect(systemPayload(1)).toBeInstanceOf(Uint8Array);
    });
  }));

it('fails until the source of a closed log returns the file, and copies the verified bytes', () =>
  closedLog(async (honest) => {
    // A sync reads the file before and after it copies the entries, the first one twice after.
    const responses = [undefined, undefined, await honest.get('successor')].flatMap((file) => [file, file]);
    responses.unshift(undefined);
    responses.push({ bytes: encodeUtf8('{}'), tag: '' });
    const source: Files = {
      ...honest,
      get: (path) => (path === 'successor' ? Promise.resolve(responses.shift()) : honest.get(path)),
    };
    const files = memoryFiles();
    const archiver = createArchiver({ source, files, log, hash });
    expect(await codeOf(archiver.advance())).toBe('busy');
    expect(await codeOf(archiver.advance())).toBe('busy');
    expect(await archiver.advance()).toMatchObject({ size: 2 });
    expect(await readClosure(files, log)).toMatchObject({ size: 2, successor: next.verifier });
  }));

it('is accepted when a majority of sources agree', () =>
  closedLog(async (source) => {
    const silent = memoryFiles();
    const away: Files = { ...silent, get: () => Promise.reject(new Error('away')) };
    expect(await majorityClosure([source, source, silent], log)).toMatchObject({ size: 2 });
    expect(await majorityClosure([source, silent, silent], log)).toBeUndefined();
    expect(await codeOf(majorityClosure([source, silent, away], log))).toBe('unreachable');
    const forged = memoryFiles({ content: new Map([['successor', encodeUtf8('{"note":"no"}')]]) });
    expect(await codeOf(majorityClosure([source, source, forged], log))).toBe('archive-damaged');
  }));

describe('a log that has lost its latest entries', () => {
  const events = [1, 2, 3].map((byte) => [new Uint8Array(32).fill(byte)]);
  const lost = { old: log, oldKeys: [keyOfSeed(9), keyOfSeed(1)] };
  const whole = signedLog(events, { origin: log.name });

  async function left(): Promise<MemoryFiles> {
    const files = memoryFiles();
    await createArchiver({ source: filesOfLog(whole, 2), files, log, hash }).advance();
    return files;
  }

  it('records one successor and makes its archive read-only', async () => {
    const files = await left();
    const end = await recordSuccessorAfterLoss({ ...lost, files, successor: next.verifier });
    expect(end).toMatchObject({ size: 2, successor: next.verifier, closedAt: null });
    const { verifier: another } = createLogSigner('example.org/other', keyOfSeed(3));
    expect(await recordSuccessorAfterLoss({ ...lost, files, successor: another })).toEqual(end);
    const archiver = createArchiver({ source: filesOfLog(whole), files, log, hash });
    expect(await codeOf(archiver.advance())).toBe('archive-foreign');
  });

  it('stops an archiver that was already running', async () => {
    const files = memoryFiles();
    let current = filesOfLog(whole, 2);
    const source: Files = { ...current, get: (path) => current.get(path) };
    const archiver = createArchiver({ source, files, log, hash });
    expect(await archiver.advance()).toMatchObject({ size: 2 });
    await recordSuccessorAfterLoss({ ...lost, files, successor: next.verifier });
    current = filesOfLog(whole);
    expect(await codeOf(archiver.advance())).toBe('archive-foreign');
  });

  it('is not ended in an archive that lacks its configuration', async () => {
    const files = memoryFiles();
    const source = filesOfLog(signedLog([secret], { origin: log.name }));
    await createArchiver({ source, files, log, hash, scope: 'public' }).advance();
    const ended = recordSuccessorAfterLoss({ ...lost, files, successor: next.verifier });
    expect(await codeOf(ended)).toBe('header-missing');
    expect(await readClosure(files, log)).toBeUndefined();
  });

  it('cannot be closed without its key', async () => {
    const options = { old: log, oldKeys: [keyOfSeed(9)], files: await left(), successor: next.verifier };
    expect(await codeOf(recordSuccessorAfterLoss(options))).toBe('node-mismatch');
  });

  it('has a successor with another name and another key', async () => {
    for (const successor of [createLogSigner(log.name, keyOfSeed(2)), createLogSigner('new', keyOfSeed(1))])
      expect(
        await codeOf(
          recordSuccessorAfterLoss({ ...lost, files: await left(), successor: successor.verifier }),
        ),
      ).toBe('option-malformed');
  });
});

it('gets exactly one successor even if creation is interrupted repeatedly', () =>
  withTempDir(async (directory) => {
    const keyPath = join(directory, 'next.pem');
    await writeFile(keyPath, keyOfSeed(2).export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600 });
    const path = join(directory, 'data');
    const end = { successor: next.verifier, size: 3, root: new Uint8Array(32).fill(1), closedAt: 1 };
    const begin = (changes: Partial<typeof end> = {}) =>
      createSuccessor({
        config: { view: EMPTY_VIEW, time: 0, isClosed: false },
        old: log,
        end: { ...end, ...changes },
        keyPath,
        path,
        now: Date.now,
      });

    // Simulates a crash after creating the node but before its first event.
    const node = await openFirstNode({ path, origin: next.verifier.name, keyPath, now: Date.now });
    await node.close();
    await begin();
    await begin();
    expect(await codeOf(begin({ size: 4 }))).toBe('node-mismatch');
    expect(await codeOf(begin({ successor: createLogSigner('other', keyOfSeed(2)).verifier }))).toBe(
      'node-mismatch',
    );
  }));
