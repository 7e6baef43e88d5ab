// Tracks the head: the latest snapshot that this client has verified.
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
  verifyIncremental,
  type Primitives,
  type VerifiedSnapshot,
} from '../protocol/proofs/verify.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { QedError } from '../base/errors.ts';
import { isSameKey, keyAfter, type LoggedRotation, type LogKey } from '../crypto/log-key.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { includingRetired } from '../crypto/retired-key.ts';
import { contradiction, type Evidence } from '../protocol/evidence/evidence.ts';
import { Recent } from '../protocol/snapshot-conflicts.ts';
import { openRotations, rotationsJson, type RotationsJson } from '../protocol/system-events/rotation.ts';

/** Persists the head. `load` returns the last saved JSON value, or undefined. */
export interface HeadStore {
  readonly load: () => Promise<unknown>;
  /** `previous` is the value that this client last loaded or saved. See `checkUnchanged`. */
  readonly save: (head: SavedHead, previous?: unknown) => Promise<void>;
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

/** A head with the rotation chain from the configured key to its signing key. */
export interface SavedHead extends SignedSnapshotJson {
  readonly rotations?: RotationsJson['rotations'];
}

/**
 * A store that writes only after a key rotation, to limit disk I/O. It keeps a restarted process
 * from trusting a retired key. `load` and `save` access the same string.
 */
export function rotationOnlyStore(
  load: () => string | undefined,
  save: (text: string) => Promise<unknown>,
): HeadStore {
  const countOf = (text: string | undefined): number =>
    text === undefined ? 0 : ((JSON.parse(text) as SavedHead).rotations?.length ?? 0);
  return {
    load() {
      const text = load();
      return Promise.resolve(text === undefined ? undefined : (JSON.parse(text) as unknown));
    },
    async save(head) {
      if ((head.rotations?.length ?? 0) > countOf(load())) await save(JSON.stringify(head));
    },
  };
}

export interface HeadOptions {
  readonly key: LogKey;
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
  /**
   * Switches to the key that results from these rotations, and advances to the snapshot that has
   * proven them. Both must already be verified.
   */
  readonly follow: (
    next: Verifier,
    rotations: readonly LoggedRotation[],
    proven: SignedSnapshot,
    fetchProof: FetchIncremental,
  ) => Promise<void>;
}

/** Cache size for verified snapshots, which need no further consistency proof. */
const ACCEPTED_MAX = 1_024;

export function createVerifiedHead(options: HeadOptions): VerifiedHead {
  const { key, primitives } = options;
  const log = key.verifier;
  const accepted = new Recent<SignedSnapshot>(ACCEPTED_MAX);
  let head: SignedSnapshot | undefined;
  let rotations: readonly LoggedRotation[] = [];
  /** The last value of the store that the head is known to cover. */
  let stored: unknown;
  /** Coalesced appends share one snapshot object. Valid only for the current key. */
  let checked = new WeakMap<SignedSnapshot, VerifiedSnapshot>();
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
    const saved = await options.store?.load();
    if (saved === undefined) return;
    const { signed, followed } = readSaved(saved, primitives);
    rotations = followed;
    key.update(keyAfter(log, followed));
    checkSignedSnapshot(signed, { log: includingRetired(log) }, primitives);
    [head, stored] = [signed, saved];
    accepted.set(signed.snapshot.version, signed);
  }

  /** Saves a head. Returns it, or a consistent later one that another client has saved. */
  async function save(
    signed: SignedSnapshot,
    chain: readonly LoggedRotation[],
    fetchProof: FetchIncremental,
  ): Promise<{ readonly signed: SignedSnapshot; readonly followed: readonly LoggedRotation[] }> {
    const { store } = options;
    for (let previous = stored; store;) {
      const value = { ...formatSignedSnapshot(signed), ...(chain.length === 0 ? {} : rotationsJson(chain)) };
      try {
        await store.save(value, previous);
        stored = value;
        break;
      } catch (error) {
        if (!(error instanceof HeadChangedError)) throw error;
      }
      previous = await store.load();
      if (previous === undefined) continue;
      const other = readSaved(previous, primitives);
      chain = longerChain(chain, other.followed);
      const signer = keyAfter(log, chain);
      checkSignedSnapshot(other.signed, { log: includingRetired(signer) }, primitives);
      await compare(other.signed, signed, fetchProof, signer);
      if (other.signed.snapshot.version >= signed.snapshot.version) signed = other.signed;
      // The other client may have learned that the key of this snapshot is retired.
      else if (chain === other.followed) checkSignedSnapshot(signed, { log: signer }, primitives);
    }
    return { signed, followed: chain };
  }

  function switchKey(next: Verifier, chain: readonly LoggedRotation[]): void {
    rotations = chain;
    key.update(keyAfter(next, chain));
    checked = new WeakMap();
  }

  function checkSignature(signed: SignedSnapshot): VerifiedSnapshot {
    const verified = checked.get(signed) ?? checkSignedSnapshot(signed, { log }, primitives);
    checked.set(signed, verified);
    return verified;
  }

  /** Throws unless the snapshots are consistent, after reporting any evidence. */
  async function compare(
    known: SignedSnapshot,
    signed: SignedSnapshot,
    fetchProof: FetchIncremental,
    signer: Verifier,
  ): Promise<void> {
    let incremental: unknown = null;
    try {
      await checkConsistent(known.snapshot, signed.snapshot, primitives, async (start, end) => {
        incremental = await fetchProof(start, end);
        return incremental;
      });
    } catch (error) {
      if (error instanceof QedError && error.kind === 'verification')
        options.onEvidence?.(contradiction(signer, [known, signed], incremental, primitives.hash));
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
    const known = accepted.get(version) ?? head;
    if (known !== undefined && !(prefix && isSameState(known.snapshot, prefix)))
      await compare(known, signed, fetchProof, log);
    if (head === undefined || head.snapshot.version < version) {
      const saved = await save(signed, rotations, fetchProof);
      head = saved.signed;
      if (saved.followed !== rotations) switchKey(log, saved.followed);
    }
    accepted.set(version, signed);
  }

  return {
    async version() {
      await open();
      return head?.snapshot.version ?? -1;
    },
    async signedSnapshot() {
      await open();
      return head && formatSignedSnapshot(head);
    },
    async accept(signed, since, fetchProof, prefix) {
      await open();
      checkSignature(signed);
      return mutex.run(async () => {
        // The key may have been retired while this call waited.
        const verified = checkSignature(signed);
        await checkAndAdvance(signed, since, fetchProof, prefix);
        return verified;
      });
    },
    follow: (next, chain, proven, fetchProof) =>
      mutex.run(async () => {
        const longest = longerChain(rotations, chain);
        // The key may have been retired, and the head advanced, since the rotations were proven.
        checkSignedSnapshot(proven, { log: keyAfter(next, longest) }, primitives);
        if (head) await compare(head, proven, fetchProof, next);
        const newest = head && head.snapshot.version > proven.snapshot.version ? head : proven;
        const saved = await save(newest, longest, fetchProof);
        head = saved.signed;
        switchKey(next, saved.followed);
      }),
  };
}

/** Throws unless one chain extends the other. Returns `own` if they are equal. */
function longerChain(
  own: readonly LoggedRotation[],
  other: readonly LoggedRotation[],
): readonly LoggedRotation[] {
  if (own.some(({ next }, i) => other[i] && !isSameKey(next, other[i].next)))
    throw new QedError('consistency-mismatch', 'the log key was rotated to two different keys');
  return other.length > own.length ? other : own;
}

export function readSaved(
  saved: unknown,
  { verify }: Primitives,
): { readonly signed: SignedSnapshot; readonly followed: readonly LoggedRotation[] } {
  const hasRotations = typeof saved === 'object' && saved !== null && 'rotations' in saved;
  if (!hasRotations) return { signed: parseSignedSnapshot(saved), followed: [] };
  const { rotations, ...signed } = saved;
  return { signed: parseSignedSnapshot(signed), followed: openRotations({ rotations }, verify) };
}

/** Throws unless one snapshot extends the other. */
async function checkConsistent(
  known: Snapshot,
  received: Snapshot,
  primitives: Primitives,
  fetchProof: FetchIncremental,
): Promise<void> {
  if (received.version === known.version) {
    if (equalBytes(known.historyDigest, received.historyDigest)) return;
    throw new QedError(
      'consistency-mismatch',
      `the log signed two histories for version ${received.version}`,
      {
        hint: 'Keep both signed snapshots as evidence of the fork.',
      },
    );
  }
  const [start, end] = received.version > known.version ? [known, received] : [received, known];
  verifyIncremental(await fetchProof(start.version, end.version), { start, end }, primitives);
}

/** The error for a response older than the previously verified version `since`. */
export function rolledBack(received: string, since: number): QedError {
  return new QedError(
    'head-rollback',
    `the log returned ${received}, but version ${since} was verified before`,
  );
}
