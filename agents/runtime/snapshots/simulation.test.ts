// Simulates forks, withheld and forged proofs, lagging sources, failed writes and restarts. The
// oracle knows each head's branch, and mutants of the tracker and of the agents' readiness checks
// show that each property can fail.
import { seededRandom, testSeed, type Random } from '../../../testutils/fixtures/random.ts';
import { referenceHistory, testEntry } from '../../../testutils/reference/history.ts';
import { type Checkpoint } from '../../../src/core/crypto/checkpoint.ts';
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import {
  initialState,
  pairOf,
  step,
  type HeadState,
  type Input,
  type Step,
} from '../../../src/core/verify/tracker.ts';
import { declareHeadChecks, trackReadiness } from '../readiness.ts';
import { seedCount } from '../../../testutils/fixtures/seeds.ts';

interface Head extends Checkpoint {
  readonly branch: number;
}

const COMMON = 6;
const SIZE_MAX = 24;
const CAPACITY = 4;
const MAX_AGE = 12;
const branches = [0n, 100n].map((shift) =>
  referenceHistory((version) => testEntry(version < COMMON ? version : version + shift)),
);
const heads = branches.map(({ mth }, branch) =>
  Array.from({ length: SIZE_MAX + 1 }, (_, size): Head => ({
    origin: 'log',
    size,
    root: mth(0n, BigInt(size)),
    branch,
  })),
);
const headAt = (size: number, branch = 0): Head => heads[size <= COMMON ? 0 : branch]![size]!;
const isPrefix = (older: Head, newer: Head): boolean =>
  older.size <= newer.size && headAt(older.size, newer.branch) === older;

function proofOf(one: Head, other: Head) {
  const { older, newer } = pairOf(one, other);
  const hashes =
    older.size === newer.size ? [] : branches[newer.branch]!.proof(BigInt(older.size), BigInt(newer.size));
  return { kind: 'proof', older, newer, startRoot: headAt(older.size, newer.branch).root, hashes } as const;
}

const next = (state: HeadState<Head>, input: Input<Head>): Step<Head> => step(state, input, nativeHash);
const real = {
  next,
  declare: declareHeadChecks,
  restart: (state: HeadState<Head>): HeadState<Head> => ({
    ...initialState(CAPACITY, state.verified),
    pending: state.pending,
  }),
};

function check(holds: boolean, violation: string): void {
  if (!holds) throw new Error(violation);
}

function checksOf({ declare }: typeof real, now: () => number) {
  const readiness = trackReadiness(now);
  return { confirm: declare(readiness, MAX_AGE, now), isReady: () => readiness.unmet().length === 0 };
}

class Simulation {
  private state = initialState(CAPACITY, headAt(1));
  private now = 0;
  private readonly seen = new Set([headAt(1)]);
  private readonly waitingSince = new Map<Head, number>();
  private servedAt = -Infinity;
  /** Stands for the evidence file, which survives restarts. */
  private hasEvidence = false;
  private checks: ReturnType<typeof checksOf>;
  private readonly tracker: typeof real;
  private readonly random: Random;

  constructor(tracker: typeof real, seed: number) {
    this.tracker = tracker;
    this.random = seededRandom(seed);
    this.checks = checksOf(tracker, () => this.now);
  }

  run(): void {
    const { random } = this;
    const forkRate = random.pick([0, 0.04, 0.4]);
    const proofRate = random.pick([0.1, 0.7]);
    const pollRate = random.pick([0.1, 0.9]);
    for (; this.now < 4 * SIZE_MAX; this.now++) {
      const size = Math.max(1, (this.now >> 2) - random.pick([0, 0, 1, 7]));
      const head = headAt(size, Number(random.chance(forkRate)));
      this.submit({ kind: 'head', head, at: this.now }, random.chance(0.1));
      if (random.chance(proofRate)) this.respond();
      if (random.chance(0.03)) this.restart();
      this.poll(random.chance(pollRate) ? [head] : []);
      this.checkHealth();
    }
    this.finish();
  }

  private restart(): void {
    const state = this.tracker.restart(this.state);
    this.state = { ...state, pending: state.pending.map(({ head }) => ({ head, since: this.now })) };
    this.checks = checksOf(this.tracker, () => this.now);
  }

  private poll(served: readonly Head[]): void {
    if (served.some((head) => isPrefix(head, this.state.verified!))) this.servedAt = this.now;
    this.checks.confirm(this.state, served);
  }

  private respond(): void {
    const { random, state } = this;
    if (state.pending.length === 0) return;
    const other = random.chance(0.3) ? random.pick([...this.seen]) : state.verified!;
    const proof = proofOf(random.pick(state.pending).head, other);
    const forgery = random.pick([
      {},
      {},
      { hashes: [] },
      { startRoot: random.bytes(32) },
      { startRoot: proof.older.root },
    ]);
    this.submit({ ...proof, ...forgery }, random.chance(0.1));
  }

  private submit(input: Input<Head>, writeFails = false): void {
    const result = this.tracker.next(this.state, input);
    if (writeFails || result.outcome === 'refused') return;
    check(isPrefix(this.state.verified!, result.state.verified!), 'history rewritten');
    check(result.state.pending.length <= CAPACITY, 'queue unbounded');
    this.state = result.state;
    if (input.kind === 'head') {
      this.seen.add(input.head);
      this.waitingSince.set(input.head, this.waitingSince.get(input.head) ?? this.now);
    }
    if (result.outcome === 'consistent') {
      check(isPrefix(result.head, this.state.verified!), 'fork accepted');
      this.waitingSince.delete(result.head);
    }
    this.hasEvidence ||= result.outcome === 'forked';
    if (result.outcome === 'forked')
      check(!isPrefix(result.fork.older, result.fork.newer), 'honest log accused');
  }

  private status(): string {
    if (this.hasEvidence) return 'failed';
    return this.checks.isReady() ? 'verified' : 'incomplete';
  }

  private checkHealth(): void {
    if (this.status() !== 'verified') return;
    const isRecent = (at = -Infinity): boolean => this.now - at <= MAX_AGE;
    check([...this.waitingSince.values()].every(isRecent), 'healthy with an overdue proof');
    check(isRecent(this.servedAt), 'healthy with a silent source');
  }

  /** The log stops withholding proofs. */
  private finish(): void {
    for (const { head } of this.state.pending) this.submit(proofOf(head, this.state.verified!));
    this.poll([this.state.verified!]);
    const isForked =
      new Set([...this.seen].filter(({ size }) => size > COMMON).map(({ branch }) => branch)).size > 1;
    if (isForked) check(this.status() === 'failed', 'fork missed');
    else check(this.status() === 'verified', 'honest log unhealthy');
  }
}

const seed = testSeed();
it(`misses no fork, accuses no honest log and is never healthy while overdue (seed ${seed})`, () => {
  for (let run = 0; run < seedCount(60); run++) new Simulation(real, seed + run).run();
});

/** Replaces the steps that have one outcome. */
function replacing(outcome: Step<Head>['outcome'], mutate: typeof next): Partial<typeof real> {
  return { next: (state, input) => (next(state, input).outcome === outcome ? mutate : next)(state, input) };
}

type Confirmation = Parameters<ReturnType<typeof declareHeadChecks>>;

function confirming(mutate: (...given: Confirmation) => Confirmation): Partial<typeof real> {
  return {
    declare(...options) {
      const confirm = declareHeadChecks(...options);
      return (...given) => confirm(...mutate(...given));
    },
  };
}

it.each<[string, RegExp, Partial<typeof real>]>([
  [
    'treats an invalid proof as a fork',
    /accused/,
    replacing('invalid', (state, input) =>
      input.kind === 'proof' ? { state, outcome: 'forked', fork: input } : next(state, input),
    ),
  ],
  [
    'accepts a proof from any head',
    /rewritten/,
    replacing('unrelated', (state, input) =>
      next(input.kind === 'proof' ? { ...state, verified: input.older } : state, input),
    ),
  ],
  [
    'drops heads after an invalid proof',
    /overdue|missed/,
    replacing('invalid', (state) => ({ state: { ...state, pending: [] }, outcome: 'invalid' })),
  ],
  [
    'evicts from a full queue',
    /overdue|missed/,
    replacing('refused', (state, input) => next({ ...state, pending: state.pending.slice(1) }, input)),
  ],
  [
    'postpones the deadline on a repeat',
    /overdue/,
    replacing('pending', (state, input) =>
      next(
        {
          ...state,
          pending: state.pending.filter(({ head }) => input.kind !== 'head' || head !== input.head),
        },
        input,
      ),
    ),
  ],
  ['loses pending heads in a restart', /overdue|missed/, { restart: (state) => ({ ...state, pending: [] }) }],
  ['ignores forks', /missed/, replacing('forked', (state) => ({ state, outcome: 'invalid' }))],
  ['confirms a head that no node serves', /silent/, confirming((state) => [state, [state.verified!]])],
  ['ignores pending heads', /overdue/, confirming((state, served) => [{ ...state, pending: [] }, served])],
])('detects a mutant that %s', (_name, violation, mutant) => {
  expect(() => {
    for (let run = 0; run < 200; run++) new Simulation({ ...real, ...mutant }, run).run();
  }).toThrow(violation);
});

it.each([
  ['lags', true, (size: number) => size - 2],
  ['stalls', false, (size: number) => Math.min(size, 5)],
])('reports a source that %s as ready: %s', (_name, expected, served) => {
  let state = initialState(SIZE_MAX, headAt(2));
  let at = 3;
  const { confirm, isReady } = checksOf(real, () => at);
  for (; at <= SIZE_MAX; at++) {
    state = next(state, proofOf(state.verified!, headAt(at))).state;
    if (at > 3) confirm(state, [headAt(served(at))]);
  }
  expect(isReady()).toBe(expected);
});

it('skips the proof only if the proven prefix is the verified head', () => {
  const state = next(initialState(CAPACITY, headAt(5)), proofOf(headAt(5), headAt(8))).state;
  const outcomes = [headAt(8), headAt(8, 1), headAt(5)].map(
    (prefix) => next(state, { kind: 'head', head: headAt(9, prefix.branch), prefix, at: 0 }).outcome,
  );
  expect(outcomes).toEqual(['consistent', 'pending', 'pending']);
});
