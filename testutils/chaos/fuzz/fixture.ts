// The fuzzing fixture: a log, valid and forged responses, and oracles that check accepted results
// against the log.
import { isDeepStrictEqual, types } from 'node:util';
import {
  formatMembershipProof,
  formatSnapshot,
  parseMembership,
  type MembershipJson,
  type SignedSnapshotJson,
  type Snapshot,
} from '../../../src/core/protocol/proofs/proof.ts';
import {
  type MembershipQuery,
  type Trust,
  type VerifiedMembership,
} from '../../../src/core/protocol/proofs/verify.ts';
import { openCheckpoint, type Cosignature } from '../../../src/core/crypto/checkpoint.ts';
import { encodeHex } from '../../../src/core/crypto/encoding.ts';
import { addSignatures } from '../../../src/core/crypto/note.ts';
import { thresholdPolicy } from '../../../src/core/crypto/policy.ts';
import { type Verifier } from '../../../src/core/crypto/vkey.ts';
import { deniedBelowLeaf, leafAsEvent, nodeAsEvent } from '../../adversarial/forgeries/path-below-leaf.ts';
import { type Random } from '../../fixtures/random.ts';
import {
  digestBatches,
  digestNear,
  NATIVE,
  signedLog,
  witness,
  type SignedLog,
} from '../../fixtures/signed-log.ts';
import { assertSound, withoutSignatures } from './target.ts';

/**
 * A log and its responses at several sizes, signed by one key. Includes checkpoints of a different
 * log and of a same-size fork.
 */
export interface Fixture {
  readonly log: SignedLog;
  readonly trust: Trust;
  readonly cosigners: readonly Verifier[];
  readonly digests: readonly Uint8Array[];
  readonly firstVersions: ReadonlyMap<string, number>;
  /** The text of the log's snapshots, by version. */
  readonly snapshots: ReadonlyMap<number, string>;
  readonly cosigned: readonly Cosignature[];
  readonly memberships: readonly { json: MembershipJson; eventDigest: Uint8Array }[];
  /** False proofs that a logged event is absent. Their paths continue below a leaf. */
  readonly denials: readonly { json: MembershipJson; eventDigest: Uint8Array }[];
  readonly signed: readonly SignedSnapshotJson[];
  readonly incrementals: readonly { json: unknown; start: Snapshot; end: Snapshot }[];
  /** The text of all these proofs, without signatures. */
  readonly honest: ReadonlySet<string>;
  readonly fork: Snapshot;
  readonly notes: readonly string[];
  readonly vkeys: readonly string[];
}

export function createFixture(random: Random): Fixture {
  const treeLike = [leafAsEvent(12), ...Array.from({ length: 19 }, () => nodeAsEvent(random.bytes(32)))];
  const batches = digestBatches(random, [1, 1, 2, 3, 5, 20, 1, 100, 130]);
  batches[5] = treeLike.map(NATIVE.hash.digest);
  const digests = batches.flat();
  const logs = [3, 6, 9].map((count) => signedLog(batches.slice(0, count)));
  const log = logs[2]!;
  const forked = signedLog([
    ...batches.slice(0, 8),
    batches[8]!.map((digest, i) => (i === 9 ? random.bytes(32) : digest)),
  ]);
  const witnesses = [witness(3), witness(4)];
  const cosign = <Json extends { checkpoint: string }>(json: Json): Json => {
    const checkpoint = openCheckpoint(json.checkpoint, log.trust.log);
    const lines = [...witnesses, witness(9)]
      .map((one, i) => one.cosign(checkpoint, 1_700_000_000 + i))
      .join('');
    return { ...json, checkpoint: addSignatures(json.checkpoint, lines) };
  };
  const signed = log.snapshots.map(({ version }) => cosign(log.signedSnapshot(version)));
  const requested = [
    ...digests.slice(0, 8),
    ...digests.slice(-8),
    ...digests.slice(0, 8).map((one) => digestNear(random, one, random.below(30))),
  ];
  const membershipOf = (one: SignedLog, eventDigest: Uint8Array): MembershipJson => {
    const json = one.membership(eventDigest);
    return { ...json, signedSnapshot: cosign(json.signedSnapshot) };
  };
  const memberships = logs.flatMap((one) =>
    requested.map((eventDigest) => ({ json: membershipOf(one, eventDigest), eventDigest })),
  );
  const denials = treeLike.flatMap((event) => {
    const eventDigest = NATIVE.hash.digest(event);
    const json = membershipOf(log, eventDigest);
    const denied = deniedBelowLeaf(event, parseMembership(json).proof);
    return denied ? [{ json: { ...json, ...formatMembershipProof(denied) }, eventDigest }] : [];
  });
  const incrementals = log.snapshots.flatMap((end) =>
    log.snapshots
      .filter((start) => start.version <= end.version)
      .map((start) => ({ json: log.incremental(start.version, end.version), start, end })),
  );
  const strange = signedLog(batches.slice(0, 4), { seed: 2 });
  const cosigners = witnesses.map(({ verifier }) => verifier);
  const firstVersions = new Map(
    digests.map((digest, version) => [encodeHex(digest), version] as const).reverse(),
  );
  return {
    log,
    trust: { ...log.trust, policy: thresholdPolicy(cosigners, 1) },
    cosigners,
    digests,
    firstVersions,
    snapshots: new Map(
      log.snapshots.map((snapshot) => [snapshot.version, JSON.stringify(formatSnapshot(snapshot))]),
    ),
    cosigned: cosigners.map(({ name, id }, i) => ({ name, id, time: 1_700_000_000 + i })),
    memberships,
    denials,
    signed,
    incrementals,
    honest: new Set(
      [...[...memberships, ...incrementals].map(({ json }) => json), ...signed].map(withoutSignatures),
    ),
    fork: forked.snapshots.at(-1)!,
    notes: [...signed, strange.signedSnapshot(6), forked.signedSnapshot(digests.length - 1)].map(
      ({ checkpoint }) => checkpoint,
    ),
    vkeys: [log.signer.vkey, strange.signer.vkey, ...witnesses.map(({ vkey }) => vkey)],
  };
}

/**
 * For each true statement there is only one proof, the honest one. So an accepted proof must equal
 * it, except for the signatures on its checkpoint.
 */
export function checkHonest(
  { honest }: Fixture,
  candidate: unknown,
  normal: (candidate: unknown) => unknown,
): void {
  if (!types.isProxy(candidate))
    assertSound(honest.has(withoutSignatures(normal(candidate))), 'a proof that no honest log gives');
}

export function checkSnapshotResult(
  fixture: Fixture,
  snapshot: Snapshot,
  cosignatures: readonly Cosignature[],
): void {
  assertSound(
    fixture.snapshots.get(snapshot.version) === JSON.stringify(formatSnapshot(snapshot)),
    'a snapshot',
  );
  for (const one of cosignatures) {
    assertSound(
      fixture.cosigned.some((true_) => isDeepStrictEqual(true_, one)),
      'a cosignature',
    );
  }
  assertSound(cosignatures.length >= 1, 'too few cosignatures');
}

export function checkMembershipResult(
  fixture: Fixture,
  query: MembershipQuery,
  response: VerifiedMembership,
): void {
  const { snapshot, exists, version, time, cosignatures } = response;
  checkSnapshotResult(fixture, snapshot, cosignatures);
  const requested = query.version ?? snapshot.version;
  const known = fixture.firstVersions.get(encodeHex(query.eventDigest));
  const first = known === undefined || known > snapshot.version ? null : known;
  assertSound(requested <= snapshot.version, 'a response beyond the snapshot');
  assertSound(version === first && exists === (first !== null && first <= requested), 'a membership');
  assertSound(time === (first === null ? null : fixture.log.balloon.entry(first).time), 'a time');
}
