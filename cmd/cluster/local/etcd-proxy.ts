// The process that carries the traffic between the etcd members, and the requests that control it.
// It owns the delay, so a member that restarts keeps it.
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import { z } from 'zod';
import { type Cleanup } from '../../../src/core/base/cleanup.ts';
import { limitHeaders } from '../../../src/server/http-toolkit/connections/header-limit.ts';
import { httpRequest, requireSuccess } from '../../../src/core/base/http/http-client.ts';
import { readLimited } from '../../../src/core/base/http/read-limited.ts';
import { usage } from '../../../src/core/base/errors.ts';
import { decodeJson, equalBytes } from '../../../src/core/crypto/encoding.ts';
import { openDelayProxy } from './delay-proxy.ts';
import { type Cluster, type EtcdProxy } from './layout.ts';
import { inspectProcess, launch } from './processes.ts';
import { nativeDigest } from '../../../src/core/crypto/hash-node.ts';

const delaySchema = z.strictObject({ delayMs: z.number().min(0).max(60_000) });
const BODY_BYTES_MAX = 1024;
const REQUEST_TIMEOUT_MS = 2_000;

/** Does nothing if the cluster has no proxy, or if it is running. */
export async function startProxy(cluster: Cluster): Promise<void> {
  const { proxy, launcher, nodes, directory } = cluster;
  if (!proxy || inspectProcess(cluster, proxy).state !== 'stopped') return;
  const program = [...launcher(nodes[0]!), 'cluster', 'proxy', '--dir', directory];
  await launch(cluster, proxy, program, async () => (await fetchProxyDelay(cluster, proxy)) !== undefined);
}

/** Undefined if the proxy does not respond. */
export function fetchProxyDelay(cluster: Cluster, proxy: EtcdProxy): Promise<number | undefined> {
  return control(cluster, proxy, {}).catch(() => undefined);
}

export async function setProxyDelay(cluster: Cluster, proxy: EtcdProxy, delayMs: number): Promise<void> {
  await control(cluster, proxy, { body: JSON.stringify({ delayMs }) });
}

async function control({ apiKey }: Cluster, proxy: EtcdProxy, request: { body?: string }): Promise<number> {
  const url = `http://${proxy.host}:${proxy.ports.control}/delay`;
  const response = await httpRequest(url, { ...request, apiKey, timeoutMs: REQUEST_TIMEOUT_MS });
  requireSuccess(proxy.nodeId, response);
  return delaySchema.parse(decodeJson(response.bytes)).delayMs;
}

/** Serves in this process until `cleanup` runs. */
export async function serveProxy(
  { etcd, apiKey }: Cluster,
  proxy: EtcdProxy,
  cleanup: Pick<Cleanup, 'defer'>,
): Promise<void> {
  let delayMs = 0;
  for (const [at, { host, ports }] of etcd.entries()) {
    const address = { host: proxy.host, port: proxy.ports.peers[at]! };
    cleanup.defer(await openDelayProxy(address, { host, port: ports.peer }, () => delayMs));
  }

  /** Returns the HTTP status. */
  async function handle(request: IncomingMessage): Promise<number> {
    // Digests are compared, so that the time of the comparison reveals nothing about the key.
    if (!equalBytes(nativeDigest(String(request.headers['api-key'])), nativeDigest(apiKey))) return 401;
    if (request.method !== 'POST') return 200;
    const body = await readLimited(request, BODY_BYTES_MAX, () => usage('the request is too large'));
    ({ delayMs } = delaySchema.parse(decodeJson(body)));
    return 200;
  }

  // The control port opens last: a response on it means that the members can connect.
  const server = createServer(
    limitHeaders((request, response) => {
      void handle(request)
        .catch(() => 400)
        .then((status) => response.writeHead(status).end(status === 200 ? JSON.stringify({ delayMs }) : ''));
    }),
  );
  await once(server.listen(proxy.ports.control, proxy.host), 'listening');
  cleanup.defer(() => server.close().closeAllConnections());
}
