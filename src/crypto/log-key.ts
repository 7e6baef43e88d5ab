// The key of a log that may be rotated. Whoever verifies for long holds one object of this kind,
// and passes it on in the place of a verifier. When the log gets another key, all who have the
// object follow at once.
import { equalBytes } from './encoding.ts';
import { type Rotation } from './rotation.ts';
import { formatVkey, type EarlierKey, type Verifier } from './vkey.ts';

/** A rotation as the log has it. */
export interface LoggedRotation extends Rotation {
  /** A state of at most this size was before the rotation. */
  readonly version: number;
  /** The note that says so. */
  readonly event: Uint8Array;
}

export interface LogKey {
  /** Always shows the present key and the earlier ones. */
  readonly verifier: Verifier;
  /** Takes over the present key, and what came before it. */
  readonly become: (next: Verifier) => void;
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
    become(next) {
      // A copy, because it may be this very object.
      key = { ...next };
    },
  };
}

/**
 * The present key of a log with these rotations, which are all of them, the oldest first. `known`
 * is a key that the log has or had. If no rotation names it, it came after all of these.
 */
export function keyAfter(known: Verifier, rotations: readonly LoggedRotation[]): Verifier {
  const last = rotations.at(-1);
  const isNamed = rotations.some(({ old, next }) => isSameKey(old, known) || isSameKey(next, known));
  if (last === undefined || !isNamed) return known;
  const earlier: readonly EarlierKey[] = rotations
    .map(({ old, version, event }) => ({ verifier: old, sizeMax: version, event }))
    .toReversed();
  // Prefixes that `known` has confirmed count only while it is the current key.
  return { ...(isSameKey(known, last.next) ? known : last.next), earlier };
}

/** The vkeys that the log has and had, as far as the verifier knows, the present one first. */
export function vkeysOf(log: Verifier): readonly string[] {
  return [log, ...(log.earlier ?? []).map(({ verifier }) => verifier)].map(formatVkey);
}

export function isSameKey(a: Verifier, b: Verifier): boolean {
  return a.name === b.name && a.type === b.type && equalBytes(a.publicKey, b.publicKey);
}
