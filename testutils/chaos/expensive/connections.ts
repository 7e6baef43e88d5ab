// One tenant opens more connections than a node accepts: over HTTP, over TLS, and with few file
// descriptors. Other tenants and probes must still connect, the node must stay within the minimum
// memory, and revoking the flooding key must end its open requests.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import { connect as connectTls, createSecureContext } from 'node:tls';
import { affordableConnections } from '../../../src/core/base/file-descriptors.ts';
import { MEMORY_MIN, MIB } from '../../../src/core/base/memory/budget.ts';
import { makeCertificates } from '../../../src/server/http-toolkit/certificates.ts';
import { peakBytesOf, report } from '../../bench/machine.ts';
import { API_KEY } from '../../bench/servers.ts';
import { type Processes } from '../../e2e/harness/processes.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';

export interface Setup {
  readonly title: string;
  readonly isTls: boolean;
  readonly openFiles?: number;
}

export const SETUPS: readonly Setup[] = [
  { title: 'connections: HTTP', isTls: false },
  { title: 'connections: TLS', isTls: true },
  { title: 'connections: 1,024 open files', isTls: false, openFiles: 1_024 },
];

const HOST = '127.0.0.1';
const QED = join(import.meta.dirname, '../../../dist/bin/qed');
export const NODE_CONNECTIONS_MAX = 4_096;
/** How many connections a flood opens at once. */
const BURST = 100;
/** The pause between the appends of one connection. Together they keep the node busy. */
const REPEAT_MS = 4_000;
/** The longest wait of a request over a connection that is already open. */
export const WAIT_MS_MAX = 5_000;
/** A new connection also waits in the kernel's accept queue, behind those of the flood. */
const CONNECT_MS_MAX = 15_000;
const REVOCATION_MS_MAX = 20_000;

interface Target {
  readonly port: number;
  readonly isTls: boolean;
  /** Without an agent, each request has a new connection. */
  readonly agent?: http.Agent;
}

interface Flood {
  readonly name: string;
  /** What each connection sends. Without it, a connection does not even begin a TLS handshake. */
  readonly request?: (at: number) => string;
  /** True if each response is followed by the next request. */
  readonly repeats?: boolean;
  /** True if its requests stay open until their key is revoked. */
  readonly isUnfinished?: boolean;
}

export function rawRequest(route: string, key: string, body = '', bytes = body.length): string {
  const headers = `host: localhost\r\napi-key: ${key}\r\ncontent-type: application/json`;
  return `${route} HTTP/1.1\r\n${headers}\r\ncontent-length: ${bytes}\r\n\r\n${body}`;
}

/** The last flood ends with the revocation of `key`. */
function floodsOf(key: string, tokens: readonly string[]): Flood[] {
  const token = (at: number) => tokens[at % tokens.length]!;
  return [
    { name: 'silent' },
    { name: 'idle, with tokens', request: (at) => rawRequest('GET /snapshots/latest', token(at)) },
    { name: 'appending', request: () => rawRequest('POST /events', key, '{"event":"a"}'), repeats: true },
    {
      name: 'unfinished, with tokens',
      request: (at) => rawRequest('POST /proofs/label', token(at), '{', 4_000),
      isUnfinished: true,
    },
  ];
}

/** Rejects unless the request succeeds. */
export async function call(target: Target, path: string, key?: string, body?: object): Promise<string> {
  const { port, isTls, agent = false } = target;
  const headers = { 'content-type': 'application/json', ...(key && { 'api-key': key }) };
  const options = { host: HOST, port, path, headers, agent, rejectUnauthorized: false };
  const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
    (isTls ? https : http)
      .request({ ...options, method: body ? 'POST' : 'GET', signal: AbortSignal.timeout(60_000) }, resolve)
      .on('error', reject)
      .end(body && JSON.stringify(body));
  });
  const answer = await text(response);
  assert(response.statusCode! < 300, `${path}: ${answer}`);
  return answer;
}

async function startNode(processes: Processes, path: string, { isTls, openFiles }: Setup) {
  const target = { port: await freePort(), isTls };
  const args = ['start', '--path', path, '--http-addr', `${HOST}:${target.port}`];
  for (const name of ['mgmt', 'metrics', 'raft', 'gossip'])
    args.push(`--${name}-addr`, `${HOST}:${await freePort()}`);
  if (isTls) {
    const { server } = await makeCertificates({ hosts: [HOST], days: 1, now: Date.now() });
    writeFileSync(`${path}.cert`, server.certificate);
    writeFileSync(`${path}.key`, server.key, { mode: 0o600 });
    args.push('--tls-cert', `${path}.cert`, '--tls-key', `${path}.key`);
  }
  const script = `${openFiles ? `ulimit -n ${openFiles}; ` : ''}exec "$@"`;
  const env = { QED_API_KEY: API_KEY, QED_MEMORY: `${MEMORY_MIN / MIB}M`, XDG_CONFIG_HOME: `${path}-config` };
  const { pid } = processes.start(['-c', script, 'sh', QED, ...args], { executable: 'sh', env });
  await until('the node is ready', () => call(target, '/healthcheck').then(Boolean, () => false), 60_000);
  return { target, pid };
}

/** Opens `count` connections. `open` holds those that the node has not closed. */
async function openConnections({ port, isTls }: Target, flood: Flood, count: number, open: Set<Socket>) {
  const { request, repeats } = flood;
  const secureContext = createSecureContext();
  const isSecure = isTls && request !== undefined;
  const openOne = (at: number) =>
    new Promise((resolve) => {
      const address = { host: HOST, port };
      const socket = isSecure
        ? connectTls({ ...address, secureContext, rejectUnauthorized: false })
        : connect(address);
      const send = () => request && socket.write(request(at));
      open.add(socket);
      socket.on('error', () => undefined).on('data', () => repeats && setTimeout(send, REPEAT_MS).unref());
      socket.once(isSecure ? 'secureConnect' : 'connect', () => resolve(send()));
      socket.once('close', () => resolve(open.delete(socket)));
    });
  for (let at = 0; at < count; at += BURST)
    await Promise.all(Array.from({ length: BURST }, (_, offset) => openOne(at + offset)));
}

/** Repeats the probes until `work` ends, and once more. Returns the longest wait and the errors. */
export async function probeDuring(work: Promise<unknown>, probes: readonly (() => Promise<unknown>)[]) {
  const ended = work.then(() => pause(1_000, true));
  const result = { longestMs: 0, errors: new Set<string>() };
  async function probe(send: () => Promise<unknown>): Promise<void> {
    const begin = performance.now();
    await send().catch((error: unknown) => result.errors.add(String(error)));
    result.longestMs = Math.max(result.longestMs, Math.round(performance.now() - begin));
  }
  do await Promise.all(probes.map(probe));
  while (!(await Promise.race([ended, pause(50, false)])));
  await Promise.all(probes.map(probe));
  return result;
}

export async function checkConnections(processes: Processes, path: string, setup: Setup): Promise<void> {
  const { title } = setup;
  const { target, pid } = await startNode(processes, path, setup);
  const field = async (name: string, answer: Promise<string>) =>
    (JSON.parse(await answer) as Record<string, string>)[name]!;
  const keyFor = (tenant: string) =>
    field('key', call(target, '/keys', API_KEY, { name: tenant, tenant, scopes: ['append', 'read'] }));
  const tokenOf = (key: string) => field('token', call(target, '/tokens', key, {}));
  const flooding = await keyFor('flooding');
  const other = await keyFor('other');
  const tokens = await Promise.all(Array.from({ length: 8 }, () => tokenOf(flooding)));
  const otherToken = await tokenOf(other);
  const probes = [
    () => call(target, '/events', other, { event: 'a' }),
    () => call(target, '/snapshots/latest', otherToken),
    () => call(target, '/livez'),
  ];
  const agent = new (setup.isTls ? https : http).Agent({ keepAlive: true });
  const appendOnKept = () => call({ ...target, agent }, '/events', other, { event: 'a' });
  await appendOnKept();
  const count = setup.openFiles ? 2 * setup.openFiles : affordableConnections(NODE_CONNECTIONS_MAX) + 400;

  for (const flood of floodsOf(flooding, tokens)) {
    const open = new Set<Socket>();
    const opening = openConnections(target, flood, count, open);
    const [kept, fresh] = await Promise.all([
      probeDuring(opening, [appendOnKept]),
      probeDuring(opening, probes),
    ]);
    const errors = [...kept.errors, ...fresh.errors];
    report(
      `${title}, ${flood.name}: ${open.size} of ${count} stay open; others wait ${kept.longestMs} ms, or ${fresh.longestMs} ms to connect; errors: [${errors.join('; ')}]`,
      `some are closed; at most ${WAIT_MS_MAX} and ${CONNECT_MS_MAX} ms; no errors`,
      open.size > 0 &&
        open.size < count &&
        kept.longestMs <= WAIT_MS_MAX &&
        fresh.longestMs <= CONNECT_MS_MAX &&
        errors.length === 0,
    );
    if (flood.isUnfinished) {
      await call(target, '/keys/flooding/revoke', API_KEY, {});
      const begin = performance.now();
      while (open.size > 0 && performance.now() - begin < REVOCATION_MS_MAX) await pause(100);
      const ms = Math.round(performance.now() - begin);
      report(`${title}: ${open.size} are open ${ms} ms after the revocation`, 'none', open.size === 0);
    }
    for (const socket of open) socket.destroy();
  }
  agent.destroy();
  const peak = Math.ceil((peakBytesOf(pid) ?? Infinity) / MIB);
  report(`${title}: ${peak} MiB in the node`, `at most ${MEMORY_MIN / MIB}`, peak <= MEMORY_MIN / MIB);
}
