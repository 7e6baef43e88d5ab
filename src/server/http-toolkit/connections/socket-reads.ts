// Observes and suspends the reads of an HTTP server's socket. Node's public API can do neither: its
// parser reads without `data` events, and undoes `pause` after each request. So this file uses two
// of Node's internals. A listener asks `missingInternals` at startup, and does without this file if
// any is missing. connections.test.ts fails if their behaviour changes.
import { createServer } from 'node:http';
import { Socket } from 'node:net';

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

/** The names of the internals that this version of Node lacks. Uses no network. */
export function missingInternals(): readonly string[] {
  // A socket has its native stream from `connect` on, and this lookup never lets it go further.
  const socket = new Socket().connect({ host: 'probe.invalid', port: 1, lookup: () => undefined });
  try {
    createServer().emit('connection', socket);
    const { parser, _handle: handle } = socket as Partial<HttpSocket>;
    const hasParser = typeof parser?.[parser.constructor.kOnExecute] === 'function';
    const hasHandle =
      typeof handle?.reading === 'boolean' &&
      typeof handle.readStart === 'function' &&
      typeof handle.readStop === 'function';
    return [...(hasParser ? [] : ['socket.parser']), ...(hasHandle ? [] : ['socket._handle'])];
  } finally {
    socket.destroy();
  }
}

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
