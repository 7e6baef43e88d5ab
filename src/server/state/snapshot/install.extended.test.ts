import { join } from 'node:path';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import {
  append,
  erasureRequest,
  exportBatches,
  retentionRequest,
  secretRequest,
  START,
} from '../../../../testutils/fixtures/test-state.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { memoryDisk, openMemoryStore } from '../../storage/memory.ts';
import { readObject } from '../../storage/sealed/object.ts';
import { filesOf } from '../../storage/segments/sealed-files.ts';
import { storeFiles } from '../../storage/segments/store-files.ts';
import { type HyperTree } from '../../../core/trees/hyper/tree.ts';
import { onDisk } from '../hyper-disk/open-index.suite.ts';
import { openStateMachine } from '../open-state-machine.ts';
import { versionsFrom } from '../payloads.ts';
import { type StateMachine } from '../state-machine.ts';
import { exportSnapshot } from './export.ts';
import {
  completeSnapshot,
  prepareTarget,
  unpackSnapshot,
  type SegmentSource,
  type SnapshotTarget,
} from './install.ts';

const opened: StateMachine[] = [];

function targetAt(treesPath: string): SnapshotTarget {
  const store = openMemoryStore(memoryDisk());
  const files = { treesPath, openHyper: onDisk(treesPath), openFiles: () => storeFiles(store) };
  return { ...files, store, hash, tables: TABLES };
}

async function open(target: SnapshotTarget): Promise<StateMachine> {
  opened.push(await openStateMachine(target));
  return opened.at(-1)!;
}

async function grow(state: StateMachine, count: number, labels = (_version: number) => ['user:alice']) {
  const versions = versionsFrom(state.balloon.size, count);
  const payloads = versions.map((version) => `<event ${version}>`);
  await append(state, payloadRequest(payloads, { labels: versions.map(labels) }));
}

async function* partsOf(state: StateMachine, onPart?: (bytes: Buffer) => unknown) {
  for await (const part of exportSnapshot(state, 16_384)) {
    const bytes = Buffer.from(part.bytes);
    await onPart?.(bytes);
    yield bytes;
  }
}

/** Tiles, seek rows and system events. */
async function derivedRows(state: StateMachine): Promise<string[]> {
  await state.sealed.seal();
  const rows: string[] = [];
  for await (const row of state.rows())
    if ('hsyY'.includes(String.fromCharCode(row[0][0]!))) rows.push(row.map(encodeHex).join());
  return rows;
}

/** The source has three full segments and 32 further events. */
function withSource(
  work: (source: StateMachine, target: SnapshotTarget, segments: SegmentSource) => Promise<void>,
) {
  return withTempDir(async (path) => {
    const source = await open({ ...targetAt(join(path, 'source')), segmentLength: 256 });
    try {
      await append(source, secretRequest);
      await grow(source, 799);
      await work(source, targetAt(join(path, 'target')), (first) =>
        Promise.resolve(filesOf(source.sealed.at(first)!)),
      );
    } finally {
      for (const state of opened.splice(0)) await state.close();
    }
  });
}

it('copies the state of one record while the source appends and seals', () =>
  withSource(async (source, target, segments) => {
    const { snapshot } = source.balloon;
    async function onPart(): Promise<void> {
      if (source.balloon.size < 1_100) await grow(source, 300);
      await source.sealed.seal();
      await source.imageTrees();
    }
    await unpackSnapshot(target, partsOf(source, onPart));
    await completeSnapshot(target, { sources: [segments], from: 0 });
    const copy = await open(target);
    expect(copy.balloon.snapshot).toEqual(snapshot);
    expect([copy.isImporting, copy.sealed.evictedEnd]).toEqual([true, 0]);
    expect(await copy.payloads.read([1, 767])).toEqual(await source.payloads.read([1, 767]));
    expect(await copy.payloads.missing(0, 100)).toEqual(versionsFrom(768, 32));
    await copy.importBatches(...(await exportBatches(source, 800)));
    expect(await derivedRows(copy)).toEqual(await derivedRows(source));
  }));

it.each([
  ['before the last entry as expired', 3, 0],
  ['after the last entry as missing', 0, 223],
])('takes payloads that the source has deleted %s, and never for an edit', (_, hours, missing) =>
  withSource(async (source, target, segments) => {
    const HOUR = 3_600_000;
    await append(source, retentionRequest({ lifetimeMs: HOUR }));
    await grow(source, 223);
    await append(source, payloadRequest(['last']), START + hours * HOUR);
    await source.sealed.seal();
    await source.maintenance.expire(START + 2 * HOUR);
    await unpackSnapshot(target, partsOf(source));
    await completeSnapshot(target, { sources: [segments], from: 0 });
    const copy = await open(target);
    await copy.sealed.seal();
    await copy.verifier.checkSegment(copy.sealed.at(768)!);
    expect([799, 801].map(copy.payloads.has)).toEqual([true, false]);
    expect(await copy.payloads.missing(0, 1000)).toEqual([...versionsFrom(801, missing), 1024]);
  }),
);

it('copies evicted leaves, and downloads only the segment of the last entry', () =>
  withSource(async (source, target, segments) => {
    const labels = (version: number) => versionsFrom(0, 8).map((at) => `id${at}:${version}`);
    await grow(source, 224, labels);
    // Backpressure ends this loop.
    while ((source.balloon.index as HyperTree).filed === 0) await grow(source, 256, labels);
    const { size } = source.balloon;
    await unpackSnapshot(target, partsOf(source));
    await completeSnapshot(target, { sources: [segments], from: Infinity });
    const copy = await open(target);
    expect([copy.balloon.size, copy.sealed.evictedEnd]).toEqual([size, size - 256]);
    expect((copy.balloon.index as HyperTree).filed).toBeGreaterThan(0);
    await grow(source, 100, (version) => labels(version - size + 800));
    await copy.importBatches(...(await exportBatches(source, size)));
    expect(copy.balloon.snapshot).toEqual(source.balloon.snapshot);
  }));

it('contains no payload, and purges erased ones from outdated segments', () =>
  withSource(async (source, target, segments) => {
    async function hasErased({ sealed }: StateMachine): Promise<boolean> {
      const files = sealed.at(0)!.payloads;
      const objects = await Promise.all(files.map((file) => readObject(sealed.codec, file)));
      return objects.some(({ bytes }) => Buffer.from(bytes).includes('<event 7>'));
    }
    await source.sealed.seal();
    await append(source, erasureRequest(7));
    await append(source, erasureRequest(790));
    const onPart = (bytes: Buffer) => expect(/<event|alice/.test(bytes.toString('latin1'))).toBe(false);
    await unpackSnapshot(target, partsOf(source, onPart));
    await completeSnapshot(target, { sources: [segments], from: 0 });
    const copy = await open(target);
    expect([await hasErased(source), await hasErased(copy)]).toEqual([true, false]);
    expect([7, 790].map(copy.payloads.erasedBy)).toEqual([800, 801]);
    expect(await copy.payloads.missing(0, 100)).not.toContain(790);
  }));

it('starts an interrupted snapshot again, but resumes the download of segments', () =>
  withSource(async (source, target, segments) => {
    async function* truncated() {
      for await (const { bytes, size } of exportSnapshot(source, 16_384)) if (size === undefined) yield bytes;
    }
    await expect(unpackSnapshot(target, truncated())).rejects.toThrow('truncated');
    expect(await prepareTarget(target)).toBe('empty');
    await unpackSnapshot(target, partsOf(source));
    const corrupt: SegmentSource = async (first) =>
      (await segments(first)).map((file) =>
        first > 0 ? file : { ...file, read: (_offset, length) => Promise.resolve(new Uint8Array(length)) },
      );
    const other: SegmentSource = () => segments(256);
    await expect(completeSnapshot(target, { sources: [corrupt], from: 0 })).rejects.toThrow('hash mismatch');
    await expect(open(target)).rejects.toThrow('partly installed');
    expect(await prepareTarget(target)).toBe('unpacked');
    const progress: number[] = [];
    await completeSnapshot(target, {
      sources: [corrupt, other, segments],
      from: 0,
      onProgress: ({ step, events }) => step === 'fetched' && progress.push(events),
    });
    expect(progress).toEqual([800]);
    expect(await prepareTarget(target)).toBe('occupied');
  }));

it('discards a snapshot whose entries do not match its history digest', () =>
  withSource(async (source, target, segments) => {
    function tamper(bytes: Buffer): void {
      const at = bytes.indexOf(source.entries.entries(780, 781));
      if (at >= 0) bytes[at]! ^= 1;
    }
    await unpackSnapshot(target, partsOf(source, tamper));
    await expect(completeSnapshot(target, { sources: [segments], from: 0 })).rejects.toThrow(
      'history digest',
    );
    expect(await prepareTarget(target)).toBe('empty');
  }));
