// A node whose only witness has an ML-DSA-44 key.
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { mlDsaWitness, requiring, witnessedBy } from '../../../../testutils/fixtures/ml-dsa-witness.ts';
import { anyPort } from '../../../../testutils/fixtures/servers.ts';
import { API_KEY, withTestServer } from '../../../../testutils/fixtures/test-server.ts';
import { createClient } from '../../../client/client.ts';
import { verifyFile } from '../../../client/verify-file.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { parsePolicy } from '../../../core/crypto/policy.ts';

const witness = mlDsaWitness(1);
const eventDigest = nativeHash.digest(encodeUtf8('one'));

it('gossips, and gives proofs that verify under that key and no other', () =>
  withTestServer(
    async ({ url, vkey }) => {
      const trustOf = (key: string) => `log ${vkey}\n${requiring(key)}`;
      const client = createClient({ endpoints: [url], trust: trustOf(witness.vkey), apiKey: API_KEY });
      await client.add('one');
      const membership = await client.membership('one');
      for (const file of [await membership.save(), await membership.saveTlogProof()]) {
        const verify = (key: string) => codeOfPromise(verifyFile(file, { eventDigest }, trustOf(key)));
        expect(await verify(witness.vkey)).toBe('accepted');
        expect(await verify(mlDsaWitness(2).vkey)).toBe('cosignatures-missing');
      }
    },
    {
      now: Date.now,
      witnesses: witnessedBy(witness),
      gossip: { ...anyPort, join: [] },
    },
  ));

it('does not start with more such keys than fit in a snapshot', async () => {
  const lines = [1, 2, 3, 4].map(
    (seed) => `witness w${seed} ${mlDsaWitness(seed).vkey} http://w${seed}.example\n`,
  );
  const witnesses = { ...witnessedBy(witness), policy: parsePolicy(`${lines.join('')}quorum w1\n`) };
  await expect(withTestServer(() => Promise.resolve(), { witnesses })).rejects.toThrow(/the limit is 16000$/);
});
