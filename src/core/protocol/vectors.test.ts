// Runs all test vectors with the native and the portable hash: batch digests, and valid and invalid
// proofs.
import { decodeHex, encodeHex } from '../crypto/encoding.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { portableHash, type Hash } from '../crypto/hash.ts';
import { QedError } from '../base/errors.ts';
import { checkConsistency, checkInclusion } from '../trees/history/verify.ts';
import { encodeEntry } from '../trees/history/entry.ts';
import { emptyRoot, leafHash } from '../trees/history/merkle.ts';
import { HyperTree } from '../trees/hyper/tree.ts';
import { memoryBalloon } from '../../../testutils/fakes/memory-balloon.ts';
import { independentVectors, OWN_VECTORS, readVectors } from '../../../testutils/vectors/trees.ts';
import { checkList, parseList } from './proofs/list-proof.ts';
import { formatMembershipProof, formatSnapshot, parseSnapshot, parseMembership } from './proofs/proof.ts';
import { checkMembership } from './proofs/verify.ts';

const hex = (text: string): Uint8Array => {
  const bytes = decodeHex(text);
  if (bytes === undefined) throw new Error(`not hex: ${text}`);
  return bytes;
};

/** Returns whether the check passes. Errors other than verification failures fail the test. */
function isAccepted(check: () => void): boolean {
  try {
    check();
    return true;
  } catch (error) {
    if (error instanceof QedError && error.kind === 'verification') return false;
    throw error;
  }
}

const implementations: [string, Hash][] = [
  ['native', nativeHash],
  ['portable', portableHash],
];
const vectors = readVectors(OWN_VECTORS);
const independent = independentVectors();

describe.each(implementations)('tree vectors with the %s hash', (_name, hash) => {
  it('reproduces all batch digests and valid proofs', () => {
    const { balloon, apply } = memoryBalloon(hash);
    const good = vectors.membership.filter((one) => one.holds);
    let compared = 0;
    for (const [i, batch] of vectors.batches.entries()) {
      const snapshot = apply({ index: i + 1, time: batch.time, eventDigests: hex(batch.digests.join('')) });
      expect(formatSnapshot(snapshot)).toEqual(batch.snapshot);
      for (const one of good.filter(({ snapshot: { version } }) => version === snapshot.version)) {
        expect(formatMembershipProof(balloon.membership(hex(one.eventDigest)).proof)).toEqual(one.proof);
        compared++;
      }
    }
    expect(compared).toBe(good.length);
    for (const { start, end, hashes } of vectors.consistency) {
      expect(balloon.incremental(start, end).hashes.map(encodeHex)).toEqual(hashes);
    }
  });

  it('accepts valid membership proofs and rejects invalid ones', () => {
    expect(vectors.membership.length).toBeGreaterThan(100);
    const wrong = vectors.membership.filter((one) => {
      const signedSnapshot = { snapshot: one.snapshot, audit: [], checkpoint: '' };
      const accepted = isAccepted(() => {
        checkMembership(
          parseMembership({ ...one.proof, signedSnapshot }).proof,
          hex(one.eventDigest),
          parseSnapshot(one.snapshot),
          hash,
        );
      });
      return accepted !== one.holds;
    });
    expect(wrong).toEqual([]);
  });

  it('accepts valid list proofs and rejects invalid ones', () => {
    const wrong = (vectors.lists ?? []).filter(({ proof, snapshot, holds: isTrue, ...query }) => {
      const signedSnapshot = { snapshot, audit: [], checkpoint: '' };
      const accepted = isAccepted(() =>
        checkList(
          parseList({ ...proof, signedSnapshot }).proof,
          { ...query, detail: 'entries' },
          parseSnapshot(snapshot),
          hash,
        ),
      );
      return accepted !== isTrue;
    });
    expect(wrong).toEqual([]);
  });

  it('accepts the history proofs', () => {
    const entries = vectors.batches.flatMap(({ digests, headerDigests, snapshot }) =>
      digests.map((digest, i) => ({
        ...parseSnapshot(snapshot),
        eventDigest: hex(digest),
        headerDigest: hex(headerDigests[i]!),
      })),
    );
    for (const { index, size, root, proof } of vectors.inclusion) {
      const leaf = leafHash(hash, encodeEntry(entries[index]!));
      expect(checkInclusion(hash, leaf, index, size, proof.map(hex), hex(root))).toBe(true);
      expect(checkInclusion(hash, leaf, index + 1, size, proof.map(hex), hex(root))).toBe(false);
    }
    for (const { start, end, startDigest, endDigest, hashes } of [
      ...vectors.consistency,
      ...(independent?.consistency ?? []),
    ]) {
      const proof = hashes.map(hex);
      expect(checkConsistency(hash, start + 1, hex(startDigest), end + 1, hex(endDigest), proof)).toBe(true);
    }
    expect(encodeHex(emptyRoot(hash))).toBe(vectors.emptyHistoryDigest);
  });

  it.each(independent ? [vectors, independent] : [vectors])(
    'reproduces the roots of hand-crafted keys (%#)',
    ({ hyper }) => {
      const tree = new HyperTree(hash);
      expect(encodeHex(tree.root)).toBe(vectors.emptyHyperDigest);
      for (const { key, version, root } of hyper) {
        tree.stage(hex(key), version);
        tree.commit();
        expect(encodeHex(tree.root)).toBe(root);
      }
    },
  );
});
