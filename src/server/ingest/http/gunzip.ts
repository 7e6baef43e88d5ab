import { type Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';

/**
 * Decompresses all members of a gzip stream. Does not destroy `input`, so that a server can still
 * respond after an error.
 */
export function gunzip(input: Readable): AsyncGenerator<Uint8Array, void> {
  const plain = createGunzip();
  let inputBytes = 0;
  input.once('error', (error) => plain.destroy(error));
  const count = (part: Uint8Array): void => void (inputBytes += part.length);
  input.on('data', count);
  // A remaining listener would keep the input flowing.
  plain.once('close', () => input.off('data', count));
  // An error before the first read must not be unhandled. The iterator throws it.
  input.pipe(plain).on('error', () => undefined);
  async function* parts(): AsyncGenerator<Uint8Array, void> {
    yield* plain as AsyncIterable<Uint8Array>;
    // zlib ends without an error at a zero byte after a member, even if more members follow.
    if (plain.bytesWritten < inputBytes)
      throw new Error(`unexpected data after ${plain.bytesWritten} bytes of gzip`);
  }
  return parts();
}
