// Truncates a record that exceeds the event size limit. Shippers drop rejected records, so a
// rejection would let an attacker who controls one value keep the record out of the log.
import { concatAll, encodeHex, encodeUtf8 } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { UNPARSED_MEMBER } from '../protocol/label-rules/derive.ts';
import { INVALID, skipSpace } from '../protocol/label-rules/scanner.ts';
import { EVENT_BYTES_MAX } from '../protocol/limits.ts';
import { COMMA, OPEN_ARRAY, OPEN_OBJECT, scanName, scanValue } from './json-extent.ts';

const VALUE_BYTES_MAX = 16 * 1024;
const MEMBERS_MAX = 1_000;
/** Each level scans the record again. */
const LEVELS_MAX = 4;
const [OPEN, SEPARATOR, CLOSE] = [Uint8Array.of(OPEN_OBJECT), Uint8Array.of(COMMA), encodeUtf8('}')];

/** Returns a JSON object with the size and digest of the record, and a part of its content. */
export function truncateRecord(record: Uint8Array, hash: Hash): Uint8Array {
  const original = { bytes: record.length, sha256: encodeHex(hash.digest(record)) };
  const endWith = (extra = {}) =>
    encodeUtf8(JSON.stringify({ ...extra, 'qed:truncated': original }).slice(1));
  for (const levels of [LEVELS_MAX, 1]) {
    // A query must not take an event that has lost fields for one that does not match.
    let marker = {};
    const members = truncateMembers(record, levels, () => (marker = UNPARSED_MEMBER));
    const event = members && concatAll([OPEN, ...members, endWith(marker)]);
    if (event && event.length <= EVENT_BYTES_MAX) return event;
  }
  return concatAll([encodeUtf8('{"prefix":'), prefixOf(record), SEPARATOR, endWith(UNPARSED_MEMBER)]);
}

/** Short members stay as they are, so that label rules still apply to them. */
function truncateMembers(
  record: Uint8Array,
  levels: number,
  onLostFields: () => void,
): Uint8Array[] | undefined {
  let at = skipSpace(record, 0);
  if (record[at] !== OPEN_OBJECT) return undefined;
  const parts: Uint8Array[] = [];
  for (let count = 0; count < MEMBERS_MAX; count++) {
    const nameAt = skipSpace(record, at + 1);
    const valueAt = scanName(record, nameAt);
    const end = scanValue(record, valueAt);
    if (end === INVALID) break;
    const value = record.subarray(valueAt, end);
    parts.push(record.subarray(nameAt, valueAt), truncateValue(value, levels - 1, onLostFields), SEPARATOR);
    at = skipSpace(record, end);
    if (record[at] !== COMMA) return skipSpace(record, at + 1) === record.length ? parts : undefined;
  }
  return undefined;
}

function truncateValue(value: Uint8Array, levels: number, onLostFields: () => void): Uint8Array {
  if (value.length <= VALUE_BYTES_MAX) return value;
  const members = levels > 0 ? truncateMembers(value, levels, onLostFields) : undefined;
  if (members) return concatAll([OPEN, ...members.slice(0, -1), CLOSE]);
  if (value[0] === OPEN_OBJECT || value[0] === OPEN_ARRAY) onLostFields();
  return prefixOf(value);
}

/** The first bytes as a JSON string. Invalid UTF-8 is replaced. */
function prefixOf(bytes: Uint8Array): Uint8Array {
  return encodeUtf8(JSON.stringify(new TextDecoder().decode(bytes.subarray(0, VALUE_BYTES_MAX))));
}
