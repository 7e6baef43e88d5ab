// Copying and interning of plain data: numbers, strings, bytes, arrays, maps and objects.

type Fields = Record<string, unknown>;

/** A deep copy that shares the bytes, which `structuredClone` would copy too. */
export function copyOf<Value>(value: Value): Value {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
  if (Array.isArray(value)) return value.map(copyOf) as Value;
  if (value instanceof Map) return new Map(copyOf([...value])) as Value;
  const copy = { ...value } as Fields;
  for (const name in copy) if (typeof copy[name] === 'object') copy[name] = copyOf(copy[name]);
  return copy as Value;
}

/** Adds a number to a 32-bit hash. */
export function mix(hash: number, value: number): number {
  const product = Math.imul(hash ^ value, 0x9e3779b1);
  return (product ^ (product >>> 15)) + 1;
}

function hashOf(value: unknown, hash: number): number {
  if (typeof value === 'number') return mix(hash, value);
  if (typeof value === 'string') return mix(hash, value.length);
  if (typeof value !== 'object' || value === null) return mix(hash, value ? -1 : -2);
  if (isList(value)) for (let at = 0; at < value.length; at++) hash = hashOf(value[at], hash);
  else if (value instanceof Map) for (const item of value.values()) hash = hashOf(item, hash);
  else for (const name in value) hash = hashOf((value as Fields)[name], hash);
  return mix(hash, -3);
}

function isEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  if (isList(a)) {
    if (!isList(b) || a.length !== b.length) return false;
    for (let at = 0; at < a.length; at++) if (!isEqual(a[at], b[at])) return false;
    return true;
  }
  if (a instanceof Map) return b instanceof Map && isEqual([...a], [...b]);
  let count = 0;
  for (const name in a) {
    if (!isEqual((a as Fields)[name], (b as Fields)[name])) return false;
    count++;
  }
  return count === Object.keys(b).length;
}

function isList(value: object): value is ArrayLike<unknown> {
  return Array.isArray(value) || ArrayBuffer.isView(value);
}

/** Numbers values from 0 on. A hash only finds candidates, so two values never share a number. */
export class Interner<Value> {
  readonly values: Value[] = [];
  readonly #idsByHash = new Map<number, number[]>();

  /** The number of a value, which nobody may mutate afterwards. */
  idOf(value: Value): number {
    const hash = hashOf(value, 0) >> 2;
    const ids = this.#idsByHash.get(hash) ?? [];
    for (const id of ids) if (isEqual(this.values[id], value)) return id;
    this.#idsByHash.set(hash, [...ids, this.values.length]);
    return this.values.push(value) - 1;
  }
}
