// Splits a stream of bytes into lines without their newlines. Empty lines are left out.
import { QedError } from '../../../src/base/errors.ts';
import { EVENT_BYTES_MAX } from '../../../src/protocol/limits.ts';
import { type InputEvent } from './stream-input.ts';

const NEWLINE = 0x0a;

/** Rejects a line that is too long, because a line that was sent cannot change before a resume. */
export async function* readLines(stream: AsyncIterable<Uint8Array>): AsyncGenerator<InputEvent, undefined> {
  let pieces: Uint8Array[] = [];
  let [bytes, number] = [0, 1];

  function add(piece: Uint8Array): void {
    pieces.push(piece);
    bytes += piece.length;
    if (bytes > EVENT_BYTES_MAX)
      throw new QedError('body-too-large', `line ${number} is longer than ${EVENT_BYTES_MAX} bytes`);
  }

  for await (const part of stream) {
    let from = 0;
    for (let end = part.indexOf(NEWLINE); end >= 0; end = part.indexOf(NEWLINE, from)) {
      add(part.subarray(from, end));
      if (bytes > 0) yield { payload: pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces) };
      [pieces, bytes, number] = [[], 0, number + 1];
      from = end + 1;
    }
    if (from < part.length) add(part.subarray(from));
  }
  if (bytes > 0) yield { payload: Buffer.concat(pieces) };
  return undefined;
}
