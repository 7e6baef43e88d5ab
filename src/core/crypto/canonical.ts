// Canonical JSON (RFC 8785): one serialization per value, regardless of key order and whitespace,
// so a logged object can be looked up by content. Browser-compatible.
//
// Values that do not round-trip are rejected, not coerced.
import { QedError } from '../base/errors.ts';
import { isPlainObject } from '../base/json.ts';
import { isUnicode } from './encoding.ts';

/** Maximum nesting depth. Also stops circular references. */
export const CANONICAL_DEPTH_MAX = 64;

/**
 * Numbers from this size on are written in exponent notation, so they cannot be mistaken for exact
 * IDs.
 */
const DIGITS_END = 1e21;

/** Serializes a JSON value. The logged event is the UTF-8 encoding of the result. */
export function canonicalJson(value: unknown): string {
  return write(value, 'the value', 0);
}

const STRING_HINT = 'Encode it as a string.';

/** The number of object members in parsed JSON, at any depth. */
export function countKeys(json: unknown): number {
  let count = 0;
  for (const stack = [json]; stack.length > 0;) {
    const value = stack.pop();
    if (typeof value !== 'object' || value === null) continue;
    const items: unknown[] = Array.isArray(value) ? value : Object.values(value);
    if (items !== value) count += items.length;
    for (const item of items) if (typeof item === 'object') stack.push(item);
  }
  return count;
}

function write(value: unknown, path: string, depth: number): string {
  if (depth > CANONICAL_DEPTH_MAX) {
    throw invalidValue(path.slice(0, 100), `is nested deeper than ${CANONICAL_DEPTH_MAX} levels`);
  }
  if (value === null || typeof value === 'boolean') return String(value);
  if (typeof value === 'string') return writeText(value, path);
  if (typeof value === 'number') return writeNumber(value, path);
  if (Array.isArray(value)) {
    const items = Array.from(value, (item, at) => write(item, `${path}[${at}]`, depth + 1));
    return `[${items.join(',')}]`;
  }
  if (!isPlainObject(value)) throw invalidValue(path, `is not a JSON value: got ${nameOf(value)}`);
  // The default sort compares UTF-16 code units, as the RFC requires.
  const fields = Object.keys(value)
    .sort()
    .map((name) => {
      const key = writeText(name, `a key in ${path}`);
      return `${key}:${write(value[name], `${path}.${name}`, depth + 1)}`;
    });
  return `{${fields.join(',')}}`;
}

function writeText(text: string, path: string): string {
  if (!isUnicode(text)) throw invalidValue(path, 'contains a lone surrogate');
  return JSON.stringify(text);
}

function writeNumber(value: number, path: string): string {
  if (!Number.isFinite(value)) throw invalidValue(path, `is ${value}, which JSON cannot represent`);
  if (Number.isInteger(value) && !Number.isSafeInteger(value) && Math.abs(value) < DIGITS_END) {
    // JSON.parse has already changed the last digits of such a number.
    throw invalidValue(path, `is the integer ${value}, which is too large to be exact`, STRING_HINT);
  }
  return JSON.stringify(value);
}

function nameOf(value: unknown): string {
  return typeof value === 'object' ? 'a class instance' : typeof value;
}

function invalidValue(path: string, reason: string, hint?: string): QedError {
  return new QedError('bad-request', `${path} ${reason}`, { hint });
}
