// A mutable reference to a log's key. Long-lived components share it in place of a fixed verifier,
// so they all observe a rotation at once.
import { equalBytes } from './encoding.ts';
import { type Rotation } from './rotation.ts';
import { formatVkey, type RetiredKey, type Verifier } from './vkey.ts';

/** A key rotation recorded in the log. */
export interface LoggedRotation extends Rotation {
  /** Checkpoints up to this size predate the rotation. */
  readonly version: number;
  /** The signed rotation note. */
  readonly event: Uint8Array;
}

export interface LogKey {
  /** A live view of the current key and the retired keys. */
  readonly verifier: Verifier;
  /** Replaces the current key and its rotation history. */
  readonly update: (next: Verifier) => void;
}

export function createLogKey(first: Verifier): LogKey {
  let key: Verifier = { ...first };
  return {
    verifier: {
      get name() {
        return key.name;
      },
      get id() {
        return key.id;
      },
      get type() {
        return key.type;
      },
      get publicKey() {
        return key.publicKey;
      },
      get earlier() {
        return key.earlier;
      },
      get acceptsRetired() {
        return key.acceptsRetired;
      },
    },
    update(next) {
      // Copy, because `next` may alias the live view.
      key = { ...next };
    },
  };
}

/**
 * Returns the current key, given all rotations, oldest first. `known` is a current or retired key;
 * if it appears in no rotation, it is newer than all of them.
 */
export function keyAfter(known: Verifier, rotations: readonly LoggedRotation[]): Verifier {
  const last = rotations.at(-1);
  const isNamed = rotations.some(({ old, next }) => isSameKey(old, known) || isSameKey(next, known));
  if (last === undefined || !isNamed) return known;
  const earlier: readonly RetiredKey[] = rotations
    .map(({ old, version, event }) => ({ verifier: old, sizeMax: version, event }))
    .toReversed();
  // Prefixes that `known` has confirmed count only while it is the current key.
  return { ...(isSameKey(known, last.next) ? known : last.next), earlier };
}

/** The rotations that led to this key, oldest first. */
export function rotationsOf(log: Verifier): readonly Pick<LoggedRotation, 'version' | 'event'>[] {
  return (log.earlier ?? []).map(({ sizeMax, event }) => ({ version: sizeMax, event })).toReversed();
}

/** True if the rotations lead from this key to another one. */
export function isRetiredBy(key: Verifier, rotations: readonly LoggedRotation[]): boolean {
  return !isSameKey(keyAfter(key, rotations), key);
}

/**
 * Returns a rotation that replaces a retired key of `log` with a key that `log` never had. Keys
 * retired before `anchor` are skipped, because trust in `log` does not depend on them.
 */
export function conflictingRotation(
  log: Verifier,
  anchor: Verifier | undefined,
  rotations: readonly Rotation[],
): Rotation | undefined {
  const keys = [log, ...(log.earlier ?? []).map(({ verifier }) => verifier)];
  const followed = keys.slice(1, anchor && keys.findIndex((key) => isSameKey(key, anchor)) + 1);
  return rotations.find(
    ({ old, next }) =>
      followed.some((key) => isSameKey(key, old)) && !keys.some((key) => isSameKey(key, next)),
  );
}

/** True if no rotation exists, or the last one leads to this key. */
export function endsWithKey(rotations: readonly LoggedRotation[], key: Verifier): boolean {
  return isSameKey(rotations.at(-1)?.next ?? key, key);
}

/** The current vkey, followed by the known retired vkeys. */
export function vkeysOf(log: Verifier): readonly string[] {
  return [log, ...(log.earlier ?? []).map(({ verifier }) => verifier)].map(formatVkey);
}

/** True if `log` is `key`, or rotations lead from `key` to it. */
export function isOrSucceeds(log: Verifier, key: Verifier): boolean {
  return isSameKey(log, key) || (log.earlier ?? []).some(({ verifier }) => isSameKey(verifier, key));
}

export function isSameKey(a: Verifier, b: Verifier): boolean {
  return a.name === b.name && a.type === b.type && equalBytes(a.publicKey, b.publicKey);
}
