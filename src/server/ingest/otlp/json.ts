// Reads OTLP messages from parsed JSON. As in the protobuf JSON mapping, 64-bit integers may be
// strings or numbers, `null` means absent, and a field may have its original name in snake case.
import { isObject } from '../../../core/base/json.ts';
import { QedError } from '../../../core/base/errors.ts';
import {
  DEPTH_MAX,
  exactNumber,
  isMessage,
  MESSAGES,
  missingContent,
  type Fields,
  type Message,
  type MessageName,
} from './messages.ts';

const DOUBLE_WORDS = ['NaN', 'Infinity', '-Infinity'];
/**
 * The fields of each message, by both spellings. Ignoring the original names as unknown fields
 * would acknowledge records without logging them.
 */
const FIELDS = new Map(
  Object.entries<Fields>(MESSAGES).map(([message, fields]) => {
    const spellings = Object.entries(fields).flatMap(([name, [, kind]]) => {
      const original = name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
      return [name, original].map((spelling) => [spelling, { name, kind }] as const);
    });
    return [message, new Map(spellings)];
  }),
);

export function readJson<Name extends MessageName>(name: Name, input: unknown): Message<Name> {
  return readFields(name, input, name, 0) as Message<Name>;
}

function readFields(
  message: MessageName,
  input: unknown,
  where: string,
  depth: number,
): Readonly<Record<string, unknown>> {
  if (depth > DEPTH_MAX) throw typeError(where, `at most ${DEPTH_MAX} levels of nesting`);
  if (!isObject(input)) throw typeError(where, 'an object');
  const read: Record<string, unknown> = {};
  const fields = FIELDS.get(message)!;
  let hasUnknownFields = false;
  for (const spelling in input) {
    const field = fields.get(spelling);
    const value = input[spelling];
    hasUnknownFields ||= !field;
    if (!field || value === undefined || value === null) continue;
    const { name, kind } = field;
    const path = `${where}.${name}`;
    if (spelling !== name && value !== (input[name] ?? value))
      throw typeError(path, 'only one spelling of this field');
    if (typeof kind === 'string') read[name] = readValue(kind, value, path, depth);
    else if (Array.isArray(value))
      read[name] = value.map((item, at) => readValue(kind[0], item, `${path}[${at}]`, depth));
    else throw typeError(path, 'a list');
  }
  const missing = hasUnknownFields ? missingContent(message, read) : undefined;
  if (missing !== undefined) throw typeError(where, missing);
  return read;
}

function readValue(kind: string, value: unknown, where: string, depth: number): unknown {
  if (isMessage(kind)) return readFields(kind, value, where, depth + 1);
  if (kind === 'lazy') return value;
  if (kind === 'bool') {
    if (typeof value === 'boolean') return value;
    throw typeError(where, 'true or false');
  }
  if (kind === 'double') return readDouble(value, where);
  if (kind === 'integer' || kind === 'flags' || kind === 'time') return readInteger(kind, value, where);
  if (typeof value !== 'string') throw typeError(where, 'a string');
  // Lower-cased to match the output of the protobuf reader. Some exporters write base64 instead.
  return kind === 'hex' && /^[\da-f]*$/i.test(value) ? value.toLowerCase() : value;
}

function readDouble(value: unknown, where: string): number | string {
  if (typeof value === 'number') return exactNumber(value);
  if (typeof value === 'string' && DOUBLE_WORDS.includes(value)) return value;
  if (typeof value === 'string' && value.trim() !== '' && Number.isFinite(Number(value)))
    return exactNumber(Number(value));
  throw typeError(where, 'a number');
}

function readInteger(kind: string, value: unknown, where: string): number | string {
  if (typeof value === 'string' && /^-?\d{1,20}$/.test(value)) {
    return kind === 'time' ? String(BigInt(value)) : exactNumber(BigInt(value));
  }
  if (typeof value !== 'number' || !Number.isInteger(value)) throw typeError(where, 'an integer');
  if (Number.isSafeInteger(value)) return kind === 'time' ? String(value) : value;
  throw typeError(where, 'a string, because a JSON number cannot represent all digits of this integer');
}

function typeError(where: string, expected: string): QedError {
  return new QedError('bad-request', `${where.slice(0, 200)}: expected ${expected}`);
}
