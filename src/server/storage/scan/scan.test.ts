import { concatAll, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nodeCodec } from '../sealed/codec-node.ts';
import { frame } from '../sealed/codec.ts';
import { compressBlock } from '../segments/payload-block.ts';
import { seedOf, versionOf, withBitCorrected } from './checksums.ts';
import { scanPayloads } from './scan.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';

const random = seededRandom(testSeed());

const block = frame(nodeCodec, random.bytes(40), 2 ** 32 + 77);

it('reads the first version of a block from its checksum', () => {
  expect(versionOf(seedOf(block), 2 ** 32 - 5)).toBe(2 ** 32 + 77);
});

it('corrects any one bit of a block, and not two', () => {
  const flip = (bytes: Uint8Array, bit: number) => bytes.with(bit >> 3, bytes[bit >> 3]! ^ (1 << (bit & 7)));
  for (let bit = 0; bit < 8 * block.length; bit++)
    expect(withBitCorrected(flip(block, bit), 77)).toEqual(block);
  expect(withBitCorrected(flip(flip(block, 3), 99), 77)).toBeUndefined();
});

it('finds the payloads after a lost block, even those that resemble the names', () => {
  // 91 bytes, so that its length is a bracket too.
  const payloads = ['first', `["${'x'.repeat(86)}"]]`, '[[""]]'].map(encodeUtf8);
  const rowsFrom = (first: number) =>
    payloads.map((payload, at) => ({ version: first + at, payload, labels: ['a'], tenant: 'acme' }));
  const blocks = [10, 20, 30].map((first) => compressBlock(nodeCodec, rowsFrom(first)).bytes);
  blocks[1]!.fill(0xff, 1, 20);
  const found = [...scanPayloads(concatAll(blocks))];
  expect(found.map(({ seed }) => seed)).toEqual([10, 30]);
  expect(found[1]!.rows.map(({ payload }) => Uint8Array.from(payload))).toEqual(payloads);
});
