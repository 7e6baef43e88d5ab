// Verifies an evidence document, trusting only the log's vkey. Browser-safe.
//
// A conclusive result depends only on the log's signatures, SHA-256 and the tree construction, so
// it cannot be forged against an honest log. Each entry is bound to its position under a signed
// root, each hyper tree proof to a signed hyper digest, and each batch to a signed boundary.
//
// Returns what is proven, or throws a `verification` error. The code is `evidence-void` if
// all parts are authentic but do not conflict.
import { openCheckpoint, type Checkpoint } from '../../crypto/checkpoint.ts';
import { concat, encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import { checkConsistency, grownRoots } from '../../trees/history/verify.ts';
import {
  ENTRY_HEADER_AT,
  ENTRY_INDEX_AT,
  decodeEntry,
  ENTRY_BYTES,
  sharedEntries,
  type Entry,
} from '../../trees/history/entry.ts';
import { leafHash } from '../../trees/history/merkle.ts';
import { EMPTY_ROOT } from '../../trees/hyper/verify.ts';
import { parseEvidence, type ParsedEvidence, type EvidenceOf } from './parse.ts';
import { type EvidenceKind } from './evidence.ts';
import {
  checkTrust,
  PORTABLE,
  verifyMembership,
  type Primitives,
  type Trust,
} from '../../protocol/proofs/verify.ts';
import { BATCH_EVENTS_MAX } from '../../protocol/limits.ts';
import {
  conclusive,
  inconclusive,
  voidEvidence,
  type Finding,
  type VerifyContext,
  checkEntry,
  readEntry,
} from './finding.ts';
import { replayBatch, verifyFalseLink } from './verify-index.ts';
import { shapeViolation } from '../../protocol/batch-rules.ts';

export interface CheckedEvidence extends Finding {
  readonly kind: EvidenceKind;
}

/**
 * Verifies evidence. Throws if the document is malformed, is not signed by the log, or does not
 * support its claim.
 */
export function verifyEvidence(
  json: unknown,
  trust: Trust,
  primitives: Primitives = PORTABLE,
): CheckedEvidence {
  // The log's signature alone proves its misbehaviour, so the witness policy does not apply.
  const { log } = checkTrust(trust);
  const evidence = parseEvidence(json);
  const found = verifyByKind(evidence, {
    trust: { log },
    open: (note) => openCheckpoint(note, log, primitives.verify),
    ...primitives,
  });
  return { kind: evidence.kind, ...found };
}

function verifyByKind(evidence: ParsedEvidence, context: VerifyContext): Finding {
  switch (evidence.kind) {
    case 'split-view':
      return verifySplitView(evidence, context);
    case 'inconsistent':
      return verifyInconsistent(evidence, context);
    case 'false-batch':
      return verifyFalseBatch(evidence, context);
    case 'false-checkpoint':
      return verifyFalseCheckpoint(evidence, context);
    case 'false-link':
      return verifyFalseLink(evidence, context);
    case 'false-time':
      return verifyFalseTime(evidence, context);
    case 'refused-proof':
      return verifyRejectedProof(evidence, context);
  }
}

function verifySplitView({ notes }: EvidenceOf<'split-view'>, { open }: VerifyContext): Finding {
  const one = open(notes[0]);
  const other = open(notes[1]);
  if (one.size !== other.size) throw voidEvidence('the two checkpoints are of different sizes');
  if (equalBytes(one.root, other.root)) throw voidEvidence('the two checkpoints have the same root');
  const roots = `${encodeHex(one.root)} and ${encodeHex(other.root)}`;
  return conclusive(`${one.origin} has signed two histories of ${one.size} events: ${roots}`);
}

function verifyInconsistent(
  { notes, startRoot, hashes }: EvidenceOf<'inconsistent'>,
  { open, hash }: VerifyContext,
): Finding {
  const older = open(notes[0]);
  const newer = open(notes[1]);
  const { size, origin } = older;
  if (size === 0 || size >= newer.size)
    throw voidEvidence(`a log of ${newer.size} events cannot extend one of ${size}`);
  const leadsFrom = (root: Uint8Array): boolean =>
    checkConsistency(hash, size, root, newer.size, newer.root, hashes);
  if (leadsFrom(older.root)) throw voidEvidence('the newer log extends the older one');
  const where = `the history of ${newer.size} events that ${origin} has signed`;
  if (startRoot === null) {
    return inconclusive(
      `the proof does not show that ${where} extends the one of ${size}; another proof might`,
    );
  }
  if (!leadsFrom(startRoot))
    throw new QedError('consistency-mismatch', 'the proof does not match the newer checkpoint');
  return conclusive(
    `${where} begins with ${size} events of root ${encodeHex(startRoot)}, but for them it has signed ${encodeHex(older.root)}`,
  );
}

function verifyFalseBatch(evidence: EvidenceOf<'false-batch'>, context: VerifyContext): Finding {
  const { note, later, headers, entries: encoded } = evidence;
  const before = evidence.before && readEntry(evidence.before.entry);
  const { origin, size, root } = context.open(note);
  const versionFirst = (later?.size ?? size) - encoded.length / ENTRY_BYTES;
  checkBatchPosition(evidence, versionFirst, { size, root }, context);
  const run = encoded.subarray(0, sharedEntries(encoded, 0, Infinity) * ENTRY_BYTES);
  if (before && equalBytes(before.indexDigest, run.subarray(ENTRY_INDEX_AT, ENTRY_HEADER_AT)))
    throw voidEvidence('the entries start inside a batch');
  const shape = shapeViolation(run);
  if (shape !== undefined)
    return conclusive(`${origin} has signed a batch from version ${versionFirst} that ${shape}`);
  const entries = batchOf(encoded, later === null);
  const name = headers ? 'index' : 'hyper';
  const signed = entries[0]![`${name}Digest`];
  const start = before?.[`${name}Digest`] ?? EMPTY_ROOT;
  const replayed = replayBatch(context.hash, entries, versionFirst, evidence, start);
  if (equalBytes(replayed, signed))
    throw voidEvidence(`the entries reproduce the ${name} digest of their batch`);
  return conclusive(
    `${origin} has signed a false map: versions ${versionFirst} to ${versionFirst + entries.length - 1} lead to the ${name} digest ${encodeHex(replayed)}, not to ${encodeHex(signed)}`,
  );
}

/**
 * Returns the entries of the first batch. A batch ends where the index digest changes, at a signed
 * checkpoint, or at the maximum size.
 */
function batchOf(encoded: Uint8Array, isSigned: boolean): readonly Entry[] {
  const count = sharedEntries(encoded, 0, BATCH_EVENTS_MAX);
  const trailing = encoded.length / ENTRY_BYTES - count;
  if (trailing > 1) throw voidEvidence('more than one entry follows the batch');
  if (trailing === 0 && !isSigned && count < BATCH_EVENTS_MAX)
    throw voidEvidence('the entries do not prove the batch boundary');
  return Array.from({ length: count }, (_, at) =>
    readEntry(encoded.subarray(at * ENTRY_BYTES, (at + 1) * ENTRY_BYTES)),
  );
}

/** Verifies that the entries start at this version in the signed tree, directly after `before`. */
function checkBatchPosition(
  { peaks, before, entries, later }: EvidenceOf<'false-batch'>,
  versionFirst: number,
  { size, root }: Pick<Checkpoint, 'size' | 'root'>,
  { hash }: VerifyContext,
): void {
  const leaves = Array.from({ length: entries.length / ENTRY_BYTES }, (_, at) =>
    leafHash(hash, entries.subarray(at * ENTRY_BYTES, (at + 1) * ENTRY_BYTES)),
  );
  const { start, end } = grownRoots(hash, versionFirst, peaks, leaves) ?? {};
  const isUnder =
    end !== undefined &&
    (later === null
      ? equalBytes(end, root)
      : later.size < size && checkConsistency(hash, later.size, end, size, root, later.hashes));
  if (!isUnder) throw new QedError('history-mismatch', 'the entries do not match the signed history digest');
  if (before === null && start === undefined) return;
  if (!start || before?.version !== versionFirst - 1)
    throw new QedError('history-mismatch', 'the entry before the batch is not proven');
  checkEntry(hash, before, { size: versionFirst, root: start });
}

/**
 * Verifies that a checkpoint is inside a batch. This needs no consistency proof: if the later tree
 * does not extend the inner one, the log has signed two histories instead.
 */
function verifyFalseCheckpoint(
  { notes, entries: [last, next] }: EvidenceOf<'false-checkpoint'>,
  { open, hash }: VerifyContext,
): Finding {
  const { origin, size } = open(notes[0]);
  const later = open(notes[1]);
  for (const entry of [last, next]) checkEntry(hash, entry, later);
  if (last.version !== size - 1 || next.version !== size)
    throw voidEvidence('the entries are not those before and after the end of the checkpoint');
  if (sharedEntries(concat(last.entry, next.entry), 0, 2) < 2)
    throw voidEvidence('the checkpoint is at the end of a batch');
  return conclusive(
    `${origin} has signed a checkpoint of ${size} events, which must end a batch, but in its history of ${later.size} events, versions ${last.version} and ${next.version} are in one batch`,
  );
}

/**
 * Times must be non-decreasing and below 2^53. An entry with a larger time cannot be decoded, which
 * would hide its batch.
 */
function verifyFalseTime(
  { note, entries }: EvidenceOf<'false-time'>,
  { open, hash }: VerifyContext,
): Finding {
  const { origin, size, root } = open(note);
  let before: { readonly version: number; readonly time: number } | undefined;
  for (const entry of entries) checkEntry(hash, entry, { size, root });
  for (const { version, entry } of entries) {
    const time = decodeEntry(entry)?.time;
    if (time === undefined)
      return conclusive(`${origin} has signed a time of 2^53 or more for version ${version}`);
    if (before !== undefined && before.version < version && before.time > time) {
      return conclusive(
        `${origin} has signed time ${before.time} for version ${before.version}, and the earlier time ${time} for the later version ${version}`,
      );
    }
    before = { version, time };
  }
  throw voidEvidence('the times are valid');
}

function verifyRejectedProof(
  { eventDigest, response, code }: EvidenceOf<'refused-proof'>,
  context: VerifyContext,
): Finding {
  try {
    verifyMembership(response, { eventDigest }, context.trust, context);
  } catch (error) {
    if (!(error instanceof QedError) || error.kind !== 'verification') throw error;
    if (error.code !== code)
      throw voidEvidence(`the response is rejected with ${error.code}, not with the recorded code`);
    return inconclusive(
      `a response for event ${encodeHex(eventDigest)} is rejected with ${error.code}: ${error.message}. ` +
        `Responses are not signed, so this does not prove that ${context.trust.log.name} sent it`,
    );
  }
  throw voidEvidence('the response is valid');
}
