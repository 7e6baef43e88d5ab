// Fuzz targets for single proofs, saved proofs and evidence.
import { isDeepStrictEqual } from 'node:util';
import { verifyEvidence } from '../../../src/core/verify/evidence/verify.ts';
import {
  falseTime,
  inconsistent,
  splitView,
  type Evidence,
} from '../../../src/core/verify/evidence/evidence.ts';
import {
  formatIncremental,
  formatMembership,
  formatSignedSnapshot,
  parseIncremental,
  parseMembership,
  parseSignedSnapshot,
} from '../../../src/core/protocol/proofs/proof.ts';
import {
  verifyIncremental,
  verifyMembership,
  verifySignedSnapshot,
} from '../../../src/core/protocol/proofs/verify.ts';
import { openCosignatures } from '../../../src/core/crypto/checkpoint.ts';
import { readHeader } from '../../../src/core/verify/saved/replay.ts';
import { formatTlogProof, tlogProofOf } from '../../../src/core/verify/saved/tlog-proof.ts';
import { consistencyProof, entryAt, inclusionProof, rootAt } from '../../../src/core/trees/history/reader.ts';
import { claimFalseBatch } from '../../adversarial/forgeries/false-batch-claim.ts';
import { NATIVE } from '../../fixtures/signed-log.ts';
import { input, assertSound, type Target } from './target.ts';
import { mutated, mutatedText } from './values.ts';
import { checkHonest, checkMembershipResult, checkSnapshotResult, type Fixture } from './fixture.ts';
import {
  joinLines,
  linesOf,
  parseLines,
  savedMembership,
  savedText,
  verifySaved,
} from '../../fixtures/saved-proof.ts';

export function verifierTargets(fixture: Fixture, others: readonly unknown[]): Target[] {
  const { trust } = fixture;
  return [
    {
      name: 'verifyMembership',
      weight: 14,
      kinds: ['verification'],
      run(random) {
        const { json, eventDigest } = random.pick(fixture.memberships);
        const query = { eventDigest, ...(random.chance(0.5) ? {} : { version: random.below(300) }) };
        const candidate = input(random, json, others);
        checkMembershipResult(fixture, query, verifyMembership(candidate, query, trust, NATIVE));
        checkHonest(fixture, candidate, (one) => formatMembership(parseMembership(one)));
      },
    },
    {
      name: 'verifyMembership, denied below its leaf',
      weight: 2,
      kinds: ['verification'],
      run(random) {
        const { json, eventDigest } = random.pick(fixture.denials);
        const candidate = random.chance(0.5) ? json : mutated(random, json, others);
        checkMembershipResult(
          fixture,
          { eventDigest },
          verifyMembership(candidate, { eventDigest }, trust, NATIVE),
        );
      },
    },
    {
      name: 'verifyMembership, any query',
      weight: 2,
      kinds: ['verification', 'caller'],
      run(random) {
        const { json } = random.pick(fixture.memberships);
        const eventDigest = random.chance(0.5)
          ? random.pick(fixture.digests)
          : random.bytes(random.pick([0, 31, 32, 33]));
        const query = { eventDigest, version: random.pick([0, 1, 262, 263, -1, 0.5, NaN, 2 ** 53]) };
        checkMembershipResult(fixture, query, verifyMembership(json, query, trust, NATIVE));
      },
    },
    {
      name: 'verifySignedSnapshot',
      weight: 6,
      kinds: ['verification'],
      run(random) {
        const json = input(random, random.pick(fixture.signed), others);
        const { snapshot, cosignatures } = verifySignedSnapshot(json, trust, NATIVE);
        checkSnapshotResult(fixture, snapshot, cosignatures);
        checkHonest(fixture, json, (one) => formatSignedSnapshot(parseSignedSnapshot(one)));
      },
    },
    {
      name: 'verifyIncremental',
      weight: 6,
      kinds: ['verification', 'caller'],
      run(random) {
        const { json, start, end: trueEnd } = random.pick(fixture.incrementals);
        const end = random.chance(0.9) ? trueEnd : random.pick([fixture.fork, ...fixture.log.snapshots]);
        const candidate = input(random, json, others);
        verifyIncremental(candidate, { start, end }, NATIVE);
        // The second history differs from the first only in the last batch.
        assertSound(
          end !== fixture.fork || start.version < fixture.digests.length - 1,
          'growth into another history',
        );
        assertSound(start.version <= end.version, 'growth backwards');
        if (end !== fixture.fork)
          checkHonest(fixture, candidate, (one) => formatIncremental(parseIncremental(one)));
      },
    },
  ];
}

/** Forged evidence built from an honest log's signatures. No mutation may be conclusive. */
export function evidenceTarget({ log, trust }: Fixture, others: readonly unknown[]): Target {
  const vkey = trust.log;
  const { view } = log.balloon;
  const [first, , , middle, , , last] = log.snapshots.map(({ version }) => version) as [number, ...number[]];
  const [older, newer] = [middle!, last!].map((version) => log.signedSnapshot(version).checkpoint);
  const entryOf = (version: number) => ({
    version,
    entry: entryAt(view, version),
    history: inclusionProof(view, version, last! + 1),
  });
  const documents: readonly Evidence[] = [
    splitView(vkey, newer!, newer!),
    inconsistent(vkey, older!, newer!, {
      startRoot: rootAt(view, middle! + 1),
      hashes: consistencyProof(view, middle! + 1, last! + 1),
    }),
    // Valid, but inconclusive.
    inconsistent(vkey, older!, newer!, { startRoot: null, hashes: [] }),
    ...[0, first + 1, middle! - 1, middle! + 1].flatMap((from) => [
      claimFalseBatch(log, from, from + 3, last!),
      claimFalseBatch(log, from, middle! + 3, last!),
      claimFalseBatch(log, from, last! + 1, last!),
    ]),
    falseTime(vkey, newer!, [entryOf(first), entryOf(middle!)]),
  ];
  return {
    name: 'verifyEvidence',
    weight: 8,
    kinds: ['verification'],
    run(random) {
      const document = random.pick(documents);
      // Each document is a forgery as it is, and few mutations of it pass the signature checks.
      const candidate = random.chance(0.3) ? document : input(random, document, [...documents, ...others]);
      assertSound(!verifyEvidence(candidate, trust, NATIVE).conclusive, 'evidence against an honest log');
    },
  };
}

/** Saved proofs in both formats. */
export function savedTargets(fixture: Fixture): Target[] {
  const { trust, log } = fixture;
  const bundles = fixture.memberships.map(({ json, eventDigest }) => {
    const found = parseMembership(json);
    const tlog = found.proof.exists ? tlogProofOf(found) : undefined;
    return { json: parseLines(savedMembership(json)), eventDigest, tlog };
  });
  const tlogs = bundles.flatMap(({ tlog, eventDigest }) => (tlog ? [{ tlog, eventDigest }] : []));
  const texts = tlogs.map(({ tlog }) => formatTlogProof(tlog));
  const others: unknown[] = [
    ...bundles.map(({ json }) => json),
    ...fixture.signed.map((signed) => parseLines(savedText('snapshot', {}, signed))),
  ];
  return [
    {
      name: 'verifyFile',
      weight: 4,
      kinds: ['verification', 'caller'],
      run(random) {
        const { json, eventDigest } = random.pick(bundles);
        const text = joinLines(input(random, json, others));
        const found = verifySaved(text, { eventDigest }, trust, NATIVE);
        if (found.kind !== 'snapshot' && found.kind !== 'membership') return;
        const witnesses = trust.policy?.witnesses.map(({ verifier }) => verifier) ?? [];
        const cosignatures = openCosignatures(
          readHeader(linesOf(text)[0]!).head.checkpoint,
          witnesses,
          NATIVE.verify,
        );
        if (found.kind === 'snapshot') checkSnapshotResult(fixture, found.snapshot, cosignatures);
        else
          checkMembershipResult(
            fixture,
            { eventDigest, version: found.queryVersion },
            { ...found, cosignatures, quorumTime: null },
          );
      },
    },
    {
      name: 'verifyFile of a tlog-proof',
      weight: 4,
      kinds: ['verification', 'caller'],
      run(random) {
        const { tlog, eventDigest } = random.pick(tlogs);
        const found = verifySaved(mutatedText(random, formatTlogProof(tlog), texts), { eventDigest }, trust);
        if (found.kind !== 'tlog-proof') throw new Error('accepted a proof of another kind');
        const { version, time } = found;
        const entry = log.balloon.entry(version);
        assertSound(isDeepStrictEqual(Buffer.from(entry.eventDigest), Buffer.from(eventDigest)), 'an event');
        assertSound(entry.time === time, 'a time');
      },
    },
  ];
}
