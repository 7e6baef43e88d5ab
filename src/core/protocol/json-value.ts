// Prepares an application's object for canonical JSON, by the rules of JSON.stringify. Values that
// it would silently lose (NaN, Map, Set, Error) are left for `canonicalJson` to reject.
import { CANONICAL_DEPTH_MAX } from '../crypto/canonical.ts';
import { QedError } from '../base/errors.ts';

export function toJsonValue(input: unknown, key = '', depth = 0): unknown {
  const value = hasToJson(input) ? input.toJSON(key) : input;
  if (typeof value === 'function' || typeof value === 'symbol') return undefined;
  if (typeof value !== 'object' || value === null) return value;
  // Even an empty object or array at this depth would keep label rules from reading the event.
  if (depth >= CANONICAL_DEPTH_MAX)
    throw new QedError(
      'bad-request',
      `the event is circular or nested deeper than ${CANONICAL_DEPTH_MAX} levels`,
    );
  if (Array.isArray(value))
    return Array.from(value, (item, i) => toJsonValue(item, String(i), depth + 1) ?? null);
  if (Object.prototype.toString.call(value) !== '[object Object]') return value;
  const fields = Object.entries(value).map(
    ([name, field]) => [name, toJsonValue(field, name, depth + 1)] as const,
  );
  return Object.fromEntries(fields.filter(([, field]) => field !== undefined));
}

function hasToJson(value: unknown): value is { readonly toJSON: (key: string) => unknown } {
  return (
    typeof value === 'object' && value !== null && 'toJSON' in value && typeof value.toJSON === 'function'
  );
}
