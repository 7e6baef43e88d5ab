// A node in this process, with local API keys only, behind the real proxy.
import { type FastifyInstance } from 'fastify';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { createClient, type Client } from '../../../src/client/client.ts';
import { type Server, type ServerOptions } from '../../../src/server/api/server.ts';
import { anyPort, OPERATOR_KEY, withTestCluster, type TestCluster } from '../../fixtures/servers.ts';
import { freePort } from '../../fixtures/temp.ts';
import { withProcesses, type Processes } from '../harness/processes.ts';
import { builtConsole } from '../pages.ts';
import { startCaddy, type Caddy } from './caddy.ts';

export interface PrivateNode {
  readonly server: Server;
  /** The administrator's client, on the private address. */
  readonly admin: Client;
  readonly vkey: string;
  /** The method and pattern of every route, on all of the node's ports. */
  readonly routes: readonly string[];
}

export interface ProxiedLog extends PrivateNode {
  readonly caddy: Caddy;
  readonly cluster: TestCluster;
  readonly processes: Processes;
  /** Starts "node0" again, on the same port. */
  readonly start: (more?: Partial<ServerOptions>) => Promise<PrivateNode>;
}

export function withProxiedLog(
  options: Partial<ServerOptions>,
  work: (log: ProxiedLog) => Promise<void>,
): Promise<void> {
  return withTestCluster((cluster) =>
    withProcesses(async (processes, directory) => {
      const port = await freePort();
      const forProxy = { ...anyPort, address: { ...anyPort.address, port } };
      const start: ProxiedLog['start'] = (more) =>
        startNode(cluster, { public: forProxy, ...options, ...more });
      const caddy = await startCaddy(processes, directory, { NODE_ADDR: `127.0.0.1:${port}` });
      await work({ ...(await start()), caddy, cluster, processes, start });
    }),
  );
}

/** Creates an API key with the scope `application`. */
export async function createApplicationKey({ admin }: PrivateNode): Promise<string> {
  return (await admin.createApiKey('app', { scopes: ['application'] })).key;
}

async function startNode(cluster: TestCluster, options: Partial<ServerOptions>): Promise<PrivateNode> {
  const apps: FastifyInstance[] = [];
  const collect = (message: unknown) => void apps.push((message as { fastify: FastifyInstance }).fastify);
  subscribe('fastify.initialization', collect);
  const server = await cluster
    .start('node0', { console: builtConsole(), ...options })
    .finally(() => unsubscribe('fastify.initialization', collect));
  const { vkey } = server.node.identity.signer;
  const endpoints = [`http://${server.addresses.httpAddr}`];
  const admin = createClient({ endpoints, discover: false, trust: vkey, apiKey: OPERATOR_KEY });
  return { server, admin, vkey, routes: [...new Set(apps.flatMap((app) => [...app.policies.keys()]))] };
}
