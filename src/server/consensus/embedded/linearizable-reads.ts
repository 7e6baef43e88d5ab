// Linearizable reads using ReadIndex. A read that times out is retried, because a message may be
// lost or the leader may have failed. runtime/read/read-barrier.ts batches requests.
import { QedError } from '../../../core/base/errors.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { type ReadState } from '../raft/read-index.ts';

interface Read {
  readonly resolve: (index: number) => void;
  readonly reject: (error: QedError) => void;
  readonly context: Uint8Array;
  sentAt: number;
}

export interface ReadRequestsOptions {
  /** Issues a ReadIndex request. The response carries the same context. */
  readonly request: (context: Uint8Array) => void;
  readonly random: (length: number) => Uint8Array;
  readonly ticks: () => number;
  readonly retryTicks: number;
  readonly hasLeader: () => boolean;
}

const READS_MAX = 65_536;
/** Contexts are random so that a response from before a restart matches no request. */
const CONTEXT_BYTES = 16;

export class ReadRequests {
  readonly #options: ReadRequestsOptions;
  /** By context, in hex. */
  readonly #reads = new Map<string, Read>();

  constructor(options: ReadRequestsOptions) {
    this.#options = options;
  }

  async read(signal: AbortSignal | undefined): Promise<number> {
    if (this.#reads.size >= READS_MAX) throw new QedError('busy', 'too many pending linearizable reads');
    if (signal?.aborted) throw this.#timeoutError(signal);
    const { random, ticks, request } = this.#options;
    const context = random(CONTEXT_BYTES);
    const key = encodeHex(context);
    const abort = () => this.#reads.get(key)?.reject(this.#timeoutError(signal));
    signal?.addEventListener('abort', abort);
    try {
      return await new Promise((resolve, reject) => {
        this.#reads.set(key, { context, sentAt: ticks(), resolve, reject });
        // Deferred, because the caller may be inside a callback of the driver.
        queueMicrotask(() => request(context));
      });
    } finally {
      this.#reads.delete(key);
      signal?.removeEventListener('abort', abort);
    }
  }

  complete(states: readonly ReadState[]): void {
    for (const { index, context } of states) this.#reads.get(encodeHex(context))?.resolve(index);
  }

  tick(): void {
    const { request, ticks, retryTicks } = this.#options;
    for (const read of this.#reads.values()) {
      if (ticks() - read.sentAt < retryTicks) continue;
      read.sentAt = ticks();
      request(read.context);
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
