// Drives the pure head tracker for an agent: persists its heads, fetches proofs and raises alerts.
//
// One valid proof from any node is sufficient, because proofs cannot be forged. A snapshot without
// one is saved and retried, because the log may be withholding the proof until the agent restarts.
// The relations of two heads are in docs/reference/spec.md, section 8, "Comparing checkpoints".
import { QedError } from '../../../src/core/base/errors.ts';
import { Mutex } from '../../../src/core/base/mutex.ts';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { del, type Store } from '../../../src/server/storage/store.ts';
import { headOf, openSnapshot, type SnapshotHead } from '../../../src/core/verify/snapshot-head.ts';
import {
  initialState,
  isSameTree,
  pairOf,
  signedSize,
  step,
  verifiedAt,
  type HeadState,
  type Input,
  type Pair,
  type Proof,
  type Step,
} from '../../../src/core/verify/tracker.ts';
import { type TrustRoot } from '../../../src/core/verify/trust.ts';
import { type AlertInput } from '../alerts/alerts.ts';
import { trackDrops } from '../alerts/conditions.ts';
import { remoteError, type LogClient } from '../log/log-client.ts';
import { type WatchContext } from '../log/watch-context.ts';
import { forkAlert } from './fork-alert.ts';
import { linkOrigins } from './link-origins.ts';
import { headWrites, readHeads, type SavedHead } from './saved-heads.ts';
import { proofSource } from './proof-source.ts';
import { fetchPrefix } from '../../../src/core/verify/prefix-proof.ts';
import { forkEvidence } from '../../../src/core/verify/relate.ts';

interface Prover {
  readonly url: string;
  readonly client: Pick<LogClient, 'covering' | 'incremental' | 'tile' | 'failover'>;
}

interface HeadTrackerOptions extends WatchContext {
  readonly state: Store;
  readonly trust: TrustRoot;
  /** The nodes that serve proofs, in order of preference. */
  readonly provers: () => readonly Prover[];
  /** The latest previously seen snapshot at or before a version. */
  readonly before?: (version: number) => Promise<SignedSnapshot | undefined>;
  readonly onVerified?: () => void;
  /** Called on a local failure in the background. */
  readonly onFailure: (error: unknown) => void;
  /** Stops further requests. */
  readonly signal: AbortSignal;
}

type Outcome = Step<SnapshotHead>['outcome'];

/** The result of asking the nodes for the proof between two heads. */
type Attempt =
  /** A valid proof shows that the newer head extends the older one. */
  | { readonly kind: 'extends' }
  /** A valid proof shows a fork, which has been reported. */
  | { readonly kind: 'forked' }
  /** Every proof was invalid, which has been reported. */
  | { readonly kind: 'invalid' }
  /** A node responded with an error, as one does that lags or was rolled back. */
  | { readonly kind: 'declined' }
  /** No node responded, which says nothing about the log. */
  | { readonly kind: 'unreachable'; readonly error: QedError };

/** Two snapshots that are both `proven` belong to one history. */
export type Standing = 'proven' | 'unproven' | 'forked';

const CAPACITY = 4_096;
/** Stores serve snapshots faster than the log proves them. */
const ROOM = 64;

/** The signature of every submitted snapshot must have been checked. */
export class HeadTracker {
  /** Counts the snapshots that were discarded without verification. */
  readonly drops: ReturnType<typeof trackDrops>;
  /** What the agent acts on: the last state that was written. */
  saved: HeadState<SnapshotHead>;
  /** Runs ahead of the disk, so that forks are still found after a write has failed. */
  private state: HeadState<SnapshotHead>;
  private readonly options: HeadTrackerOptions;
  private readonly writes = new Mutex();
  /** Keeps the verified head fixed during a request, without blocking new snapshots. */
  private readonly requests = new Mutex();
  /** The pending heads for which a request has failed. */
  private readonly failed = new WeakSet<SnapshotHead>();
  /** The heads of earlier origins. Undefined once the log is proven to continue its past. */
  private unlinked: readonly SavedHead[] | undefined;
  private sizeMax: number;

  static async open(options: HeadTrackerOptions): Promise<HeadTracker> {
    return new HeadTracker(options, await readHeads(options.state, options.trust, options.primitives));
  }

  private constructor(options: HeadTrackerOptions, heads: readonly SavedHead[]) {
    const { log, trust, conditions, now } = options;
    const own = heads.filter(({ head }) => head.origin === log.name);
    this.options = options;
    this.state = {
      ...initialState<SnapshotHead>(CAPACITY, own.find(({ isVerified }) => isVerified)?.head),
      pending: own.filter(({ isVerified }) => !isVerified).map(({ head }) => ({ head, since: now() })),
    };
    this.saved = this.state;
    if (trust.past.length > 0) this.unlinked = heads.filter(({ head }) => head.origin !== log.name);
    this.sizeMax = signedSize(this.state);
    this.drops = trackDrops(conditions, now);
  }

  get head(): SignedSnapshot | undefined {
    return this.unlinked ? undefined : this.saved.verified?.signed;
  }

  /** The largest signed size, even if it is not proven yet. */
  knownSize(): number {
    return this.sizeMax;
  }

  pending(): readonly SignedSnapshot[] {
    return this.state.pending.map(({ head }) => head.signed);
  }

  unproven(): number {
    return this.state.pending.length;
  }

  /** True if a page of snapshots can be offered. */
  hasRoom(): boolean {
    return this.unproven() < ROOM;
  }

  /** Saves a snapshot, and verifies it in the background. */
  offer(signed: SignedSnapshot): void {
    const before = this.unproven();
    this.save(signed).catch(this.options.onFailure);
    if (this.unproven() > before) this.verify(signed).catch(this.options.onFailure);
  }

  /** Queues a snapshot durably. */
  save(signed: SignedSnapshot): Promise<void> {
    this.submit(headOf(this.options.log, signed));
    return this.flush();
  }

  /** Tries to prove a snapshot, which otherwise stays queued. Returns why no node responded. */
  async verify(signed: SignedSnapshot): Promise<QedError | undefined> {
    const head = headOf(this.options.log, signed);
    const isKnown = isSameTree(head, verifiedAt(this.state, head.size));
    const outage = isKnown ? undefined : await this.requests.run(() => this.settle(head));
    const queued = this.state.pending.find((one) => isSameTree(one.head, head));
    if (queued) this.failed.add(queued.head);
    await this.flush();
    return outage;
  }

  /** Tries to prove a snapshot, and returns how it relates to the verified head. */
  async standingOf(signed: SignedSnapshot): Promise<Standing> {
    const head = headOf(this.options.log, signed);
    const isProven = (): boolean => isSameTree(head, verifiedAt(this.state, head.size));
    const isPending = (): boolean => this.state.pending.some((one) => isSameTree(one.head, head));
    // A pending head is retried anyway.
    if (!isProven() && !isPending()) await this.verify(signed);
    if (isProven()) return 'proven';
    return isPending() || this.unproven() >= CAPACITY ? 'unproven' : 'forked';
  }

  /** Must be called regularly. */
  async retry(): Promise<void> {
    for (const one of this.state.pending)
      if (this.state.pending.includes(one)) await this.verify(one.head.signed);
  }

  /** Must be called after each poll: a recovered log has no `head` until this succeeds. */
  async link(): Promise<void> {
    const { trust, primitives, provers, conditions, state } = this.options;
    const earlier = this.unlinked;
    const verified = this.saved.verified;
    if (!earlier || !verified) return;
    const live = openSnapshot(trust, verified.signed, 'live', primitives);
    for (const { client } of provers()) {
      const error = await linkOrigins(this.options, client, earlier, live).then(() => undefined, remoteError);
      if (error?.kind === 'verification')
        conditions.set('inconsistent', 'past', { code: error.code, message: error.message });
      if (error) continue;
      conditions.set('inconsistent', 'past');
      await state.write(earlier.map(({ key }) => del(key)));
      this.unlinked = undefined;
      this.options.onVerified?.();
      return;
    }
  }

  /** Reports dropped snapshots, and proofs that are withheld for `maxOutageMs`. */
  watch(maxOutageMs: number): void {
    const { now, conditions } = this.options;
    this.drops.watch();
    const late = this.state.pending.find(
      ({ head, since }) => this.failed.has(head) && now() - since >= maxOutageMs,
    )?.head;
    conditions.set(
      'outage',
      'proofs',
      late && {
        code: 'version-unknown',
        message: `${late.origin} signed version ${late.size - 1}, but no node proves its consistency with the verified head`,
      },
    );
  }

  async idle(): Promise<void> {
    await this.requests.idle();
    await this.flush().catch(this.options.onFailure);
  }

  /** Resolves when every snapshot that was offered is proven or saved. */
  flush(): Promise<void> {
    return this.writes.run(async () => {
      const { state } = this;
      const writes = state === this.saved ? [] : headWrites(this.saved, state);
      if (writes.length > 0) await this.options.state.write(writes);
      const hasGrown = state.verified !== this.saved.verified;
      this.saved = state;
      if (hasGrown) this.options.onVerified?.();
    });
  }

  private submit(head: SnapshotHead): Outcome {
    this.sizeMax = Math.max(this.sizeMax, head.size);
    return this.apply({ kind: 'head', head, at: this.options.now() });
  }

  /** A fork is reported before its heads are deleted, so a crash in between repeats the check. */
  private apply(input: Input<SnapshotHead>): Outcome {
    const next = step(this.state, input, this.options.primitives.hash);
    this.state = next.state;
    if (next.outcome === 'refused') this.drops.add(1);
    if (next.outcome === 'forked') this.report(next.fork);
    return next.outcome;
  }

  /** Without a proven `startRoot`, the evidence is inconclusive. */
  private report({ older, newer, ...proof }: Proof<SnapshotHead>): void {
    const { log, raise } = this.options;
    raise(forkAlert(log, forkEvidence(log, older, newer, proof), [older.size - 1, newer.size - 1]));
  }

  private async fetchProof(client: Prover['client'], pair: Pair<SnapshotHead>): Promise<Proof<SnapshotHead>> {
    const { hash } = this.options.primitives;
    return { ...pair, ...(await fetchPrefix(hash, pair.older, pair.newer, proofSource(client, hash))) };
  }

  /** Proves a head against the verified one, if necessary. Returns why no node responded. */
  private async settle(head: SnapshotHead): Promise<QedError | undefined> {
    const outcome = this.submit(head);
    const isSettled = outcome === 'consistent' || outcome === 'forked';
    if (isSettled || this.options.signal.aborted) return undefined;
    const attempt = await this.prove(pairOf(this.state.verified!, head));
    if (attempt.kind === 'declined') await this.proveFromEarlier(head);
    return attempt.kind === 'unreachable' ? attempt.error : undefined;
  }

  /** Nodes that are behind the verified head can still prove a fork from an earlier snapshot. */
  private async proveFromEarlier(head: SnapshotHead): Promise<void> {
    for (const upTo of [head.size - 1, head.size - 2]) {
      const earlier = await this.options.before?.(upTo);
      if (earlier === undefined) return;
      const { kind } = await this.prove(pairOf(headOf(this.options.log, earlier), head));
      if (kind === 'forked' || kind === 'invalid') return;
      // The second turn would find the same snapshot.
      if (earlier.snapshot.version < head.size - 1) return;
    }
  }

  /** Asks each node in turn, until one returns a valid proof. */
  private async prove(pair: Pair<SnapshotHead>): Promise<Attempt> {
    const { provers, raise } = this.options;
    const invalid = new Map<string, Proof<SnapshotHead>>();
    let error = new QedError('unreachable', 'cannot fetch a proof: no node of the log is known');
    for (const { url, client } of provers()) {
      const proof = await this.fetchProof(client, pair).catch(remoteError);
      if (proof instanceof QedError) {
        // An error response is more informative than a connection failure.
        if (error.kind === 'unavailable') error = proof;
        client.failover();
        continue;
      }
      const outcome = this.apply({ kind: 'proof', ...proof });
      if (outcome === 'consistent')
        for (const faulty of invalid.keys()) raise(invalidProofAlert(faulty, pair));
      if (outcome !== 'invalid') return { kind: outcome === 'forked' ? 'forked' : 'extends' };
      invalid.set(url, proof);
      client.failover();
    }
    const [first] = invalid.values();
    if (first === undefined)
      return error.kind === 'unavailable' ? { kind: 'unreachable', error } : { kind: 'declined' };
    if (!(await this.findFork(pair))) this.report(first);
    return { kind: 'invalid' };
  }

  /** An invalid proof is not conclusive, but the snapshots that cover the two versions may be. */
  private async findFork({ older, newer }: Pair<SnapshotHead>): Promise<boolean> {
    const { trust, primitives, provers } = this.options;
    for (const { client } of provers()) {
      for (const head of [older, newer]) {
        try {
          const covering = openSnapshot(trust, await client.covering(head.size - 1), 'live', primitives);
          const proof = await this.fetchProof(client, pairOf(head, covering));
          if (this.apply({ kind: 'proof', ...proof }) === 'forked') return true;
        } catch (error) {
          remoteError(error);
        }
      }
    }
    return false;
  }
}

function invalidProofAlert(url: string, { older, newer }: Pair<SnapshotHead>): AlertInput {
  return {
    kind: 'inconsistent',
    subject: `proofs of ${url}`,
    code: 'consistency-mismatch',
    message: `${url} returned an invalid proof between the checkpoints of sizes ${older.size} and ${newer.size}, while another node returned a valid one`,
  };
}
