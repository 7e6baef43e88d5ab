// Applies the record splitter to a stream, buffering one line or top-level JSON value at a time.
import { QedError } from '../../core/base/errors.ts';
import {
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  OPEN_ARRAY,
  OPEN_OBJECT,
  QUOTE,
} from '../../server/ingest/json-extent.ts';
import { splitRecords, type RecordFormat } from '../../server/ingest/split.ts';

const BUFFER_BYTES_MAX = 256 * 1024 * 1024;
const LF = 0x0a;
const BACKSLASH = 0x5c;

/** Receives consecutive parts, and returns the offset after the last boundary in each, or 0. */
type FindBoundary = (part: Uint8Array) => number;

const lineBoundary: FindBoundary = (part) => part.lastIndexOf(LF) + 1;

export async function* splitStream(
  parts: AsyncIterable<Uint8Array>,
  format: Exclude<RecordFormat, 'auto'>,
): AsyncGenerator<Uint8Array, void> {
  const findBoundary = format === 'json' ? createJsonBoundary() : lineBoundary;
  let buffered: Uint8Array[] = [];
  let bytes = 0;
  let count = 0;
  for await (const part of parts) {
    const end = findBoundary(part);
    if (end > 0) {
      const records = splitRecords(
        Buffer.concat([...buffered, part.subarray(0, end)]),
        format,
        Infinity,
        count,
      );
      buffered = [];
      bytes = 0;
      count = count + records.length;
      yield* records;
    }
    buffered.push(part.subarray(end));
    bytes += part.length - end;
    if (bytes > BUFFER_BYTES_MAX)
      throw new QedError(
        'body-too-large',
        `record ${count + 1}: the line or JSON document does not end within ${BUFFER_BYTES_MAX} bytes`,
      );
  }
  yield* splitRecords(Buffer.concat(buffered), format, Infinity, count);
}

/** Only tracks nesting. The splitter validates the syntax. */
function createJsonBoundary(): FindBoundary {
  let depth = 0;
  let isString = false;
  let isEscaped = false;
  return (part) => {
    let end = 0;
    for (let at = 0; at < part.length; at++) {
      const byte = part[at];
      if (isEscaped) isEscaped = false;
      else if (byte === QUOTE) isString = !isString;
      else if (isString) {
        // Invalid: report it without buffering the rest of the input.
        if (byte === LF) return at + 1;
        isEscaped = byte === BACKSLASH;
      } else if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) depth++;
      else if ((byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) && --depth <= 0) end = at + 1;
    }
    return end;
  };
}
