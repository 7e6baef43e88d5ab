// Catch-up must produce the same state as applying every record, even with malicious peers.
import { dumpIdempotency } from '../../../../testutils/fixtures/dump-idempotency.ts';
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import {
  payloadRequest,
  type TestRecord,
  type TestRequest,
  applyRecord,
} from '../../../../testutils/fixtures/records.ts';
import { encodeComparison } from '../../state/record.ts';
import { signSnapshot } from '../../../core/protocol/proofs/sign-snapshot.ts';
import { nativeVerify, privateKeyFromSeed } from '../../../core/crypto/ed25519-node.ts';
import { concat, encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { createLogSigner } from '../../../core/crypto/signer.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import { memoryDisk, openMemoryStore, type MemoryDisk } from '../../storage/memory.ts';
import { catchUpRoutes } from './catch-up-server.ts';
import { decodeHead, encodeHead } from './catch-up-protocol.ts';
import { catchUp } from './catch-up.ts';
import { compareStates } from '../safety/state-comparison.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { TABLES } from '../../administration/tables.ts';
import { erasureOf, salt, secret } from '../../../../testutils/fixtures/replay-inputs.ts';
import { ENTRY_BYTES } from '../../../core/trees/history/entry.ts';
import { systemRequest } from '../../state/request.ts';
import { gatewayClaimEvent } from '../../../core/protocol/system-events/gateway-claim.ts';
import { RangeTable } from '../../administration/gateway-ranges/table.ts';
import { createRouter } from '../../consensus/peers/peer-call.ts';

const signer = createLogSigner('example.org/log', privateKeyFromSeed(new Uint8Array(32).fill(1)));
const outsider = createLogSigner('example.org/log', privateKeyFromSeed(new Uint8Array(32).fill(2)));

const blankMember = {
  id: 1,
  nodeKey: new Uint8Array(32),
  raftAddr: '',
  httpAddr: '',
  mgmtAddr: '',
  isLeader: false,
  roundTripMs: undefined,
  matchIndex: undefined,
};

const label = 'user:alice';

function open(disk: MemoryDisk = memoryDisk()): Promise<StateMachine> {
  return openStateMachine({ tables: TABLES, store: openMemoryStore(disk), hash: nativeHash });
}

const OWNER = new Uint8Array(16).fill(4);
const claims = [0, 1].map((range) =>
  systemRequest(nativeHash, gatewayClaimEvent, { salt, range, owner: OWNER, offset: 0, follows: null }),
);
/** The first records of every log. */
const SETUP = [secret, ...claims];

/** Requests of two gateways. Some come twice, and change nothing. */
function gatewaySteps(): { readonly next: (random: Random) => TestRequest } {
  const sent: TestRequest[][] = [[], []];
  return {
    next(random) {
      const range = random.below(2);
      const own = sent[range]!;
      if (own.length > 0 && random.chance(0.2)) return random.pick(own);
      const gateway = { range, owner: OWNER, offset: own.length, saltKey: new Uint8Array(32).fill(range) };
      own.push({ eventDigests: random.bytes(32), gateway });
      return own.at(-1)!;
    },
  };
}

/**
 * Random records with idempotency keys. Some requests are repeated, and some events were logged
 * before.
 */
function randomRecords(
  random: Random,
  count: number,
  eventsMax: number,
): { index: number; record: TestRecord }[] {
  const requests: TestRequest[] = [];
  const known: Uint8Array[] = [];
  const steps = gatewaySteps();
  let index = 1;
  return Array.from({ length: count }, (_, at) => {
    index += 1 + random.below(3);
    if (at < SETUP.length) return { index, record: { time: 1000, requests: [SETUP[at]!] } };
    const repeated = requests.length > 0 && random.chance(0.2) ? random.pick(requests) : undefined;
    const events = Array.from({ length: 1 + random.below(eventsMax) }, () =>
      known.length > 0 && random.chance(0.05) ? random.pick(known) : random.bytes(10),
    );
    known.push(...events.slice(0, 5));
    const fresh: TestRequest = {
      key: random.chance(0.7) ? random.bytes(16) : undefined,
      eventDigests: concat(...events.map((event) => nativeHash.digest(event))),
      ...(random.chance(0.3) ? { tenants: events.map(() => 'acme') } : {}),
      ...(random.chance(0.8) ? { events } : {}),
      ...(random.chance(0.3) ? { labels: events.map(() => [label].slice(random.below(2))) } : {}),
    };
    requests.push(fresh);
    const made = repeated ? [repeated, fresh] : [fresh];
    if (random.chance(0.3)) made.push(steps.next(random));
    return { index, record: { time: 1000 + at * random.below(3), requests: made } };
  });
}

async function apply(
  state: StateMachine,
  records: readonly { index: number; record: TestRecord }[],
): Promise<void> {
  for (const { index, record } of records) await applyRecord(state, index, record);
}

/** An honest peer. `change` can tamper with its responses. */
function peerOf(
  state: StateMachine,
  {
    nodeId = 'peer',
    change = (_path: string, bytes: Uint8Array): Uint8Array | undefined => bytes,
    log = signer,
  } = {},
): Peer & { readonly requested: string[] } {
  const response = createRouter(
    catchUpRoutes({
      state,
      sign: (version) => signSnapshot(state.balloon, version, log),
      reach: () => Promise.resolve(),
    }),
  );
  const requested: string[] = [];
  return {
    nodeId,
    requested,
    async fetch(path) {
      requested.push(path);
      const bytes = await response(path);
      const changed = bytes && change(path, bytes);
      if (!changed) throw new QedError('not-found', path);
      return changed;
    },
  };
}

function run(
  state: StateMachine,
  peers: readonly Peer[],
  signal = new AbortController().signal,
): Promise<number> {
  return catchUp({
    state,
    peers,
    index: 1,
    log: signer.verifier,
    hash: nativeHash,
    verify: nativeVerify,
    signal,
    chunkEntries: 1_024,
  });
}

async function stateOf(state: StateMachine): Promise<unknown> {
  const { balloon, position, count } = state;
  const { snapshot, size, appliedIndex } = balloon;
  const digests =
    snapshot && [snapshot.historyDigest, snapshot.hyperDigest, snapshot.indexDigest].map(encodeHex);
  const digest = encodeHex(state.stateDigest(count)!);
  return {
    digests,
    size,
    appliedIndex,
    position,
    state: digest,
    records: state.records.table(),
    payloads: (
      await state.payloads.read(Array.from({ length: 100 }, (_, at) => Math.floor((at * size) / 100)))
    ).map((row) => row && { ...row, payload: encodeHex(row.payload) }),
    withheld: await state.payloads.missing(0, 10),
    requests: dumpIdempotency(state),
    ranges: [0, 1].map((range) => state.table(RangeTable).get(range)),
  };
}

describe('catching up', () => {
  it.each([
    [1, 0, 20, 5],
    [2, 12, 20, 5],
    [4, 10, 10, 3],
    [5, 1, 12, 400],
  ])(
    'reaches the state of its peers (seed %i, %i of %i records present)',
    async (seed, known, count, eventsMax) => {
      const random = seededRandom(seed);
      const records = randomRecords(random, count, eventsMax);
      const whole = await open();
      const disk = memoryDisk();
      await apply(whole, records);
      let behind = await open(disk);
      await apply(behind, records.slice(0, known));
      const index = await run(behind, [peerOf(whole)]);
      expect(index).toBe(whole.balloon.appliedIndex);
      expect(await stateOf(behind)).toEqual(await stateOf(whole));
      await behind.close();
      behind = await open(disk);
      expect(behind.isImporting).toBe(false);
      // From now on both nodes must make the same decisions, also about old requests that are
      // repeated.
      const next = {
        index: index + 1,
        record: { time: 5000, requests: records.flatMap(({ record }) => record.requests).slice(0, 10) },
      };
      const fresh = { key: undefined, eventDigests: random.bytes(32) };
      const both = {
        ...next,
        record: { ...next.record, requests: [...next.record.requests.filter(({ key }) => key), fresh] },
      };
      expect((await applyRecord(behind, both.index, both.record)).outcomes).toEqual(
        (await applyRecord(whole, both.index, both.record)).outcomes,
      );
      expect(await stateOf(behind)).toEqual(await stateOf(whole));
    },
  );

  it('imports nothing from a malicious peer, and continues with an honest one', async () => {
    const random = seededRandom(7);
    const records = randomRecords(random, 20, 10);
    const whole = await open();
    const other = await open();
    await apply(whole, records);
    await apply(other, randomRecords(seededRandom(8), 8, 10));
    const flip = (at: number) => (bytes: Uint8Array) =>
      bytes.map((byte, directory) => (directory === at % bytes.length ? byte ^ 1 : byte));
    const only =
      (what: string, alter: (bytes: Uint8Array) => Uint8Array) => (path: string, bytes: Uint8Array) =>
        path.startsWith(`${what}/`) ? alter(bytes) : bytes;
    const faultyNodes: Peer[] = [
      peerOf(whole, { log: outsider }),
      peerOf(whole, { change: only('entries', flip(40)) }),
      peerOf(whole, { change: only('entries', flip(66)) }),
      peerOf(whole, { change: only('entries', (bytes) => bytes.slice(ENTRY_BYTES)) }),
      // Puts the last batch after the position.
      peerOf(whole, {
        change: only('head', (bytes) => encodeHead({ ...decodeHead(bytes)!, lastIndex: 1e6 })),
      }),
      peerOf(whole, { change: only('head', flip(100)) }),
      peerOf(whole, { change: only('head', (bytes) => bytes.slice(0, 3)) }),
      // Alters the table of records: once it is cut off, once its last record claims more events
      // than there are.
      peerOf(whole, { change: only('head', (bytes) => bytes.slice(0, -1)) }),
      peerOf(whole, { change: only('head', (bytes) => flip(bytes.length - 64 + 16 + 3)(bytes)) }),
      peerOf(whole, { change: only('requests', (bytes) => bytes.slice(0, -1)) }),
      peerOf(whole, { change: only('requests', (bytes) => bytes.slice(0, 2)) }),
      peerOf(whole, { change: only('requests', () => new Uint8Array(0)) }),
      // Alters the first version of the first request.
      peerOf(whole, { change: only('requests', flip(4 + 16 + 3)) }),
      peerOf(whole, { change: only('headers', flip(40)) }),
      peerOf(whole, { change: only('headers', (bytes) => bytes.slice(0, -1)) }),
      peerOf(whole, { change: only('headers', () => new Uint8Array(0)) }),
      peerOf(whole, { change: only('events', flip(22)) }),
      peerOf(whole, { change: only('events', (bytes) => bytes.slice(0, -1)) }),
      peerOf(whole, { change: only('events', flip(5)) }),
      peerOf(whole, { change: only('events', () => new Uint8Array(8)) }),
      peerOf(whole, { change: () => undefined }),
    ];
    const expected = await stateOf(whole);
    for (const attacker of faultyNodes) {
      const behind = await open();
      await expect(run(behind, [attacker])).rejects.toThrow(QedError);
      await run(behind, [peerOf(whole)]);
      expect(await stateOf(behind)).toEqual(expected);
    }
    const behind = await open();
    expect(await run(behind, [...faultyNodes, peerOf(whole)])).toBe(whole.balloon.appliedIndex);
    expect(await stateOf(behind)).toEqual(await stateOf(whole));
    // A node with a different history gets a specific error.
    await expect(run(other, [peerOf(whole)])).rejects.toMatchObject({ code: 'consistency-mismatch' });
    // Only a multi-chunk catch-up needs consistency proofs.
    const long = await open();
    await apply(long, randomRecords(random, 20, 200));
    for (const change of [flip(3), (bytes: Uint8Array) => bytes.slice(1)])
      await expect(run(await open(), [peerOf(long, { change: only('proof', change) })])).rejects.toThrow(
        QedError,
      );
  });

  it('fetches a large idempotency table in pages and deduplicates with it', async () => {
    const random = seededRandom(4);
    const whole = await open();
    const disk = memoryDisk();
    const requests = Array.from({ length: 2001 }, () => ({
      key: random.bytes(16),
      eventDigests: random.bytes(32),
    }));
    await apply(
      whole,
      // Each record adds one row, and a page holds 2,000.
      requests.map((request, at) => ({ index: at + 1, record: { time: 1000 + at, requests: [request] } })),
    );
    let behind = await open(disk);
    // The table of the peer replaces its own.
    await apply(behind, [{ index: 1, record: { time: 1000, requests: requests.slice(0, 1) } }]);
    const peer = peerOf(whole);
    await run(behind, [peer]);
    expect(peer.requested.filter((path) => path.startsWith('requests'))).toHaveLength(2);
    expect(await stateOf(behind)).toEqual(await stateOf(whole));
    await behind.close();
    behind = await open(disk);
    const { outcomes } = await applyRecord(behind, 3000, { time: 5000, requests });
    expect(outcomes).toMatchObject(
      requests.map((_, at) => ({ kind: 'repeated', versionFirst: at, count: 1 })),
    );
  });

  it('resumes after an interruption, and applies no record until complete', async () => {
    const records = randomRecords(seededRandom(9), 60, 150);
    const whole = await open();
    const disk = memoryDisk();
    await apply(whole, records);
    const stop = new AbortController();
    let pieces = 0;
    const weary = peerOf(whole, {
      change(path, bytes) {
        if (path.startsWith('entries') && ++pieces === 3) stop.abort();
        return bytes;
      },
    });
    let behind = await open(disk);
    await expect(run(behind, [weary], stop.signal)).rejects.toThrow();
    const { size } = behind.balloon;
    expect(size).toBeGreaterThan(1_000);
    expect(size).toBeLessThan(whole.balloon.size);
    await behind.close();
    behind = await open(disk);
    expect(behind.isImporting).toBe(true);
    expect(behind.balloon.size).toBe(size);
    await expect(applyRecord(behind, 10_000, records[0]!.record)).rejects.toMatchObject({ code: 'bug' });
    await expect(peerOf(behind).fetch('head/1')).rejects.toMatchObject({ code: 'busy' });
    const peer = peerOf(whole);
    await run(behind, [peer]);
    expect(await stateOf(behind)).toEqual(await stateOf(whole));
    const froms = peer.requested
      .filter((path) => path.startsWith('entries'))
      .map((path) => Number(path.split('/')[1]));
    expect(Math.min(...froms)).toBe(size);
  });

  it('completes in one pass although the peer erases a payload before every response', async () => {
    const whole = await open();
    const behind = await open();
    const payloads = Array.from({ length: 30 }, (_, at) => `event ${at}`);
    await applyRecord(whole, 1, { time: 1000, requests: [payloadRequest(payloads)] });
    const records: { index: number; record: TestRecord }[] = [];
    const peer = peerOf(whole);
    async function fetch(path: string): Promise<Uint8Array> {
      records.push({
        index: records.length + 2,
        record: { time: 1000, requests: [erasureOf(records.length)] },
      });
      await apply(whole, records.slice(-1));
      await whole.maintenance.removeErased();
      return peer.fetch(path);
    }
    const reached = await run(behind, [{ ...peer, fetch }]);
    expect(peer.requested.filter((path) => path.startsWith('head/'))).toHaveLength(1);
    expect(await behind.payloads.missing(0, 30)).not.toEqual([]);
    await apply(
      behind,
      records.filter(({ index }) => index > reached),
    );
    expect(await stateOf(behind)).toEqual(await stateOf(whole));
  });

  it('serves only well-formed requests', async () => {
    const whole = await open();
    await apply(whole, randomRecords(seededRandom(3), 5, 4));
    const { size } = whole.balloon;
    const peer = peerOf(whole);
    const odd = [
      '',
      'head',
      'head/x',
      'head/1/2',
      `entries/0/${size + 1}`,
      'entries/3/1',
      'entries/0',
      'entries/-1/2',
      'entries/0/01',
      'entries/0/1/2',
      'proof/0/1',
      '../key',
    ];
    for (const path of odd) await expect(peer.fetch(path)).rejects.toMatchObject({ code: 'not-found' });
    expect((await peer.fetch(`entries/0/${size}`)).length).toBe(ENTRY_BYTES * size);
  });
});

describe('comparing digests through the log', () => {
  it('has no effect on a match, and stops a node permanently on a mismatch', async () => {
    const records = randomRecords(seededRandom(5), 10, 4);
    const disk = memoryDisk();
    let state = await open(disk);
    await apply(state, records);
    const { count, position } = state;
    const good = { number: 4, stateDigest: state.stateDigest(4)! };
    const wrong = { number: count, stateDigest: good.stateDigest };
    const next = [good, wrong].map((one, at) => ({ index: 100 + at, payload: encodeComparison(one) }));
    expect(await state.applyAll(next)).toBe(1);
    expect(state.position).toBeGreaterThan(position);
    await expect(state.applyAll(next.slice(1))).rejects.toMatchObject({ code: 'diverged' });
    await expect(applyRecord(state, 104, records[1]!.record)).rejects.toMatchObject({ code: 'diverged' });
    await state.close();
    state = await open(disk);
    expect(state.divergence?.message).toContain(encodeHex(good.stateDigest));
    await expect(applyRecord(state, 104, records[1]!.record)).rejects.toMatchObject({ code: 'diverged' });
    await expect(peerOf(state).fetch('head/1')).rejects.toMatchObject({ code: 'diverged' });
  });

  it('identifies the diverged node, even if it is the leader', async () => {
    const records = randomRecords(seededRandom(5), 10, 4);
    const replicas = await Promise.all([0, 1, 2].map(() => open()));
    const [odd, ...rest] = replicas as [StateMachine, StateMachine, StateMachine];
    for (const state of rest) await apply(state, records);
    const other = { time: 1000, requests: [{ key: undefined, eventDigests: new Uint8Array(32).fill(1) }] };
    await applyRecord(odd, 1, other);
    await apply(odd, records);
    // The other nodes have applied just as many records, but different ones.
    for (const state of rest) await applyRecord(state, 1000, other);

    function logOf(others: readonly StateMachine[]) {
      const done: string[] = [];
      const members = ['self', 'b', 'c'].map((nodeId) => ({ nodeId, isVoter: true }));
      const log = {
        submit: (payload: Uint8Array) => done.push(encodeHex(payload)) > 0,
        peers: () => others.map((state, at) => peerOf(state, { nodeId: members[at + 1]!.nodeId })),
        members: () => members.map((member) => ({ ...member, ...blankMember })),
        resign: () => Promise.resolve(void done.push('resigned')),
      };
      return { log, done };
    }

    const asHonest = logOf([odd, rest[1]]);
    await compareStates({ engine: asHonest.log, state: rest[0] });
    const { count: number } = rest[0];
    const comparison = { number, stateDigest: rest[0].stateDigest(number)! };
    expect(asHonest.done).toEqual([encodeHex(encodeComparison(comparison))]);
    // One of two responses is not a majority, so the comparison goes through the log.
    const asAlone = logOf([rest[0]]);
    await compareStates({ engine: asAlone.log, state: odd });
    expect(asAlone.done).toHaveLength(1);
    const asOdd = logOf(rest);
    await expect(compareStates({ engine: asOdd.log, state: odd })).rejects.toMatchObject({
      code: 'diverged',
    });
    expect(asOdd.done).toEqual(['resigned']);
    expect(odd.divergence?.code).toBe('diverged');
  });
});
