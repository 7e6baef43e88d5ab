// Reads untrusted JSON values without a schema library, which the client SDK must not depend on.
import { decodeHex, isSize } from './bytes.ts';
import { QedError } from './errors.ts';

export type Fields = Readonly<Record<string, unknown>>;

/** True for any object except null and arrays. */
export function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** The value if it is an object, otherwise an object without fields. */
export function fieldsOf(value: unknown): Fields {
  return isObject(value) ? value : {};
}

/** A field of a JSON value or a thrown error. Undefined if the value is not an object. */
export function fieldOf(value: unknown, name: string): unknown {
  return fieldsOf(value)[name];
}

/** The value if it is an array, otherwise an empty one. */
export function itemsOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

export function isStrings(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((item) => typeof item === 'string');
}

/** Strict readers that throw `malformed(what, reason)`, where `what` names the value. */
export function createJsonReader(malformed: (what: string, reason: string) => Error) {
  /** Copies an object, so that a getter cannot change a field after validation. */
  function readFields(json: unknown, what: string): Fields {
    try {
      if (isObject(json)) return { ...json };
    } catch {
      // An object that throws when it is read counts as malformed.
    }
    throw malformed(what, 'is not an object');
  }

  /** Reads an object that must have exactly these fields. */
  function readObject(json: unknown, what: string, names: readonly string[]): Fields {
    const fields = readFields(json, what);
    const own = Object.keys(fields);
    const unknown = own.find((name) => !names.includes(name));
    if (unknown !== undefined)
      throw malformed(what, `has an unknown field ${JSON.stringify(unknown.slice(0, 64))}`);
    const missing = names.find((name) => !own.includes(name));
    if (missing !== undefined) throw malformed(what, `has no field "${missing}"`);
    return fields;
  }

  /**
   * Copies a list. Reads its length once and its items by index, because a hostile iterator could
   * be endless.
   */
  function readList(json: unknown, what: string, lengthMax: number): readonly unknown[] {
    const list = itemsOf(json);
    const { length } = list;
    if (list !== json || length > lengthMax)
      throw malformed(what, `is not a list of at most ${lengthMax} items`);
    const items: unknown[] = [];
    for (let at = 0; at < length; at++) items.push(list[at]);
    return items;
  }

  function readDigest(json: unknown, what: string): Uint8Array {
    const digest = typeof json === 'string' && decodeHex(json, 32);
    if (digest) return digest;
    throw malformed(what, 'is not 64 lower-case hex digits');
  }

  function readNumber(json: unknown, what: string): number {
    if (isSize(json)) return json;
    throw malformed(what, 'is not an integer from 0 to 2^53 - 1');
  }

  return { readFields, readObject, readList, readDigest, readNumber };
}

/** Parses a JSON file of a data directory. Throws `store-corrupt` unless the schema accepts it. */
export function parseStored<Value>(
  path: string,
  bytes: Uint8Array,
  schema: { parse: (json: unknown) => Value },
  hint?: string,
): Value {
  try {
    return schema.parse(JSON.parse(new TextDecoder().decode(bytes)));
  } catch (cause) {
    throw new QedError('store-corrupt', `cannot parse ${path}: the file is corrupt`, {
      ...(hint !== undefined && { hint }),
      cause,
    });
  }
}

/**
 * The offset of a JSON string's closing quote. For speed, the string is not validated: strings make
 * up most of a request body.
 */
export function stringEnd(bytes: Uint8Array, start: number): number {
  const { length } = bytes;
  for (let at = start; at < length; at++) {
    const byte = bytes[at];
    if (byte === 0x22) return at;
    if (byte === 0x5c) at++;
  }
  return length;
}

/**
 * True for a plain object. Checks the depth of the prototype chain, because each realm has its own
 * Object.prototype.
 */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}
