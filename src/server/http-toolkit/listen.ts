// Parses listen addresses, reserves ports and starts listeners.
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { Server as TlsServer, type SecureContextOptions } from 'node:tls';
import type { FastifyInstance } from 'fastify';
import { fieldOf } from '../../core/base/json.ts';
import { QedError, usage } from '../../core/base/errors.ts';
import { boundPort, PORT_RANGES, tryParseAddress, type Address } from '../../core/base/address.ts';

export type { Address };

/** Parses `host:port`, `[v6]:port`, or `:port` for all interfaces. `flag` is used in errors. */
export function parseAddress(text: string, flag: string): Address {
  const address = tryParseAddress(text);
  if (address) return address;
  throw usage(`${flag}: ${JSON.stringify(text.slice(0, 80))} is not an address`, {
    hint: 'Write host:port, such as 127.0.0.1:8800, or :8800 for all interfaces.',
  });
}

export function formatAddress({ host = '', port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Converts host:port or a URL to a base URL. The host defaults to 127.0.0.1. */
export function urlOf(
  text: string,
  { flag, isTls }: { readonly flag: string; readonly isTls: boolean },
): string {
  if (/^https?:\/\/[^/\s]+\/?$/.test(text) && URL.canParse(text)) return new URL(text).origin;
  const { host = '127.0.0.1', port } = parseAddress(text, flag);
  return `${isTls ? 'https' : 'http'}://${formatAddress({ host, port })}`;
}

export function isLoopback({ host }: Pick<Address, 'host'>): boolean {
  return host !== undefined && (host === 'localhost' || host === '::1' || /^127(\.\d{1,3}){3}$/.test(host));
}

export interface ListenConfig {
  readonly address: Address;
  /** The command-line flag, for error messages. */
  readonly flag: string;
  /** True if the port is only a default, so another may be used if it is in use. */
  readonly allowPortFallback: boolean;
}

/** A port held by a placeholder listener. */
export interface ReservedPort {
  readonly config: ListenConfig;
  /** Frees the port. Call this right before listening. */
  readonly release: () => Promise<void>;
}

/** The time after which a connection is closed if nothing will respond to it. */
const CLOSE_DELAY_MS = 200;
/** The time that a placeholder has to finish its responses after the port is released. */
const DRAIN_MS = 1_000;

const TRIES = 100;

/**
 * Reserves a port so that it can be advertised before the server listens. Until then, `placeholder`
 * handles the connections. Without one they are closed after a delay, so that reconnecting peers do
 * not slow down startup.
 */
export async function reserve(
  { address, flag, allowPortFallback }: ListenConfig,
  placeholder?: Server,
): Promise<ReservedPort> {
  const early = new Set<Socket>();
  const server = placeholder ?? createServer({ pauseOnConnect: true });
  server.on('connection', (socket) => {
    early.add(socket);
    socket.on('error', () => undefined).once('close', () => early.delete(socket));
    if (!placeholder) socket.setTimeout(CLOSE_DELAY_MS, () => socket.destroy());
  });
  const closeEarly = (): void => early.forEach((socket) => socket.destroy());
  const listenAt = async ({ host, port }: Address, tries = TRIES): Promise<void> => {
    server.listen(port === 0 ? randomInt(...PORT_RANGES.listeners) : port, host);
    await once(server, 'listening').catch((error: unknown) => {
      if (port !== 0 || tries === 0 || fieldOf(error, 'code') !== 'EADDRINUSE') throw error;
      return listenAt({ host, port }, tries - 1);
    });
  };
  try {
    await listenAt(address).catch(async (error: unknown) => {
      if (!allowPortFallback || fieldOf(error, 'code') !== 'EADDRINUSE') throw error;
      await listenAt({ ...address, port: 0 });
    });
  } catch (cause) {
    throw listenError(address, flag, cause);
  }
  const port = boundPort(server) ?? address.port;
  return {
    config: { address: { ...address, port }, flag, allowPortFallback: false },
    release() {
      // `close` frees the port at once. Its callback would also wait for the open connections.
      server.close();
      if (placeholder) setTimeout(closeEarly, DRAIN_MS).unref();
      else closeEarly();
      return Promise.resolve();
    },
  };
}

/** The host to advertise, or `fallback` for a wildcard address. */
export function reachableHost({ host }: Address, fallback: string): string {
  return host === undefined || host === '0.0.0.0' || host === '::' ? fallback : host;
}

/** True if the URL points to this local listen address. */
export function urlMatchesAddress(url: string, { host, port }: Address): boolean {
  const { protocol, hostname, port: urlPort } = new URL(url);
  if (Number(urlPort || (protocol === 'https:' ? 443 : 80)) !== port) return false;
  const urlHost = hostname.replace(/^\[(.*)\]$/, '$1');
  if (host !== undefined && !isLoopback({ host })) return urlHost === host;
  return isLoopback({ host: urlHost }) || (host === undefined && isLocalAddress(urlHost));
}

/** True if this is an address of this machine. Names are not looked up. */
export function isLocalAddress(host: string): boolean {
  const plain = host.replace(/^::ffff:/, '');
  const own = Object.values(networkInterfaces()).flatMap((list = []) => list);
  return isLoopback({ host: plain }) || own.some(({ address }) => address === plain);
}

/** The external IPv4 addresses of this machine. */
export function externalHosts(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((list = []) => list);
  return all.filter(({ family, internal }) => family === 'IPv4' && !internal).map(({ address }) => address);
}

export const ownHost = (): string => externalHosts()[0] ?? '127.0.0.1';

/** Starts listening. Resolves with the actual address. */
export async function listen(
  app: FastifyInstance,
  { address, flag, allowPortFallback }: ListenConfig,
): Promise<Address> {
  try {
    return await listenAt(app, address);
  } catch (cause) {
    if (allowPortFallback && fieldOf(cause, 'code') === 'EADDRINUSE')
      return listenAt(app, { ...address, port: 0 });
    throw listenError(address, flag, cause);
  }
}

/** Applies to new connections, and closes none. Has no effect on a server without TLS. */
export function setCertificate(server: Server, tls: Pick<SecureContextOptions, 'cert' | 'key'>): void {
  if (server instanceof TlsServer) server.setSecureContext(tls);
}

/** Node's default of 511 overflows when many clients reconnect at once, which resets some. */
const BACKLOG = 4096;

/** Starts a server that Fastify does not manage, on a port that was reserved for it. */
export async function listenReserved(server: Server, { address, flag }: ListenConfig): Promise<void> {
  server.listen({ ...address, backlog: BACKLOG });
  await once(server, 'listening').catch((cause: unknown) => {
    throw listenError(address, flag, cause);
  });
}

async function listenAt(app: FastifyInstance, { host, port }: Address): Promise<Address> {
  // Fastify has not created the server, and so does not know whether it has TLS.
  const listenTextResolver = (url: string): string =>
    `Server listening at ${app.server instanceof TlsServer ? url.replace('http:', 'https:') : url}`;
  const options = { port, backlog: BACKLOG, listenTextResolver };
  try {
    await app.listen({ ...options, host: host ?? '::' });
  } catch (error) {
    // This machine has no IPv6.
    if (host !== undefined || fieldOf(error, 'code') !== 'EAFNOSUPPORT') throw error;
    await app.listen({ ...options, host: '0.0.0.0' });
  }
  return { host, port: boundPort(app.server) ?? port };
}

function listenError(address: Address, flag: string, cause: unknown): QedError {
  const where = formatAddress(address);
  const code = fieldOf(cause, 'code');
  const why = new Map<unknown, string>([
    ['EADDRINUSE', 'is already in use'],
    ['EADDRNOTAVAIL', 'is not an address of this machine'],
    ['EACCES', 'requires privileges: ports below 1024 are restricted'],
    ['ENOTFOUND', 'has an unknown host name'],
  ]);
  return new QedError(
    'address-taken',
    `${flag}: ${where} ${why.get(code) ?? `cannot be used: ${String(code)}`}`,
    {
      hint: `${code === 'EADDRINUSE' ? 'Stop the process that uses it, or choose' : 'Choose'} another address with ${flag}.`,
      cause,
    },
  );
}
