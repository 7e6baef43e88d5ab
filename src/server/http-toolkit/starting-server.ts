// Responds on a node's HTTP ports until its API exists. Joining a cluster or replaying a log can
// take hours, and a probe must be able to tell that from a dead process.
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { errorTable, QedError } from '../../core/base/errors.ts';
import { affordableConnections } from '../../core/base/file-descriptors.ts';
import { limitConnections } from './connections/connection-limit.ts';
import { limitHeaders } from './connections/header-limit.ts';
import { paceConnections } from './connections/pacing.ts';
import { isFromPublicAddress } from './connections/public-address.ts';
import { errorBody, plainHeaders, type Tls } from './create-server.ts';
import { reportHealth, STARTING, type HealthProblem } from './monitoring-routes.ts';

const CONNECTIONS_MAX = 1_024;
/** Every connection is unauthenticated, and carries one short request. */
const TIMEOUT_MS = 5_000;

export type Response = readonly [status: number, body: object];

export interface Starting {
  /** What the start is waiting for, if a person may have to act. */
  readonly problem?: () => HealthProblem | undefined;
  /** Responds to a request that can end that wait. Undefined for all others. */
  readonly handle?: ((request: IncomingMessage) => Response | undefined) | undefined;
}

/**
 * `/livez` returns 200. Any request that `handle` leaves is rejected with `busy`, and has no
 * effect.
 */
export function createStartingServer(tls: Tls | undefined, { problem, handle }: Starting = {}): Server {
  return createPlaceholder(tls, (request) => handle?.(request) ?? responseTo(request, problem?.()));
}

/** Rejects every request with `busy`. The public listener names no problem. */
export function createPublicStartingServer(tls: Tls | undefined): Server {
  return createPlaceholder(tls, () => [errorTable.busy.status, errorBody(startingError())]);
}

function createPlaceholder(tls: Tls | undefined, responseOf: (request: IncomingMessage) => Response): Server {
  const respond = limitHeaders((request, response) => send(response, responseOf(request)));
  const settings = {
    headersTimeout: TIMEOUT_MS,
    requestTimeout: TIMEOUT_MS,
    connectionsCheckingInterval: 1_000,
  };
  const server = tls
    ? createHttpsServer({ ...settings, handshakeTimeout: TIMEOUT_MS, ...tls }, respond)
    : createServer(settings, respond);
  limitConnections(server, affordableConnections(CONNECTIONS_MAX));
  paceConnections(server);
  return server;
}

function send(response: ServerResponse, [status, body]: Response): void {
  response.writeHead(status, {
    ...plainHeaders,
    'content-type': 'application/json; charset=utf-8',
    // A kept connection would not reach the API once it listens.
    connection: 'close',
    ...(status === 503 && { 'retry-after': '1' }),
  });
  response.end(JSON.stringify(body));
}

function startingError(): QedError {
  return new QedError('busy', 'this node is starting: it is joining its cluster or loading its data', {
    hint: 'Retry later or on another node. The logs of this node show its progress.',
  });
}

function responseTo(request: IncomingMessage, problem: HealthProblem | undefined): Response {
  const path = request.url?.split('?')[0];
  if (path === '/livez') return [200, { status: 'alive' }];
  if (path === '/health') return reportHealth([problem ?? STARTING]);
  const error =
    problem && !isFromPublicAddress(request)
      ? new QedError('busy', `this node is not serving: ${problem.message}`, { hint: problem.remedy })
      : startingError();
  const isProbe = path === '/readyz' || path === '/healthcheck';
  const body = isProbe ? { status: 'not ready', code: error.code, reason: error.message } : errorBody(error);
  return [errorTable[error.code].status, body];
}
