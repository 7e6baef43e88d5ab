// Bounds the reads of pages from sealed and evicted segments, and injects faults into them.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { append, erasureRequest, START } from '../../../testutils/fixtures/test-state.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { chainRequest, type ChainQuery } from '../../core/protocol/proofs/chain-verify.ts';
import { signSnapshot } from '../../core/protocol/proofs/sign-snapshot.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { versionsFrom } from '../state/payloads.ts';
import { createProver } from '../state/prover.ts';
import { openMemoryStore } from '../storage/memory.ts';
import { nodeCodec } from '../storage/sealed/codec-node.ts';
import { readObject, type Descriptor, type EncodedObject } from '../storage/sealed/object.ts';
import { encodePayloadsObject } from '../storage/sealed/payloads-object.ts';
import { compressRows } from '../storage/segments/payload-block.ts';
import { storeFiles } from '../storage/segments/store-files.ts';
import { type SegmentFiles, type StoredPayload } from '../storage/segments/types.ts';
import { encodeCatalogPage, encodeManifest, refOf } from './manifest.ts';
import { MANIFEST, objectName } from './object-names.ts';
import { GETS_MAX, remoteSegments } from './remote-segments.ts';
import { formatChain } from '../../../testutils/fixtures/responses.ts';
import { verifyChain } from '../../../testutils/fixtures/run-query.ts';

const { signer, trust } = signedLog([]);

/** Completes reads in rounds: those that are issued together count as one. */
function createMeter() {
  let cost = { reads: 0, bytes: 0, rounds: 0, blocking: 0 };
  let round: Promise<unknown> | undefined;
  async function delay<Result>(result: () => Promise<Result>): Promise<Result> {
    if (!round) cost.rounds += 1;
    await (round ??= nextTurn().then(() => (round = undefined)));
    const found = await result();
    cost.reads += 1;
    if (found instanceof Uint8Array) cost.bytes += found.length;
    return found;
  }
  async function measure(work: () => Promise<unknown>) {
    cost = { reads: 0, bytes: 0, rounds: 0, blocking: 0 };
    await work();
    return cost;
  }
  return { delay, measure, block: () => (cost.blocking += 1) };
}

/** Each batch is a bundle with its own time, and has one event with the label `rare`. */
async function openLog(bundles: number, segmentLength: number) {
  const store = openMemoryStore();
  const bucket = memoryObjectStore();
  const meter = createMeter();
  const disk = storeFiles(store);
  const hooks = { beforeRead: (): Promise<void> => Promise.resolve() };
  const files: SegmentFiles = {
    ...disk,
    ...nodeCodec,
    readShared: (...range) => meter.delay(() => hooks.beforeRead().then(() => disk.read(...range))),
    readSync(...range) {
      meter.block();
      return disk.readSync(...range);
    },
  };
  const remote = remoteSegments({
    list: () => ReadableStream.from([]),
    name: bucket.name,
    get: (name) => meter.delay(() => bucket.get(name)),
    getRange: (...range) => meter.delay(() => bucket.getRange(...range)),
  });
  const state = await openStateMachine({
    tables: [],
    store,
    files,
    remote,
    hash,
    segmentLength,
  });
  for (let bundle = 0; bundle < bundles; bundle++) {
    const events = versionsFrom(256 * bundle, 256).map((version) => `event ${version}`);
    const labels = events.map((_, i) => (i === 100 ? ['rare'] : []));
    await append(state, payloadRequest(events, { labels }), START + bundle);
  }
  await append(state, payloadRequest(['last']), START + bundles);
  await state.sealed.seal();
  const sign = (version: number) => signSnapshot(state.balloon, version, signer);
  const prover = createProver(state, sign);
  const segments: EncodedObject[][] = [];
  let counter = 0;

  /** Replaces the content of the bucket, under new names. */
  function publish(): void {
    bucket.content.clear();
    function upload(kind: 'catalog' | Descriptor, bytes: Uint8Array) {
      const name = objectName(kind, { epoch: 1, counter: counter++, random: new Uint8Array(8) });
      bucket.content.set(name, bytes);
      return refOf(name, bytes);
    }
    const parts = segments.map((objects) => ({
      ...objects[0]!.descriptor,
      objects: objects.map(({ descriptor, bytes }) => ({ ...descriptor, ...upload(descriptor, bytes) })),
    }));
    const size = parts.at(-1)!.end;
    const catalog = [{ ...upload('catalog', encodeCatalogPage(parts)), first: 0, end: size }];
    const checkpoint = signer.signCheckpoint({ size, root: new Uint8Array(32) });
    const manifest = { sequence: 1, epoch: 1, floor: 1, purged: 0, tail: [], lost: [], snapshots: [] };
    bucket.content.set(MANIFEST, encodeManifest({ ...manifest, checkpoint, size, catalog }, signer));
  }

  async function evict(): Promise<void> {
    for (const segment of state.sealed.all()) {
      const sources = [segment.entries, ...segment.payloads];
      segments.push(await Promise.all(sources.map((source) => readObject<Descriptor>(nodeCodec, source))));
      expect(await state.sealed.evict(segment)).toBe(true);
    }
    publish();
  }

  async function page(query: ChainQuery) {
    const { proof, snapshot } = await prover.chain(chainRequest(query));
    const json = formatChain({ proof, signedSnapshot: sign(snapshot.version) });
    return verifyChain(json, { ...query, now: START + 1000 }, trust).events.map(({ status }) => status);
  }

  const costOf = (query: ChainQuery, length: number) =>
    meter.measure(async () => expect(await page(query)).toEqual(Array.from({ length }, () => 'present')));
  return { state, prover, bucket, hooks, segments, publish, evict, page, costOf, measure: meter.measure };
}

it('reads a page from local files without blocking, and then from memory', async () => {
  const { costOf } = await openLog(10, 1024);
  const cold = await costOf({ label: 'rare' }, 10);
  expect(cold.blocking).toBe(0);
  expect(cold.reads).toBeLessThanOrEqual(3 * 10);
  expect(cold.bytes).toBeLessThan(16_000 * 10);
  expect(await costOf({ label: 'rare' }, 10)).toMatchObject({ reads: 0, blocking: 0 });
});

it('reads a sparse page from the bucket with one sequential GET for each event', async () => {
  const { evict, costOf } = await openLog(12, 256);
  await evict();
  const { rounds, reads, bytes } = await costOf({ label: 'rare', limit: 10 }, 10);
  expect(rounds).toBeLessThanOrEqual(10 + 5);
  // A bundle, a payload block and, in these tiny segments, a footer for each event. Also the
  // manifest, the catalog, the first event of the chain and the last of the log.
  expect(reads).toBeLessThanOrEqual(3 * 10 + 4);
  expect(bytes).toBeLessThan(32_000 * 10);
});

it('converts times without a search in the bucket, and reads ahead in a scan', async () => {
  const { evict, costOf, measure, prover } = await openLog(16, 4096);
  await evict();
  expect((await costOf({ since: START + 13, until: START + 13, limit: 0 }, 0)).reads).toBeLessThanOrEqual(5);
  const scan = (from: number) => measure(() => prover.list({ from, limit: 1000, detail: 'payloads' }));
  expect((await scan(0)).reads).toBe(3);
  for (const from of [1000, 2000, 3000]) expect((await scan(from)).reads).toBe(0);
  for (let i = 0; i <= 17; i++) await costOf({ label: 'rare', since: START + i }, Math.max(0, 16 - i));
});

it('follows files that are purged or evicted during a read', async () => {
  const { state, hooks, evict, page } = await openLog(2, 256);
  function duringNextRead(change: () => Promise<void>): void {
    let changing: Promise<void> | undefined;
    hooks.beforeRead = () => (changing ??= change());
  }
  duringNextRead(async () => {
    await append(state, erasureRequest(100), START + 9);
    await state.maintenance.removeErased();
    await state.sealed.seal();
  });
  expect((await state.payloads.read([100, 101])).map((row) => row?.version)).toEqual([undefined, 101]);
  duringNextRead(evict);
  expect(await page({ label: 'rare' })).toEqual(['present', 'erased']);
});

it('is unavailable while any object is missing or corrupt, and recovers', async () => {
  const { bucket, evict, page } = await openLog(1, 256);
  await evict();
  for (const prefix of [MANIFEST, 'catalog', 'entries', 'payloads']) {
    const [name, bytes] = [...bucket.content].find(([one]) => one.startsWith(prefix))!;
    bucket.content.delete(name);
    await expect(page({ label: 'rare' })).rejects.toMatchObject({ kind: 'unavailable' });
    bucket.content.set(name, bytes.with(9, bytes[9]! ^ 1));
    await expect(page({ label: 'rare' })).rejects.toMatchObject({ kind: 'unavailable' });
    bucket.content.set(name, bytes);
  }
  bucket.onCall = () => 'lost';
  await expect(page({ label: 'rare' })).rejects.toMatchObject({ code: 'unreachable' });
  bucket.onCall = undefined;
  expect(await page({ label: 'rare' })).toEqual(['present']);
});

it('follows replaced objects, but rejects forged payloads and names', async () => {
  const { state, segments, publish, evict } = await openLog(1, 256);
  await evict();
  const [row] = await state.payloads.read([100]);
  function readWith(change: Partial<StoredPayload>) {
    segments[0]![1] = encodePayloadsObject(nodeCodec, compressRows(nodeCodec, [{ ...row!, ...change }]), 0)!;
    publish();
    return state.payloads.read([100]);
  }
  for (const change of [{ payload: Uint8Array.of(1) }, { labels: ['other'] }, { tenant: 'acme' }])
    await expect(readWith(change)).rejects.toMatchObject({ code: 'block-damaged' });
  expect(await readWith({})).toMatchObject([{ version: 100, labels: ['rare'] }]);
});

it('bounds the GETs in flight', async () => {
  const bucket = memoryObjectStore();
  const remote = remoteSegments(bucket);
  const reads = versionsFrom(0, 2 * GETS_MAX).map((offset) => remote.read('object', offset, 1, false));
  expect(bucket.calls).toHaveLength(GETS_MAX);
  await Promise.all(reads);
  expect(bucket.calls).toHaveLength(2 * GETS_MAX);
});
