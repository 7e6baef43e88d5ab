// Limits the memory for bodies across all connections of a listener. Memory is reserved before a
// body is buffered and released when the response ends.
import { type IncomingMessage, type ServerResponse } from 'node:http';
import { finished, Transform, type Readable } from 'node:stream';
import { QedError } from '../base/errors.ts';

export interface BodyMemoryLimit {
  /** Reserves memory for a body of known length. Throws `busy` at the limit. */
  readonly reserve: (bytes: number, response: ServerResponse) => void;
  /** Reserves memory as chunks of a body arrive. The stream fails with `busy` at the limit. */
  readonly reserveStreaming: (body: Readable, response: ServerResponse) => Readable;
}

export function createBodyMemoryLimit(bytesMax: number): BodyMemoryLimit {
  let reserved = 0;

  function reserve(bytes: number): void {
    if (reserved + bytes > bytesMax)
      throw new QedError(
        'busy',
        `cannot buffer the body: memory limit reached (${reserved} bytes in flight)`,
      );
    reserved += bytes;
  }

  return {
    reserve: (bytes: number, response: ServerResponse) => {
      reserve(bytes);
      finished(response, () => (reserved -= bytes));
    },
    reserveStreaming: (body: Readable, response: ServerResponse): Readable => {
      let bytes = 0;
      let isReleased = false;
      finished(response, () => {
        reserved -= bytes;
        isReleased = true;
      });
      const counted = new Transform({
        transform(chunk: Buffer, _encoding, done) {
          // The body of a rejected request may still be arriving.
          if (isReleased) {
            done();
            return;
          }
          try {
            reserve(chunk.length);
            bytes += chunk.length;
            done(null, chunk);
          } catch (error) {
            done(error instanceof Error ? error : new Error(String(error)));
          }
        },
      });
      // A rejected request has no reader, and an unhandled error would end the process.
      counted.on('error', () => undefined);
      body.once('error', (error) => counted.destroy(error));
      return body.pipe(counted);
    },
  };
}

/** The declared body length: 0 without a body, undefined for a chunked one. */
export function bodyBytesOf({ headers }: Pick<IncomingMessage, 'headers'>): number | undefined {
  const declared = headers['content-length'];
  if (declared !== undefined) return Number(declared);
  return headers['transfer-encoding'] === undefined ? 0 : undefined;
}
