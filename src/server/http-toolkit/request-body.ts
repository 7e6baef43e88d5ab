// Parses request bodies. JSON must be UTF-8, with bounded nesting and a bounded number of values.
// Parsing must lose nothing, because an event that is sent as JSON is logged in canonical form.
import { isUtf8 } from 'node:buffer';
import { type FastifyRequest } from 'fastify';
import { type z } from 'zod';
import { badRequest, QedError } from '../../core/base/errors.ts';
import { stringEnd } from '../../core/base/json.ts';
import { countKeys } from '../../core/crypto/canonical.ts';
import { scanUnquoted } from '../../core/protocol/label-rules/scanner.ts';
import { compareDecimals } from '../../core/search/decimal.ts';
import { JSON_TYPE } from './create-server.ts';
import { validate } from './validation.ts';

/** How much of a refused number its error quotes. */
const SHOWN_CHARS_MAX = 60;

/** Limits enforced by `parseJson`. */
export interface JsonLimits {
  readonly depthMax: number;
  /** Bounds parser allocations, which the byte limit alone does not. */
  readonly valuesMax: number;
  /** Receives the number of values before they are parsed. Throws to reject the document. */
  readonly onValues?: (count: number) => void;
}

/** Sufficient for every request body except events. */
export const DEFAULT_JSON_LIMITS: JsonLimits = { depthMax: 8, valuesMax: 64 };

export function jsonBody<Schema extends z.ZodType>(
  schema: Schema,
  request: FastifyRequest,
  limits = DEFAULT_JSON_LIMITS,
): z.output<Schema> {
  checkMedia(request.mediaType, [JSON_TYPE]);
  return validate(schema, parseJson(bytesOf(request.body), limits));
}

/** Ignores the media type. A missing body counts as an empty object. */
export function optionalBody<Schema extends z.ZodType>(schema: Schema, body: unknown): z.output<Schema> {
  return validate(schema, body === undefined || body === null ? {} : parseJson(bytesOf(body)));
}

/** Throws unless the media type is one of those that the route accepts. */
export function checkMedia(mediaType: string | undefined, accepted: readonly string[]): void {
  if (mediaType !== undefined && accepted.includes(mediaType)) return;
  throw new QedError('media-unsupported', `the body must be ${accepted.join(' or ')}`, {
    hint: 'Set the Content-Type header.',
  });
}

/** Returns the body unchanged, and throws if there is none. */
export function bytesOf(body: unknown): Uint8Array {
  if (body instanceof Uint8Array) return body;
  throw badRequest('the body is missing');
}

export function parseJson(bytes: Uint8Array, limits = DEFAULT_JSON_LIMITS): unknown {
  if (bytes.length === 0) throw badRequest('the body is empty, where JSON is expected');
  if (!isUtf8(bytes)) throw badRequest('the body is not UTF-8');
  const { keys, hasNumbers } = checkStructure(bytes, limits);
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  let json: unknown;
  try {
    json = JSON.parse(buffer.toString());
  } catch (cause) {
    throw new QedError('bad-request', 'the body is not JSON', { cause });
  }
  // The parser keeps only the last value, so the others would be acknowledged and dropped.
  if (keys !== countKeys(json)) throw badRequest('an object in the JSON has a duplicate key');
  if (hasNumbers) checkNumbers(buffer);
  return json;
}

/**
 * Counts the brackets and commas outside of strings before the document is parsed. Each value
 * except the first has one in front of it.
 */
function checkStructure(
  bytes: Uint8Array,
  { depthMax, valuesMax, onValues }: JsonLimits,
): { readonly keys: number; readonly hasNumbers: boolean } {
  let keys = 0;
  let hasNumbers = false;
  let depth = 0;
  let values = 1;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at]!;
    if (byte === 0x22) at = stringEnd(bytes, at + 1);
    else if (byte === 0x3a) keys += 1;
    else if (byte === 0x5d || byte === 0x7d) depth -= 1;
    else if (byte === 0x2c || byte === 0x5b || byte === 0x7b) {
      values += 1;
      if (byte !== 0x2c) depth += 1;
      if (depth > depthMax) throw badRequest(`the JSON is nested more than ${depthMax} levels deep`);
      if (values > valuesMax)
        throw new QedError('body-too-large', `the JSON has more than ${valuesMax} values`);
    } else if (startsNumber(byte)) hasNumbers = true;
  }
  onValues?.(values);
  return { keys, hasNumbers };
}

/** A minus sign or a digit. */
function startsNumber(byte: number): boolean {
  return byte === 0x2d || (byte >= 0x30 && byte <= 0x39);
}

/** Checks the text of each number in valid JSON, which the parser does not reveal. */
function checkNumbers(json: Buffer): void {
  for (let at = 0; at < json.length;) {
    if (json[at] === 0x22) at = stringEnd(json, at + 1) + 1;
    else if (startsNumber(json[at]!)) {
      const end = scanUnquoted(json, at);
      checkNotRounded(json.toString('latin1', at, end));
      at = end;
    } else at += 1;
  }
}

/** Another spelling of the same value, such as 10.5 for 10.50, is not a rounding. */
function checkNotRounded(sent: string): void {
  const value = Number(sent);
  const written = String(value);
  if (written === sent || (Number.isFinite(value) && compareDecimals(sent, written) === 0)) return;
  const shown = sent.length > SHOWN_CHARS_MAX ? `${sent.slice(0, SHOWN_CHARS_MAX)}…` : sent;
  throw new QedError('bad-request', `the number ${shown} would be rounded to ${written}`, {
    hint: 'Encode it as a string.',
  });
}
