// Linearizable reads using ReadIndex. A read that times out is retried, because a message may be
// lost or the leader may have failed. runtime/read/read-barrier.ts batches requests.
import { QedError } from '../../../core/base/errors.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { READ_ID_BYTES } from '../raft/messages.ts';

interface Read {
  readonly resolve: (index: number) => void;
  readonly reject: (error: QedError) => void;
  readonly readId: Uint8Array;
  sentAt: number;
}

export interface ReadRequestsOptions {
  /** Issues a ReadIndex request. The response carries the same id. */
  readonly request: (readId: Uint8Array) => void;
  readonly random: (length: number) => Uint8Array;
  readonly ticks: () => number;
  readonly retryTicks: number;
  readonly hasLeader: () => boolean;
}

const READS_MAX = 65_536;

export class ReadRequests {
  readonly #options: ReadRequestsOptions;
  /** By id, in hex. */
  readonly #reads = new Map<string, Read>();

  constructor(options: ReadRequestsOptions) {
    this.#options = options;
  }

  async read(signal: AbortSignal | undefined): Promise<number> {
    if (this.#reads.size >= READS_MAX) throw new QedError('busy', 'too many pending linearizable reads');
    if (signal?.aborted) throw this.#timeoutError(signal);
    const { random, ticks, request } = this.#options;
    // The id is random, so that a response from before a restart matches no request.
    const readId = random(READ_ID_BYTES);
    const key = encodeHex(readId);
    const abort = () => this.#reads.get(key)?.reject(this.#timeoutError(signal));
    signal?.addEventListener('abort', abort);
    try {
      return await new Promise((resolve, reject) => {
        this.#reads.set(key, { readId, sentAt: ticks(), resolve, reject });
        // Deferred, because the caller may be inside a callback of the driver.
        queueMicrotask(() => request(readId));
      });
    } finally {
      this.#reads.delete(key);
      signal?.removeEventListener('abort', abort);
    }
  }

  complete(readId: Uint8Array, index: number): void {
    this.#reads.get(encodeHex(readId))?.resolve(index);
  }

  tick(): void {
    const { request, ticks, retryTicks } = this.#options;
    for (const read of this.#reads.values()) {
      if (ticks() - read.sentAt < retryTicks) continue;
      read.sentAt = ticks();
      request(read.readId);
    }
  }

  end(error: QedError): void {
    for (const { reject } of this.#reads.values()) reject(error);
  }

  #timeoutError(signal: AbortSignal | undefined): QedError {
    const code = this.#options.hasLeader() ? 'busy' : 'no-leader';
    return new QedError(code, 'the leader did not confirm the read in time', { cause: signal?.reason });
  }
}
