// Drives the pure head tracker for an agent: persists its heads, fetches proofs and raises alerts.
//
// One valid proof from any node is sufficient, because proofs cannot be forged. A snapshot without
// one is saved and retried, because the log may be withholding the proof until the agent restarts.
import { QedError } from '../../../src/base/errors.ts';
import { Mutex } from '../../../src/base/mutex.ts';
import { type Verdict } from '../../../src/base/verdict.ts';
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../../src/protocol/proofs/verify.ts';
import { type Store } from '../../../src/storage/store.ts';
import { inconsistent, splitView } from '../../../src/verify/evidence/evidence.ts';
import { headOf, type SnapshotHead } from '../../../src/verify/snapshot-head.ts';
import {
  health,
  initialState,
  isSameTree,
  pairOf,
  step,
  verifiedAt,
  type HeadState,
  type Input,
  type Pair,
  type Proof,
  type Step,
} from '../../../src/verify/tracker.ts';
import { type AlertInput } from '../alerts/alerts.ts';
import { trackDrops } from '../alerts/conditions.ts';
import { classifyFailure, type LogClient } from '../log/log-client.ts';
import { type WatchContext } from '../log/watch-context.ts';
import { fetchProof } from './check-consistency.ts';
import { forkAlert } from './fork-alert.ts';
import { openUnsettled, UNSETTLED_MAX, type Unsettled } from './unsettled.ts';
import { readVerifiedHead, saveVerifiedHead } from './verified-head.ts';

interface Prover {
  readonly url: string;
  readonly client: Pick<LogClient, 'covering' | 'incremental' | 'tile'>;
}

interface HeadTrackerOptions extends WatchContext {
  readonly state: Store;
  /** The sources that must keep serving the verified history. */
  readonly sources: readonly string[];
  /** The nodes that serve proofs, in order of preference. */
  readonly provers: () => readonly Prover[];
  /** The latest previously seen snapshot at or before a version. */
  readonly before: (version: number) => Promise<SignedSnapshot | undefined>;
  /** Called with each signed size that is not disputed, even if it is unproven. */
  readonly onSize: (size: number) => void;
  readonly maxOutageMs: number;
}

type Outcome = Step<SnapshotHead>['outcome'];

/** Time that the journal has to deliver an expected snapshot. */
const EXPECTED_MS = 5_000;

/** The signature of every submitted snapshot must have been checked. */
export class HeadTracker {
  /** Counts the snapshots that were discarded without verification. */
  readonly drops: ReturnType<typeof trackDrops>;
  private readonly options: HeadTrackerOptions;
  private readonly unsettled: Unsettled;
  private readonly steps = new Mutex();
  /** Keeps the verified head fixed during a request, without blocking new snapshots. */
  private readonly requests = new Mutex();
  /** The pending heads that no longer wait for the journal. */
  private readonly due = new WeakSet<SnapshotHead>();
  private state: HeadState<SnapshotHead>;
  private sizeMax: number;

  constructor(options: HeadTrackerOptions) {
    const { log, state, primitives, conditions, now } = options;
    const saved = readVerifiedHead(state, log, primitives);
    this.options = options;
    this.state = initialState(UNSETTLED_MAX, saved && headOf(log, saved));
    this.sizeMax = this.state.verified?.size ?? 0;
    this.drops = trackDrops(conditions, now);
    this.unsettled = openUnsettled(options, { durable: true, onFull: () => this.drops.add(1) });
  }

  get head(): SignedSnapshot | undefined {
    return this.state.verified?.signed;
  }

  /** The cached verified snapshot at a version, if any. */
  known(version: number): SignedSnapshot | undefined {
    return verifiedAt(this.state, version + 1)?.signed;
  }

  /** The largest signed size, even if it is not proven yet. */
  knownSize(): number {
    return this.sizeMax;
  }

  unproven(): number {
    return this.state.pending.filter(({ head }) => this.due.has(head)).length;
  }

  /** Forks found by an earlier run are recorded in its alerts, not here. */
  health(): Verdict {
    const { sources, now, maxOutageMs } = this.options;
    return health(this.state, sources, now(), maxOutageMs);
  }

  /** Queues the snapshots that an earlier run left unproven. */
  async resume(): Promise<void> {
    for (const signed of await this.unsettled.load()) {
      const head = this.receive(signed);
      await this.offer(head);
      await this.keep(head);
    }
  }

  /** Saves a snapshot, and verifies it if the journal is late: a log can stall a backfill. */
  async expect(signed: SignedSnapshot): Promise<void> {
    const head = this.receive(signed);
    // Queued even if the write fails, so that it is still checked.
    await this.save(head).finally(() => this.offer(head));
  }

  /** Verifies a snapshot that the caller has saved. Rejects if no node is reachable. */
  async verify(signed: SignedSnapshot): Promise<void> {
    const head = this.receive(signed);
    const result = await this.requests.run(() => this.settle(head));
    if (result !== 'forked' && result !== 'invalid') this.options.onSize(head.size);
    if (result !== 'forked' && result !== 'consistent') await this.keep(head);
    if (result instanceof QedError && result.kind === 'unavailable') throw result;
  }

  /** Saves and verifies a snapshot, which is the latest of `source`. Ignores remote failures. */
  async tryVerify(signed: SignedSnapshot, source?: string): Promise<void> {
    const [head, at] = [this.receive(signed), this.options.now()];
    await this.expect(signed);
    await this.verify(signed).catch(classifyFailure);
    if (this.isVerified(head)) await this.apply({ kind: 'head', head, source, at });
  }

  /** Must be called regularly. */
  async retry(): Promise<void> {
    const { now, conditions } = this.options;
    this.drops.watch();
    for (const one of this.state.pending) {
      const isDue = this.due.has(one.head) || now() - one.since >= EXPECTED_MS;
      if (isDue && this.state.pending.includes(one)) await this.tryVerify(one.head.signed);
    }
    const overdue = this.health().checks.find(({ name }) => name === 'proofs');
    conditions.set('outage', 'proofs', overdue && { message: overdue.message, code: overdue.code });
  }

  private receive(signed: SignedSnapshot): SnapshotHead {
    const head = headOf(this.options.log, signed);
    this.sizeMax = Math.max(this.sizeMax, head.size);
    return head;
  }

  private isVerified(head: SnapshotHead): boolean {
    return isSameTree(head, verifiedAt(this.state, head.size));
  }

  private async save(head: SnapshotHead): Promise<void> {
    if (!this.isVerified(head)) await this.unsettled.add(head.signed);
  }

  private async keep(head: SnapshotHead): Promise<void> {
    const queued = this.state.pending.find((one) => isSameTree(one.head, head));
    if (!queued) return;
    this.due.add(queued.head);
    await this.save(head);
  }

  private async offer(head: SnapshotHead): Promise<Outcome> {
    const outcome = await this.apply({ kind: 'head', head, at: this.options.now() });
    if (outcome === 'refused') this.drops.add(1);
    return outcome;
  }

  /** A saved snapshot is deleted last, so that a failure before then repeats its check. */
  private apply(input: Input<SnapshotHead>): Promise<Outcome> {
    return this.steps.run(async () => {
      const next = step(this.state, input, this.options.primitives.hash);
      const { verified } = next.state;
      if (verified && verified !== this.state.verified)
        await saveVerifiedHead(this.options.state, verified.signed, { durable: true });
      this.state = next.state;
      if (next.outcome === 'consistent') await this.unsettled.remove(next.head.signed);
      if (next.outcome === 'forked') {
        this.report(next.fork, next.fork.startRoot);
        for (const { signed } of [next.fork.older, next.fork.newer]) await this.unsettled.remove(signed);
      }
      return next.outcome;
    });
  }

  /** Without a proven `startRoot`, the evidence is inconclusive. */
  private report({ older, newer, hashes }: Proof<SnapshotHead>, startRoot: Uint8Array | null): void {
    const { log, raise } = this.options;
    const notes = [older.signed.checkpoint, newer.signed.checkpoint] as const;
    const evidence =
      older.size === newer.size
        ? splitView(log, ...notes)
        : inconsistent(log, ...notes, { startRoot, hashes });
    raise(forkAlert(log, evidence, [older.size - 1, newer.size - 1]));
  }

  private async settle(head: SnapshotHead): Promise<Outcome | QedError> {
    const outcome = await this.offer(head);
    if (outcome === 'consistent' || outcome === 'forked') return outcome;
    const result = await this.prove(pairOf(this.state.verified!, head));
    if (!(result instanceof QedError) || result.kind === 'unavailable') return result;
    // Nodes that are behind the verified head can still prove a fork from an earlier snapshot.
    for (const upTo of [head.size - 1, head.size - 2]) {
      const earlier = await this.options.before(upTo);
      if (earlier === undefined) break;
      const found = await this.prove(pairOf(headOf(this.options.log, earlier), head));
      if (found === 'forked' || found === 'invalid') return found;
      if (earlier.snapshot.version < head.size - 1) break;
    }
    return result;
  }

  /** Asks each node in turn. Returns an error if none returned a proof, valid or invalid. */
  private async prove(pair: Pair<SnapshotHead>): Promise<Outcome | QedError> {
    const { provers, raise } = this.options;
    const invalid = new Map<string, Proof<SnapshotHead>>();
    let error = new QedError('unreachable', 'cannot fetch a proof: no node of the log is known');
    for (const { url, client } of provers()) {
      const proof = await fetchProof(this.options, client, pair).catch(remoteError);
      if (proof instanceof QedError) {
        // An error response is more informative than a connection failure.
        if (error.kind === 'unavailable') error = proof;
        continue;
      }
      const outcome = await this.apply({ kind: 'proof', ...proof });
      if (outcome === 'consistent') for (const faulty of invalid.keys()) raise(invalidProofAlert(faulty));
      if (outcome !== 'invalid') return outcome;
      invalid.set(url, proof);
    }
    const [first] = invalid.values();
    if (first === undefined) return error;
    if (!(await this.findFork(pair))) this.report(first, null);
    return 'invalid';
  }

  /** An invalid proof is not conclusive, but the snapshots that cover the two versions may be. */
  private async findFork({ older, newer }: Pair<SnapshotHead>): Promise<boolean> {
    const { log, primitives, provers } = this.options;
    for (const { client } of provers()) {
      for (const head of [older, newer]) {
        try {
          const covering = await client.covering(head.size - 1);
          checkSignedSnapshot(covering, { log }, primitives);
          const proof = await fetchProof(this.options, client, pairOf(head, this.receive(covering)));
          if ((await this.apply({ kind: 'proof', ...proof })) === 'forked') return true;
        } catch (error) {
          classifyFailure(error);
        }
      }
    }
    return false;
  }
}

/** Returns a remote error, and throws a local one. */
function remoteError(error: unknown): QedError {
  classifyFailure(error);
  if (error instanceof QedError) return error;
  throw error;
}

function invalidProofAlert(url: string): AlertInput {
  return {
    kind: 'inconsistent',
    subject: `proofs of ${url}`,
    code: 'consistency-mismatch',
    message: `${url} returned an invalid proof, while another node returned a valid one`,
  };
}
