// Drives the head tracker. The head is the latest snapshot that this client has verified.
//
// All accepted snapshots are mutually consistent, also across restarts if there is a store. A newer
// snapshot needs a proof that it extends the head. An older one needs a proof that the head extends
// it, and is accepted only for a historical query or a request that started before the head
// advanced, because concurrent responses can arrive out of order.
import { Mutex } from '../base/mutex.ts';
import {
  formatSignedSnapshot,
  parseSignedSnapshot,
  type SignedSnapshot,
  type SignedSnapshotJson,
  type Snapshot,
} from '../protocol/proofs/proof.ts';
import {
  checkSignedSnapshot,
  incrementalHashes,
  notExtended,
  type Primitives,
  type VerifiedSnapshot,
} from '../protocol/proofs/verify.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { QedError } from '../base/errors.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { contradiction, type Evidence } from '../verify/evidence/evidence.ts';
import { headOf, type SnapshotHead } from '../verify/snapshot-head.ts';
import { initialState, pairOf, step, verifiedAt, type HeadState } from '../verify/tracker.ts';

/** Persists the head. `load` returns the last saved JSON value, or undefined. */
export interface HeadStore {
  readonly load: () => Promise<unknown>;
  /** `previous` is the value that this client last loaded or saved. See `checkUnchanged`. */
  readonly save: (head: SignedSnapshotJson, previous?: unknown) => Promise<void>;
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
  readonly log: Verifier;
  readonly primitives: Primitives;
  readonly store: HeadStore | undefined;
  readonly onEvidence: ((evidence: Evidence) => void) | undefined;
}

/** Fetches the incremental proof between two versions. */
export type FetchIncremental = (start: number, end: number) => Promise<unknown>;

/** An earlier state that a snapshot is already proven to extend. It can save a request. */
export type Prefix = Pick<Snapshot, 'version' | 'historyDigest'>;

export function isSameState(one: Prefix, other: Prefix): boolean {
  return one.version === other.version && equalBytes(one.historyDigest, other.historyDigest);
}

export interface VerifiedHead {
  /** The last version of the head, or -1 if there is none yet. */
  readonly version: () => Promise<number>;
  readonly signedSnapshot: () => Promise<SignedSnapshotJson | undefined>;
  /**
   * Verifies a snapshot and its consistency with the head. Throws if it ends before version
   * `since`, which is -1 for historical queries.
   */
  readonly accept: (
    signed: SignedSnapshot,
    since: number,
    fetchProof: FetchIncremental,
    prefix?: Prefix,
  ) => Promise<VerifiedSnapshot>;
}

/** Cache size for verified snapshots, which need no further consistency proof. */
const ACCEPTED_MAX = 1_024;

export function createVerifiedHead({ log, primitives, store, onEvidence }: HeadOptions): VerifiedHead {
  let state = initialState<SnapshotHead>(ACCEPTED_MAX);
  /** The last value of the store that the head is known to cover. */
  let stored: unknown;
  /** Coalesced appends share one snapshot object. */
  const checked = new WeakMap<SignedSnapshot, VerifiedSnapshot>();
  let opened: Promise<void> | undefined;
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
    const signed = parseSignedSnapshot(saved);
    checkSignature(signed);
    [state, stored] = [initialState(ACCEPTED_MAX, headOf(log, signed)), saved];
  }

  /** Saves a head. Returns it, or a consistent later one that another client has saved. */
  async function save(signed: SignedSnapshot, fetchProof: FetchIncremental): Promise<SignedSnapshot> {
    if (!store) return signed;
    for (let previous = stored; ;) {
      const value = formatSignedSnapshot(signed);
      try {
        await store.save(value, previous);
        stored = value;
        return signed;
      } catch (error) {
        if (!(error instanceof HeadChangedError)) throw error;
      }
      previous = await store.load();
      if (previous === undefined) continue;
      const other = parseSignedSnapshot(previous);
      checkSignature(other);
      await advance(initialState(1, headOf(log, other)), signed, fetchProof);
      if (other.snapshot.version >= signed.snapshot.version) signed = other;
    }
  }

  function checkSignature(signed: SignedSnapshot): VerifiedSnapshot {
    const verified = checked.get(signed) ?? checkSignedSnapshot(signed, { log }, primitives);
    checked.set(signed, verified);
    return verified;
  }

  /**
   * Returns the state that includes a snapshot, or throws after reporting any evidence. The caller
   * receives every failure, so no head stays pending and no clock is needed.
   */
  async function advance(
    before: HeadState<SnapshotHead>,
    signed: SignedSnapshot,
    fetchProof: FetchIncremental,
    proven?: Prefix,
  ): Promise<HeadState<SnapshotHead>> {
    const head = headOf(log, signed);
    const prefix = proven && { size: proven.version + 1, root: proven.historyDigest };
    const offered = step(before, { kind: 'head', head, prefix, at: 0 }, primitives.hash);
    if (offered.outcome === 'consistent') return offered.state;
    const known = verifiedAt(before, head.size) ?? before.verified!;
    const { older, newer } = pairOf(known, head);
    const [start, end] = [older.size - 1, newer.size - 1];
    let incremental: unknown = null;
    try {
      if (offered.outcome === 'forked') throw twoHistories(end);
      incremental = await fetchProof(start, end);
      const proof = {
        older,
        newer,
        startRoot: older.root,
        hashes: incrementalHashes(incremental, start, end),
      };
      const next = step(offered.state, { kind: 'proof', ...proof }, primitives.hash);
      if (next.outcome !== 'consistent') throw notExtended(start, end);
      return next.state;
    } catch (error) {
      if (error instanceof QedError && error.kind === 'verification')
        onEvidence?.(contradiction(log, [known.signed, signed], incremental, primitives.hash));
      throw error;
    }
  }

  async function checkAndAdvance(
    signed: SignedSnapshot,
    since: number,
    fetchProof: FetchIncremental,
    prefix?: Prefix,
  ): Promise<void> {
    const { version } = signed.snapshot;
    if (version < since) throw rolledBack(`version ${version} as its latest`, since);
    const next = await advance(state, signed, fetchProof, prefix);
    const saved = next.verified === state.verified ? signed : await save(signed, fetchProof);
    state = saved === signed ? next : await advance(next, saved, fetchProof, signed.snapshot);
  }

  return {
    async version() {
      await open();
      return (state.verified?.size ?? 0) - 1;
    },
    async signedSnapshot() {
      await open();
      return state.verified && formatSignedSnapshot(state.verified.signed);
    },
    async accept(signed, since, fetchProof, prefix) {
      await open();
      const verified = checkSignature(signed);
      await mutex.run(() => checkAndAdvance(signed, since, fetchProof, prefix));
      return verified;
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
