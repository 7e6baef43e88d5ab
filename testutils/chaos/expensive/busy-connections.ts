// A flood keeps all connections of a leader busy. Another tenant must still append, over
// a kept connection and over new ones. There must be no election, and no node may exceed --memory.
import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { Agent } from 'node:http';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { affordableConnections } from '../../../src/core/base/file-descriptors.ts';
import { MEMORY_MIN, MIB } from '../../../src/core/base/memory/budget.ts';
import { PIPELINED_MAX } from '../../../src/server/http-toolkit/connections/pipelining.ts';
import { peakBytesOf, report, untilIdle } from '../../bench/machine.ts';
import { API_KEY, leaderOf, startQedCluster, type Qed } from '../../bench/servers.ts';
import { type Processes } from '../../e2e/harness/processes.ts';
import { type BusyCounts, type BusyFlood } from './busy-client.ts';
import { call, NODE_CONNECTIONS_MAX, probeDuring, rawRequest, WAIT_MS_MAX } from './connections.ts';

export interface BusyAttack extends Pick<BusyFlood, 'lateBody'> {
  readonly title: string;
  /** What a connection sends, given the API key of one of the flooding tenants. */
  readonly text: (key: string) => string;
}

const FLOODING_TENANTS = 100;
/** Longer than an election timeout. */
const FLOOD_MS = 4_000;
/** The flood fills the port, so the few connections of others evict as many of its own. */
const EVICTIONS_MAX = 16;

const anonymous = (route: string, headers = '') => `${route} HTTP/1.1\r\nhost: localhost\r\n${headers}\r\n`;

export const BUSY_ATTACKS: readonly BusyAttack[] = [
  { title: 'busy connections: health probes', text: () => anonymous('GET /livez') },
  { title: 'busy connections: wrong API keys', text: (key) => rawRequest('GET /whoami', `${key}x`) },
  { title: 'busy connections: pipelined 404s', text: () => anonymous('GET /none').repeat(PIPELINED_MAX) },
  {
    title: 'busy connections: discarded bodies',
    text: () => anonymous('POST /events', 'transfer-encoding: chunked\r\n'),
    lateBody: `${'1\r\na\r\n'.repeat(1_000)}0\r\n\r\n`,
  },
  { title: 'busy connections: many tenants', text: (key) => rawRequest('GET /snapshots/latest', key) },
  {
    title: 'busy connections: pipelined wrong API keys',
    text: (key) => rawRequest('GET /whoami', `${key}x`).repeat(PIPELINED_MAX),
  },
  {
    title: 'busy connections: pipelined reads of many tenants',
    text: (key) => rawRequest('GET /snapshots/latest', key).repeat(PIPELINED_MAX),
  },
];

const targetOf = ({ url }: Qed) => ({ port: Number(new URL(url).port), isTls: false });

async function createKey(leader: Qed, tenant: string): Promise<string> {
  const body = { name: tenant, tenant, scopes: ['append', 'read'] };
  return (JSON.parse(await call(targetOf(leader), '/keys', API_KEY, body)) as { key: string }).key;
}

/** Floods from another process, whose busy event loop cannot add to the measured waits. */
async function runFlood(flood: BusyFlood, probes: Record<'kept' | 'fresh', () => Promise<unknown>>) {
  const child = fork(join(import.meta.dirname, 'busy-client.ts'));
  const exited = once(child, 'exit');
  async function ask(message: BusyFlood | 'begin' | 'count'): Promise<unknown> {
    child.send(message);
    const failed = exited.then(() => assert.fail('the flooding process has exited'));
    return (await Promise.race([once(child, 'message'), failed]))[0];
  }
  try {
    await ask(flood);
    await probes.kept();
    const flooding = ask('begin').then(() => pause(FLOOD_MS));
    const [kept, fresh] = await Promise.all([
      probeDuring(flooding, [probes.kept]),
      probeDuring(flooding, [probes.fresh]),
    ]);
    return { kept, fresh, ...((await ask('count')) as BusyCounts) };
  } finally {
    child.kill('SIGKILL');
    await exited;
  }
}

export async function checkBusyConnections(
  processes: Processes,
  path: string,
  attacks: readonly BusyAttack[],
): Promise<void> {
  const limit = MEMORY_MIN / MIB;
  const nodes = await startQedCluster(processes, path, { env: { QED_MEMORY: `${limit}M` } });
  const term = async () => Math.max(...(await Promise.all(nodes.map((node) => node.metric('qed_term')))));
  const firstLeader = await leaderOf(nodes);
  const other = await createKey(firstLeader, 'other');
  const keys: string[] = [];
  while (keys.length < FLOODING_TENANTS) keys.push(await createKey(firstLeader, `flooding-${keys.length}`));
  const connections = affordableConnections(NODE_CONNECTIONS_MAX);

  for (const { title, text, ...rest } of attacks) {
    const leader = await leaderOf(nodes);
    const firstTerm = await term();
    const target = targetOf(leader);
    const agent = new Agent({ keepAlive: true });
    const flood = { ...rest, port: target.port, connections, texts: keys.map(text) };
    const { kept, fresh, responses, closed } = await runFlood(flood, {
      kept: () => call({ ...target, agent }, '/events', other, { event: 'a' }),
      fresh: () => call(target, '/events', other, { event: 'a' }),
    });
    agent.destroy();
    // The leader still reads what the flood has left in the kernel.
    await untilIdle(leader.pid(), 0.2);
    const errors = [...kept.errors, ...fresh.errors];
    const elections = (await term()) - firstTerm;
    const peak = Math.ceil((peakBytesOf(leader.pid()) ?? Infinity) / MIB);
    report(
      `${title}: another tenant waits ${kept.longestMs} ms, or ${fresh.longestMs} ms on a new connection; errors: [${errors.join('; ')}]`,
      'the aim is 1 s; at most 5 s; no errors',
      Math.max(kept.longestMs, fresh.longestMs) <= WAIT_MS_MAX && errors.length === 0,
    );
    report(
      `  ${responses} responses, ${closed} of ${connections} closed, ${elections} elections, ${peak} MiB`,
      `at most ${EVICTIONS_MAX} closed, no election, at most ${limit} MiB`,
      responses > 0 && closed <= EVICTIONS_MAX && elections === 0 && peak <= limit,
    );
  }
}
