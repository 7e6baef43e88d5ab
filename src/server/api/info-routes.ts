// Node information and health routes. They expose no secrets and need no API key.
import { z } from 'zod';
import { errorTable } from '../../core/base/errors.ts';
import { type App, type AppOptions } from '../http-toolkit/create-server.ts';
import { livenessRoute, PROBE } from '../http-toolkit/monitoring-routes.ts';
import { isFromPublicAddress } from '../http-toolkit/connections/public-address.ts';
import { validate } from '../http-toolkit/validation.ts';
import { damageWarnings, incompatibilityWarning } from '../runtime/health.ts';
import { type Node } from '../runtime/node.ts';
import { healthResponse, infoResponse, shardsResponse } from '../http-toolkit/schemas.ts';
import { type StatusOptions } from './node-status.ts';
import { nodeHealthRoute } from './status/health-route.ts';

/** Listen addresses: `host:port`, `:port` for all interfaces, or null if not listening. */
export interface Addresses {
  readonly httpAddr: string | null;
  readonly mgmtAddr: string | null;
  readonly raftAddr: string | null;
  readonly metricsAddr: string | null;
  readonly gossipAddr: string | null;
  /** Present only on a node that has a public listener. */
  readonly publicAddr?: string;
}

export interface InfoOptions extends Pick<AppOptions, 'tls' | 'access'> {
  /** Called for each request, because ports are only known once they are open. */
  readonly addresses: () => Addresses;
  readonly software: string;
  /** Origins of web pages that may embed the console. Default: none. */
  readonly embedOrigins?: readonly string[] | undefined;
}

const config = { scope: 'anyone' } as const;

export function infoRoutes(app: App, node: Node, options: InfoOptions & StatusOptions): void {
  const { access, addresses, tls, software, embedOrigins = [] } = options;
  const { identity } = node;
  app.get(
    '/info',
    {
      config,
      schema: {
        tags: ['node'],
        operationId: 'getInfo',
        summary: 'Get the identity and status of the node',
        description: 'The public address returns only `origin`, `vkey`, `version` and `embedOrigins`.',
        response: { 200: infoResponse },
      },
    },
    ({ headers, raw }) => {
      const { role, term } = node.cluster.status();
      const { origin, nodeId, signer, cosigner } = identity;
      const { version = null } = node.reader;
      if (isFromPublicAddress(raw)) return { origin, vkey: signer.vkey, version, embedOrigins };
      const who = { nodeId, origin, vkey: signer.vkey, nodeVkey: cosigner.vkey };
      const leaderId = node.cluster.leader()?.nodeId ?? null;
      // Tells the console that a proxy signs its requests in.
      const singleSignOn = (access().oidc && /^Bearer /i.test(headers.authorization ?? '')) || undefined;
      return {
        ...who,
        role,
        leaderId,
        term,
        version,
        ...addresses(),
        embedOrigins,
        singleSignOn,
        software,
        clusterVersion: node.cluster.version(),
      };
    },
  );
  app.get(
    '/info/shards',
    {
      config,
      schema: {
        tags: ['node'],
        operationId: 'listShards',
        summary: 'List the API addresses of the cluster members',
        response: { 200: shardsResponse },
      },
    },
    () => {
      const { nodeId } = identity;
      const uriScheme = tls ? 'https' : 'http';
      const leaderId = node.cluster.leader()?.nodeId ?? '';
      const shards = Object.fromEntries(
        node.cluster.members().map(({ nodeId: id, httpAddr }) => [id, { nodeId: id, httpAddr }]),
      );
      return { nodeId, leaderId, uriScheme, shards };
    },
  );
  healthRoutes(app, node, options);
}

export function healthRoutes(app: App, node: Node, options: StatusOptions): void {
  livenessRoute(app);
  nodeHealthRoute(app, node, options);
  readinessRoute(app, '/readyz', 'getReadiness', node);
  readinessRoute(app, '/healthcheck', 'getHealth', node);
}

const readinessQuery = z.object({
  allow: z
    .literal('cluster-full')
    .optional()
    .describe('stay ready for reads and erasures while full disks stop appends on all nodes'),
});

/** Responds 200 if the node can serve appends and reads, otherwise 503 with the reason. */
function readinessRoute(app: App, path: string, operationId: string, node: Node): void {
  app.get(
    path,
    {
      config: PROBE,
      schema: {
        tags: ['node'],
        operationId,
        summary: 'Whether the node can serve appends and reads',
        querystring: readinessQuery,
        response: { 200: healthResponse, 503: healthResponse },
      },
    },
    (request, reply) => {
      const { allow } = validate(readinessQuery, request.query);
      const {
        error,
        isOnlyClusterFull,
        damage,
        warning = damageWarnings(damage)[0]?.message,
      } = node.health.status();
      const isReady = error === undefined || (isOnlyClusterFull && allow === 'cluster-full');
      // Reasons and warnings name nodes and files.
      if (isFromPublicAddress(request.raw))
        return isReady ? { status: 'ready' } : reply.code(503).send({ status: 'not ready' });
      const peers = incompatibilityWarning(node.cluster.members())?.message;
      const withPeers = (text: string | undefined) => (text && peers ? `${text}; ${peers}` : (text ?? peers));
      if (error === undefined) return { status: 'ready', warning: withPeers(warning) };
      const { code, message } = error;
      if (isReady) return { status: 'ready', warning: withPeers(message) };
      const reason = errorTable[code].kind === 'bug' ? 'internal error; see the server logs' : message;
      return reply.code(503).send({ status: 'not ready', code, reason: withPeers(reason) });
    },
  );
}
