// Linearizable reads without a log write. The leader returns its commit index after a quorum of
// heartbeat responses confirms that it was still leader when the request arrived.
//
// Requests are numbered in arrival order. A heartbeat carries the latest number and the response
// echoes it, confirming all requests up to it. Numbering restarts at 1 in each term, which is safe
// because responses from earlier terms are dropped.
import { committedIndex, type Voters } from './quorum.ts';
import { noBytes, type Message } from './message.ts';

export interface ReadState {
  /** The read can be served once this index is applied. */
  readonly index: number;
  /** Identifies the request to the caller. */
  readonly context: Uint8Array;
}

export interface PendingRead {
  readonly request: Message;
  readonly index: number;
}

export class ReadIndex {
  #open: PendingRead[] = [];
  /** Number of completed requests. The first pending one has the next number. */
  #completed = 0;
  readonly #acked = new Map<number, number>();

  addRequest(request: Message, commitIndex: number): void {
    this.#open.push({ request, index: commitIndex });
  }

  /** The context for the next heartbeat. Empty if no read is pending. */
  context(): Uint8Array {
    if (this.#open.length === 0) return noBytes;
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setBigUint64(0, BigInt(this.#completed + this.#open.length));
    return bytes;
  }

  acked(from: number, context: Uint8Array): void {
    if (context.length !== 8) return;
    const number = Number(new DataView(context.buffer, context.byteOffset).getBigUint64(0));
    this.#acked.set(from, Math.max(number, this.#acked.get(from) ?? 0));
  }

  /** Removes and returns the requests that a quorum has confirmed, in order. */
  confirmed(voters: Voters): readonly PendingRead[] {
    const reached = committedIndex(voters, (id) => this.#acked.get(id));
    const confirmed = this.#open.splice(0, Math.max(0, reached - this.#completed));
    this.#completed += confirmed.length;
    return confirmed;
  }
}
