// Reads OTLP messages from the bytes of JSON. As with protobuf, the records, resources and scopes
// of a request stay encoded until each is read, because parsing a whole body at once can take
// seconds and twenty times its size. Unlike JSON.parse alone, this keeps all digits of an integer.
import { badRequest, type QedError } from '../../../core/base/errors.ts';
import { stringEnd } from '../../../core/base/json.ts';
import { countKeys } from '../../../core/crypto/canonical.ts';
import { decodeUtf8 } from '../../../core/crypto/encoding.ts';
import { INVALID, scanUnquoted, skipSpace } from '../../../core/protocol/label-rules/scanner.ts';
import { COMMA, OPEN_ARRAY, OPEN_OBJECT, QUOTE, scanItems, scanValue } from '../json-extent.ts';
import { type Steps } from '../steps.ts';
import { readJson } from './json.ts';
import { countValue, type Message, type MessageName, type ValueCount } from './messages.ts';

/** A JSON value that is not parsed yet. Its bytes must be UTF-8. */
export class JsonText {
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }
}

/** The names of the nested lists that lead from a request to its records. */
const LISTS = [/^resource(?:L|_l)ogs$/, /^scope(?:L|_l)ogs$/, /^log(?:R|_r)ecords$/];
const COLON = 0x3a;
const MINUS = 0x2d;
const ZERO = 0x30;

/** Reads the result of `parseEnvelope`, or a message in it. */
export function readJsonText<Name extends MessageName>(
  name: Name,
  input: unknown,
  count: ValueCount = { values: 0 },
): Message<Name> {
  if (!(input instanceof JsonText)) return readJson(name, input);
  return readJson(name, parseExactly(input.bytes, count));
}

/** Validates the whole body, but parses only the lists around its records, and their scalars. */
export function* parseEnvelope(bytes: Uint8Array, count: ValueCount): Steps<unknown> {
  /** The offset after the value that was read last. */
  let end = 0;

  function* readOther(at: number): Steps<unknown> {
    end = checked(yield* scanValue(bytes, at));
    const value = bytes.subarray(at, end);
    return value[0] === OPEN_OBJECT || value[0] === OPEN_ARRAY
      ? new JsonText(value)
      : parseExactly(value, count);
  }

  function* readMessage(start: number, level: number): Steps<unknown> {
    if (level === LISTS.length) return yield* readOther(start);
    if (bytes[start] !== OPEN_OBJECT)
      throw badRequest('the body is not a log export: expected a JSON object');
    const members = new Map<string, unknown>();
    function* readMember(at: number, nameAt: number): Steps<number> {
      countValue(count);
      const name = String(yield* readOther(nameAt));
      if (members.has(name)) throw duplicateKey();
      const isList = bytes[at] === OPEN_ARRAY && LISTS[level]!.test(name);
      members.set(name, isList ? yield* readList(at, level + 1) : yield* readOther(at));
      return end;
    }
    end = checked(yield* scanItems(bytes, start, readMember));
    return Object.fromEntries(members);
  }

  function* readList(start: number, level: number): Steps<unknown[]> {
    const items: unknown[] = [];
    function* readItem(at: number): Steps<number> {
      countValue(count);
      items.push(yield* readMessage(at, level));
      return end;
    }
    end = checked(yield* scanItems(bytes, start, readItem));
    return items;
  }

  const request = yield* readMessage(skipSpace(bytes, 0), 0);
  if (skipSpace(bytes, end) < bytes.length) throw notJson();
  return request;
}

/** Parses valid JSON. An integer that a number cannot hold becomes a string, which OTLP allows. */
function parseExactly(bytes: Uint8Array, count: ValueCount): unknown {
  const textOf = (from: number, to?: number) => decodeUtf8(bytes.subarray(from, to))!;
  let text = '';
  let copied = 0;
  let keys = 0;
  for (let at = 0; at < bytes.length;) {
    const byte = bytes[at]!;
    if (byte === QUOTE) at = stringEnd(bytes, at + 1) + 1;
    else if (byte === MINUS || (byte >= ZERO && byte <= ZERO + 9)) {
      const end = checked(scanUnquoted(bytes, at));
      // The shortest large integer is 1e16.
      const digits = end - at < 4 ? undefined : largeInteger(textOf(at, end));
      if (digits !== undefined) {
        text = `${text}${textOf(copied, at)}"${digits}"`;
        copied = end;
      }
      at = end;
    } else {
      if (byte === COLON) keys += 1;
      else if (byte === COMMA || byte === OPEN_OBJECT || byte === OPEN_ARRAY) countValue(count);
      at += 1;
    }
  }
  const json: unknown = JSON.parse(copied === 0 ? decodeUtf8(bytes)! : text + textOf(copied));
  if (keys !== countKeys(json)) throw duplicateKey();
  return json;
}

/** The digits of a JSON number, if it is an integer beyond 2^53 that 64 bits might hold. */
function largeInteger(number: string): string | undefined {
  const size = Math.abs(Number(number));
  if (size <= Number.MAX_SAFE_INTEGER || size >= 1e20 || number.length > 64) return undefined;
  const [, whole = '', fraction = '', exponent = '0'] = /^(-?\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(number)!;
  const shift = Number(exponent) - fraction.length;
  const digits = BigInt(whole + fraction);
  const scale = 10n ** BigInt(Math.abs(shift));
  if (shift >= 0) return String(digits * scale);
  return digits % scale === 0n ? String(digits / scale) : undefined;
}

function checked(end: number): number {
  if (end === INVALID) throw notJson();
  return end;
}

const notJson = (): QedError => badRequest('the body is not JSON');
/** A parser keeps only the last value, so the others would be acknowledged and dropped. */
const duplicateKey = (): QedError => badRequest('an object in the JSON has a duplicate key');
