// Bounds the TLS handshakes that advance in one iteration of the event loop. A client could open
// thousands of connections, and then begin all their handshakes at once. Node does not report the
// reads of a handshake, so the pacer (pacer.ts) cannot charge them, and they take turns by time.
import { type Socket } from 'node:net';
import { readsOf, type SocketReads } from './socket-reads.ts';

export const HANDSHAKES_MAX = 128;
const TURN_MS = 10;

export class Handshakes {
  /** The sockets that may be read, oldest first. */
  readonly #reading = new Map<Socket, SocketReads>();
  /** The suspended sockets, longest wait first. */
  readonly #waiting = new Map<Socket, SocketReads>();
  #timer: NodeJS.Timeout | undefined;

  /** Call with each accepted socket. Its first turn begins at once. */
  add(socket: Socket): void {
    this.#beginTurn(socket, readsOf(socket));
  }

  /** Call when the handshake has ended, or the socket has closed. */
  delete(socket: Socket): void {
    this.#waiting.get(socket)?.resume();
    this.#waiting.delete(socket);
    this.#reading.delete(socket);
  }

  #beginTurn(socket: Socket, reads: SocketReads): void {
    this.#waiting.delete(socket);
    this.#reading.set(socket, reads);
    reads.resume();
    for (const [oldest, itsReads] of this.#reading) {
      if (this.#reading.size <= HANDSHAKES_MAX) break;
      this.#reading.delete(oldest);
      this.#waiting.set(oldest, itsReads);
      itsReads.suspend();
    }
    if (this.#waiting.size > 0 && !this.#timer)
      this.#timer = setTimeout(() => this.#rotate(), TURN_MS).unref();
  }

  /** Replaces half of the sockets, so that one accepted just now is polled before its turn ends. */
  #rotate(): void {
    this.#timer = undefined;
    let count = Math.min(HANDSHAKES_MAX / 2, this.#waiting.size);
    for (const [socket, reads] of this.#waiting) {
      if (count-- === 0) break;
      this.#beginTurn(socket, reads);
    }
  }
}
