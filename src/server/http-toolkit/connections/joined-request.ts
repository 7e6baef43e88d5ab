// Node makes a buffer of each HTTP chunk and each TCP segment of a body. A buffer costs hundreds of
// bytes, but memory limits and backpressure count only its content. So small ones are joined here,
// before anything queues them, also if nothing reads the body.
import { IncomingMessage } from 'node:http';

const BLOCK_BYTES = 4 * 1024;
/** Most bodies have no more, and are never copied. */
const UNJOINED_CHUNKS = 4;
/** A chunk also costs time. Beyond `FREE_CHUNKS`, a body needs this many bytes for each. */
const CHUNK_BYTES_MIN = 8;
const FREE_CHUNKS = 1024;

export class JoinedRequest extends IncomingMessage {
  #chunks = 0;
  #bytes = 0;
  #block: Buffer | undefined;
  #filled = 0;

  override push(chunk: Buffer | null): boolean {
    if (chunk === null) {
      this.#flush();
      return super.push(null);
    }
    this.#chunks++;
    this.#bytes += chunk.length;
    if (this.#chunks <= UNJOINED_CHUNKS) return super.push(chunk);
    if (this.#chunks > FREE_CHUNKS + this.#bytes / CHUNK_BYTES_MIN) {
      // The parser continues with what it has read, which must not complete the request.
      this.destroy();
      return false;
    }
    const wantsMore = this.#filled + chunk.length < BLOCK_BYTES || this.#flush();
    if (chunk.length >= BLOCK_BYTES) return super.push(chunk);
    this.#block ??= Buffer.allocUnsafeSlow(BLOCK_BYTES);
    this.#filled += chunk.copy(this.#block, this.#filled);
    // A reader that got nothing does not ask again, so the socket must stay resumed.
    return wantsMore;
  }

  #flush(): boolean {
    if (!this.#block || this.#filled === 0) return true;
    // A slice, also of Node's shared pool, would retain more than its length.
    const joined = Buffer.allocUnsafeSlow(this.#filled);
    this.#block.copy(joined);
    this.#filled = 0;
    return super.push(joined);
  }
}
