// The strict encodings that all formats of qed use: hex, base64, decimal, UTF-8 and 8-byte numbers.
//
// Decoders accept only the canonical form. They return undefined instead of throwing, so the caller
// can report the field and error code. Browser-compatible.
import { decodeHex, isSize, readU64, U64_BYTES, viewOf, writeU64 } from '../base/bytes.ts';
import { assert } from '../base/errors.ts';

export { decodeHex, isSize, readU64, U64_BYTES, writeU64 };

export function concat(...parts: readonly Uint8Array[]): Uint8Array {
  return concatAll(parts);
}

/**
 * Like `concat`, but takes an array, because spreading 100,000 arguments would overflow the stack.
 */
export function concatAll(parts: readonly Uint8Array[]): Uint8Array {
  const joined = new Uint8Array(parts.reduce((bytes, part) => bytes + part.length, 0));
  let at = 0;
  for (const part of parts) {
    joined.set(part, at);
    at += part.length;
  }
  return joined;
}

/** Compares two byte arrays. The comparison is not constant-time: use it for public values only. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return false;
  return true;
}

const hexDigits = Uint8Array.from('0123456789abcdef', (digit) => digit.charCodeAt(0));
const digestCodes = new Uint8Array(64);

/**
 * Encodes lower-case hex. Builds the string from character codes, because a string built by
 * concatenation is slow to serialize.
 */
export function encodeHex(bytes: Uint8Array): string {
  const codes = 2 * bytes.length === digestCodes.length ? digestCodes : new Uint8Array(2 * bytes.length);
  for (let at = 0; at < bytes.length; at++) {
    codes[2 * at] = hexDigits[bytes[at]! >> 4]!;
    codes[2 * at + 1] = hexDigits[bytes[at]! & 15]!;
  }
  return utf8Decoder.decode(codes);
}

const BASE64 = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/';
const base64Digits = Uint8Array.from(BASE64, (digit) => digit.charCodeAt(0));
/** The value of each byte, or -1 if it is not a base64 digit. */
const base64Values = Int8Array.from({ length: 256 }, (_, code) => BASE64.indexOf(String.fromCharCode(code)));

/** Standard base64 with padding (RFC 4648 section 4). */
export function encodeBase64(bytes: Uint8Array): string {
  const codes = new Uint8Array(4 * Math.ceil(bytes.length / 3));
  for (let at = 0, to = 0; at < bytes.length; at += 3) {
    const bits = (bytes[at]! << 16) | ((bytes[at + 1] ?? 0) << 8) | (bytes[at + 2] ?? 0);
    for (let shift = 18; shift >= 0; shift -= 6) codes[to++] = base64Digits[(bits >> shift) & 63]!;
  }
  return utf8Decoder.decode(codes.fill('='.charCodeAt(0), Math.ceil((bytes.length * 4) / 3)));
}

/** Decodes canonical base64. Rejects wrong padding and nonzero unused bits. */
export function decodeBase64(text: string): Uint8Array | undefined {
  const digits = encodeUtf8(text);
  const { bytes, read } = decodeBase64Prefix(digits);
  return read === digits.length ? bytes.slice() : undefined;
}

const PADDING = '='.charCodeAt(0);
/**
 * Digits per call of `decodeGroups`. Short calls let the JavaScript engine optimize its loop early.
 */
const CHUNK_DIGITS = 4096;

/** Decodes the longest prefix that is canonical base64. `read` is its length. */
export function decodeBase64Prefix(digits: Uint8Array): { bytes: Uint8Array; read: number } {
  const end = digits.length - (digits.length % 4);
  const out = new Uint8Array((end / 4) * 3 + 1);
  const input = viewOf(digits);
  const output = viewOf(out);
  let read = 0;
  for (let to = 0; read === to && to < end;) {
    to = Math.min(end, to + CHUNK_DIGITS);
    read = decodeGroups(input, read, to, output);
  }
  const length = (read / 4) * 3;
  const last = decodePadded(digits.subarray(read, read + 4));
  out.set(last, length);
  return { bytes: out.subarray(0, length + last.length), read: last.length > 0 ? read + 4 : read };
}

/**
 * Decodes groups of four digits into `out`. Returns the offset of the first group that contains
 * another character, or `end`.
 */
function decodeGroups(digits: DataView, start: number, end: number, out: DataView): number {
  let at = start;
  for (let to = (start >> 2) * 3; at < end; at += 4, to += 3) {
    const group = digits.getInt32(at, true);
    const high = (base64Values[group & 255]! << 6) | base64Values[(group >> 8) & 255]!;
    const bits = (high << 12) | (base64Values[(group >> 16) & 255]! << 6) | base64Values[group >>> 24]!;
    if (bits < 0) break;
    out.setInt32(to, bits << 8);
  }
  return at;
}

/**
 * Decodes a final group with padding. Returns no bytes if the group has no padding, or its unused
 * bits are not zero.
 */
function decodePadded(group: Uint8Array): readonly number[] {
  if (group[3] !== PADDING) return [];
  const length = group[2] === PADDING ? 1 : 2;
  let bits = 0;
  for (let i = 0; i <= length; i++) bits |= base64Values[group[i]!]! << (18 - 6 * i);
  const bytes = [bits >> 16, (bits >> 8) & 255, bits & 255];
  return bits >= 0 && bytes[length] === 0 ? bytes.slice(0, length) : [];
}

export function encodeDecimal(value: number): string {
  assert(isSize(value), `${value} is not a non-negative safe integer`);
  return value.toString();
}

/** Parses a canonical decimal: no sign, no leading zeros, no exponent, at most 2^53 - 1. */
export function decodeDecimal(text: string): number | undefined {
  if (!/^(?:0|[1-9][0-9]{0,15})$/.test(text)) return undefined;
  const value = Number(text);
  return isSize(value) ? value : undefined;
}

const utf8Encoder = new TextEncoder();
const utf8Decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * Encodes text as UTF-8. Lone surrogates become U+FFFD, so validate untrusted text with `isUnicode`
 * first.
 */
export function encodeUtf8(text: string): Uint8Array {
  return utf8Encoder.encode(text);
}

/**
 * Decodes a text file in UTF-8, or as editors and PowerShell write it on Windows: with CRLF, a byte
 * order mark or UTF-16.
 */
export function decodeTextFile(bytes: Uint8Array): string {
  const isUtf16 = bytes[0] === 0xff && bytes[1] === 0xfe;
  return new TextDecoder(isUtf16 ? 'utf-16le' : 'utf-8').decode(bytes).replaceAll('\r\n', '\n');
}

export function decodeUtf8(bytes: Uint8Array): string | undefined {
  try {
    return utf8Decoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Returns undefined for invalid JSON. */
export function decodeJson(json: Uint8Array | string): unknown {
  try {
    return JSON.parse(typeof json === 'string' ? json : utf8Decoder.decode(json));
  } catch {
    return undefined;
  }
}

/** True if the string has no lone surrogates. */
export function isUnicode(text: string): boolean {
  return text.isWellFormed();
}

/** Writes a safe integer as 8 bytes, big-endian, and returns the bytes. */
export function encodeU64(value: number): Uint8Array {
  const bytes = new Uint8Array(U64_BYTES);
  writeU64(bytes, 0, value);
  return bytes;
}
