// Opens signed checkpoints under a trust file. This is the only place that selects a vkey.
import { describeVersions } from '../base/describe-versions.ts';
import { QedError } from '../base/errors.ts';
import { openCheckpoint, parseCheckpoint, type Checkpoint } from '../crypto/checkpoint.ts';
import { portableVerify, type Verify } from '../crypto/ed25519.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { parseNote } from '../crypto/note.ts';
import { formatVkey, type Verifier } from '../crypto/vkey.ts';
import { keysOf, type PastKey, type TrustRoot } from './trust.ts';

declare const opened: unique symbol;

/** A checkpoint that a listed key has signed. Cosignatures are checked separately. */
export interface Head extends Checkpoint {
  readonly [opened]: true;
  readonly note: string;
  readonly key: Verifier;
}

/**
 * - `live`: a response of the log. It needs the `log` or `next` key.
 * - `saved`: part of a saved proof. An unrevoked `past` key also counts, up to its size.
 * - `stored`: any listed key counts, because the caller compares the head with a live one.
 */
export type HeadUse = 'live' | 'saved' | 'stored';

export function openHead(
  trust: TrustRoot,
  note: string,
  use: HeadUse,
  verify: Verify = portableVerify,
): Head {
  // The unverified origin only selects the key.
  const { origin } = parseCheckpoint(parseNote(note).text);
  const key = keysOf(trust).find(({ name }) => name === origin);
  if (!key) throw unlistedOrigin(trust, origin);
  const head = { ...openCheckpoint(note, key, verify), note, key } as Head;
  const past = pastOf(trust, head);
  if (!past || use === 'stored') return head;
  if (use === 'live') throw replacedOrigin(origin, trust.log.name);
  if (head.size > past.size) throw historyLost(head, past);
  if (head.size === past.size && !equalBytes(head.root, past.root))
    throw new QedError('consistency-mismatch', `the checkpoint contradicts the past line of ${origin}`);
  if (past.isRevoked)
    throw new QedError('key-revoked', `cannot verify offline: the key of ${origin} is revoked`, {
      hint: 'Link the proof to the current log with qed verify --refresh.',
    });
  return head;
}

/**
 * The trusted key with this vkey, if any. For files that name their key, such as evidence and
 * cursors.
 */
export function listedKey(trust: TrustRoot, vkey: unknown): Verifier | undefined {
  return keysOf(trust).find((key) => formatVkey(key) === vkey);
}

export function pastOf(
  { past }: Pick<TrustRoot, 'past'>,
  { origin }: Pick<Checkpoint, 'origin'>,
): PastKey | undefined {
  return past.find(({ verifier }) => verifier.name === origin);
}

/** Once the standby key is known to have signed, the `log` key no longer counts as live. */
export function checkNotReplaced({ next }: TrustRoot, known: Head, live: Head): void {
  if (known.origin === next?.name && live.origin !== next.name) throw replacedOrigin(live.origin, next.name);
}

export function historyLost({ origin, size }: Checkpoint, cut: PastKey): QedError {
  const versions = `${describeVersions(cut.size, size - 1)} of ${origin}`;
  const were = size - cut.size === 1 ? 'was' : 'were';
  if (cut.isRevoked)
    return new QedError(
      'history-lost',
      `${versions} ${were} forged with its revoked key, or lost in a recovery`,
      {
        hint: 'They are not in the log. Keep the checkpoint as evidence, and do not trust these events.',
      },
    );
  return new QedError('history-lost', `${versions} ${were} lost in a recovery`, {
    hint: 'Keep the signed checkpoint as evidence, and append the lost events again.',
  });
}

export function unlistedOrigin({ log }: TrustRoot, origin: string): QedError {
  return new QedError('trust-outdated', `the origin ${origin} is not trusted: expected ${log.name}`, {
    hint: 'Check that this is the right log. If it has changed its signing key, get the new trust file from its operator.',
  });
}

function replacedOrigin(origin: string, current: string): QedError {
  return new QedError('trust-outdated', `the response is from ${origin}, which ${current} has replaced`, {
    hint: `Use a node or archive of ${current}.`,
  });
}
