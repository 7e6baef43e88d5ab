// The native and the portable SHA-256 give the published digests, and the same bytes for any input.
import { createHash } from 'node:crypto';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { concat, encodeHex, encodeUtf8 } from './encoding.ts';
import { BLOCK_BYTES, DIGEST_BYTES, digestEach, digestMany, portableHash, type AddMessage } from './hash.ts';
import { nativeHash } from './hash-node.ts';
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';

const random = seededRandom(testSeed());

// FIPS 180-4 examples, and NIST's vector of a million times "a".
const published: readonly (readonly [string, string])[] = [
  ['', 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855'],
  ['abc', 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad'],
  [
    'abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq',
    '248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1',
  ],
  ['a'.repeat(1_000_000), 'cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0'],
];

describe.each([
  ['portable', portableHash],
  ['native', nativeHash],
])('the %s hash', (_name, hash) => {
  it('gives the published digests', () => {
    for (const [text, digest] of published) expect(encodeHex(hash.digest(encodeUtf8(text)))).toBe(digest);
  });

  it.each([0, 1, 2, 63, 64, 65, 1000])('hashes %d blocks as OpenSSL hashes each', (count) => {
    const blocks = random.bytes(count * BLOCK_BYTES);
    const out = new Uint8Array(count * DIGEST_BYTES).fill(0xaa);
    hash.blocks(blocks, out);
    const expected = Array.from({ length: count }, (_, at) =>
      createHash('sha256')
        .update(blocks.subarray(at * BLOCK_BYTES, (at + 1) * BLOCK_BYTES))
        .digest('hex'),
    );
    expect(encodeHex(out)).toBe(expected.join(''));
  });

  it('stays within the bounds of buffer views', () => {
    const blocks = random.bytes(3 * BLOCK_BYTES + 7).subarray(7);
    const whole = new Uint8Array(3 * DIGEST_BYTES + 10).fill(0xaa);
    hash.blocks(blocks, whole.subarray(5, 5 + 3 * DIGEST_BYTES));
    expect(encodeHex(whole.subarray(5, 37))).toBe(encodeHex(hash.digest(blocks.subarray(0, 64))));
    expect(encodeHex(whole.subarray(0, 5)) + encodeHex(whole.subarray(-5))).toBe('aa'.repeat(10));
  });

  it('writes a digest only at the given offset', () => {
    const data = random.bytes(73);
    const whole = new Uint8Array(DIGEST_BYTES + 10).fill(0xaa);
    hash.digestTo(data, whole, 5);
    expect(encodeHex(whole)).toBe(`${'aa'.repeat(5)}${encodeHex(hash.digest(data))}${'aa'.repeat(5)}`);
  });

  it.each([
    [1, 0],
    [63, 32],
    [65, 32],
    [32, 16],
    [96, 48],
    [64, 31],
    [64, 33],
    [64, 64],
    [128, 32],
    [0, 32],
    [64, 0],
  ])('rejects blocks of %d bytes into %d', (blocks, out) => {
    expect(codeOf(() => hash.blocks(new Uint8Array(blocks), new Uint8Array(out)))).toBe('bug');
  });
});

it('gives the same digest natively and portably for every length around the block boundaries', () => {
  const bytes = random.bytes(300);
  for (let length = 0; length <= bytes.length; length++) {
    const data = bytes.subarray(0, length);
    expect(encodeHex(nativeHash.digest(data))).toBe(encodeHex(portableHash.digest(data)));
  }
});

it.each([
  [0, 72],
  [1, 64],
  [7, 56],
  [255, 108],
  [0, 137],
  [7, 1],
  [7, 182],
  [undefined, 55],
  [undefined, 56],
  [undefined, 90],
  [undefined, 103],
  [undefined, 119],
  [undefined, 120],
  [undefined, 121],
])('batch-hashes messages with prefix %s and %d data bytes', (prefix, runBytes) => {
  for (const count of [1, 4, 5, 256, 257, 600]) {
    const runs = random.bytes(count * runBytes);
    const out = new Uint8Array(count * DIGEST_BYTES + 10).fill(0xaa);
    nativeHash.runs!(prefix, runBytes, runs, out, 5);
    const expected = Array.from({ length: count }, (_, i) =>
      encodeHex(
        portableHash.digest(
          concat(
            Uint8Array.from(prefix === undefined ? [] : [prefix]),
            runs.subarray(i * runBytes, (i + 1) * runBytes),
          ),
        ),
      ),
    );
    expect(encodeHex(out)).toBe(`${'aa'.repeat(5)}${expected.join('')}${'aa'.repeat(5)}`);
  }
});

describe.each([
  ['portable', portableHash],
  ['native', nativeHash],
])('a %s batch of messages', (_name, hash) => {
  const source = random.bytes(1_200);

  it.each([1, 3, 1_100])('has the digests of %d lengths, and leaves other slots', (count) => {
    // The stride mixes the numbers of blocks, and the offsets are unaligned.
    const messages = Array.from({ length: count }, (_, i) =>
      source.subarray(i % 7).subarray(0, (i * 63) % count),
    );
    const whole = new Uint8Array((count + 2) * DIGEST_BYTES + 1).fill(0xaa);
    digestEach(hash, [null, ...messages, undefined], whole.subarray(1));
    const expected = messages.map((message) => createHash('sha256').update(message).digest('hex'));
    expect(encodeHex(whole)).toBe(`${'aa'.repeat(33)}${expected.join('')}${'aa'.repeat(32)}`);
  });

  it('forgets the messages of a batch that failed', () => {
    const out = new Uint8Array(3 * DIGEST_BYTES);
    const feed = (add: AddMessage): void => {
      add(source, 0, 5, 0);
      throw new Error('failed');
    };
    expect(() => digestMany(hash, out.slice(), feed)).toThrow('failed');
    digestEach(hash, [null, source.subarray(0, 6)], out);
    expect(out.subarray(0, DIGEST_BYTES)).toEqual(new Uint8Array(DIGEST_BYTES));
  });
});
