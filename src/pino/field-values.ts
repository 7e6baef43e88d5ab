// pino writes the fields of a child logger and those of the call side by side, so a line can repeat
// a field. JSON.parse would keep only the last value.
import { decodeJson } from '../crypto/encoding.ts';
import { COMMA, OPEN_OBJECT, scanName, scanValue } from '../ingest/json-extent.ts';
import { INVALID, skipSpace } from '../protocol/label-rules/scanner.ts';

/** All values of a top-level field, in order. Undefined if the line is not JSON. */
export function valuesOf(line: string, field: string): unknown[] | undefined {
  const bytes = Buffer.from(line);
  let at = skipSpace(bytes, 0);
  const lineEnd = scanValue(bytes, at);
  if (lineEnd === INVALID || skipSpace(bytes, lineEnd) < bytes.length) return undefined;
  const values: unknown[] = [];
  while (bytes[at] === OPEN_OBJECT || bytes[at] === COMMA) {
    const nameAt = skipSpace(bytes, at + 1);
    const valueAt = scanName(bytes, nameAt);
    if (valueAt === INVALID) break;
    const end = scanValue(bytes, valueAt);
    if (decodeJson(bytes.subarray(nameAt, scanValue(bytes, nameAt))) === field)
      values.push(decodeJson(bytes.subarray(valueAt, end)));
    at = skipSpace(bytes, end);
  }
  return values;
}
