import { ByteReader, ByteWriter, getU64, readU64, tryDecode, varintBytes, viewOf } from './bytes.ts';

const VALUES = [255, 0x102, 0xfffefdfc, 2 ** 53 - 1, true, Uint8Array.of(7, 8)] as const;
const HEX = 'ff0102fffefdfc001fffffffffffff01000000020708';
const encoded = Uint8Array.from(Buffer.from(HEX, 'hex'));
const read = (from: ByteReader) => [from.u8(), from.u16(), from.u32(), from.u64(), from.flag(), from.sized()];

test.each([0, 5, 22, 100])('writes big-endian values with an initial capacity of %d', (capacity) => {
  const [u8, u16, u32, u64, flag, sized] = VALUES;
  const out = new ByteWriter(capacity).u8(u8).u16(u16).u32(u32).u64(u64).flag(flag).sized(sized);
  expect(out.finish()).toEqual(encoded);
});

test.each([-1, 0.5, 0x10000, NaN])('does not write %d as a u16', (value) => {
  expect(() => new ByteWriter().u16(value)).toThrow('is not an integer');
});

test('reads from a view at an offset', () => {
  expect(tryDecode(Uint8Array.of(9, ...encoded).subarray(1), read)).toEqual(VALUES);
});

test('rejects truncation, trailing bytes, unsafe integers and invalid flags', () => {
  const prefixes = Array.from(encoded, (_, length) => encoded.subarray(0, length));
  for (const bytes of [...prefixes, Uint8Array.of(...encoded, 0), encoded.with(8, 0x20), encoded.with(15, 2)])
    expect(tryDecode(bytes, read)).toBeUndefined();
});

test('bounds repeated items', () => {
  expect(tryDecode(encoded, (from) => from.repeat(() => from.u16(), 11))).toHaveLength(11);
  expect(tryDecode(encoded, (from) => from.repeat(() => from.u16(), 10))).toBeUndefined();
});

test('tryDecode propagates unrelated errors', () => {
  const other = new ByteReader(encoded, (reason) => new Error(reason));
  expect(() => tryDecode(encoded, () => other.bytes(-1))).toThrow('truncated data');
});

test.each([0, 127, 128, 2 ** 32, 2 ** 53 - 1])('reads back the varint %d', (value) => {
  expect(tryDecode(new ByteWriter().varint(value).finish(), (from) => from.varint())).toBe(value);
});

test.each(['80', '8000', '8080808080808010', '808080808080808001'])('rejects the varint %s', (hex) => {
  expect(tryDecode(Buffer.from(hex, 'hex'), (from) => from.varint())).toBeUndefined();
});

it.each([0, 127, 128, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 53 - 1])('encodes and measures %d', (value) => {
  const bytes = new ByteWriter().u64(value).finish();
  expect(viewOf(bytes).getBigUint64(0)).toBe(BigInt(value));
  expect([readU64(bytes), getU64(viewOf(bytes), 0)]).toEqual([value, value]);
  expect(varintBytes(value)).toBe(new ByteWriter(0).varint(value).offset);
});

it('copies unaligned words before and after the buffer grows', () => {
  const source = viewOf(Uint8Array.of(0, 1, 2, 3, 4, 5, 255).subarray(1));
  const writer = new ByteWriter(5).u8(9).words(source, 0, 4).words(source, 2, 4);
  expect([...writer.finish()]).toEqual([9, 1, 2, 3, 4, 3, 4, 5, 255]);
});
