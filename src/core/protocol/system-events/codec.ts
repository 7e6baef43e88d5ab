// Payloads of system events: canonical JSON with bytes in hex, and a random salt because their
// digests are public. Each type has one reader, which validates both encoding and decoding.
import { hasCode, QedError } from '../../base/errors.ts';
import { createJsonReader, fieldsOf, type Fields } from '../../base/json.ts';
import { canonicalJson } from '../../crypto/canonical.ts';
import { decodeHex, decodeJson, encodeHex, encodeUtf8, equalBytes } from '../../crypto/encoding.ts';
import { EVENT_BYTES_MAX } from '../limits.ts';
import { isTenantName } from '../tenant.ts';
import { type SystemEvent } from './system-event.ts';

export const SYSTEM_SALT_BYTES = 16;
/** The number of leading bytes of a salt that the requester of a change can choose. */
export const NONCE_BYTES = 8;

export type Salted<T> = T & { readonly salt: Uint8Array };

export function saltedCodec<T extends object>(
  read: (fields: Fields) => T,
): Pick<SystemEvent<Salted<T>>, 'encode' | 'decode'> {
  const readSalted = (fields: Fields) => ({
    ...read(fields),
    salt: readBytes(fields['salt'], 'salt', SYSTEM_SALT_BYTES),
  });
  return {
    encode: (value) => serialize(readSalted(withHex(value))),
    decode(payload) {
      try {
        const value = readSalted(fieldsOf(decodeJson(payload)));
        return equalBytes(serialize(value), payload) ? value : undefined;
      } catch (error) {
        if (hasCode(error, 'bad-request')) return undefined;
        throw error;
      }
    },
  };
}

function serialize(value: object): Uint8Array {
  const payload = encodeUtf8(canonicalJson(withHex(value)));
  if (payload.length > EVENT_BYTES_MAX) throw invalid('the system event', `exceeds ${EVENT_BYTES_MAX} bytes`);
  return payload;
}

function withHex(value: object): Fields {
  const toJson = (field: unknown) =>
    ArrayBuffer.isView(field)
      ? encodeHex(new Uint8Array(field.buffer, field.byteOffset, field.byteLength))
      : field;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, toJson(field)]));
}

export function invalid(what: string, reason: string): QedError {
  return new QedError('bad-request', `${what} ${reason}`);
}

export const { readFields, readList, readNumber } = createJsonReader(invalid);

export function readBytes(json: unknown, what: string, length: number): Uint8Array {
  const bytes = typeof json === 'string' ? decodeHex(json, length) : undefined;
  if (!bytes) throw invalid(what, `must be ${length} bytes`);
  return bytes;
}

export function readString(json: unknown, what: string, bytesMax: number): string {
  if (typeof json === 'string' && json !== '' && encodeUtf8(json).length <= bytesMax) return json;
  throw invalid(what, `must be 1 to ${bytesMax} bytes`);
}

export function readOneOf<Value extends string | boolean>(
  json: unknown,
  what: string,
  values: readonly Value[],
): Value {
  const value = values.find((one) => one === json);
  if (value === undefined) throw invalid(what, `must be one of ${values.join(', ')}`);
  return value;
}

export function readTenant(json: unknown): string | null {
  if (json === null || isTenantName(json)) return json;
  throw invalid('tenant', 'is not a valid tenant name');
}
