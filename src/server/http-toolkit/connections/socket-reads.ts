// Observes and suspends the reads of an HTTP server's socket. Node's public API can do neither: its
// parser reads without `data` events, and undoes `pause` after each request. So this file uses two
// of Node's internals, and connections.test.ts fails if they change.
import { type Socket } from 'node:net';

export interface SocketReads {
  /** Leaves further input in the kernel, even if the event loop has already polled the socket. */
  readonly suspend: () => void;
  /** Undoes `suspend`. A socket that Node has paused for backpressure stays paused. */
  readonly resume: () => void;
}

interface HttpSocket extends Socket {
  readonly parser: {
    readonly constructor: { readonly kOnExecute: number };
    [callback: number]: (parsed: number | Error) => void;
  };
  /** The native stream, until the socket is destroyed. `reading` is true if Node wants input. */
  readonly _handle: { readonly reading: boolean; readStart(): void; readStop(): void } | null;
}

const READ_BYTES_MAX = 64 * 1024;

/** Calls `onRead` after each read is parsed. The server must have attached its parser. */
export function observeReads(socket: Socket, onRead: (bytes: number) => void): void {
  const { parser } = socket as HttpSocket;
  const { kOnExecute } = parser.constructor;
  const afterParsing = parser[kOnExecute]!;
  parser[kOnExecute] = (parsed) => {
    afterParsing(parsed);
    onRead(typeof parsed === 'number' ? parsed : READ_BYTES_MAX);
  };
}

export function readsOf(socket: Socket): SocketReads {
  let isSuspended = false;
  function apply(): void {
    const { _handle: handle } = socket as HttpSocket;
    if (isSuspended) handle?.readStop();
    else if (handle?.reading && socket.readable) handle.readStart();
  }
  function setSuspended(value: boolean): void {
    if (isSuspended === value) return;
    isSuspended = value;
    apply();
  }
  // Node restarts reading when backpressure ends.
  socket.on('resume', () => isSuspended && apply());
  return { suspend: () => setSuspended(true), resume: () => setSuspended(false) };
}
