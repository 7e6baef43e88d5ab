import { openTestNode } from '../../../../testutils/fixtures/test-node.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { formatSignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { formatReceipt } from '../../../core/protocol/proofs/receipt.ts';
import { proveReceipt } from '../../state/prover.ts';
import { bulkReceiptJson, singleReceiptJson } from './receipt-json.ts';

it('proves each receipt as if it were the first, although it reuses hashes', async () => {
  const { node, state } = await openTestNode();
  const random = seededRandom(2);
  const add = () =>
    node.writer.add({ key: undefined, eventDigests: random.bytes(32 * (1 + random.below(9))) });
  const all = [];
  for (let round = 0; round < 12; round++)
    all.push(...(await Promise.all(Array.from({ length: round }, add))));
  for (const added of [...all, ...all.toReversed()])
    expect(node.reader.receipt(added).proof).toEqual(proveReceipt(state, added, added.snapshotVersion));
  await node.close();
});

it('writes the same JSON as the formatters of the protocol', async () => {
  const { node } = await openTestNode();
  const { reader, writer } = node;
  const random = seededRandom(1);
  for (const count of [1, 2_000, 1]) {
    const eventDigests = random.bytes(32 * count);
    const logged = await writer.add({ key: undefined, eventDigests, writer: 'app' });
    // The receipt of a gateway has no seed.
    for (const added of [logged, { ...logged, seed: undefined }]) {
      const { proof, signed } = reader.receipt(added);
      const rest = {
        receipt: formatReceipt(proof),
        signedSnapshot: formatSignedSnapshot(signed.signedSnapshot),
      };
      const version = added.versionFirst;
      const eventDigest = eventDigests.subarray(0, 32);
      const expected = (fields: object): string =>
        JSON.stringify({ ...fields, ...rest }).replace('—', '\\u2014');
      expect(bulkReceiptJson(reader, added)).toBe(expected({ versions: [version, version + count - 1] }));
      expect(singleReceiptJson(reader, added, eventDigest)).toBe(
        expected({ eventDigest: encodeHex(eventDigest), version }),
      );
    }
  }
  await node.close();
});
