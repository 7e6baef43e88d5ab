// The rules of a sole writer: the node of a log on one machine, which has no peers to tell it that
// its disk is a snapshot or a copy. Its archive tells it instead.
//
// Every manifest that it writes has a new nonce, which it first saves on its disk. It continues
// only a manifest with a saved nonce, and writes one at each start and at least once a minute. Of
// two machines with the same disk, the first to write thus locks the other out. See "Archive
// manifest" in docs/reference/spec.md.
import { QedError } from '../../../core/base/errors.ts';
import { type Manifest } from '../manifest.ts';

/** The interval at which an idle writer visits its manifest. A sole writer rewrites it. */
export const IDLE_CHECK_MS = 60_000;
/** A manifest that is unchanged for this long has no running writer that can reach it. */
export const SILENCE_MS = 1.5 * IDLE_CHECK_MS;
export const NONCE_BYTES = 16;

export const CLUSTER_HINT =
  'To grow the log into a cluster, remove QED_SOLE_WRITER from node.env and from the definition of the service.';

/** What the disk of a sole writer knows about its writes of the manifest. */
export interface OwnWrites {
  /** The archive's name, for messages. */
  readonly location: string;
  /** The sequence of the last manifest that is known to have been stored. */
  readonly sequence: number;
  /** The nonce of that manifest, if it has one, and those of the attempts to replace it. */
  readonly nonces: readonly string[];
}

/** An attempt that timed out may still take effect, but not after this many later ones. */
const ATTEMPTS_MAX = 16;

/**
 * Who wrote a manifest of the log.
 * - `self`: this disk.
 * - `unmarked`: not a sole writer, but the set-up, a recovery or a plain node.
 * - `outdated`: whoever it was, this disk has seen a later one. The store was rolled back.
 * - `other`: another sole writer, since this disk's last write.
 */
export type Author = 'self' | 'unmarked' | 'outdated' | 'other';

export function authorOf(manifest: Manifest, own: OwnWrites | undefined): Author {
  const { writer, sequence } = manifest;
  if (writer && own?.nonces.includes(writer.nonce)) return 'self';
  if (own && sequence < own.sequence) return 'outdated';
  return writer && !isUnused(manifest) ? 'other' : 'unmarked';
}

/** What to save before an attempt to replace `base` with a manifest that has the nonce. */
export function withAttempt(
  own: OwnWrites | undefined,
  { location, base, nonce }: { readonly location: string; readonly base: Manifest; readonly nonce: string },
): OwnWrites {
  const stored = base.writer ? [base.writer.nonce] : [];
  const attempts = own?.sequence === base.sequence ? own.nonces.filter((one) => !stored.includes(one)) : [];
  const nonces = [...stored, ...[...attempts, nonce].slice(-ATTEMPTS_MAX)];
  return { location, sequence: base.sequence, nonces };
}

/**
 * What to save before a closure or a takeover. The node's own nonces stay, because it can start
 * again if that write fails.
 */
export function withNonce(own: OwnWrites, nonce: string): OwnWrites {
  const later = [...own.nonces.slice(ATTEMPTS_MAX + 1), nonce].slice(-ATTEMPTS_MAX);
  return { ...own, nonces: [...own.nonces.slice(0, ATTEMPTS_MAX + 1), ...later] };
}

/** The nonce of the write that has stored a manifest. A closure keeps the writer's mark. */
export function lastNonceOf({ closure, writer }: Manifest): string | undefined {
  return (closure ?? writer)?.nonce;
}

/** True for the manifest with which the set-up has created a log, until a node replaces it. */
export function isUnused({ epoch }: Manifest): boolean {
  return epoch === 0;
}

export function otherWriterError(location: string): QedError {
  return new QedError('archive-foreign', `another machine has written ${location} since this node last did`, {
    hint: 'Stop the machine that is a copy. See "Disk snapshots and clones" in docs/guides/production.md.',
  });
}
