// Enumerates single edits of a document. Compact pages are decoded, edited and encoded again.
import { decodeJson, decodeUtf8, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { startsProof } from '../../src/core/verify/saved/format.ts';
import { compact, readable } from '../reference/compact.ts';

/**
 * An edit is derived from a sample and applies to any document of the same shape, because the
 * response to an append differs in every run.
 */
export interface Edit<Value = Uint8Array> {
  readonly name: string;
  readonly apply: (value: Value) => Value;
}

type Fields = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is Fields =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
const fieldsOf = (value: unknown): Fields => (isObject(value) ? value : {});
const itemsOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);
const edit = (name: string, apply: (value: unknown) => unknown): Edit<unknown> => ({ name, apply });

/** Removes or alters each field, element and line of JSON, NDJSON, CSV, text or binary data. */
export function documentEdits(sample: Uint8Array): Edit[] {
  const text = decodeUtf8(sample);
  if (text === undefined) return BINARY_EDITS;
  const codec = codecOf(text);
  const value = codec.parse(text);
  const edits = valueEdits(value, '$');
  const names = new Set(edits.map(({ name }) => name));
  const inPages = valueEdits(readable(value), '$')
    .filter(({ name }) => !names.has(name))
    .map(({ name, apply }) => edit(name, (document) => compact(apply(readable(document)))));
  return [...edits, ...inPages].map((one) => encoded(one, codec));
}

/** Replaces each top-level field with that of another JSON document. */
export function spliceEdits(donor: Uint8Array): Edit[] {
  return Object.entries(fieldsOf(decodeJson(donor))).map(([key, field]) =>
    encoded(
      edit(`take $.${key}`, (value) => ({ ...fieldsOf(value), [key]: field })),
      JSON_CODEC,
    ),
  );
}

/** Removes, increments and decrements each query parameter, and a number that ends the path. */
export function urlEdits(sample: string): Edit<string>[] {
  const shifts = (name: string, pattern: RegExp): Edit<string>[] =>
    (pattern.test(sample) ? [1, -1] : []).map((delta) => ({
      name: `add ${delta} to ${name}`,
      apply: (url) => url.replace(pattern, (digits) => String(Number(digits) + delta)),
    }));
  return [
    ...shifts('the path', /(?<=\/)\d+(?=\?|$)/),
    ...[...new URL(sample).searchParams.keys()].flatMap((key) => [
      { name: `remove ${key}`, apply: (url: string) => url.replace(new RegExp(`\\b${key}=[^&]*&?`), '') },
      ...shifts(key, new RegExp(`(?<=\\b${key}=)\\d+`)),
    ]),
  ];
}

function valueEdits(sample: unknown, path: string): Edit<unknown>[] {
  if (isObject(sample)) return objectEdits(sample, path);
  if (Array.isArray(sample)) return arrayEdits(sample, path);
  if (typeof sample === 'boolean') return [edit(`negate ${path}`, () => !sample)];
  if (typeof sample === 'number')
    return [1, -1].map((delta) => edit(`add ${delta} to ${path}`, (value) => Number(value) + delta));
  if (typeof sample !== 'string') return [];
  // The result is still valid hex or base64, so it reaches the checks after the parser.
  if (!sample.includes('\n'))
    return [
      edit(`alter ${path}`, (value) => String(value).replace(/^./, (first) => (first === '1' ? '2' : '1'))),
    ];
  return sample.split('\n').flatMap((line, index) => {
    const name = `remove ${line.startsWith('— ') ? 'signature ' : ''}line ${index + 1} of ${path}`;
    return line === '' ? [] : edit(name, (value) => String(value).split('\n').toSpliced(index, 1).join('\n'));
  });
}

function objectEdits(sample: Fields, path: string): Edit<unknown>[] {
  return Object.entries(sample).flatMap(([key, field]) =>
    [edit(`remove ${path}.${key}`, () => undefined), ...valueEdits(field, `${path}.${key}`)].map(
      ({ name, apply }) =>
        edit(name, (value) => ({ ...fieldsOf(value), [key]: apply(fieldsOf(value)[key]) })),
    ),
  );
}

function arrayEdits(sample: readonly unknown[], path: string): Edit<unknown>[] {
  if (sample.length === 0) return [];
  const edits = [
    edit(`empty ${path}`, () => []),
    edit(`repeat the end of ${path}`, (value) => [...itemsOf(value), itemsOf(value).at(-1)]),
  ];
  if (sample.length > 1) edits.push(edit(`reverse ${path}`, (value) => itemsOf(value).toReversed()));
  // Elements of one shape go through the same checks, so the first of each shape is edited.
  const shapes = sample.map((item) => Object.keys(fieldsOf(item)).join());
  for (const [index, item] of sample.entries()) {
    const isFirst = shapes.indexOf(shapes[index]!) === index;
    if (isFirst || isObject(item))
      edits.push(edit(`remove ${path}[${index}]`, (value) => itemsOf(value).toSpliced(index, 1)));
    for (const { name, apply } of isFirst ? valueEdits(item, `${path}[${index}]`) : [])
      edits.push(edit(name, (value) => itemsOf(value).map((one, i) => (i === index ? apply(one) : one))));
  }
  return edits;
}

const BINARY_EDITS: Edit[] = [
  { name: 'truncate', apply: (bytes) => bytes.subarray(0, bytes.length >> 1) },
  ...[0, 0.25, 0.5, 0.75, 0.9, 1].map((position) => ({
    name: `flip a bit at ${position * 100}%`,
    apply: (bytes: Uint8Array) =>
      bytes.map((byte, i) => (i === Math.floor((bytes.length - 1) * position) ? byte ^ 1 : byte)),
  })),
];

interface Codec {
  readonly parse: (text: string) => unknown;
  readonly format: (value: unknown) => string;
}

const JSON_CODEC: Codec = { parse: decodeJson, format: (value) => JSON.stringify(value) };

function codecOf(sample: string): Codec {
  if (decodeJson(sample) !== undefined && !startsProof(sample)) return JSON_CODEC;
  if (!sample.startsWith('{')) return { parse: (text) => text, format: String };
  return {
    parse: (text) => text.trimEnd().split('\n').map(decodeJson),
    format: (rows) =>
      itemsOf(rows)
        .map((row) => `${JSON.stringify(row)}\n`)
        .join(''),
  };
}

function encoded({ name, apply }: Edit<unknown>, { parse, format }: Codec): Edit {
  return { name, apply: (bytes) => encodeUtf8(format(apply(parse(decodeUtf8(bytes) ?? '')))) };
}
