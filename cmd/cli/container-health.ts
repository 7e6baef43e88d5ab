// The health check of the container image. One image runs nodes, agents, stores and gateways, at
// addresses that come from flags, variables, a file or a port fallback. Only the server knows them,
// so it tells the probe through a socket. The socket is abstract: it needs no writable directory,
// and disappears with its process. This file loads little, because every probe loads it.
import { once } from 'node:events';
import { readlinkSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { reasonOf } from '../../src/core/base/errors.ts';

export interface HealthReport {
  readonly isHealthy: boolean;
  readonly detail: string;
}

/** Undefined outside the image, which sets the variable. */
function socketPath(): string | undefined {
  const name = process.env['QED_HEALTH_SOCKET'];
  // Containers that share a network also share abstract sockets, but never a mount namespace.
  return name === undefined ? undefined : `\0${name}-${readlinkSync('/proc/self/ns/mnt')}`;
}

/**
 * Declares that the server has started. `address` serves /healthcheck without a key; a server
 * without that route is healthy while it responds. Returns a function that withdraws it.
 */
export function offerHealthCheck(address?: string, scheme: 'http' | 'https' = 'http'): () => void {
  const path = socketPath();
  if (path === undefined) return () => undefined;
  const local = address?.replace(/^(?:0\.0\.0\.0|\[::\])?:/, '127.0.0.1:');
  const origin = local === undefined ? '' : `${scheme}://${local}`;
  const server = createServer((socket) => {
    socket.on('error', () => undefined).end(origin, () => socket.destroy());
  });
  // The first server of a container keeps the socket if `docker exec` starts another.
  server.on('error', () => undefined);
  server.listen(path).unref();
  return () => void server.close();
}

/** Never rejects. The container engine limits its duration. */
export async function probeHealth(route = '/healthcheck'): Promise<HealthReport> {
  const path = socketPath();
  if (path === undefined) return { isHealthy: false, detail: 'QED_HEALTH_SOCKET is not set' };
  const origin = await text(connect(path)).catch(() => undefined);
  if (origin === undefined) return { isHealthy: false, detail: 'no server has finished starting' };
  if (origin === '') return { isHealthy: true, detail: 'the server responds; it has no other checks' };
  const url = origin + route;
  try {
    const response = await request(url);
    const { statusCode } = response;
    return { isHealthy: statusCode === 200, detail: `${url}: ${statusCode} ${await text(response)}` };
  } catch (error) {
    return { isHealthy: false, detail: `${url}: ${reasonOf(error)}` };
  }
}

async function request(url: string): Promise<IncomingMessage> {
  const { Agent, get } = url.startsWith('https:') ? await import('node:https') : await import('node:http');
  // A new agent ignores proxy settings. It accepts any CA and any host name, because
  // the server itself has named this local address, and the request carries no secret.
  const agent = new Agent({ rejectUnauthorized: false });
  // Servers without an API key reject other host names.
  const sent = get(url, { agent, headers: { host: 'localhost' } });
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  return response;
}
