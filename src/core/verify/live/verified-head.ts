// Drives the head tracker. The head is the latest snapshot that this client has verified.
//
// All accepted snapshots are mutually consistent, also across restarts if there is a store. A newer
// snapshot needs a proof that it extends the head. An older one needs a proof that the head extends
// it, and is accepted only for a historical query or a request that started before the head
// advanced, because concurrent responses can arrive out of order.
//
// A tracker follows one origin. A new one starts once the rules of the trust file are satisfied.
import { Mutex } from '../../base/mutex.ts';
import {
  formatSignedSnapshot,
  parseSignedSnapshot,
  type SignedSnapshot,
  type SignedSnapshotJson,
  type Snapshot,
} from '../../protocol/proofs/proof.ts';
import { checkSnapshot, notExtended, type Primitives } from '../../protocol/proofs/verify.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import { type Evidence } from '../evidence/evidence.ts';
import { historyLost, pastOf, checkNotReplaced } from '../head.ts';
import { openSnapshot, type OpenedSnapshot } from '../snapshot-head.ts';
import { type PastKey, type TrustRoot } from '../trust.ts';
import { initialState, isSameTree, pairOf, step, verifiedAt, type HeadState } from '../tracker.ts';
import { type Verifier } from '../../crypto/vkey.ts';
import { fetchPrefix, type ProofSource } from '../prefix-proof.ts';
import { forkEvidence, keyChangeError, relateByProof, survivingSize, type Kept } from '../relate.ts';

/** Persists the head. `load` returns the last saved JSON value, or undefined. */
export interface HeadStore {
  /** Returns the value that `save` last stored, or undefined if there is none. */
  readonly load: () => Promise<unknown>;
  /**
   * Stores the head. `previous` is the value that this client last loaded or saved. See
   * `checkUnchanged`.
   */
  readonly save: (head: SignedSnapshotJson, previous?: unknown) => Promise<void>;
  /** Keeps a head that a recovery has lost as evidence, before `save` replaces it. */
  readonly setAside?: ((head: SignedSnapshotJson) => Promise<void>) | undefined;
}

/**
 * Reports that a recovery lost the verified head. It is thrown once. The client then follows the
 * recovered log.
 */
export class HistoryLostError extends QedError {
  /** The earlier head: evidence that the log had signed the lost versions. */
  readonly lost: SignedSnapshotJson;
  /** The number of surviving events. Rewind cursors to this version. */
  readonly size: number;

  constructor(head: OpenedSnapshot, cut: PastKey) {
    const { code, message, hint } = historyLost(head, cut);
    super(code, message, { hint });
    this.lost = formatSignedSnapshot(head.signed);
    this.size = cut.size;
  }
}

class HeadChangedError extends Error {}

/**
 * A store that several clients share calls this atomically with each write. If another client has
 * saved a head, the writer then loads it, compares it with its own, and retries.
 */
export function checkUnchanged(current: unknown, previous: unknown): void {
  if (current !== undefined && JSON.stringify(current) !== JSON.stringify(previous))
    throw new HeadChangedError('another client has saved a head');
}

export interface HeadOptions {
  readonly trust: TrustRoot;
  readonly primitives: Primitives;
  readonly store: HeadStore | undefined;
  readonly onEvidence: ((evidence: Evidence) => void) | undefined;
}

/** Fetches unverified JSON from the log. */
export interface HeadSource extends ProofSource {
  readonly latest: () => Promise<unknown>;
}

/** An earlier state that a snapshot is already proven to extend. It can save a request. */
export type Prefix = Pick<Snapshot, 'version' | 'historyDigest'>;

export function isSameState(one: Prefix, other: Prefix): boolean {
  return one.version === other.version && equalBytes(one.historyDigest, other.historyDigest);
}

/**
 * The latest snapshot that a client has verified. All snapshots that it accepts are mutually
 * consistent.
 */
export interface VerifiedHead {
  /** The last surviving version of the head, or -1 if there is none yet. */
  readonly version: () => Promise<number>;
  /** The key that responses are expected to have: `log`, until the head has moved to `next`. */
  readonly key: () => Promise<Verifier>;
  /** True until a head of a `past` origin has been compared with the current log. */
  readonly isPast: () => Promise<boolean>;
  readonly signedSnapshot: () => Promise<SignedSnapshotJson | undefined>;
  /**
   * Verifies a snapshot and its consistency with the head. Throws if it ends before version
   * `since`, which is -1 for historical queries.
   */
  readonly accept: (
    signed: SignedSnapshot,
    since: number,
    source: HeadSource,
    prefix?: Prefix,
  ) => Promise<OpenedSnapshot>;
}

interface Saved {
  readonly head: OpenedSnapshot;
  readonly loss?: HistoryLostError | undefined;
}

/** Cache size for verified snapshots, which need no further consistency proof. */
const ACCEPTED_MAX = 1_024;

export const FORGET_HINT =
  'Do not trust the events that you read with that public key. Keep a copy of the stored head, then delete it or pass --forget.';

export function createVerifiedHead({ trust, primitives, store, onEvidence }: HeadOptions): VerifiedHead {
  let state = initialState<OpenedSnapshot>(ACCEPTED_MAX);
  /** The last value of the store that the head is known to cover. */
  let stored: unknown;
  /** Whether the log is proven to extend the newest `past` root. */
  let hasPastRoot = trust.past.length === 0;
  let opened: Promise<void> | undefined;
  /**
   * The last live snapshot that was opened. Responses repeat a checkpoint until the next append.
   */
  let lastLive: OpenedSnapshot | undefined;
  /** Serialises the actions, because each must see the head left by the previous one. */
  const mutex = new Mutex();

  function open(): Promise<void> {
    opened ??= load().catch((error: unknown) => {
      opened = undefined;
      throw error;
    });
    return opened;
  }

  async function load(): Promise<void> {
    const saved = await store?.load();
    if (saved === undefined) return;
    state = initialState(ACCEPTED_MAX, openStored(saved));
    stored = saved;
  }

  function openStored(json: unknown): OpenedSnapshot {
    return openSnapshot(trust, parseSignedSnapshot(json), 'stored', primitives);
  }

  function openLive(signed: SignedSnapshot): OpenedSnapshot {
    if (lastLive?.note !== signed.checkpoint)
      return (lastLive = openSnapshot(trust, signed, 'live', primitives));
    checkSnapshot(signed, lastLive, primitives.hash);
    return { ...lastLive, signed };
  }

  /** Saves a head. Returns it, or a consistent later one that another client has saved. */
  async function save(head: OpenedSnapshot, source: HeadSource): Promise<Saved> {
    if (!store) return { head };
    let loss: HistoryLostError | undefined;
    for (let previous = stored; ;) {
      const value = formatSignedSnapshot(head.signed);
      try {
        await store.save(value, previous);
        stored = value;
        return { head, loss };
      } catch (error) {
        if (!(error instanceof HeadChangedError)) throw error;
      }
      previous = await store.load();
      if (previous === undefined) continue;
      const other = openStored(previous);
      if (other.origin === head.origin)
        head = (await advance(initialState(1, other), head, source)).verified!;
      else loss = (await link(other, head, source)) ?? loss;
    }
  }

  /** Proves what the trust file requires before `live` can replace `before`. */
  async function link(
    before: OpenedSnapshot | undefined,
    live: OpenedSnapshot,
    source: HeadSource,
  ): Promise<HistoryLostError | undefined> {
    if (before) checkNotReplaced(trust, before, live);
    // The tracker compares heads of one origin.
    const tracked = before?.origin === live.origin ? before : undefined;
    const [past] = trust.past;
    if (past && !isSameTree(past, tracked))
      await requireExtended({ ...past, origin: tracked?.origin }, live, source);
    const cut = before && !tracked && (await requireExtended(before, live, source));
    if (!cut) return undefined;
    const loss = new HistoryLostError(before, cut);
    await store?.setAside?.(loss.lost);
    return loss;
  }

  /** Throws unless `live` extends the tree, or a recovery has cut it. Returns that cut. */
  async function requireExtended(
    kept: Kept,
    live: OpenedSnapshot,
    source: HeadSource,
  ): Promise<PastKey | undefined> {
    const relation = await relateByProof(trust, kept, live, source, primitives.hash);
    if (relation.kind === 'extends') return undefined;
    if (relation.kind === 'cut') return relation.cut;
    const version = kept.size - 1;
    if (relation.kind === 'shorter') throw rolledBack(`version ${live.size - 1} as its latest`, version);
    const difference = `${live.origin} does not extend version ${version} of the earlier signing key`;
    throw keyChangeError(relation, difference, FORGET_HINT) ?? notExtended(version, live.size - 1);
  }

  function needsLink({ origin }: OpenedSnapshot): boolean {
    return !hasPastRoot || origin !== (state.verified?.origin ?? origin);
  }

  /**
   * Returns the state that includes a snapshot, or throws after reporting any evidence. The caller
   * receives every failure, so no head stays pending and no clock is needed.
   */
  async function advance(
    before: HeadState<OpenedSnapshot>,
    head: OpenedSnapshot,
    source: HeadSource,
    proven?: Prefix,
  ): Promise<HeadState<OpenedSnapshot>> {
    const prefix = proven && { size: proven.version + 1, root: proven.historyDigest };
    const offered = step(before, { kind: 'head', head, prefix, at: 0 }, primitives.hash);
    if (offered.outcome === 'consistent') return offered.state;
    const known = verifiedAt(before, head.size) ?? before.verified!;
    const { older, newer } = pairOf(known, head);
    const proof = await fetchPrefix(primitives.hash, older, newer, source);
    const next = step(offered.state, { kind: 'proof', older, newer, ...proof }, primitives.hash);
    if (next.outcome === 'consistent') return next.state;
    onEvidence?.(forkEvidence(head.key, older, newer, proof));
    if (older.size === newer.size) throw twoHistories(newer.size - 1);
    throw proof.malformed ?? notExtended(older.size - 1, newer.size - 1);
  }

  async function checkAndAdvance(
    head: OpenedSnapshot,
    since: number,
    source: HeadSource,
    prefix?: Prefix,
  ): Promise<void> {
    const loss = needsLink(head) ? await link(state.verified, head, source) : undefined;
    if (head.size <= since) throw rolledBack(`version ${head.size - 1} as its latest`, since);
    const before =
      state.verified?.origin === head.origin ? state : initialState<OpenedSnapshot>(ACCEPTED_MAX);
    const next = await advance(before, head, source, prefix);
    const saved: Saved = next.verified === state.verified ? { head } : await save(head, source);
    state = saved.head === head ? next : await advance(next, saved.head, source, head.signed.snapshot);
    hasPastRoot = true;
    const reported = loss ?? saved.loss;
    if (reported) throw reported;
  }

  return {
    async version() {
      await open();
      const { verified } = state;
      return verified ? survivingSize(trust, verified) - 1 : -1;
    },
    async key() {
      await open();
      return trust.next && state.verified?.origin === trust.next.name ? trust.next : trust.log;
    },
    async isPast() {
      await open();
      return state.verified !== undefined && pastOf(trust, state.verified) !== undefined;
    },
    async signedSnapshot() {
      await open();
      return state.verified && formatSignedSnapshot(state.verified.signed);
    },
    async accept(signed, since, source, prefix) {
      await open();
      const head = openLive(signed);
      await mutex.run(async () => {
        // A historical snapshot can end before the trees that the log must extend.
        if (since < 0 && needsLink(head))
          await checkAndAdvance(openLive(parseSignedSnapshot(await source.latest())), 0, source);
        await checkAndAdvance(head, since, source, prefix);
      });
      return head;
    },
  };
}

function twoHistories(version: number): QedError {
  return new QedError('consistency-mismatch', `the log signed two histories for version ${version}`, {
    hint: 'Keep both signed snapshots as evidence of the fork.',
  });
}

/** The error for a response older than the previously verified version `since`. */
export function rolledBack(received: string, since: number): QedError {
  return new QedError(
    'head-rollback',
    `the log returned ${received}, but version ${since} was verified before`,
  );
}
