// Saved proofs under trust files: past and revoked keys, anchors and quorums. Also forged receipts.
import { encodeBase64 } from '../../src/core/crypto/encoding.ts';
import { addSignatures } from '../../src/core/crypto/note.ts';
import { formatLine } from '../../src/core/verify/saved/format.ts';
import { savedMembership, savedReceipt, savedText } from '../fixtures/saved-proof.ts';
import { signedLog, witness } from '../fixtures/signed-log.ts';
import { digestOf } from '../reference/balloon.ts';
import { ReferenceLog, type ReferenceEvent, type ReferenceRequest } from '../reference/log.ts';
import { VKEY } from './cases.ts';

type Case = [why: string, trust: string, file: string, code?: string];

const logOf = (events: string, seed: number) =>
  signedLog(
    Array.from(events, (event) => [digestOf(event)]),
    { seed, origin: `example.org/log/${seed}` },
  );

/** Only the second event is forged, in a batch of its own, so a verifier must check each entry. */
function receiptCases(): Case[] {
  const sent = [{ payload: 'a' }, { payload: 'b' }];
  function logWith(event: Partial<ReferenceEvent>, request?: ReferenceRequest): ReferenceLog {
    const log = new ReferenceLog();
    log.append([{ payload: 'a' }]);
    log.append([{ payload: 'b', ...event }], request);
    return log;
  }
  const logged = (...forgery: Parameters<typeof logWith>) => savedReceipt(logWith(...forgery), 0, sent);
  const honest = logWith({});
  const a = honest.event(0, 'headers');
  const b = honest.event(1, 'headers');
  const listing = (...entries: (typeof a)[]) => savedReceipt(honest, 0, sent, entries);
  return [
    ['a receipt', VKEY, logged({})],
    ['a receipt for another payload', VKEY, logged({ payload: 'x' }), 'receipt-mismatch'],
    ['a receipt with an added label', VKEY, logged({ labels: ['x'] }), 'receipt-mismatch'],
    ['a receipt for a system event', VKEY, logged({}, { kind: 10 }), 'receipt-mismatch'],
    ['a receipt for other versions', VKEY, savedReceipt(honest, 1, sent, [a, b]), 'receipt-mismatch'],
    ['a receipt without its last entry', VKEY, listing(a), 'receipt-mismatch'],
    ['a receipt dated in the future', VKEY, logged({}, { time: Date.UTC(3000, 0) }), 'receipt-time'],
    ['a receipt with a payload', VKEY, listing(a, honest.event(1)), 'proof-malformed'],
    ['a receipt with an unproven erasure', VKEY, listing(a, { ...b, erasedBy: 2 }), 'proof-malformed'],
  ];
}

export function makeSavedVectors() {
  const early = logOf('ab', 1);
  const old = logOf('abcd', 1);
  const stolen = logOf('xb', 1);
  const current = logOf('abcef', 2);
  const cosigner = witness(3);
  const treeAt = (version: number) => ({
    size: version + 1,
    root: current.snapshots[version]!.historyDigest,
  });
  const keys = `log ${current.signer.vkey}\npast ${old.signer.vkey} 3 ${encodeBase64(treeAt(2).root)}`;
  const past = `${keys}\nquorum none\n`;
  const revoked = `${keys} revoked\nquorum none\n`;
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
  const withMember = (name: string, value: unknown): string =>
    proof.replace('{"response":{', `$&"${name}":${JSON.stringify(value)},`);
  const cases: Case[] = [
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
    ['16 anchors', past, proof + anchor(early, 1).repeat(16)],
    ['17 anchors', past, proof + anchor(early, 1).repeat(17), 'proof-malformed'],
    ['a repeated member', past, withMember('exists', false), 'proof-malformed'],
    [
      'a response with its own snapshot',
      past,
      withMember('signedSnapshot', stolen.signedSnapshot(1)),
      'proof-malformed',
    ],
    ['growth from another version', past, grown(early).replace('"start":1', '"start":0'), 'query-mismatch'],
    ...receiptCases(),
  ];
  return {
    about:
      'saved proofs with their trust files; each membership proof is for the payload "b", and each receipt for "a" and "b"',
    cases: cases.map(([why, trust, file, code]) => ({
      why,
      trust,
      file,
      holds: code === undefined,
      ...(code && { code }),
    })),
  };
}
