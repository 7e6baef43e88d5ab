// Saved proofs under trust files: past and revoked keys, anchors and quorums.
import { encodeBase64 } from '../../src/crypto/encoding.ts';
import { addSignatures } from '../../src/crypto/note.ts';
import { formatLine } from '../../src/verify/saved/format.ts';
import { savedMembership, savedText } from '../fixtures/saved-proof.ts';
import { signedLog, witness } from '../fixtures/signed-log.ts';
import { digestOf } from '../reference/balloon.ts';

const logOf = (events: string, seed: number) =>
  signedLog(
    Array.from(events, (event) => [digestOf(event)]),
    { seed, origin: `example.org/log/${seed}` },
  );

export function makeSavedVectors() {
  const [early, old, stolen, current] = [logOf('ab', 1), logOf('abcd', 1), logOf('xb', 1), logOf('abcef', 2)];
  const cosigner = witness(3);
  const treeAt = (version: number) => ({
    size: version + 1,
    root: current.snapshots[version]!.historyDigest,
  });
  const keys = `log ${current.signer.vkey}\npast ${old.signer.vkey} 3 ${encodeBase64(treeAt(2).root)}`;
  const [past, revoked] = [`${keys}\nquorum none\n`, `${keys} revoked\nquorum none\n`];
  const witnessed = `${keys}\nwitness w ${cosigner.vkey}\nquorum w\n`;
  function anchor(log: typeof old, version: number, isCosigned = false): string {
    const signed = log.signedSnapshot(version);
    if (isCosigned) {
      const head = { origin: log.trust.log.name, ...treeAt(version) };
      signed.checkpoint = addSignatures(signed.checkpoint, cosigner.cosign(head, 1_700_000_100));
    }
    return formatLine({
      anchor: signed,
      consistency: log.incremental(Math.min(1, version), Math.max(1, version)).hashes,
    });
  }
  const proofIn = (log: typeof old): string => savedMembership(log.membership(digestOf('b')));
  const proof = proofIn(early);
  const grown = (log: typeof old): string =>
    savedText(
      'incremental',
      { start: 1 },
      current.signedSnapshot(4),
      { response: log.signedSnapshot(1) },
      { consistency: current.incremental(1, 4).hashes },
    );
  const cases: [why: string, trust: string, file: string, code?: string][] = [
    ['the current key', past, proofIn(current)],
    ['a past key', past, proof],
    ['an unlisted key', current.signer.vkey, proof, 'trust-outdated'],
    ['beyond the past size', past, proofIn(old), 'history-lost'],
    ['a lost anchor is ignored', past, proof + anchor(old, 3)],
    ['a revoked key', revoked, proof, 'key-revoked'],
    ['refreshed', revoked, proof + anchor(current, 4)],
    ['an anchor of the revoked key', revoked, proof + anchor(old, 2), 'key-revoked'],
    ['a smaller anchor', revoked, proof + anchor(current, 0), 'key-revoked'],
    ['forged with the revoked key', revoked, proofIn(stolen) + anchor(current, 4), 'consistency-mismatch'],
    ['a cosigned anchor', witnessed, proof + anchor(current, 4, true)],
    ['an anchor without a quorum', witnessed, proof + anchor(current, 4), 'cosignatures-missing'],
    ['a smaller cosigned anchor', witnessed, proof + anchor(current, 0, true), 'cosignatures-missing'],
    ['growth from a revoked key', revoked, grown(early)],
    ['growth from a fork', past, grown(stolen), 'consistency-mismatch'],
    ['a surplus line', past, proof + formatLine({ consistency: [] }), 'proof-malformed'],
    ['no final newline', past, proof.trimEnd(), 'proof-malformed'],
  ];
  return {
    about: 'saved proofs with their trust files; each membership proof is for the payload "b"',
    cases: cases.map(([why, trust, file, code]) => ({
      why,
      trust,
      file,
      holds: code === undefined,
      ...(code && { code }),
    })),
  };
}
