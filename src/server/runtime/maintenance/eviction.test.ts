// The conditions for an eviction, step by step: one state publishes, and a replica evicts.
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { countOf } from '../../../../testutils/fixtures/column-files.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import {
  append,
  erasureRequest,
  exportBatches,
  retentionRequest,
  START,
} from '../../../../testutils/fixtures/test-state.ts';
import { signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { ArchiveWriter } from '../../archive/publish/archive-writer.ts';
import { remoteSegments } from '../../archive/remote-segments.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { hyperOnDisk, type OpenHyper } from '../../state/hyper-disk/open-hyper.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { inlineJobs } from '../../storage/column-cache/jobs.ts';
import { memoryDisk, openMemoryStore } from '../../storage/memory.ts';
import { readObject } from '../../storage/sealed/object.ts';
import { filesOf } from '../../storage/segments/sealed-files.ts';
import { type NewPayload } from '../../storage/segments/types.ts';
import { findPayloads } from './missing-payloads.ts';
import { evictExcess } from './eviction.ts';
import { PayloadRewriter } from './payload-rewriter.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';

const random = seededRandom(testSeed());

const { signer } = signedLog([payloadRequest(['a'])]);
const { signal } = new AbortController();
const now = () => START;
type Alter = (rows: NewPayload[]) => NewPayload[];

async function openPair(path: string, alter: Alter, hasColumns: boolean) {
  const store = memoryObjectStore();
  const open = (openHyper?: OpenHyper) =>
    openStateMachine({
      store: openMemoryStore(memoryDisk()),
      openHyper,
      remote: remoteSegments(store),
      columnJobs: hasColumns ? inlineJobs : undefined,
      tables: [],
      segmentLength: 256,
      hash,
    });
  const state = await open(hyperOnDisk(path));
  const leader = await open();
  await append(state, payloadRequest(versionsFrom(0, 768).map(String)));
  const { rows } = await state.payloads.page(0, 768, Infinity);
  leader.maintenance.add(alter(rows.map((row) => ({ ...row, time: START, expiresAt: 0 }))));
  await leader.importBatches(...(await exportBatches(state)));
  await leader.finishImport(state.position, []);
  for (const { sealed } of [state, leader]) await sealed.seal();

  const floor = { sequence: 0 };
  const readFloor = () => Promise.resolve(floor.sequence);
  const writer = new ArchiveWriter(store, {
    signer,
    segmentLength: 256,
    checkpoint: () => signer.signCheckpoint(leader.balloon.view.history),
    async *sealed({ first }) {
      for (const file of filesOf(leader.sealed.at(first)!)) yield await readObject(leader.sealed.codec, file);
    },
    render: (range) => leader.sealed.render(range),
    revision: () => 0,
    readFloor,
    raiseFloor: (sequence) => Promise.resolve(void (floor.sequence = sequence)),
    hasEvicted: () => Promise.resolve(false),
    isPrefix: () => Promise.resolve(true),
    isExpiryPaused: () => false,
    isDamagedLocally: () => Promise.resolve(false),
    isNeeded: () => Promise.resolve(false),
    hasErasure: () => Promise.resolve(false),
    refillFrom: () => Promise.resolve(),
    lastCheckpoint: () => Promise.resolve(undefined),
  });
  await writer.publish();

  async function evict(cacheBytes = 0): Promise<number> {
    await evictExcess({ state, store, cacheBytes, readFloor, key: signer.verifier, expiryTime: now }, signal);
    return state.sealed.evictedEnd;
  }
  return { state, leader, store, floor, writer, evict };
}

function withPair(
  work: (pair: Awaited<ReturnType<typeof openPair>>) => Promise<void>,
  alter: Alter = (rows) => rows,
  hasColumns = false,
) {
  return withTempDir(async (path) => {
    const pair = await openPair(path, alter, hasColumns);
    await work(pair).finally(() => Promise.all([pair.state.close(), pair.leader.close()]));
  });
}

it('evicts down to the cache size, but never the last entry', () =>
  withPair(async ({ state, store, evict }) => {
    const bytes = state.sealed
      .all()
      .flatMap(filesOf)
      .reduce((sum, { descriptor }) => sum + descriptor.length, 0);
    store.calls.length = 0;
    expect([await evict(bytes), store.calls.length]).toEqual([0, 0]);
    expect([await evict(bytes - 1), await evict(), state.imagedSize()]).toEqual([256, 512, 768]);
  }));

it('waits for columns, evicts them last, and their time bounds after them', () =>
  withPair(
    async ({ state, store, evict }) => {
      const { files, builder } = state.columns;
      const bytesFrom = (segment: number) =>
        state.sealed
          .all()
          .slice(segment)
          .flatMap(filesOf)
          .reduce((sum, { descriptor }) => sum + descriptor.length, 0);
      const loadHeaders = state.entries.loadHeaders.bind(state.entries);
      let reads = 0;
      state.entries.loadHeaders = (versions, read) => {
        reads += 1;
        return loadHeaders(versions, read);
      };
      /** The matches among the evicted events, and whether it took a scan. */
      async function search(until?: number) {
        reads = 0;
        const count = await countOf(state, '*55', {
          scope: { first: 0, end: 512 },
          range: { time: 'event', bounds: { until } },
        });
        return [count, reads > 0];
      }
      expect(await evict(bytesFrom(0) - 1)).toBe(0);
      await builder.buildSealed();
      const last = bytesFrom(2);
      const columns = files.bytes;
      expect(await evict(bytesFrom(0) + columns - 1)).toBe(256);
      expect([await evict(last + columns), files.bytes]).toEqual([512, columns]);
      store.calls.length = 0;
      expect([await search(), store.calls]).toEqual([[5, false], []]);

      await evict(columns - 1);
      expect([await search(START - 1), await search()]).toEqual([
        [0, false],
        [5, true],
      ]);
      await evict(0);
      expect([await search(START - 1), await search(), builder.backlog()]).toEqual([
        [0, true],
        [5, true],
        [],
      ]);

      await evict(2 * columns);
      await builder.buildSealed();
      expect(await search()).toEqual([5, false]);
    },
    undefined,
    true,
  ));

it('counts the unreadable events of evicted segments that have no columns', () =>
  withPair(async ({ state, evict }) => {
    await append(state, erasureRequest(3));
    await state.sealed.seal();
    expect(await evict()).toBe(768);
    const counts = await state.search.unreadable({ first: 0, end: 769 }, { chain: undefined, now: START });
    expect(counts).toEqual({ erased: 1, expired: 0, notStored: 0, withheld: 0 });
  }));

it('counts the payloads of the open segment against old segments, but not against their columns', () =>
  withPair(
    async ({ state, evict }) => {
      const { files, builder } = state.columns;
      await builder.buildSealed();
      const columns = files.bytes;
      expect(await evict(200_000)).toBe(0);
      await append(
        state,
        payloadRequest(versionsFrom(0, 10).map(() => Buffer.from(random.bytes(20_000)).toString('hex'))),
      );
      await state.flush();
      expect([await evict(200_000), files.bytes]).toEqual([768, columns]);
    },
    undefined,
    true,
  ));

it('evicts nothing if the archive is rolled back, ahead of the floor or damaged', () =>
  withPair(async ({ store, floor, evict }) => {
    floor.sequence += 1;
    await expect(evict()).rejects.toThrow('rolled back');
    floor.sequence -= 2;
    expect(await evict()).toBe(0);
    floor.sequence += 1;
    for (const prefix of ['manifest', 'catalog/', 'entries/', 'payloads/']) {
      const [name, bytes] = [...store.content].find(([one]) => one.startsWith(prefix))!;
      store.content.set(name, bytes.with(30, bytes[30]! ^ 1));
      await expect(evict()).rejects.toThrow(name);
      store.content.delete(name);
      await expect(evict()).rejects.toThrow('missing');
      store.content.set(name, bytes);
    }
    expect([await evict(Infinity), await evict()]).toEqual([0, 512]);
  }));

it.each([{ payload: Uint8Array.of(1) }, { labels: ['forged'] }, { tenant: 'other' }])(
  'keeps a segment if the archive has %j instead',
  (change) =>
    withPair(
      ({ evict }) => expect(evict()).rejects.toThrow(/version 7 .* differs/),
      (rows) => rows.with(7, { ...rows[7]!, ...change }),
    ),
);

it('keeps a payload that the archive lacks, until the leader has added it', () =>
  withPair(
    async ({ state, leader, store, writer, evict }) => {
      await expect(evict()).rejects.toThrow('lacks the payload of version 7');
      let peer = leader;
      const rewriter = new PayloadRewriter({
        state: leader,
        store,
        writer,
        now,
        expiryCutoff: () => Promise.resolve(0),
        findPayloads: (versions) =>
          findPayloads(
            { state: leader, now },
            (from, to) => peer.payloads.page(from, to, Infinity),
            versions,
          ),
      });
      expect(await rewriter.fill(signal)).toBe(1);
      peer = state;
      expect([await rewriter.fill(signal), await evict()]).toEqual([0, 512]);
      expect(await state.payloads.read([7])).toMatchObject([{ version: 7 }]);
    },
    (rows) => rows.toSpliced(7, 1),
  ));

it('applies an erasure of evicted events without reading the archive', () =>
  withPair(async ({ state, store, evict }) => {
    await evict();
    store.calls.length = 0;
    await append(state, retentionRequest({ minimumAgeMs: 5 }));
    const erasure = { ...erasureRequest(7), scope: { covered: [7], referencedTime: START } };
    expect((await append(state, erasure, START + 4)).reason).toContain('minimum age');
    await append(state, erasure, START + 5);
    expect([state.payloads.erasedBy(7), store.calls]).toEqual([769, []]);
  }));

it('imports an erasure of evicted, local and imported events', () =>
  withPair(async ({ state, leader, evict }) => {
    await evict();
    for (const request of [payloadRequest(['new']), erasureRequest(511, 768)]) await append(leader, request);
    await state.importBatches(...(await exportBatches(leader, 768)));
    expect([510, 511, 512, 768].map(state.payloads.erasedBy)).toEqual([undefined, 769, 769, 769]);
  }));
