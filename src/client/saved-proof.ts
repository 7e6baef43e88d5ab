// A saved proof is a JSON document with everything needed to verify a result offline; see
// docs/reference/spec.md. A verifier must supply its own vkey and request, because an attacker can
// edit both in the file.
import { createJsonReader, fieldOf, type Fields } from '../base/json.ts';
import {
  formatIncremental,
  formatMembership,
  formatSignedSnapshot,
  type SignedMembership,
  type SignedSnapshot,
} from '../protocol/proofs/proof.ts';
import {
  verifyIncremental,
  verifyMembership,
  verifySignedSnapshot,
  type Primitives,
  type Trust,
  type VerifiedSnapshot,
  PORTABLE,
} from '../protocol/proofs/verify.ts';
import { encodeHex, isSize } from '../crypto/encoding.ts';
import { QedError } from '../base/errors.ts';
import { type Incremental, type Membership } from './proof-requests.ts';
import { requireComplete } from '../verify/checks.ts';
import { formatQuorum, verifyQuorumProof, type WithQuorum } from './quorum-proof.ts';
import { verifySavedLabel } from './saved-label.ts';
import { fileChecks, type VerifiedBundle } from './file-checks.ts';
import { alreadyBlinded, expectedDigest, PROOF_FORMAT, type BundleQuery } from './saved-fields.ts';
import { verifySavedReceipt } from './saved-receipt.ts';

export { type BundleQuery, type VerifiedBundle };

export function formatMembershipBundle(
  found: SignedMembership & Pick<Membership, 'queryVersion' | 'quorum'>,
  vkey: string | null,
): unknown {
  const query = { eventDigest: encodeHex(found.proof.eventDigest), version: found.queryVersion };
  return {
    format: PROOF_FORMAT,
    kind: 'membership',
    vkey,
    request: query,
    membership: formatMembership(found),
    ...formatQuorum(found),
  };
}

export function formatIncrementalBundle(
  { proof, signedSnapshots, quorum }: Incremental,
  vkey: string | null,
): unknown {
  if (signedSnapshots === undefined) {
    throw new QedError('vkey-unknown', 'cannot save an incremental proof without a vkey');
  }
  const [start, end] = [
    formatSignedSnapshot(signedSnapshots.start),
    formatSignedSnapshot(signedSnapshots.end),
  ];
  return {
    format: PROOF_FORMAT,
    kind: 'incremental',
    vkey,
    start,
    end,
    incremental: formatIncremental(proof),
    ...formatQuorum({ quorum }),
  };
}

export function formatSnapshotBundle(signed: SignedSnapshot & WithQuorum, vkey: string | null): unknown {
  return {
    format: PROOF_FORMAT,
    kind: 'snapshot',
    vkey,
    signedSnapshot: formatSignedSnapshot(signed),
    ...formatQuorum(signed),
  };
}

/** Throws unless the proof is valid, covers the whole request and withholds no payload. */
export function verifyBundle(
  json: unknown,
  expected: BundleQuery,
  trust: Trust,
  primitives = PORTABLE,
): VerifiedBundle {
  const proven = openBundle(json, expected, trust, primitives);
  requireComplete({ trust }, fileChecks(proven, expected));
  return proven;
}

/** Verifies the proof against those parts of the request that apply to its kind. */
export function openBundle(
  json: unknown,
  expected: BundleQuery,
  trust: Trust,
  primitives: Primitives,
): VerifiedBundle {
  const bundle = readFields(json, 'the file');
  if (bundle['format'] !== PROOF_FORMAT) throw malformed(`the file is not of the format ${PROOF_FORMAT}`);
  const { quorum } = bundle;
  if (quorum === undefined) return verifyContent(bundle, expected, trust, primitives);
  // All snapshots of a file are proven consistent, so a quorum for the largest covers them all.
  const proven = verifyContent(bundle, expected, trust, primitives);
  const withQuorum = <State extends VerifiedSnapshot>(state: State): State => ({
    ...state,
    ...verifyQuorumProof(quorum, state.snapshot, trust, primitives),
  });
  return proven.kind === 'incremental' ? { ...proven, end: withQuorum(proven.end) } : withQuorum(proven);
}

function verifyContent(
  bundle: Fields,
  expected: BundleQuery,
  trust: Trust,
  primitives: Primitives,
): VerifiedBundle {
  // The policy applies to the quorum proof instead, if there is one.
  const own = bundle['quorum'] === undefined ? trust : { log: trust.log };
  switch (bundle['kind']) {
    case 'membership':
      return verifySavedMembership(bundle, expected, own, primitives);
    case 'incremental':
      return verifySavedIncremental(bundle, own, primitives);
    case 'snapshot':
      return { kind: 'snapshot', ...verifySignedSnapshot(bundle['signedSnapshot'], own, primitives) };
    case 'receipt':
      return verifySavedReceipt(bundle, expected, own, primitives);
    case 'label':
      return verifySavedLabel(bundle, expected, trust, primitives);
    default:
      throw malformed('unknown proof kind');
  }
}

/** The vkey in the file. Untrusted, for display only. */
export function declaredVkey(json: unknown): string | undefined {
  const vkey = fieldOf(json, 'vkey');
  return typeof vkey === 'string' && /^[!-~]{1,400}$/.test(vkey) ? vkey : undefined;
}

function verifySavedMembership(
  bundle: Fields,
  expected: BundleQuery,
  trust: Trust,
  primitives: Primitives,
): VerifiedBundle {
  const query = readFields(bundle['request'], 'request');
  if (
    expected.tenant !== undefined &&
    expected.eventDigest &&
    query['eventDigest'] === encodeHex(expected.eventDigest)
  )
    throw alreadyBlinded();
  const eventDigest =
    expectedDigest(primitives.hash, expected) ?? readDigest(query['eventDigest'], 'request.eventDigest');
  const queryVersion = expected.version ?? query['version'];
  if (!isSize(queryVersion)) throw malformed('request.version is not a version');
  const verified = verifyMembership(
    bundle['membership'],
    { eventDigest, version: queryVersion },
    trust,
    primitives,
  );
  return { kind: 'membership', eventDigest, queryVersion, ...verified };
}

function verifySavedIncremental(bundle: Fields, trust: Trust, primitives: Primitives): VerifiedBundle {
  const start = verifySignedSnapshot(bundle['start'], trust, primitives);
  const end = verifySignedSnapshot(bundle['end'], trust, primitives);
  verifyIncremental(bundle['incremental'], { start: start.snapshot, end: end.snapshot }, primitives);
  return { kind: 'incremental', start, end };
}

const { readFields, readDigest } = createJsonReader((what, reason) => malformed(`${what} ${reason}`));

function malformed(reason: string): QedError {
  return new QedError('proof-malformed', `the saved proof is malformed: ${reason}`);
}
