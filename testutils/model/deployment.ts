// The system under test: three in-process nodes with real disks, sockets and a shared archive.
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { MANIFEST } from '../../src/server/archive/object-names.ts';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { createClient, type Client } from '../../src/client/client.ts';
import { type Server } from '../../src/server/api/server.ts';
import { isReady, joining, OPERATOR_KEY, type TestCluster } from '../fixtures/servers.ts';
import { newKey, recoverIn } from '../fixtures/recovery.ts';
import { NATIVE } from '../fixtures/signed-log.ts';
import { untilUpgraded } from '../fixtures/test-node.ts';
import { until } from '../fixtures/wait-until.ts';

export const NODES = ['a', 'b', 'c'] as const;
export type NodeName = (typeof NODES)[number];
/** The nodes that evict every segment that they can. The other node keeps all. */
export const EVICTING: readonly NodeName[] = ['a', 'b'];
export const SEGMENT_LENGTH = 256;
export const TIMEOUT_MS = 30_000;

export async function send(url: string, apiKey: string, body?: object) {
  const headers = { 'api-key': apiKey, 'content-type': 'application/json' };
  const response = await fetch(url, { headers, ...(body && { method: 'POST', body: JSON.stringify(body) }) });
  const json: unknown = await response.json();
  return { status: response.status, json };
}

export async function post(url: string, body: object): Promise<unknown> {
  const { status, json } = await send(url, OPERATOR_KEY, body);
  assert.ok(status < 300, `${url}: ${JSON.stringify(json)}`);
  return json;
}

const sizeOf = (checkpoint: string): number => Number(checkpoint.split('\n')[1]);

export class Deployment {
  readonly #cluster: TestCluster;
  readonly #etcdUrl: string | undefined;
  readonly #servers = new Map<NodeName, Server>();
  readonly #clients = new Map<string, Client>();
  /** A recovery creates a new cluster, with its own key and directories. */
  #generation = 0;
  /** The text of the trust file. */
  trust = '';

  constructor(cluster: TestCluster, etcdUrl: string | undefined) {
    this.#cluster = cluster;
    this.#etcdUrl = etcdUrl;
  }

  get running(): NodeName[] {
    return NODES.filter((name) => this.#servers.has(name));
  }

  path(name: string): string {
    return join(this.#cluster.path, name);
  }

  /** Recoveries alternate between keeping the archive and starting a new one. */
  get archive(): string {
    return this.path(`archive${Math.ceil(this.#generation / 2)}`);
  }

  get isEmbedded(): boolean {
    return this.#etcdUrl === undefined;
  }

  server(name: NodeName): Server {
    return this.#servers.get(name) ?? assert.fail(`node ${name} is not running`);
  }

  url(name: NodeName): string {
    return `http://${this.server(name).addresses.httpAddr}`;
  }

  /** A client that uses only this node. */
  client(name: NodeName, apiKey = OPERATOR_KEY, sendPayloads = true): Client {
    const id = `${name} ${apiKey} ${sendPayloads}`;
    const client =
      this.#clients.get(id) ??
      createClient({
        endpoints: [this.url(name)],
        discover: false,
        trust: this.trust,
        allowIncomplete: true,
        sendPayloads,
        timeoutMs: 30_000,
        apiKey,
        primitives: NATIVE,
      });
    this.#clients.set(id, client);
    return client;
  }

  /** Replaces all nodes. The first recovers the previous archive, if any; the others catch up. */
  async bootstrap(): Promise<void> {
    await this.stop(...this.running);
    const from = archiveFiles(openDirectory(this.archive));
    const generation = ++this.#generation;
    if (generation > 1) {
      const kept = generation % 2 === 0 && { archive: openDirectory(this.archive), cacheBytes: 0 };
      const options = {
        ...kept,
        from,
        segmentLength: SEGMENT_LENGTH,
        trust: this.trust,
        acceptsDataLoss: true,
      };
      this.trust = (await recoverIn(this.#cluster, `a${generation}`, options, generation)).trust;
    }
    await this.start('a');
    const { identity, cluster } = this.server('a').node;
    this.trust ||= identity.signer.vkey;
    await writeFile(this.path('trust.txt'), this.trust);
    // A recovered node has no saved time.
    await post(`${this.url('a')}/retention/confirm-clock`, { time: Date.now() });
    await this.start('b', 'c');
    await until(
      'all nodes vote',
      () => cluster.members().filter(({ isVoter }) => isVoter).length === NODES.length,
      TIMEOUT_MS,
    );
    for (const name of NODES) await untilUpgraded(this.server(name).node);
  }

  async start(...names: NodeName[]): Promise<void> {
    const peers = [...this.#servers.values()];
    const etcd = this.#etcdUrl && { endpoints: [this.#etcdUrl], prefix: 'qed' };
    for (const name of names) {
      const server = await this.#cluster.start(`${name}${this.#generation}`, {
        // The model predicts 401 for every ended credential, however many it tries.
        httpLimits: { authFailuresMax: Infinity },
        ...newKey(this.#cluster, this.#generation),
        archive: { store: openDirectory(this.archive), everyMs: 50 },
        segmentLength: SEGMENT_LENGTH,
        cacheBytes: EVICTING.includes(name) ? 0 : undefined,
        monotonic: Date.now,
        ...(etcd ? { engine: 'etcd', etcd } : peers.length > 0 && joining(...peers)),
      });
      this.#servers.set(name, server);
    }
    for (const name of names) await until(`${name} is ready`, () => isReady(this.server(name)), TIMEOUT_MS);
  }

  /** A node publishes its checkpoint some time after it has acknowledged the events. */
  async untilPublished(name: NodeName, size: number): Promise<void> {
    await until(
      `${name} has published all events`,
      async () => {
        const checkpoint = await (await fetch(`${this.url(name)}/checkpoint`)).text();
        return sizeOf(checkpoint) >= size;
      },
      TIMEOUT_MS,
    );
  }

  /** Later operations then have columns to keep up to date, and searches read them. */
  async untilColumnsBuilt(name: NodeName): Promise<void> {
    const url = `http://${this.server(name).addresses.metricsAddr}/metrics`;
    const isBuilt = (metrics: string) =>
      /^qed_column_bytes [1-9]/m.test(metrics) && /^qed_column_backlog_files 0$/m.test(metrics);
    await until(
      `${name} has built its columns`,
      async () => isBuilt(await (await fetch(url)).text()),
      TIMEOUT_MS,
    );
  }

  async untilArchived(size: number): Promise<void> {
    const store = openDirectory(this.archive);
    await until(
      'the archive has all events',
      async () => {
        const stored = await store.get(MANIFEST);
        return stored !== undefined && parseManifest(stored.bytes).purged >= size;
      },
      TIMEOUT_MS,
    );
  }

  async stop(...names: NodeName[]): Promise<void> {
    await this.#cluster.stop(...names.map((name) => this.server(name)));
    for (const name of names) {
      this.#servers.delete(name);
      for (const id of this.#clients.keys()) if (id.startsWith(name)) this.#clients.delete(id);
    }
  }
}
