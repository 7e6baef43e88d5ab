// Decides which payloads a feed sends as structured data instead of text.
//
// Writers choose the payloads, and a receiver that refuses one refuses its whole batch, which stops
// the feed for good. So only JSON that every parser accepts is structured; the rest remains text.
import { decodeJson, isUnicode } from '../../core/crypto/encoding.ts';

/** A number keeps its digits, which a double could round. */
export type JsonValue = null | boolean | string | { readonly number: string } | JsonContainer;
export type JsonContainer = JsonValue[] | Map<string, JsonValue>;

/** Protobuf libraries stop at 100 nested messages, and OTLP needs three for each level. */
const DEPTH_MAX = 30;
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[\w.+-]+/g;

/**
 * Undefined unless the text is a non-empty JSON object or array, without deep nesting, repeated
 * member names, lone surrogates or numbers beyond the range of a double. Splunk refuses some
 * scalars as an event, and Vector an empty object.
 */
export function parseStructured(text: string): JsonContainer | undefined {
  if (!/^\s*[[{]\s*[^\s\]}]/.test(text) || decodeJson(text) === undefined) return undefined;
  const top: JsonValue[] = [];
  const open: JsonContainer[] = [top];
  let name: string | undefined;
  for (const token of text.match(TOKENS)!) {
    if (token === ']' || token === '}') {
      open.pop();
      continue;
    }
    const parent = open.at(-1)!;
    const value = valueOf(token);
    if (value === undefined) return undefined;
    if (Array.isArray(parent)) parent.push(value);
    else if (name === undefined) {
      if (typeof value !== 'string' || parent.has(value)) return undefined;
      name = value;
      continue;
    } else parent.set(name, value);
    name = undefined;
    if (isContainer(value) && open.push(value) > DEPTH_MAX + 1) return undefined;
  }
  return isContainer(top[0]) ? top[0] : undefined;
}

function isContainer(value: JsonValue | undefined): value is JsonContainer {
  return Array.isArray(value) || value instanceof Map;
}

function valueOf(token: string): JsonValue | undefined {
  if (token.startsWith('"')) {
    if (!token.includes('\\')) return token.slice(1, -1);
    const text = String(JSON.parse(token));
    return isUnicode(text) ? text : undefined;
  }
  if (token === '[') return [];
  if (token === '{') return new Map();
  if (token === 'true' || token === 'false') return token === 'true';
  if (token === 'null') return null;
  return Number.isFinite(Number(token)) ? { number: token } : undefined;
}
