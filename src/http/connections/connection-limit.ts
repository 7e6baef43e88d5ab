// Limits the connections of a listener by eviction (fair-pool.ts). Node's `maxConnections` would
// instead drop each new connection, whoever holds the others.
//
// A connection counts from when it is accepted, so a TLS handshake counts as unauthenticated.
import { type Server, type Socket } from 'node:net';
import { FairPool, RANK, type Owner, type Rank } from './fair-pool.ts';

export interface Connections {
  /** Charges a connection to an owner, and marks it as just used. Ignores a closed one. */
  readonly charge: (socket: Socket, owner: Owner, rank: Rank) => void;
  readonly canPin: (owner: Owner) => boolean;
}

/**
 * All unauthenticated connections have this rank. If idle ones went first, unfinished requests
 * could make every new connection the next to be evicted.
 */
const UNAUTHENTICATED = RANK.idle;

export function limitConnections(server: Server, max: number, onEvict?: () => void): Connections {
  const pool = new FairPool<Socket>(max);
  // With TLS, requests come from another socket object than the one that the server accepted. The
  // two are matched by their addresses.
  const accepted = new Map<string, Socket>();
  const rawSockets = new WeakMap<Socket, Socket>();

  server.on('connection', (socket: Socket) => {
    const key = connectionKey(socket);
    accepted.set(key, socket);
    socket.once('close', () => {
      pool.delete(socket);
      if (accepted.get(key) === socket) accepted.delete(key);
    });
    const evicted = pool.add(socket, undefined, UNAUTHENTICATED);
    if (!evicted) return;
    evicted.destroy();
    onEvict?.();
  });
  server.prependListener('secureConnection', (socket: Socket) => {
    const plain = accepted.get(connectionKey(socket));
    if (plain) rawSockets.set(socket, plain);
  });

  return {
    charge: (socket, owner, rank) =>
      pool.update(rawSockets.get(socket) ?? socket, owner, owner === undefined ? UNAUTHENTICATED : rank),
    canPin: (owner) => pool.canPin(owner),
  };
}

function connectionKey({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
