// Verifies signed snapshots, membership proofs and incremental proofs. Browser-safe.
//
// Only the keys in `Trust` and the caller's query are trusted. Size and root come from a signed
// checkpoint, the hyper digest from an entry under that root, and all positions from the query.
// Each function returns what is proven or throws a QedError: of kind `verification`, or
// `cosignatures-missing` when the input cannot be checked. No input causes any other exception.
import { fieldOf } from '../../base/json.ts';
import { rejectUnknownOptions, type OptionNames } from '../../base/options.ts';
import { openCheckpoint, type Checkpoint } from '../../crypto/checkpoint.ts';
import { portableVerify, type Verify } from '../../crypto/ed25519.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { portableHash, type Hash } from '../../crypto/hash.ts';
import {
  checkCovers,
  checkParsed,
  checkPolicy,
  type Policy,
  type QuorumResult,
} from '../../crypto/policy.ts';
import { type Verifier } from '../../crypto/vkey.ts';
import { QedError } from '../../base/errors.ts';
import { checkConsistency, checkInclusion } from '../../trees/history/verify.ts';
import { encodeEntry } from '../../trees/history/entry.ts';
import { leafHash } from '../../trees/history/merkle.ts';
import { checkAbsent, checkMember } from '../../trees/hyper/verify.ts';
import {
  parseIncremental,
  parseMembership,
  parseSignedSnapshot,
  type MembershipProof,
  type SignedSnapshot,
  type Snapshot,
} from './proof.ts';
import { checkVersion, checkDigest } from '../arguments.ts';

export interface Trust {
  /** The log's public key. Its name is the origin that every checkpoint must have. */
  readonly log: Verifier;
  /** The cosignatures that a checkpoint needs besides the log's own signature. By default none. */
  readonly policy?: Policy | undefined;
}

const TRUST_OPTIONS: OptionNames<Trust> = { log: true, policy: true };
const QUERY_OPTIONS: OptionNames<MembershipQuery> = { eventDigest: true, version: true };

export function checkTrust(trust: Trust): Trust {
  const { log, policy } = rejectUnknownOptions('trust', trust, TRUST_OPTIONS);
  if (fieldOf(log, 'publicKey') === undefined)
    throw new QedError('bad-request', 'trust.log must be the result of parseVkey');
  if (policy !== undefined) checkParsed(policy);
  return trust;
}

/**
 * Functions for hashing and checking signatures. The defaults are portable; callers can pass native
 * ones.
 */
export interface Primitives {
  readonly hash: Hash;
  readonly verify: Verify;
}

export const PORTABLE: Primitives = { hash: portableHash, verify: portableVerify };

export interface VerifiedSnapshot extends QuorumResult {
  readonly snapshot: Snapshot;
}

export interface MembershipQuery {
  readonly eventDigest: Uint8Array;
  /** Queries the log as of this version. Default: the snapshot's version. */
  readonly version?: number;
}

export interface VerifiedMembership extends VerifiedSnapshot {
  /** True if the event was in the log at the requested version. */
  readonly exists: boolean;
  /**
   * The first version at which the event was logged, even if that is after the requested version.
   * Null if it is not in the log.
   */
  readonly version: number | null;
  /** When that version was logged, according to the log's clock. */
  readonly time: number | null;
}

/**
 * Verifies the JSON of a signed snapshot, and throws if a check fails. Unlike a client, it compares
 * the snapshot with no earlier one.
 */
export function verifySignedSnapshot(json: unknown, trust: Trust, primitives = PORTABLE): VerifiedSnapshot {
  return checkSignedSnapshot(parseSignedSnapshot(json), trust, primitives);
}

/**
 * Verifies a response of `POST /proofs/membership` against the query, and throws if a check fails.
 * A proof of absence also passes, so test `exists`.
 */
export function verifyMembership(
  json: unknown,
  query: MembershipQuery,
  trust: Trust,
  primitives = PORTABLE,
): VerifiedMembership {
  checkQuery(rejectUnknownOptions('verifyMembership', query, QUERY_OPTIONS));
  const { proof, signedSnapshot } = parseMembership(json);
  const verified = checkSignedSnapshot(signedSnapshot, trust, primitives);
  checkMembership(proof, query.eventDigest, verified.snapshot, primitives.hash);
  const requested = query.version ?? verified.snapshot.version;
  if (requested > verified.snapshot.version) {
    throw new QedError(
      'query-mismatch',
      `the proof ends at version ${verified.snapshot.version}, before ${requested}`,
    );
  }
  const exists = proof.version !== null && proof.version <= requested;
  return { ...verified, exists, version: proof.version, time: proof.entry?.time ?? null };
}

/** Verifies that `end` extends `start`. The caller must have verified both snapshots. */
export function verifyIncremental(
  json: unknown,
  query: { readonly start: Snapshot; readonly end: Snapshot },
  primitives = PORTABLE,
): void {
  const { start, end } = rejectUnknownOptions('verifyIncremental', query, { start: true, end: true });
  if (start.version > end.version) {
    throw new QedError('range-reversed', `version ${start.version} is after version ${end.version}`);
  }
  const hashes = incrementalHashes(json, start.version, end.version);
  const startSize = start.version + 1;
  const endSize = end.version + 1;
  const { hash } = primitives;
  if (!checkConsistency(hash, startSize, start.historyDigest, endSize, end.historyDigest, hashes))
    throw notExtended(start.version, end.version);
}

/** The unverified hashes of an incremental proof. Throws if it is about other versions. */
export function incrementalHashes(json: unknown, start: number, end: number): readonly Uint8Array[] {
  const proof = parseIncremental(json);
  if (proof.start !== start || proof.end !== end) {
    throw new QedError(
      'query-mismatch',
      `the proof is about versions ${proof.start} to ${proof.end}, not ${start} to ${end}`,
    );
  }
  return proof.hashes;
}

export function notExtended(start: number, end: number): QedError {
  return new QedError('consistency-mismatch', `version ${end} does not extend version ${start}`);
}

/** Verifies the checkpoint signature, and the snapshot against the checkpoint. */
export function checkSignedSnapshot(
  signed: SignedSnapshot,
  trust: Trust,
  { hash, verify }: Primitives = PORTABLE,
): VerifiedSnapshot {
  const { log } = checkTrust(trust);
  checkSnapshot(signed, openCheckpoint(signed.checkpoint, log, verify), hash);
  return { snapshot: signed.snapshot, ...checkCosignatures(signed.checkpoint, trust, verify) };
}

/** Verifies that the snapshot is the last entry of a verified checkpoint. */
export function checkSnapshot(
  { snapshot, audit }: SignedSnapshot,
  { size, root }: Checkpoint,
  hash: Hash,
): void {
  if (size !== snapshot.version + 1 || !equalBytes(root, snapshot.historyDigest)) {
    throw new QedError(
      'snapshot-mismatch',
      `the snapshot of version ${snapshot.version} does not match its checkpoint of size ${size}`,
    );
  }
  const leaf = leafHash(hash, encodeEntry(snapshot));
  if (!checkInclusion(hash, leaf, snapshot.version, size, audit, root)) {
    throw new QedError(
      'snapshot-mismatch',
      `the last entry of version ${snapshot.version} is not under the signed root`,
    );
  }
}

/** Checks the cosignatures that the policy requires. Without a policy, none are needed. */
export function checkCosignatures(checkpoint: string, trust: Trust, verify: Verify): QuorumResult {
  const { policy } = checkTrust(trust);
  checkCovers(policy, trust.log);
  return policy ? checkPolicy(checkpoint, policy, verify) : { cosignatures: [], quorumTime: null };
}

/**
 * Checks that the proof is about this event, and valid for the log that ends with this snapshot.
 */
export function checkMembership(
  proof: MembershipProof,
  eventDigest: Uint8Array,
  snapshot: Snapshot,
  hash: Hash = portableHash,
): void {
  if (!equalBytes(proof.eventDigest, eventDigest)) {
    throw new QedError(
      'query-mismatch',
      `the proof is about event ${encodeHex(proof.eventDigest)}, not ${encodeHex(eventDigest)}`,
    );
  }
  if (proof.exists) checkPresence(proof, snapshot, hash);
  else checkAbsence(proof, snapshot, hash);
}

function checkPresence(proof: MembershipProof, snapshot: Snapshot, hash: Hash): void {
  const { eventDigest, version, entry, history, hyper } = proof;
  if (version === null || entry === null || history === null || hyper.leaf !== null) {
    throw new QedError(
      'proof-malformed',
      'a proof of presence needs version, entry and history, and no other leaf',
    );
  }
  if (!checkMember(hash, eventDigest, version, hyper.path, snapshot.hyperDigest)) {
    throw new QedError(
      'hyper-mismatch',
      `the hyper tree path does not prove the event at version ${version}`,
    );
  }
  const leaf = leafHash(hash, encodeEntry({ eventDigest, ...entry }));
  const size = snapshot.version + 1;
  if (!checkInclusion(hash, leaf, version, size, history, snapshot.historyDigest)) {
    throw new QedError(
      'history-mismatch',
      `the entry of version ${version} is not under the signed root of size ${size}`,
    );
  }
}

function checkAbsence(proof: MembershipProof, snapshot: Snapshot, hash: Hash): void {
  const { eventDigest, version, entry, history, hyper } = proof;
  if (version !== null || entry !== null || history !== null) {
    throw new QedError('proof-malformed', 'a proof of absence has no version, entry or history');
  }
  const other = hyper.leaf && { key: hyper.leaf.eventDigest, version: hyper.leaf.version };
  if (!checkAbsent(hash, eventDigest, other, hyper.path, snapshot.hyperDigest)) {
    throw new QedError('hyper-mismatch', 'the hyper tree path does not prove that the event is absent');
  }
}

function checkQuery({ eventDigest, version }: MembershipQuery): void {
  checkDigest(eventDigest);
  if (version !== undefined) checkVersion(version);
}
