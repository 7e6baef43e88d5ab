// Restricts the requests that come from the public address.
//
// A request is public if it arrives on the public listener, whatever its headers. A proxy
// (deploy/Caddyfile) also marks each request, which keeps it public on any other listener: the
// feed's, or the node's private one if the proxy has a stale address. The mark grants no access, so
// it needs no secret.
import { normalizeIP } from '@fastify/rate-limit';
import { type FastifyRequest } from 'fastify';
import { type IncomingMessage } from 'node:http';
import { BlockList, isIP, isIPv6 } from 'node:net';
import { QedError } from '../../../core/base/errors.ts';
import { hasValidKey, isConfined, type Access, type Permission } from '../auth.ts';
import { JoinedRequest } from './joined-request.ts';

/** The mark, whose value is the IP address of the proxy's client. */
const CLIENT_HEADER = 'qed-public-client';

/**
 * The requests that compare a kept file with the log, which a former customer must be able to do.
 * Other snapshots would show how many events the log had at each moment.
 */
const COMPARISON_PATHS = new Set(['/snapshots/latest', '/snapshots/0', '/proofs/incremental']);

/** The loopback and private networks, where a proxy can be. */
const PROXY_NETWORKS = new BlockList();
PROXY_NETWORKS.addSubnet('127.0.0.0', 8);
PROXY_NETWORKS.addSubnet('10.0.0.0', 8);
PROXY_NETWORKS.addSubnet('172.16.0.0', 12);
PROXY_NETWORKS.addSubnet('192.168.0.0', 16);
PROXY_NETWORKS.addSubnet('fc00::', 7, 'ipv6');
PROXY_NETWORKS.addAddress('::1', 'ipv6');

/** The class of every request that the public listener receives, which no client can influence. */
export class PublicRequest extends JoinedRequest {}

export function isFromPublicAddress(request: IncomingMessage): boolean {
  return request instanceof PublicRequest || request.headers[CLIENT_HEADER] !== undefined;
}

/**
 * Throws if the request is on the public listener, and its route is not one of `routes`. The
 * router has chosen that route, so no spelling of a URL can pass for one route and reach another.
 */
export function checkPublicRoute(request: FastifyRequest, routes: ReadonlySet<string>): void {
  if (!(request.raw instanceof PublicRequest)) return;
  const method = request.method === 'HEAD' ? 'GET' : request.method;
  if (routes.has(`${method} ${request.routeOptions.url}`)) return;
  const asksForPlan = method === 'GET' && request.url.split('?', 1)[0] === '/retention';
  throw new QedError('not-found', 'the public address of this log does not serve this request', {
    hint: asksForPlan
      ? "To read a tenant's retention policy here, use POST /proofs/label: see docs/guides/customer-settings.md#set-and-read-a-plan-over-http."
      : 'Use the private address of the node, by default port 8800. The public one is only for the application and its customers.',
  });
}

/**
 * Throws if the request came through the public address without a credential that belongs there.
 */
export function checkPublicAccess(access: Access, request: FastifyRequest, permission: Permission): void {
  const { credential, url } = request;
  if (!isFromPublicAddress(request.raw) || permission === 'anyone' || isConfined(credential)) return;
  // A service with a secret of its own, such as the feed, has no other kind of credential.
  if (access.keyHint !== undefined) {
    if (hasValidKey(credential)) return;
    throw new QedError('unauthorized', 'missing or invalid API key', { hint: access.keyHint });
  }
  if (hasValidKey(credential)) {
    throw new QedError(
      'forbidden',
      "the public address accepts only an application's key, a bound key or a viewer token",
      {
        hint: "Use the node's private address, or a key from qed key create NAME --scope application.",
      },
    );
  }
  if (COMPARISON_PATHS.has(url.split('?', 1)[0]!)) return;
  if (credential.rejection) throw credential.rejection();
  throw new QedError(
    'unauthorized',
    'on the public address, this request needs an API key or a viewer token',
    {
      hint: 'Pass it with -k or QED_API_KEY; over HTTP, in the Api-Key or Authorization: Bearer header.',
    },
  );
}

/**
 * Names a proxy's client that has no valid credential, so that a stranger uses up nobody else's
 * limits. Undefined for all other senders, who could evade their limits by inventing addresses.
 */
export function proxiedStrangerOf({ headers, credential, socket }: FastifyRequest): string | undefined {
  const client = headers[CLIENT_HEADER];
  if (typeof client !== 'string' || hasValidKey(credential)) return undefined;
  // A closed socket has no address.
  const { remoteAddress: proxy = '' } = socket;
  if (!PROXY_NETWORKS.check(proxy, isIPv6(proxy) ? 'ipv6' : 'ipv4')) return undefined;
  // The zone of an IPv6 address is arbitrary text, which must not reach the process log.
  const address = client.split('%', 1)[0]!;
  return `${isIP(address) ? normalizeIP(address) : 'an unknown address'} via ${proxy}`;
}
