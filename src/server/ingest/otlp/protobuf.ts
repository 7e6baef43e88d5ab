// Decodes protobuf messages and encodes OTLP responses. Rejects truncated input, excessive nesting
// and invalid UTF-8.
import { decodeUtf8, encodeBase64, encodeHex, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { QedError } from '../../../core/base/errors.ts';
import {
  countValue,
  DEPTH_MAX,
  exactNumber,
  isMessage,
  MESSAGES,
  missingContent,
  type Fields,
  type Message,
  type MessageName,
  type ValueCount,
} from './messages.ts';
import { viewOf, ByteWriter } from '../../../core/base/bytes.ts';

interface Field {
  readonly name: string;
  readonly kind: string;
  readonly isRepeated: boolean;
}

const byNumber = new Map(
  Object.entries<Fields>(MESSAGES).map(([message, fields]) => {
    const known = Object.entries(fields).map(([name, [number, kind]]): [number, Field] => [
      number,
      typeof kind === 'string'
        ? { name, kind, isRepeated: false }
        : { name, kind: kind[0], isRepeated: true },
    ]);
    return [message, new Map(known)];
  }),
);

export function readProtobuf<Name extends MessageName>(
  name: Name,
  input: unknown,
  count: ValueCount = { values: 0 },
): Message<Name> {
  if (!(input instanceof Uint8Array)) throw malformed('expected bytes');
  return readFields(name, input, 0, count) as Message<Name>;
}

function readFields(
  message: MessageName,
  bytes: Uint8Array,
  depth: number,
  count: ValueCount,
): Readonly<Record<string, unknown>> {
  if (depth > DEPTH_MAX) throw malformed(`it is nested more than ${DEPTH_MAX} levels deep`);
  const fields = byNumber.get(message)!;
  const read: Record<string, unknown> = {};
  let at = 0;
  let hasUnknownFields = false;

  function varint(): bigint {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = bytes[at++];
      if (byte === undefined) throw malformed('truncated input');
      // Most numbers are lengths and tags below 128.
      if (shift === 0n && byte < 128) return BigInt(byte);
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return BigInt.asUintN(64, value);
    }
    throw malformed('a varint is too long');
  }

  function take(length: number): number {
    if (length > bytes.length - at) throw malformed('truncated input');
    at += length;
    return at - length;
  }

  function valueOf(kind: string | undefined, wireType: number): unknown {
    if (wireType === 0) {
      const value = varint();
      if (kind === 'bool') return value !== 0n;
      return kind === 'integer' ? exactNumber(BigInt.asIntN(64, value)) : undefined;
    }
    if (wireType === 1) {
      const start = take(8);
      if (kind === 'double') return exactNumber(viewOf(bytes).getFloat64(start, true));
      return kind === 'time' ? String(viewOf(bytes).getBigUint64(start, true)) : undefined;
    }
    if (wireType === 5) {
      const start = take(4);
      return kind === 'flags' ? viewOf(bytes).getUint32(start, true) : undefined;
    }
    if (wireType !== 2) throw malformed(`unknown wire type ${wireType}`);
    const length = Number(varint());
    const start = take(length);
    if (kind === undefined) return undefined;
    return fromBytes(kind, bytes.subarray(start, start + length), depth, count);
  }

  while (at < bytes.length) {
    countValue(count);
    const tag = Number(varint());
    const field = fields.get(Math.floor(tag / 8));
    const value = valueOf(field?.kind, tag % 8);
    if (!field || value === undefined) hasUnknownFields = true;
    else if (!field.isRepeated) {
      // Exporters never repeat such a field, and keeping only the last value would lose data.
      if (field.name in read) throw malformed(`${message}.${field.name} is repeated`);
      read[field.name] = value;
    } else if (Array.isArray(read[field.name])) (read[field.name] as unknown[]).push(value);
    else read[field.name] = [value];
  }
  const missing = hasUnknownFields ? missingContent(message, read) : undefined;
  if (missing !== undefined) throw malformed(`${message}: expected ${missing}`);
  return read;
}

function fromBytes(kind: string, bytes: Uint8Array, depth: number, count: ValueCount): unknown {
  if (isMessage(kind)) return readFields(kind, bytes, depth + 1, count);
  if (kind === 'lazy') return bytes;
  if (kind === 'hex') return encodeHex(bytes);
  if (kind === 'base64') return encodeBase64(bytes);
  if (kind !== 'text') return undefined;
  const text = decodeUtf8(bytes);
  if (text === undefined) throw malformed('a string is not UTF-8');
  return text;
}

function malformed(why: string): QedError {
  return new QedError('bad-request', `cannot decode the OTLP protobuf message: ${why}`);
}

/** Field number to value. Texts are written in UTF-8. */
export function writeProtobuf(fields: Readonly<Record<number, string | Uint8Array>>): Uint8Array {
  const out = new ByteWriter();
  for (const [number, value] of Object.entries(fields)) {
    const encoded = typeof value === 'string' ? encodeUtf8(value) : value;
    const tag = Number(number) * 8 + 2;
    out.varint(tag).varint(encoded.length).bytes(encoded);
  }
  return out.finish();
}
