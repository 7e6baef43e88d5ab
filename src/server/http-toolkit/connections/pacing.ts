// Applies a pacer (pacer.ts) to the sockets of an HTTP listener.
import { type Server } from 'node:http';
import { type Socket } from 'node:net';
import { Server as TlsServer } from 'node:tls';
import { nodeClock } from '../../../core/base/clock.ts';
import { logThrottled, type Logger } from '../../../core/base/logger.ts';
import { type Owner } from './fair-pool.ts';
import { Pacer } from './pacer.ts';
import { missingInternals, observeReads, readsOf, type SocketReads } from './socket-reads.ts';

export interface Pacing {
  /** Charges a connection's input to an owner from now on. Without one, nothing changes. */
  readonly assign: (socket: Socket, owner: Owner) => void;
  /** Starts a pipelined request once the owner of its connection has time left. */
  readonly start: (socket: Socket, start: () => void) => void;
}

const NO_PACING: Pacing = { assign: () => undefined, start: (_socket, start) => start() };

/** Paces nothing if this version of Node cannot suspend reads, and then warns `logger`. */
export function paceConnections(servers: Server | readonly Server[], logger?: Logger): Pacing {
  const missing = missingInternals();
  if (missing.length > 0) {
    const warning = `connections are not paced, so one client can slow down the others: Node ${process.version} has changed ${missing.join(' and ')}; upgrade qed, or use an earlier version of Node`;
    if (logger) logThrottled(logger, 'warn', warning);
    return NO_PACING;
  }
  const pacer = new Pacer(nodeClock);
  const connections = new WeakMap<Socket, SocketReads>();
  for (const server of [servers].flat())
    server.on(server instanceof TlsServer ? 'secureConnection' : 'connection', pace);
  function pace(socket: Socket): void {
    const connection = readsOf(socket);
    observeReads(socket, (bytes) => pacer.recordRead(connection, bytes));
    connections.set(socket, connection);
    pacer.add(connection);
    for (const event of ['end', 'error']) socket.once(event, () => pacer.recordEnd(connection));
    socket.once('close', () => pacer.delete(connection));
  }
  return {
    assign(socket, owner) {
      // An injected request has no connection.
      const connection = connections.get(socket);
      if (connection && owner !== undefined) pacer.assign(connection, owner);
    },
    start: (socket, start) => pacer.start(connections.get(socket)!, start),
  };
}
