// Enumerates single-step mutations of a JSON value. A verifier that accepts one either allows
// non-canonical encodings or leaves part of the proof unchecked.

export interface JsonMutation {
  /** The dot-separated path of the mutated value. Empty for the root. */
  readonly path: string;
  readonly how: MutationKind;
  readonly json: unknown;
}

/**
 * - flip: a changed digest bit, string character or boolean
 * - shift: another valid number
 * - odd: a number that is never valid
 * - list: elements dropped, duplicated, swapped or added
 * - fields: one dropped or added
 * - spelling: a non-canonical encoding of the same string
 * - fill: a value instead of null
 * - type: a value of another type
 */
export type MutationKind = 'flip' | 'shift' | 'odd' | 'list' | 'fields' | 'spelling' | 'fill' | 'type';

export const ZEROS = '00'.repeat(32);
const SOME = 'c3'.repeat(32);

export function* jsonMutations(json: unknown, path: readonly string[] = []): Generator<JsonMutation> {
  for (const [how, altered] of replacements(json)) {
    if (!same(altered, json)) yield { path: path.join('.'), how, json: altered };
  }
  for (const [name, child] of children(json)) {
    for (const one of jsonMutations(child, [...path, name])) {
      yield { ...one, json: withChild(json, name, one.json) };
    }
  }
}

/** For each value, every structural mutation, and the first and every seventh of the others. */
export function* sampledMutations(json: unknown): Generator<JsonMutation> {
  const seen = new Set<string>();
  let count = 0;
  for (const one of jsonMutations(json)) {
    const key = `${one.path} ${one.how}`;
    if (['shift', 'list', 'fields', 'fill'].includes(one.how) || !seen.has(key) || ++count % 7 === 0)
      yield one;
    seen.add(key);
  }
}

/** Candidate replacements, which may include the original value. */
export function* replacements(json: unknown): Generator<readonly [MutationKind, unknown]> {
  if (typeof json === 'boolean') yield ['flip', !json];
  if (typeof json === 'number') yield* numbers(json);
  if (typeof json === 'string') yield* /^[0-9a-f]{64}$/.test(json) ? digests(json) : texts(json);
  if (Array.isArray(json)) yield* lists(json);
  else if (isFields(json)) yield* fields(json);
  if (json !== null) yield* otherTypes(json);
  else for (const value of [0, SOME, ZEROS, [], {}, false, undefined]) yield ['fill', value];
}

export function children(json: unknown): [string, unknown][] {
  return typeof json === 'object' && json !== null ? Object.entries(json) : [];
}

/** Returns a copy with one child replaced. */
export function withChild(json: unknown, name: string, child: unknown): unknown {
  return Array.isArray(json) ? json.with(Number(name), child) : { ...fieldsOf(json), [name]: child };
}

function* numbers(value: number): Generator<readonly [MutationKind, unknown]> {
  const shifted = [
    value + 1,
    value - 1,
    2 * value,
    2 * value + 1,
    value + 256,
    value + 2 ** 31,
    value + 2 ** 32,
  ];
  for (const other of [...shifted, Number.MAX_SAFE_INTEGER]) if (other >= 0) yield ['shift', other];
  const odd = [-1, -value, -0, value + 0.5, 2 ** 53, 2 ** 53 + value, 1e300, NaN, Infinity, -Infinity];
  // Negative zero is invalid, but zero may be the original.
  for (const other of odd) if (!Object.is(other, value)) yield ['odd', other];
}

function* digests(hex: string): Generator<readonly [MutationKind, unknown]> {
  // Flips one bit in each 32-bit word, at varying offsets.
  for (let group = 0; group < 8; group++) {
    const at = group * 8 + ((group * 3) % 8);
    const digit = parseInt(hex[at]!, 16) ^ (1 << (group % 4));
    yield ['flip', hex.slice(0, at) + digit.toString(16) + hex.slice(at + 1)];
  }
  yield ['flip', ZEROS];
  yield ['flip', SOME];
  const spellings = [hex.toUpperCase(), `0x${hex}`, ` ${hex}`, `${hex}\n`, hex.slice(0, -1), hex.slice(2)];
  const lengths = [
    `${hex}0`,
    `${hex}00`,
    '',
    `${hex}${hex}`,
    hex.replace(/.$/, 'g'),
    hex.replace(/^./, '０'),
  ];
  for (const other of [...spellings, ...lengths]) yield ['spelling', other];
}

function* texts(text: string): Generator<readonly [MutationKind, unknown]> {
  for (let at = 0; at < text.length; at++) {
    const flipped = String.fromCharCode(text.charCodeAt(at) ^ (1 << (at % 7)));
    yield ['flip', text.slice(0, at) + flipped + text.slice(at + 1)];
    yield ['flip', text.slice(0, at) + text.slice(at + 1)];
  }
  yield ['flip', ''];
  const spellings = [text.trimEnd(), `${text}\n`, ` ${text}`, `\ufeff${text}`, `${text}\0`];
  const lines = [text.replace('\n', '\r\n'), text.replaceAll('\n', '\r\n'), text.replace('\n', '\n\n')];
  for (const other of [...spellings, ...lines, text.toUpperCase()]) yield ['spelling', other];
}

function* lists(list: readonly unknown[]): Generator<readonly [MutationKind, unknown]> {
  for (const [at, item] of list.entries()) {
    // In a run of equal items, it makes no difference which one is dropped or added.
    if (at > 0 && item === list[at - 1]) continue;
    yield ['list', list.toSpliced(at, 1)];
    yield ['list', list.toSpliced(at, 0, item)];
    if (at > 0) yield ['list', list.with(at, list[at - 1]).with(at - 1, item)];
  }
  for (const added of [SOME, ZEROS]) {
    yield ['list', [...list, added]];
    yield ['list', [added, ...list]];
  }
  yield ['list', []];
  yield ['list', list.toReversed()];
  yield ['type', [...list, undefined]];
  yield ['type', new Array<unknown>(list.length + 1)];
  yield ['type', Array.from({ length: 300 }, () => SOME)];
}

function* fields(object: Readonly<Record<string, unknown>>): Generator<readonly [MutationKind, unknown]> {
  for (const name of Object.keys(object)) {
    const { [name]: value, ...rest } = object;
    yield ['fields', rest];
    yield ['fields', { ...rest, [name.toUpperCase()]: value }];
    yield ['fields', Object.assign(Object.create({ [name]: value }) as object, rest)];
  }
  for (const name of ['extra', '__proto__', 'constructor', 'toString', '', '0', 'eventdigest']) {
    yield ['fields', Object.fromEntries([...Object.entries(object), [name, null]])];
  }
}

function* otherTypes(json: unknown): Generator<readonly [MutationKind, unknown]> {
  const simple = [null, undefined, true, false, 0, 1, 1n, '', 'null', SOME, {}, Symbol('proof')];
  const around = [
    [json],
    { json },
    typeof json === 'number' || typeof json === 'boolean' ? String(json) : 'a text',
    () => json,
    new Map(children(json)),
    Object(json) as unknown,
  ];
  for (const other of [...simple, ...around]) {
    // Other mutation kinds cover values of the same type.
    if (kindOf(other) !== kindOf(json)) yield ['type', other];
  }
  if (Array.isArray(json)) yield ['type', { ...Object.fromEntries(children(json)), length: json.length }];
  else yield ['type', []];
}

function kindOf(value: unknown): string {
  if (value === null || Array.isArray(value)) return value === null ? 'null' : 'list';
  return typeof value;
}

function isFields(json: unknown): json is Readonly<Record<string, unknown>> {
  return typeof json === 'object' && json !== null && !Array.isArray(json);
}

function fieldsOf(json: unknown): Readonly<Record<string, unknown>> {
  return isFields(json) ? json : {};
}

function same(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  if (Array.isArray(a) !== Array.isArray(b) || Object.getPrototypeOf(a) !== Object.getPrototypeOf(b))
    return false;
  const left = children(a);
  const right = children(b);
  return left.length === right.length && left.every(([name, child], i) => sameChild(name, child, right[i]!));
}

function sameChild(name: string, child: unknown, [otherName, other]: [string, unknown]): boolean {
  return name === otherName && same(child, other);
}
