// Loading ML-DSA-44 on demand. Like a browser, this file imports nothing that is only for Node.
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { readCosignatureVectors } from '../../../testutils/vectors/cosignatures.ts';
import { parseTrust } from '../verify/trust.ts';
import { checkPolicy, loadAlgorithms } from './policy.ts';

const { trust, membership } = readCosignatureVectors();
const classic = parseTrust(trust.ed25519).policy!;
const mlDsa = parseTrust(trust.mlDsa).policy!;
const note = membership.signedSnapshot.checkpoint;

it('loads only for a policy that needs it, and gives no verdict before', async () => {
  await loadAlgorithms(undefined);
  await loadAlgorithms(classic);
  expect(codeOf(() => checkPolicy(note, classic))).toBe('accepted');
  expect(codeOf(() => checkPolicy(note, mlDsa))).toBe('bad-request');
  await loadAlgorithms(mlDsa);
  expect(codeOf(() => checkPolicy(note, mlDsa))).toBe('accepted');
});
