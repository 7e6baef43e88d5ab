// Inclusion proofs in the interoperable C2SP tlog-proof format:
//
//   c2sp.org/tlog-proof@v1
//   extra <base64: the entry without its event digest, 105 bytes>
//   index <version, decimal>
//   <inclusion proof: base64, one hash in each line>
//   <empty line>
//   <checkpoint, as the log signed it>
//
// The entry is rebuilt from `extra` and the caller's event digest. `extra` need not be trusted,
// because a wrong value yields a different root.
//
// The proof shows that the event is at that version. It does not show that this is the event's
// first version, and it cannot show an absence. A saved membership proof can do both.
import { QedError } from '../../base/errors.ts';
import {
  concat,
  decodeBase64,
  decodeDecimal,
  encodeBase64,
  encodeDecimal,
  isUnicode,
} from '../../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { NOTE_BYTES_MAX } from '../../crypto/note.ts';
import { type EntryRest, type SignedMembership } from '../../protocol/proofs/proof.ts';
import { decodeEntry, encodeEntry } from '../../trees/history/entry.ts';
import { leafHash } from '../../trees/history/merkle.ts';
import { checkInclusion } from '../../trees/history/verify.ts';
import { unprovenTenant } from '../checks.ts';
import { type TreeHead } from '../trust.ts';
import { alreadyBlinded, expectedDigest, presenceCheck, type Expected, type Statement } from './kind.ts';

export const TLOG_PROOF_MARK = 'c2sp.org/tlog-proof@v1';

/**
 * Maximum length of a tlog-proof: the checkpoint, 64 hashes of 45 characters each, and a few short
 * lines.
 */
const TEXT_CHARS_MAX = NOTE_BYTES_MAX + 4096;
const HASHES_MAX = 64;
const NO_DIGEST = new Uint8Array(DIGEST_BYTES);

export interface TlogProof extends EntryRest {
  readonly version: number;
  readonly hashes: readonly Uint8Array[];
  /** A signed note. */
  readonly checkpoint: string;
}

export interface SavedTlogProof extends Pick<TlogProof, 'version' | 'time'> {
  readonly kind: 'tlog-proof';
  readonly proof: TlogProof;
  readonly eventDigest: Uint8Array;
  /** The tree size of the checkpoint. */
  readonly size: number;
}

export function tlogProofOf({ proof, signedSnapshot }: SignedMembership): TlogProof {
  const { version, entry, history } = proof;
  if (version === null || entry === null || history === null)
    throw new QedError('bad-request', 'a tlog-proof cannot prove non-membership', { hint: 'Use --save.' });
  return { version, ...entry, hashes: history, checkpoint: signedSnapshot.checkpoint };
}

export function formatTlogProof({ version, hashes, checkpoint, ...entry }: TlogProof): string {
  const extra = encodeBase64(encodeEntry({ ...entry, eventDigest: NO_DIGEST }).subarray(DIGEST_BYTES));
  const lines = [
    TLOG_PROOF_MARK,
    `extra ${extra}`,
    `index ${encodeDecimal(version)}`,
    ...hashes.map(encodeBase64),
  ];
  return `${lines.join('\n')}\n\n${checkpoint}`;
}

export function parseTlogProof(text: string): TlogProof {
  const isText = typeof text === 'string' && text.length <= TEXT_CHARS_MAX && isUnicode(text);
  if (!isText) throw malformed('it is too long or not valid Unicode');
  const end = text.indexOf('\n\n');
  const [mark, extra, index, ...base64] = text.slice(0, Math.max(end, 0)).split('\n');
  if (end < 0 || mark !== TLOG_PROOF_MARK) throw malformed(`it does not begin with ${TLOG_PROOF_MARK}`);
  const rest = decodeBase64(after('extra ', extra));
  const entry = rest && decodeEntry(concat(NO_DIGEST, rest));
  if (!entry) throw malformed('its extra line is not the rest of an entry');
  const { eventDigest: _eventDigest, ...fields } = entry;
  const version = decodeDecimal(after('index ', index));
  if (version === undefined) throw malformed('its index is not a canonical decimal below 2^53');
  if (base64.length > HASHES_MAX) throw malformed(`it has more than ${HASHES_MAX} hashes`);
  const hashes = base64.map(readHash);
  return {
    version,
    ...fields,
    hashes,
    checkpoint: text.slice(end + 2),
  };
}

/** Throws unless the expected event is in the tree of the proof's opened checkpoint. */
export function checkTlogProof(
  proof: TlogProof,
  { size, root }: TreeHead,
  expected: Expected,
  hash: Hash,
): Statement<SavedTlogProof> {
  const eventDigest = expectedDigest(hash, expected);
  if (!eventDigest)
    throw new QedError('bad-request', 'cannot verify a tlog-proof without its event', {
      hint: 'Specify the event, as text or as a file.',
    });
  const { version, time, hashes } = proof;
  function includes(digest: Uint8Array): boolean {
    const leaf = leafHash(hash, encodeEntry({ ...proof, eventDigest: digest }));
    return checkInclusion(hash, leaf, version, size, hashes, root);
  }
  if (!includes(eventDigest)) {
    if (includes(expected.eventDigest!)) throw alreadyBlinded();
    throw new QedError('history-mismatch', `the event is not entry ${version} of the log of ${size} events`);
  }
  const content = { kind: 'tlog-proof', proof, version, time, eventDigest, size } as const;
  return {
    content,
    checks: [presenceCheck(content, size - 1, expected), ...unprovenTenant(true, expected.tenant)],
  };
}

function after(word: string, line: string | undefined): string {
  if (line?.startsWith(word) === true) return line.slice(word.length);
  throw malformed(`expected a line "${word}…"`);
}

function readHash(base64: string): Uint8Array {
  const hash = decodeBase64(base64);
  if (hash?.length !== DIGEST_BYTES) throw malformed('a hash is not the canonical base64 of 32 bytes');
  return hash;
}

function malformed(reason: string): QedError {
  return new QedError('proof-malformed', `the tlog-proof is malformed: ${reason}`);
}
