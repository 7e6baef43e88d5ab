// Splits a request body or file into records. Records are views of the input, never re-encoded.
import { QedError } from '../../core/base/errors.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { INVALID, scanLiteral, skipSpace } from '../../core/protocol/label-rules/scanner.ts';
import { EVENT_BYTES_MAX } from '../../core/protocol/limits.ts';
import {
  CLOSE_OBJECT,
  COMMA,
  OPEN_ARRAY,
  OPEN_OBJECT,
  QUOTE,
  scanItems,
  scanName,
  scanValue,
} from './json-extent.ts';
import { runAtOnce, STEP_BYTES, type Steps } from './steps.ts';

/**
 * - text: each non-blank line, without its LF or CRLF.
 * - ndjson: the same, but each line must be one JSON value.
 * - json: a sequence of objects and arrays. Arrays and envelopes yield their elements.
 * - auto: json or text, by the start of the input. Binary input is rejected.
 */
export const RECORD_FORMATS = ['auto', 'json', 'ndjson', 'text'] as const;
export type RecordFormat = (typeof RECORD_FORMATS)[number];

const LF = 0x0a;
const CR = 0x0d;
const BOM = encodeUtf8('\ufeff');
const EVENT_LIST = encodeUtf8('"EventList"');
/** gzip, zstd, lz4, bzip2, PNG and PDF. Headers of tar, zip and xz, and UTF-16, have zero bytes. */
// oxlint-disable-next-line no-control-regex
const BINARY_START = /^(?:\x1f\x8b|\x28\xb5\x2f\xfd|\x04\x22\x4d\x18|BZh\d1AY&SY|\x89PNG|%PDF-\d|[^\n]*\0)/;
const BINARY_HEAD_BYTES = 512;
const ENVELOPE_MEMBERS = ['Records', 'kind', 'apiVersion', 'metadata', 'items'].map((name) => ({
  name,
  literal: encodeUtf8(`"${name}"`),
}));

/** Receives each record in order. Throws if `end` is INVALID. */
type Emit = (start: number, end: number) => void;

/** Runs all steps of `splitInSteps` at once. */
export function splitRecords(...input: Parameters<typeof splitInSteps>): Uint8Array[] {
  return runAtOnce(splitInSteps(...input));
}

/**
 * Throws for the first invalid record, numbered from `before` + 1. An oversized record is invalid
 * unless `acceptsOversized`.
 */
export function* splitInSteps(
  bytes: Uint8Array,
  format: RecordFormat,
  recordsMax = Infinity,
  before = 0,
  acceptsOversized = false,
): Steps<Uint8Array[]> {
  const records: Uint8Array[] = [];
  const emit: Emit = (start, end) => {
    const number = before + records.length + 1;
    if (end === INVALID) throw new QedError('bad-request', `record ${number}: invalid JSON`);
    if (number > recordsMax)
      throw new QedError('batch-too-large', `record ${number}: the limit is ${recordsMax} records`);
    if (end - start > EVENT_BYTES_MAX && !acceptsOversized)
      throw new QedError(
        'body-too-large',
        `record ${number}: ${end - start} bytes; the limit is ${EVENT_BYTES_MAX}`,
      );
    records.push(bytes.subarray(start, end));
  };
  if (format === 'auto') checkNotBinary(bytes);
  const afterBom = Math.max(0, scanLiteral(bytes, 0, BOM));
  const first = skipSpace(bytes, afterBom);
  const hasJsonFormat = format === 'json' || (format === 'auto' && (yield* startsJson(bytes, first)));
  yield;
  if (hasJsonFormat) yield* splitJson(bytes, first, emit);
  else if (format === 'ndjson') yield* splitLines(bytes, afterBom, format, emit);
  else yield* splitLines(bytes, 0, 'text', emit);
  return records;
}

/** Otherwise it would be logged permanently, as fragments that cannot be joined again. */
export function checkNotBinary(bytes: Uint8Array): void {
  if (BINARY_START.test(String.fromCharCode(...bytes.subarray(0, BINARY_HEAD_BYTES)))) throw binaryInput();
}

export function binaryInput(): QedError {
  return new QedError('media-unsupported', 'the input is an archive, compressed, binary or UTF-16', {
    hint: 'Convert it to UTF-8 text or JSON, or specify the format text to log its lines as they are.',
  });
}

/** Text lines often start with a bracket, as in `[INFO]` or `[12.5] eth0 up`. */
export function* startsJson(bytes: Uint8Array, at: number): Steps<boolean> {
  if (bytes[at] !== OPEN_ARRAY) return bytes[at] === OPEN_OBJECT;
  const next = bytes[skipSpace(bytes, at + 1)];
  return next === OPEN_OBJECT || next === QUOTE || (yield* isJson(bytes.subarray(at)));
}

function* isJson(bytes: Uint8Array): Steps<boolean> {
  const end = yield* scanValue(bytes, skipSpace(bytes, 0));
  return end !== INVALID && skipSpace(bytes, end) === bytes.length;
}

function* splitLines(bytes: Uint8Array, from: number, format: 'ndjson' | 'text', emit: Emit): Steps<void> {
  let pauseAt = from + STEP_BYTES;
  for (let at = skipSpace(bytes, from); at < bytes.length;) {
    if (at >= pauseAt) {
      yield;
      pauseAt = at + STEP_BYTES;
    }
    let start = at;
    while (start > from && bytes[start - 1] !== LF) start--;
    const newline = bytes.indexOf(LF, at);
    const end = newline < 0 ? bytes.length : newline - Number(bytes[newline - 1] === CR);
    const isValid = format === 'text' || (yield* isJson(bytes.subarray(start, end)));
    emit(start, isValid ? end : INVALID);
    at = skipSpace(bytes, end);
  }
}

function* splitJson(bytes: Uint8Array, from: number, emit: Emit): Steps<void> {
  let pauseAt = from + STEP_BYTES;
  for (let at = from; at < bytes.length;) {
    if (at >= pauseAt) {
      yield;
      pauseAt = at + STEP_BYTES;
    }
    if (bytes[at] !== OPEN_ARRAY && bytes[at] !== OPEN_OBJECT) emit(at, INVALID);
    const end =
      bytes[at] === OPEN_ARRAY ? yield* splitArray(bytes, at, emit) : yield* splitObject(bytes, at, emit);
    at = skipSpace(bytes, end);
  }
}

function* splitArray(bytes: Uint8Array, start: number, emit: Emit): Steps<number> {
  const arrayEnd = yield* scanItems(bytes, start, (at) => emitValue(bytes, at, emit));
  if (arrayEnd === INVALID) emit(start, INVALID);
  return arrayEnd;
}

function* emitValue(bytes: Uint8Array, start: number, emit: Emit): Steps<number> {
  const end = yield* scanValue(bytes, start);
  emit(start, end);
  return end;
}

function* splitObject(bytes: Uint8Array, start: number, emit: Emit): Steps<number> {
  const envelope = yield* scanEnvelope(bytes, start);
  const list = envelope && listOf(bytes, envelope.members);
  const end = envelope?.end ?? (yield* scanValue(bytes, start));
  // An invalid envelope is split too, so that the error has the number of the invalid element.
  if (list !== undefined) yield* splitArray(bytes, list, emit);
  if (list === undefined || end === INVALID) emit(start, end);
  return end;
}

interface Envelope {
  /** The offsets of the values, up to the first syntax error. */
  readonly members: ReadonlyMap<string, number>;
  readonly end: number;
}

/** Returns undefined for an unknown or repeated member, which unwrapping would discard. */
function* scanEnvelope(bytes: Uint8Array, start: number): Steps<Envelope | undefined> {
  let members: Map<string, number> | undefined;
  for (let at = start; ;) {
    const nameAt = skipSpace(bytes, at + 1);
    const known = ENVELOPE_MEMBERS.find(({ literal }) => scanLiteral(bytes, nameAt, literal) !== INVALID);
    if (!known || members?.has(known.name)) return undefined;
    const valueAt = yield* scanName(bytes, nameAt);
    (members ??= new Map()).set(known.name, valueAt);
    const end = yield* scanValue(bytes, valueAt);
    if (end === INVALID) return { members, end };
    at = skipSpace(bytes, end);
    if (bytes[at] !== COMMA) return { members, end: bytes[at] === CLOSE_OBJECT ? at + 1 : INVALID };
  }
}

/** The offset of CloudTrail's `Records`, or of the `items` of a Kubernetes EventList. */
function listOf(bytes: Uint8Array, members: Envelope['members']): number | undefined {
  const records = members.get('Records');
  const kind = members.get('kind');
  const isEventList = kind !== undefined && scanLiteral(bytes, kind, EVENT_LIST) !== INVALID;
  if (records === undefined ? !isEventList : members.size > 1) return undefined;
  const list = records ?? members.get('items');
  return list !== undefined && bytes[list] === OPEN_ARRAY ? list : undefined;
}
