// Limits the connections of a listener by eviction (fair-pool.ts). Node's `maxConnections` would
// instead drop each new connection, whoever holds the others.
//
// A connection counts from when it is accepted, so a TLS handshake counts as unauthenticated.
// Unauthenticated connections are evicted in the order of their arrival, which no request changes.
// A new one therefore stays until at least the pool's whole reserve has arrived after it.
import { type Server, type Socket } from 'node:net';
import { Server as TlsServer } from 'node:tls';
import { FairPool, RANK, type Owner, type Rank } from './fair-pool.ts';
import { Handshakes } from './handshakes.ts';
import { missingInternals } from './socket-reads.ts';

export interface Connections {
  /** Charges an open connection to an owner, if there is one, and marks it as just used. */
  readonly charge: (socket: Socket, owner: Owner, rank: Rank) => void;
  readonly canPin: (owner: Owner) => boolean;
}

/** Several servers share the `max` connections. */
export function limitConnections(
  servers: Server | readonly Server[],
  max: number,
  onEvict?: () => void,
): Connections {
  const pool = new FairPool<Socket>(max);
  // With TLS, requests come from another socket object than the one that the server accepted. The
  // two are matched by their addresses.
  const accepted = new Map<string, Socket>();
  const rawSockets = new WeakMap<Socket, Socket>();
  const handshakes = new Handshakes();

  for (const server of [servers].flat()) {
    const pacesHandshakes = server instanceof TlsServer && missingInternals().length === 0;
    server.on('connection', (socket: Socket) => accept(socket, pacesHandshakes));
    server.prependListener('secureConnection', endHandshake);
  }

  function accept(socket: Socket, pacesHandshakes: boolean): void {
    const key = connectionKey(socket);
    accepted.set(key, socket);
    if (pacesHandshakes) handshakes.add(socket);
    socket.once('close', () => {
      handshakes.delete(socket);
      pool.delete(socket);
      if (accepted.get(key) === socket) accepted.delete(key);
    });
    const evicted = pool.add(socket, undefined, RANK.idle);
    if (!evicted) return;
    evicted.destroy();
    onEvict?.();
  }

  function endHandshake(socket: Socket): void {
    const plain = accepted.get(connectionKey(socket));
    if (!plain) return;
    rawSockets.set(socket, plain);
    handshakes.delete(plain);
  }

  return {
    charge(socket, owner, rank) {
      if (owner !== undefined) pool.update(rawSockets.get(socket) ?? socket, owner, rank);
    },
    canPin: (owner) => pool.canPin(owner),
  };
}

function connectionKey({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
