// Requests of the fault suite to nodes and to the gateway.
import { urlOf, type Cluster, type ClusterNode } from '../../../cmd/cluster/local/layout.ts';
import { createClient, type Client, type ClientOptions } from '../../../src/client/client.ts';
import { nativeVerify } from '../../../src/core/crypto/ed25519-node.ts';
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';

/** A verifying client that uses only the given nodes. */
export function clientOf(
  cluster: Cluster,
  nodes: readonly ClusterNode[],
  options: Partial<ClientOptions> = {},
): Client {
  return createClient({
    endpoints: nodes.map((node) => urlOf(node)),
    discover: false,
    apiKey: cluster.apiKey,
    trust: cluster.vkey,
    allowIncomplete: true,
    timeoutMs: 30_000,
    primitives: { hash: nativeHash, verify: nativeVerify },
    ...options,
  });
}

interface RequestOptions {
  /** Makes the request a POST. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

/** Sends a request once. Throws unless the status is 2xx. */
export async function request(
  { apiKey }: Cluster,
  url: string,
  { body, headers, timeoutMs = 15_000 }: RequestOptions = {},
): Promise<unknown> {
  const response = await fetch(url, {
    ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
    headers: { 'api-key': apiKey, 'content-type': 'application/json', ...headers },
    signal: AbortSignal.timeout(timeoutMs),
  });
  if (!response.ok) throw new Error(`${url}: status ${response.status}: ${await response.text()}`);
  return response.json();
}

/** Returns undefined on failure, which is expected during a fault. */
export function tryRequest(...args: Parameters<typeof request>): Promise<unknown> {
  return request(...args).catch(() => undefined);
}
