// A TCP proxy that delays the bytes in both directions. etcd cannot delay its own messages, and the
// kernel does so only for root, so the members of a local cluster connect to each other through it.
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { createDelayQueue } from '../../../src/server/consensus/peers/fault-injection.ts';
import { type Address } from '../../../src/core/base/address.ts';

/** Per direction of a connection. Beyond it the sender blocks, as it does on a full TCP window. */
const IN_FLIGHT_BYTES_MAX = 4 * 1024 * 1024;
const SOCKET_OPTIONS = { allowHalfOpen: true, noDelay: true };

/**
 * Forwards the connections to `address` to `target`. Bytes keep their order when the one-way delay
 * changes. Returns a function that closes the listener and all connections.
 */
export async function openDelayProxy(
  address: Address,
  target: Address,
  delayMs: () => number,
): Promise<() => void> {
  const sockets = new Set<Socket>();
  const server = createServer(SOCKET_OPTIONS, (incoming) => {
    const outgoing = connect({ ...target, ...SOCKET_OPTIONS });
    for (const socket of [incoming, outgoing]) sockets.add(socket.on('close', () => sockets.delete(socket)));
    forward(incoming, outgoing, delayMs);
    forward(outgoing, incoming, delayMs);
  });
  await once(server.listen(address), 'listening');
  return () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
}

function forward(from: Socket, to: Socket, delayMs: () => number): void {
  const queue = createDelayQueue(() => performance.now());
  const later = (work: () => void): void => queue.pass({ delayMs: delayMs() }, work);
  let inFlight = 0;
  from.on('data', (chunk: Buffer) => {
    inFlight += chunk.length;
    if (inFlight > IN_FLIGHT_BYTES_MAX) from.pause();
    later(() =>
      to.write(chunk, () => {
        inFlight -= chunk.length;
        if (inFlight <= IN_FLIGHT_BYTES_MAX) from.resume();
      }),
    );
  });
  from.on('end', () => later(() => to.end()));
  from.on('error', () => later(() => to.destroy()));
  to.on('close', queue.close);
}
