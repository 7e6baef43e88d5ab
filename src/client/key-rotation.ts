// Follows key rotations from the caller's trusted key to the log's current key.
//
// A checkpoint signed by an unknown key under the log's name triggers a fetch of the rotations.
// They are accepted only if
// - each is signed by both keys, and they form a chain from the trusted key,
// - they are exactly the chain `qed:rotation` in a snapshot signed by the new key,
// - that snapshot extends the verified head and satisfies the policy.
//
// The new key is then trusted. If a lagging node returns a snapshot signed by a retired key, the
// client refetches it to get the current key's signature.
import { parseSignedSnapshot, type SignedSnapshot } from '../protocol/proofs/proof.ts';
import { openRotations } from '../protocol/system-events/rotation.ts';
import { checkSignedSnapshot, type Trust } from '../protocol/proofs/verify.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { keyAfter, type LoggedRotation, type LogKey } from '../crypto/log-key.ts';
import { mergeNotes, parseNote } from '../crypto/note.ts';
import { includingRetired } from '../crypto/retired-key.ts';
import { formatVkey, type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { find } from './find.ts';
import { createVerifiedHead, type VerifiedHead } from './verified-head.ts';
import { fetchIncremental, linearizableSession, get, type Session } from './session.ts';
import { createQuorumTracker } from './witness-quorum.ts';

export interface RotationFollowerOptions {
  readonly key: LogKey;
  readonly policy: Trust['policy'];
  readonly onRotated: ((vkey: string) => void) | undefined;
}

/**
 * Rate limit for fetching rotations while the trusted key still signs, because an attacker can add
 * an unknown signature line to any checkpoint.
 */
const FETCH_INTERVAL_MS = 10_000;

export function createRotationFollower({
  key,
  policy,
  onRotated,
}: RotationFollowerOptions): Session['withCurrentKey'] {
  const { verifier } = key;
  let following: Promise<void> | undefined;
  let fetchedAt = -Infinity;

  async function follow(session: Session, head: VerifiedHead, until: number): Promise<void> {
    const json = await linearizableSession(session).caller.callJson(get('/rotations'), until);
    const rotations = openRotations(json, session.primitives.verify);
    const next = keyAfter(verifier, rotations);
    const newest = rotations.at(-1)?.next;
    if (newest && newest.id !== next.id) throw notLinked(verifier, newest);
    const isNew = next.id !== verifier.id;
    if (!isNew && next.earlier?.length === verifier.earlier?.length) return;
    const proven = await checkRotationsLogged(session, head, { log: next, policy }, rotations);
    await head.follow(next, rotations, proven, (start, end) => fetchIncremental(session, start, end, until));
    fetchedAt = -Infinity;
    if (isNew) onRotated?.(formatVkey(next));
  }

  /** Concurrent responses usually share a checkpoint. */
  let last: { readonly checkpoint: string; readonly ids: readonly number[] } | undefined;

  return async (session, head, signed, until) => {
    if (last?.checkpoint !== signed.checkpoint)
      last = { checkpoint: signed.checkpoint, ids: idsOf(signed, verifier) };
    const { ids } = last;
    if (isUnknown(ids, verifier)) {
      const isTrusted = ids.includes(verifier.id);
      if (!isTrusted || session.now() - fetchedAt >= FETCH_INTERVAL_MS) {
        fetchedAt = session.now();
        following ??= follow(session, head, until).finally(() => (following = undefined));
        await following.catch((error: unknown) => {
          // Older servers do not have this route.
          const isOlder = error instanceof QedError && error.kind === 'caller';
          if (!isTrusted && !isOlder) throw error;
        });
      }
    }
    const isEarlier = verifier.earlier?.some((one) => ids.includes(one.verifier.id)) === true;
    return ids.includes(verifier.id) || !isEarlier
      ? signed
      : refetchSnapshot(session, signed, verifier, until);
  };
}

/** Returns the snapshot, signed by the new key, that proves the list of rotations complete. */
async function checkRotationsLogged(
  session: Session,
  head: VerifiedHead,
  trust: Trust,
  rotations: readonly LoggedRotation[],
): Promise<SignedSnapshot> {
  const { primitives, sleep, now } = session;
  const newest = await head.signedSnapshot();
  const candidate: Session = {
    ...session,
    trust,
    // Otherwise the old key of an idle log would stay trusted.
    maxAgeMs: undefined,
    // The log signed by the new key must extend the verified head.
    head: createVerifiedHead({
      key: { verifier: trust.log, update: () => undefined },
      primitives,
      store: { load: () => Promise.resolve(newest), save: () => Promise.resolve() },
      onEvidence: session.onEvidence,
    }),
    quorumTracker: trust.policy && createQuorumTracker({ trust, primitives, sleep, now }),
    withCurrentKey: (_session, _head, signed) => Promise.resolve(signed),
  };
  const logged = find(linearizableSession(candidate), 'qed:rotation', { digestsOnly: true });
  let left = rotations.length;
  for await (const { version, eventDigest } of logged) {
    const rotation = rotations[--left];
    const isSame =
      rotation?.version === version && equalBytes(primitives.hash.digest(rotation.event), eventDigest);
    if (!isSame) throw rotationsMismatch();
  }
  if (left > 0) throw rotationsMismatch();
  return parseSignedSnapshot(await candidate.head!.signedSnapshot());
}

/** Refetches a snapshot for the current key's signature, preserving its cosignatures. */
async function refetchSnapshot(
  session: Session,
  received: SignedSnapshot,
  verifier: Verifier,
  until: number,
): Promise<SignedSnapshot> {
  const { version, historyDigest } = received.snapshot;
  const json = await linearizableSession(session).caller.callJson(get(`/snapshots/${version}`), until);
  const signed = parseSignedSnapshot(json);
  if (signed.snapshot.version !== version || !idsOf(signed, verifier).includes(verifier.id))
    throw new QedError('key-retired', `only a retired key has signed version ${version}`);
  if (equalBytes(signed.snapshot.historyDigest, historyDigest))
    return { ...signed, checkpoint: mergeNotes(received.checkpoint, signed.checkpoint) };
  checkSignedSnapshot(signed, { log: verifier }, session.primitives);
  checkSignedSnapshot(received, { log: includingRetired(verifier) }, session.primitives);
  throw new QedError(
    'retired-key-misused',
    `a retired key has signed another history for version ${version}`,
  );
}

/** The key IDs of the signatures under the log's name. Does not verify them. */
function idsOf({ checkpoint }: SignedSnapshot, { name }: Verifier): readonly number[] {
  return parseNote(checkpoint).signatures.flatMap((one) => (one.name === name ? [one.id] : []));
}

function isUnknown(ids: readonly number[], log: Verifier): boolean {
  const known = [log.id, ...(log.earlier ?? []).map(({ verifier }) => verifier.id)];
  return ids.some((id) => !known.includes(id));
}

function notLinked(known: Verifier, now: Verifier): QedError {
  return new QedError(
    'note-unsigned',
    `the log signs with the key ${formatVkey(now)}, which has no rotation chain from ${formatVkey(known)}`,
    { hint: 'Confirm the new vkey with the log operator.' },
  );
}

function rotationsMismatch(): QedError {
  return new QedError(
    'query-mismatch',
    'the list of key rotations does not match the rotation events in the log',
  );
}
