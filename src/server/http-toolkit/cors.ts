// Cross-origin policy. Everything is denied by default. The operator can allow reads from listed
// origins, so that web pages can verify proofs. Cross-origin appends are never allowed.
//
// Browsers send some requests without a preflight, so a node without API keys also checks the
// Origin header of writes.
import { type FastifyInstance, type FastifyRequest } from 'fastify';
import { type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import { QedError } from '../../core/base/errors.ts';
import { isLoopback } from './listen.ts';
import { UNBOUND_HEADER } from '../../core/protocol/tenant.ts';
import { SEARCH_PATH, STATS_PATH } from '../../core/search/wire.ts';

/** Browsers cache the preflight response for a day. */
const PREFLIGHT_HEADERS = {
  'access-control-allow-methods': 'GET, HEAD, POST',
  'access-control-allow-headers': `content-type, api-key, authorization, ${UNBOUND_HEADER}`,
  'access-control-max-age': '86400',
};

type Hooks = Pick<FastifyInstance, 'addHook'>;

/**
 * `origins` are written as browsers send them, such as `https://example.org`, or `*` for all. Call
 * this before the routes are added.
 */
export function allowCrossOriginReads(app: Hooks, origins: readonly string[]): void {
  const readRoutes = new Set<string>();
  app.addHook('onRoute', ({ method, url, config }) => {
    const isProof =
      config?.scope === 'membership' || config?.scope === 'verify' || url.startsWith('/proofs/');
    if (method === 'POST' && (isProof || url === SEARCH_PATH || url === STATS_PATH)) readRoutes.add(url);
  });
  const isAll = origins.includes('*');
  app.addHook('onRequest', (request, reply, done) => {
    const { origin } = request.headers;
    if (!isAll) reply.header('vary', 'origin');
    if (origin === undefined || !(isAll || origins.includes(origin)) || !isRead(request, readRoutes)) {
      done();
      return;
    }
    reply.header('access-control-allow-origin', isAll ? '*' : origin);
    reply.header('access-control-expose-headers', 'retry-after');
    if (isPreflight(request)) void reply.code(204).headers(PREFLIGHT_HEADERS).send();
    else done();
  });
}

/** True for a read request, or the preflight of one. */
function isRead(request: FastifyRequest, readRoutes: ReadonlySet<string>): boolean {
  const method = isPreflight(request) ? request.headers['access-control-request-method'] : request.method;
  return method === 'GET' || method === 'HEAD' || readRoutes.has(request.url.split('?', 1)[0]!);
}

function isPreflight({ method, headers }: FastifyRequest): boolean {
  return method === 'OPTIONS' && headers['access-control-request-method'] !== undefined;
}

/** CSRF protection: throws for a cross-origin request, which may arrive without a preflight. */
export function rejectCrossOrigin(
  { origin, host }: IncomingHttpHeaders,
  allowedHosts: readonly string[],
): void {
  if (origin === undefined) return;
  if (URL.canParse(origin) && new URL(origin).host === host && isOwnHost(host, allowedHosts)) return;
  throw new QedError('forbidden', 'cross-origin writes are not allowed', {
    hint: 'Use a non-browser client with an API key.',
  });
}

/**
 * DNS rebinding protection: throws if an unauthenticated request has an unknown Host header. A page
 * can point its own host name at this machine, and only that header reveals it. Non-loopback
 * connections are exempt, because the operator has deliberately exposed the node.
 */
export function rejectUnknownHost(
  { headers: { host }, socket: { localAddress } }: Pick<IncomingMessage, 'headers' | 'socket'>,
  allowedHosts: readonly string[],
): void {
  if (host === undefined || isOwnHost(host, allowedHosts)) return;
  if (localAddress !== undefined && !isLoopback({ host: localAddress.replace(/^::ffff:/, '') })) return;
  throw new QedError(
    'host-unknown',
    `host ${JSON.stringify(host.slice(0, 80))} is not allowed without an API key`,
    {
      hint: 'Connect to localhost or 127.0.0.1, use an API key, or allow the host with --allowed-host.',
    },
  );
}

const LOOPBACK_HOST = /^(?:localhost|127(?:\.\d{1,3}){3}|\[::1\])(?::\d+)?$/i;

function isOwnHost(host: string, allowedHosts: readonly string[]): boolean {
  if (LOOPBACK_HOST.test(host) || allowedHosts.includes('*')) return true;
  return allowedHosts.includes(host.replace(/:\d+$/, '').toLowerCase());
}
