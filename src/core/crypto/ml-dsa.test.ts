// ML-DSA-44 cosignatures: those of a stock omniwitness, and forgeries of them.
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { mlDsaWitness } from '../../../testutils/fixtures/ml-dsa-witness.ts';
import { readCosignatureVectors } from '../../../testutils/vectors/cosignatures.ts';
import { parseTrust } from '../verify/trust.ts';
import { openCheckpoint, openCosignatures } from './checkpoint.ts';
import { portableVerify } from './ed25519.ts';
import { nativeVerify } from './ed25519-node.ts';
import { encodeBase64 } from './encoding.ts';
import { looksLikeCosignature, parseNote } from './note.ts';
import { checkPolicy } from './policy.ts';

const { cases, membership } = readCosignatureVectors();

it.each(cases)('decides the vector: $why', ({ trust, note, time, code }) => {
  for (const verify of [portableVerify, nativeVerify]) {
    const check = () => {
      const { log, policy } = parseTrust(trust);
      const { quorumTime } = checkPolicy(note, policy!, verify);
      openCheckpoint(note, log, verify);
      return quorumTime;
    };
    expect(code === undefined ? check() : codeOf(check)).toBe(code ?? time);
  }
});

it.each([
  ['an origin of 255 bytes', 255, '', 'accepted'],
  ['an origin whose length does not fit in a byte', 256, '', 'signature-invalid'],
  ['an extension line', 20, 'more\n', 'note-malformed'],
])('checks a cosignature by itself, with %s', (_name, length, extension, code) => {
  const { verifier, cosign } = mlDsaWitness(1);
  const checkpoint = { origin: 'o'.repeat(length), size: 1, root: new Uint8Array(32) };
  const text = `${checkpoint.origin}\n1\n${encodeBase64(checkpoint.root)}\n${extension}`;
  expect(codeOf(() => openCosignatures(`${text}\n${cosign(checkpoint, 1)}`, [verifier]))).toBe(code);
});

it("tells the lines of both algorithms from the log's signature", () => {
  const { signatures } = parseNote(membership.signedSnapshot.checkpoint);
  expect(signatures.map(looksLikeCosignature)).toEqual([false, true, true]);
});
