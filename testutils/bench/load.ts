// A closed-loop load generator on plain sockets. A client library would take as much CPU time as
// the server under test.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';

export interface Connection {
  /** Sends one request at a time. Resolves with the raw response, and rejects if it is an error. */
  readonly send: (request: Buffer) => Promise<Buffer>;
  readonly close: () => void;
}

export interface Target {
  readonly open: () => Promise<Connection>;
}

/** `isComplete` throws on an error response. */
export async function openSocket(port: number, isComplete: (bytes: Buffer) => boolean): Promise<Connection> {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true });
  await once(socket, 'connect');
  let received: Buffer | undefined;
  let pending: { resolve: (response: Buffer) => void; reject: (error: unknown) => void } | undefined;
  socket.on('error', (error) => pending?.reject(error));
  socket.on('close', () => pending?.reject(new Error('the server closed the connection')));
  socket.on('data', (chunk: Buffer) => {
    received = received ? Buffer.concat([received, chunk]) : chunk;
    try {
      if (isComplete(received)) pending?.resolve(received);
    } catch (error) {
      pending?.reject(error);
    }
  });
  return {
    send: (request) =>
      new Promise((resolve, reject) => {
        received = undefined;
        pending = { resolve, reject };
        socket.write(request, (error) => error && reject(error));
      }),
    close: () => void socket.destroy(),
  };
}

export const httpTarget = (port: number): Target => ({ open: () => openSocket(port, isHttpComplete) });

function isHttpComplete(bytes: Buffer): boolean {
  const headEnd = bytes.indexOf('\r\n\r\n');
  if (headEnd < 0) return false;
  const head = bytes.toString('latin1', 0, headEnd);
  if (!head.startsWith('HTTP/1.1 2')) throw new Error(bytes.toString('utf8', 0, 1_000));
  const length = /^content-length: *(\d+)/im.exec(head)?.[1];
  if (length !== undefined) return bytes.length >= headEnd + 4 + Number(length);
  // Chunked: an empty chunk, optional trailers and an empty line end the response.
  for (let at = headEnd + 4; ;) {
    const lineEnd = bytes.indexOf('\r\n', at);
    if (lineEnd < 0) return false;
    const size = parseInt(bytes.toString('latin1', at, lineEnd), 16);
    if (size === 0) return bytes.includes('\r\n\r\n', lineEnd);
    at = lineEnd + size + 4;
  }
}

/** The body has one character per byte. Each header line ends with CRLF. */
export function httpPost(path: string, body: string, headers = '', type = 'application/json'): Buffer {
  const head = `Host: 127.0.0.1\r\n${headers}Content-Type: ${type}\r\nContent-Length: ${body.length}`;
  return Buffer.from(`POST ${path} HTTP/1.1\r\n${head}\r\n\r\n${body}`, 'latin1');
}

/** Repeats each operation until the time is up, and returns the operations per second. */
export async function repeatFor(
  seconds: number,
  operations: readonly (() => Promise<unknown>)[],
): Promise<number> {
  const begin = performance.now();
  let count = 0;
  await Promise.all(
    operations.map(async (operation) => {
      for (; performance.now() - begin < seconds * 1_000; count++) await operation();
    }),
  );
  return (count * 1_000) / (performance.now() - begin);
}

export async function withConnections<Result>(
  target: Target,
  count: number,
  work: (connections: readonly Connection[]) => Promise<Result>,
): Promise<Result> {
  const connections = await Promise.all(Array.from({ length: count }, target.open));
  try {
    return await work(connections);
  } finally {
    for (const { close } of connections) close();
  }
}

/** Sends requests until the time is up, and returns the requests per second. */
export function sendFor(target: Target, count: number, seconds: number, next: () => Buffer): Promise<number> {
  return withConnections(target, count, (connections) =>
    repeatFor(
      seconds,
      connections.map((connection) => () => connection.send(next())),
    ),
  );
}

/** Gives each item to the next free worker, and returns the seconds that it took. */
export async function drain<Item>(
  items: IterableIterator<Item>,
  workers: readonly ((item: Item) => Promise<unknown>)[],
): Promise<number> {
  const begin = performance.now();
  await Promise.all(
    workers.map(async (work) => {
      for (const item of items) await work(item);
    }),
  );
  return (performance.now() - begin) / 1_000;
}

/** Sends all requests, and returns the seconds that it took. */
export function sendAll(target: Target, count: number, requests: IterableIterator<Buffer>): Promise<number> {
  return withConnections(target, count, (connections) =>
    drain(
      requests,
      connections.map(({ send }) => send),
    ),
  );
}

/** Repeats each operation of `load` for as long as `work` runs. */
export async function beside<Result>(load: readonly (() => Promise<unknown>)[], work: () => Promise<Result>) {
  const done = new AbortController();
  const loops = load.map(async (operation) => {
    while (!done.signal.aborted) await operation();
  });
  return (await Promise.all([work().finally(() => done.abort()), ...loops]))[0];
}

/** Gives `work` the URL of a proxy, and counts the bytes that the server sends through it. */
export async function withByteCount<Result>(serverUrl: string, work: (url: string) => Promise<Result>) {
  let bytes = 0;
  const proxy = createServer((client) => {
    const server = connect(Number(new URL(serverUrl).port), '127.0.0.1');
    server.on('data', ({ length }: Buffer) => (bytes += length));
    client.on('error', () => server.destroy()).pipe(server);
    server.on('error', () => client.destroy()).pipe(client);
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  try {
    const result = await work(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
    return { result, bytes };
  } finally {
    proxy.close();
  }
}
