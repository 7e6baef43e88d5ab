// Starts qed and etcd for benchmarks, and encodes their requests.
import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { readableText } from '../reference/compact.ts';
import { createKeyFiles } from '../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../src/core/crypto/vkey.ts';
import {
  waitForResponse,
  type Processes,
  type RunningProcess,
  type StartOptions,
} from '../e2e/harness/processes.ts';
import { freePort } from '../fixtures/temp.ts';
import { found, until } from '../fixtures/wait-until.ts';
import { httpPost, httpTarget, sendAll, withConnections, type Target } from './load.ts';
import { appendJsonOf, nextEvents, smallEvent, type AuditEvent } from './workload.ts';

export const API_KEY = 'key-of-the-benchmark';
export const BULK_EVENTS = 1_000;
export const BULK_CONNECTIONS = 4;
export const PAGE_EVENTS = 50;
const ROOT = join(import.meta.dirname, '../..');
const START_MS = 30 * 60_000;

/** A system that stores the audit workload. */
export interface Store extends Target {
  readonly single: (event: AuditEvent) => Buffer;
  readonly bulk: (events: readonly AuditEvent[]) => Buffer;
  /** The newest events of a tenant. */
  readonly page: (tenant: string) => Buffer;
  readonly size: () => Promise<number>;
}

export type Qed = Awaited<ReturnType<typeof startQed>>;

export const qedPost = (path: string, body: string, type?: string): Buffer =>
  httpPost(path, body, `Api-Key: ${API_KEY}\r\n`, type);

export const smallAppend = (): Buffer => qedPost('/events', `{"event":"${smallEvent()}"}`);

export interface QedOptions {
  /** The root directory of a built checkout. Default: this one. */
  readonly build?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Receives each process of the node as soon as it is started. */
  readonly onStart?: (child: RunningProcess) => void;
}

export async function startQed(
  processes: Processes,
  path: string,
  flags: string[] = [],
  { build = ROOT, env, onStart }: QedOptions = {},
) {
  const port = await freePort();
  const mgmtPort = await freePort();
  const ports = { http: port, mgmt: mgmtPort, metrics: await freePort(), raft: await freePort() };
  const addresses = Object.entries(ports).flatMap(([name, one]) => [`--${name}-addr`, `127.0.0.1:${one}`]);
  const paths = ['--path', path, '--raftpath', `${path}-raft`];
  const options: StartOptions = {
    // Commands such as qed audit store heads there.
    env: { QED_API_KEY: API_KEY, XDG_CONFIG_HOME: resolve(`${path}-config`), ...env },
    executable: join(build, 'dist/bin/qed'),
  };
  const run = (args: readonly string[]) => processes.start(args, options);
  const url = `http://127.0.0.1:${port}`;
  const get = async (route: string): Promise<unknown> =>
    (await fetch(url + route, { headers: { 'api-key': API_KEY } })).json();

  async function start() {
    const child = run(['start', '--gossip-addr=127.0.0.1:0', ...paths, ...addresses, ...flags]);
    onStart?.(child);
    const isReady = (): Promise<boolean> => {
      assert(child.isRunning(), `qed exited: ${child.output()}`);
      return fetch(`${url}/healthcheck`).then(
        ({ ok }) => ok,
        () => false,
      );
    };
    await until('qed is ready', isReady, START_MS);
    return child;
  }

  let server = await start();
  const labelPage = (label: string, limit: number) =>
    qedPost('/proofs/label', JSON.stringify({ label, limit, encoding: 'compact' }));
  const store: Store = {
    ...httpTarget(port),
    single: (event) => qedPost('/events', appendJsonOf(event)),
    bulk: (events) => qedPost('/events/bulk', `{"events":[${events.map(appendJsonOf).join()}]}`),
    page: (tenant) => labelPage(`tenant:${tenant}`, PAGE_EVENTS),
    // An empty log has no snapshot.
    size: async () =>
      (((await get('/snapshots/latest')) as { snapshot?: { version: number } }).snapshot?.version ?? -1) + 1,
  };
  return {
    ...store,
    build,
    url,
    mgmtPort,
    labelPage,
    async metric(name: string): Promise<number> {
      const text = await (await fetch(`http://127.0.0.1:${ports.metrics}/metrics`)).text();
      return Number(new RegExp(`^${name} (\\S+)`, 'm').exec(text)?.[1] ?? assert.fail(`no metric ${name}`));
    },
    vkey: ((await get('/info')) as { vkey: string }).vkey,
    /** Runs another command of the same build. */
    run,
    /** The environment of those commands. */
    env: options.env,
    pid: () => server.pid,
    stop: (signal: 'SIGTERM' | 'SIGKILL') => server.kill(signal),
    restart: async () => void (server = await start()),
    /** Excludes the replicated log, which is a write-ahead log of bounded size. */
    diskBytes: () =>
      bytesUnder(path) - (statSync(join(path, 'reserve'), { throwIfNoEntry: false })?.size ?? 0),
  };
}

export function bytesUnder(path: string): number {
  // Compaction can remove a file after it was listed.
  return readdirSync(path, { recursive: true, encoding: 'utf8' })
    .map((name) => statSync(join(path, name), { throwIfNoEntry: false }))
    .reduce((sum, stat) => sum + (stat?.isFile() ? stat.size : 0), 0);
}

/** Starts three nodes, on etcd if `etcdUrls` is given. */
export async function startQedCluster(
  processes: Processes,
  path: string,
  { etcdUrls, ...options }: QedOptions & { readonly etcdUrls?: string | undefined },
): Promise<Qed[]> {
  createKeyFiles(`${path}.pem`, { name: 'example.org/bench', type: LOG_KEY });
  const engine = etcdUrls === undefined ? [] : ['--engine', 'etcd', '--etcd-endpoints', etcdUrls];
  const flags = ['--private-key', `${path}.pem`, ...engine];
  const first = await startQed(processes, `${path}-1`, flags, options);
  if (etcdUrls === undefined) flags.push('--join-addr', `127.0.0.1:${first.mgmtPort}`);
  const nodes = [first];
  for (const node of [2, 3]) nodes.push(await startQed(processes, `${path}-${node}`, flags, options));
  return nodes;
}

export function leaderOf(nodes: readonly Qed[]): Promise<Qed> {
  return found('qed has a leader', async () => {
    const flags = await Promise.all(nodes.map((node) => node.metric('qed_leader')));
    return nodes[flags.indexOf(1)];
  });
}

/** Connections go to the JSON gateway of the leader. */
export async function startEtcd(processes: Processes, path: string, count: number) {
  const freeUrl = async (): Promise<string> => `http://127.0.0.1:${await freePort()}`;
  const members = await Promise.all(
    Array.from({ length: count }, async (_, at) => ({
      name: `etcd${at}`,
      url: await freeUrl(),
      peer: await freeUrl(),
    })),
  );
  const cluster = members.map(({ name, peer }) => `${name}=${peer}`).join();
  const children = members.map(({ name, url, peer }) =>
    processes.start(
      [
        ...['--name', name, '--data-dir', `${path}-${name}`, '--initial-cluster', cluster],
        ...['--listen-client-urls', url, '--advertise-client-urls', url],
        ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer, '--log-level', 'error'],
      ],
      { executable: 'etcd' },
    ),
  );
  for (const { url } of members) await waitForResponse(`${url}/health`);
  const { port, version } = await found('etcd has a leader', async () => {
    for (const { url } of members) {
      const response = await fetch(`${url}/v3/maintenance/status`, { method: 'POST', body: '{}' });
      const status = (await response.json()) as {
        header: { member_id: string };
        leader: string;
        version: string;
      };
      if (status.leader === status.header.member_id) return { ...status, port: Number(new URL(url).port) };
    }
    return undefined;
  });
  let keys = 0;
  return {
    ...httpTarget(port),
    name: `etcd ${version}`,
    pids: children.map(({ pid }) => pid),
    urls: members.map(({ url }) => url).join(),
    put: () => {
      const key = btoa(String(keys++).padStart(12, '0'));
      return httpPost('/v3/kv/put', `{"key":"${key}","value":"${btoa(smallEvent())}"}`);
    },
  };
}

export function* bulkRequests(store: Store, events: number): Generator<Buffer> {
  for (let left = events; left > 0; left -= BULK_EVENTS)
    yield store.bulk(nextEvents(Math.min(left, BULK_EVENTS)));
}

/** Appends the audit workload until the store has this size. */
export async function fillTo(store: Store, size: number): Promise<void> {
  await sendAll(store, BULK_CONNECTIONS, bulkRequests(store, size - (await store.size())));
}

/** A page without its payloads would make reads look faster. */
export async function assertFullPage(store: Store): Promise<void> {
  const page = await withConnections(store, 1, ([connection]) => connection!.send(store.page('org_1')));
  assert.equal(
    readableText(page.toString()).split('billing-api').length - 1,
    PAGE_EVENTS,
    'payloads in a page',
  );
}
