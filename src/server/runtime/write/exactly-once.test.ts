// Three nodes on an engine that loses, delays and duplicates records while leaders change.
// Acknowledged events must appear exactly once at the returned version, rejected events never, and
// events with an unknown outcome at most once.
import { createMemoryCluster, NO_FAULTS } from '../../../../testutils/fakes/memory-engine.ts';
import { digestsOf, MemoryState } from '../../../../testutils/fakes/memory-state.ts';
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import { virtualClock } from '../../../../testutils/fakes/virtual-clock.ts';
import { QedError, type ErrorCode } from '../../../core/base/errors.ts';
import { Proposer, type Added } from './proposer.ts';
import { openApplier, type Applier } from './applier.ts';
import { seedCount } from '../../../../testutils/fixtures/seeds.ts';
import { type AppendRequest } from '../../state/request.ts';

const RUNS = seedCount(40);
const TROUBLE_MS = 30_000;
const WAIT_MS = 10_000;

interface Call {
  readonly node: number;
  readonly request: AppendRequest;
  readonly at: number;
  outcome?: Added | ErrorCode;
  respondedAt?: number;
}

type Tally = Map<string, number>;

async function play(seed: number, tally: Tally): Promise<void> {
  const random = seededRandom(seed);
  const clock = virtualClock();
  const cluster = createMemoryCluster(3, clock, random);
  // A small number in some runs, so that late copies of records occur.
  const states = cluster.engines.map(() => new MemoryState(seed % 3 === 0 ? 20 : 65_536));
  const calls: Call[] = [];
  const proposer: Proposer[] = [];
  const followings: Applier[] = [];

  for (const [node, engine] of cluster.engines.entries()) {
    const state = states[node]!;
    proposer[node] = new Proposer({
      engine,
      state,
      clock,
      limits: { eventsMax: 12, bytesMax: 1e6, waitMs: WAIT_MS },
      admit: () => admit(random, (run) => clock.after(random.below(20), run)),
      makeRecord: (requests) => state.makeRecord({ time: 1, requests }, random.bytes(16)),
      proposalError: () => followings[node]!.proposalError(),
      onRecord: () => count(tally, 'records'),
    });
    followings[node] = await openApplier({
      engine,
      state,
      clock,
      fetchUpTo(index) {
        const peer = random.pick(states);
        if (peer.position < index || random.chance(0.3)) return Promise.reject(new Error('not there'));
        count(tally, 'catch-ups');
        state.importFrom(peer);
        return Promise.resolve(state.position);
      },
      onApplied: () => proposer[node]!.applied(),
      onFailure: (failure) => proposer[node]!.fail(failure),
      onFetchFailed: () => undefined,
    });
  }

  function call(node: number, request: AppendRequest): void {
    const one: Call = { node, request, at: clock.now() };
    calls.push(one);
    const settle = (outcome: Added | ErrorCode): void => {
      one.outcome = outcome;
      one.respondedAt = clock.now();
      count(tally, typeof outcome === 'string' ? outcome : outcome.kind);
      // With a key, it is safe to send the request to any node again.
      if (outcome === 'outcome-unknown' && request.key) call(random.below(3), request);
    };
    proposer[node]!.add(request).then(settle, (error: unknown) => {
      if (!(error instanceof QedError)) throw error;
      settle(error.code);
    });
  }

  const every = (ms: number, run: () => void): void =>
    void clock.after(random.below(ms), () => {
      if (clock.now() > TROUBLE_MS) return;
      run();
      every(ms, run);
    });
  every(random.pick([100, 500, 3_000]), () => {
    const key = random.chance(0.3) ? random.bytes(16) : undefined;
    call(random.below(3), {
      key,
      seed: new Uint8Array(16),
      writer: '',
      eventDigests: random.bytes(32 * (1 + random.below(4))),
    });
  });
  every(random.pick([1_000, 20_000]), () =>
    cluster.setLeader(random.chance(0.4) ? undefined : random.below(3)),
  );
  every(20_000, () => cluster.drop(Math.max(...states.map(({ position }) => position))));
  every(5_000, () => {
    const chance = (): number => random.pick([0, 0, 0.2, 0.9]);
    const delayMs = random.pick([2, 50, 3_000]);
    cluster.faults = { rejection: chance(), loss: chance(), copy: chance(), lateMs: 30_000, delayMs };
  });
  if (random.chance(0.3))
    every(100_000, () => cluster.fail(random.below(3), new QedError('store-full', 'no space')));

  await clock.run(() => clock.now() > TROUBLE_MS);
  cluster.faults = NO_FAULTS;
  cluster.setLeader(1);
  let closed = 0;
  for (const one of proposer) void one.close().then(() => (closed += 1));
  await clock.run(() => closed === 3);
  expect(calls.filter(({ outcome }) => outcome === undefined)).toEqual([]);
  // Lets late copies arrive, and all nodes apply them.
  await clock.run(() => clock.now() > 2 * TROUBLE_MS);
  const whole = states.filter((_, node) => !followings[node]!.failure);
  expect(new Set(whole.map(({ events }) => events.join())).size).toBeLessThanOrEqual(1);
  if (whole[0]) expect(violations(calls, whole[0].events)).toEqual([]);
  for (const one of followings) void one.close();
  await clock.run();
}

/** Simulates storing the events, which takes time and sometimes fails. */
function admit(random: Random, after: (run: () => void) => void): Promise<void> {
  return new Promise((resolve, reject) => {
    after(() => (random.chance(0.02) ? reject(new QedError('store-failed', 'not kept')) : resolve()));
  });
}

/** Returns the calls with an incorrect or late response. */
function violations(calls: readonly Call[], events: readonly string[]): Call[] {
  const places = new Map<string, number[]>();
  for (const [version, event] of events.entries()) places.set(event, [...(places.get(event) ?? []), version]);
  // A request with a key may have been sent several times.
  const mayBeLogged = new Set(
    calls.flatMap(({ request, outcome }) =>
      isAdded(outcome) || outcome === 'outcome-unknown' ? [request] : [],
    ),
  );

  const isTrue = ({ request, outcome }: Call): boolean => {
    const digests = digestsOf(request.eventDigests);
    const found = digests.map((digest) => places.get(digest) ?? []);
    if (isAdded(outcome)) {
      const { versionFirst, count: length, snapshotVersion } = outcome;
      const isPresent = found.every(
        ([at, ...more], place) => at === versionFirst + place && more.length === 0,
      );
      return isPresent && length === digests.length && snapshotVersion >= versionFirst + length - 1;
    }
    return found.every(({ length }) => length <= (mayBeLogged.has(request) ? 1 : 0));
  };
  return calls.filter((call) => call.respondedAt! - call.at > WAIT_MS || !isTrue(call));
}

function isAdded(outcome: Call['outcome']): outcome is Added {
  return typeof outcome === 'object';
}

function count(tally: Tally, what: string): void {
  tally.set(what, (tally.get(what) ?? 0) + 1);
}

it('returns correct outcomes under all engine faults', async () => {
  const tally: Tally = new Map();
  const first = Number(process.env['SEED'] ?? 1);
  const runs = Number(process.env['RUNS'] ?? RUNS);
  for (let seed = first; seed < first + runs; seed += 1) {
    try {
      await play(seed, tally);
    } catch (error) {
      throw new Error(`seed ${seed} (reproduce with SEED=${seed} RUNS=1)`, { cause: error });
    }
  }
  if (process.env['RUNS']) process.stdout.write(`${JSON.stringify(Object.fromEntries(tally))}\n`);
  // Check that faults actually occurred.
  const outcomes = [
    'logged',
    'repeated',
    'outcome-unknown',
    'no-leader',
    'busy',
    'store-full',
    'store-failed',
  ];
  for (const what of [...outcomes, 'catch-ups']) expect([what, tally.get(what) ?? 0]).not.toEqual([what, 0]);
});
