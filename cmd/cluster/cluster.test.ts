// qed cluster on real node processes. The commands themselves run in this process, which is faster.
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { WebSocket } from 'ws';
import { programPath } from '../../testutils/e2e/harness/programs.ts';
import { runCommand, type RunResult } from '../../testutils/fixtures/run-client.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { parseTrace, type TraceEvent } from '../../src/consensus/trace/format.ts';
import { addCluster } from '../cluster.ts';
import { verifyLoad } from '../../src/tools/local-cluster/verify-load.ts';
import { parseDelay } from '../../src/tools/local-cluster/delay.ts';
import { missingEtcd } from '../../src/tools/local-cluster/etcd.ts';
import { dataPath, openCluster, pidPath, tracePath, urlOf } from '../../src/tools/local-cluster/layout.ts';
import { stopAll } from '../../src/tools/local-cluster/start-stop.ts';
import { withClusterLock } from '../../src/tools/local-cluster/pid-files.ts';
import { findLocalNode, inspectProcess } from '../../src/tools/local-cluster/processes.ts';
import { fetchSnapshot } from '../../src/tools/local-cluster/node-status.ts';
import { fileTraceSource, liveTraceSource } from './watch.ts';
import { itUnless } from '../../testutils/fixtures/prerequisites.ts';

// Nodes are started with the program of this process, which is Jest otherwise.
const [, program = ''] = process.argv;
beforeAll(() => void (process.argv[1] = programPath('qed')));
afterAll(() => void (process.argv[1] = program));

let parent = '';
let directory = '';
beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), 'qed-cluster-'));
  directory = join(parent, 'cluster');
});
afterEach(async () => {
  if (existsSync(join(directory, 'cluster.json'))) {
    const cluster = openCluster(directory);
    await stopAll(cluster, 0);
  }
  rmSync(parent, { recursive: true, force: true });
});

function cluster(...args: readonly string[]): Promise<RunResult> {
  return runCommand(addCluster, ['cluster', ...args, '--dir', directory]);
}

async function ok(...args: readonly string[]): Promise<unknown> {
  const { out, err, exitCode } = await cluster(...args, '--json');
  if (exitCode !== 0) throw new Error(`exit code ${exitCode}: ${out.replace(/\s+/g, ' ')}\n${err}`);
  return JSON.parse(out);
}

interface Status {
  readonly nodes: readonly { readonly role?: string }[];
}

it('creates a private directory and never overwrites a cluster', async () => {
  await ok('create', '-n', '2', '--origin', 'example.org/drill');
  expect(readdirSync(directory).sort()).toEqual(['cluster.json', 'data', 'keys', 'logs', 'pids']);
  for (const secret of ['log_key.pem', 'api_key'])
    expect(statSync(join(directory, 'keys', secret)).mode & 0o777).toBe(0o600);
  const { vkey, nodes } = openCluster(directory);
  expect(vkey).toMatch(/^example\.org\/drill\+/);
  const ports = nodes.flatMap((node) => Object.values(node.ports));
  expect(new Set(ports).size).toBe(10);
  const again = await cluster('create');
  expect(again.exitCode).toBe(64);
  expect(again.err).toContain('there is a cluster');
  expect(openCluster(directory).vkey).toBe(vkey);
  await ok('clean');
  expect(existsSync(directory)).toBe(false);
});

it('rejects invalid arguments with a usage error and creates nothing', async () => {
  const wrong: readonly (readonly string[])[] = [
    ['create', '-n', '0'],
    ['create', '-n', '2.5'],
    ['create', '-n', '10'],
    ['create', '--port', '65530'],
    ['create', '--port', 'http'],
    ['run'],
    ['status'],
    ['stop'],
    ['clean'],
    ['start-node'],
    ['start-node', 'node1'],
    ['failover', '--rounds', '0'],
    ['failover', '--connections', '-1'],
    ['delay', 'add'],
    ['delay', 'add', 'soon'],
    ['delay', 'double', '50ms'],
    ['walk'],
    [],
  ];
  for (const args of wrong) {
    const { exitCode, err } = await cluster(...args);
    expect({ args, exitCode }).toEqual({ args, exitCode: 64 });
    expect(err).not.toBe('');
  }
  expect(existsSync(directory)).toBe(false);
});

it('reports a port that is in use', async () => {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  const { exitCode, err } = await cluster('create', '--port', String(port));
  server.close();
  expect(exitCode).toBe(2);
  expect(err).toContain(`port ${port} is taken`);
});

it('preserves unrelated files in the directory', async () => {
  await ok('create');
  writeFileSync(join(directory, 'notes.txt'), 'mine');
  await ok('clean');
  expect(readdirSync(directory)).toEqual(['notes.txt']);
});

it.each(['data', 'keys', 'logs', 'pids', 'lock'])(
  'does not adopt %s, which clean would delete',
  async (part) => {
    mkdirSync(join(directory, part, 'mine'), { recursive: true });
    const { exitCode, err } = await cluster('create');
    expect(exitCode).toBe(64);
    expect(err).toContain(`${join(directory, part)} already exists`);
    expect(readdirSync(directory)).toEqual([part]);
  },
);

it('runs one command at a time and ignores stale locks', async () => {
  await ok('create', '-n', '1');
  const one = openCluster(directory);
  await withClusterLock(one, async () => {
    expect((await cluster('stop')).exitCode).toBe(2);
    await expect(withClusterLock(one, () => Promise.resolve())).rejects.toThrow(
      'another qed cluster command is running',
    );
  });
  writeFileSync(join(directory, 'lock'), JSON.stringify({ pid: process.pid, began: 'at another time' }));
  await ok('stop');
  expect(existsSync(join(directory, 'lock'))).toBe(false);
});

it('parses delays', () => {
  expect(['50ms', '0.2s', '7', '1.5ms'].map(parseDelay)).toEqual([50, 200, 7, 1.5]);
  for (const wrong of ['', 'ms', '-5ms', '50 ms', '11s', '0', '1e3', '5m'])
    expect(() => parseDelay(wrong)).toThrow('not a valid delay');
});

it('starts, reports status, survives failover, ignores reused pids and cleans up', async () => {
  await ok('create');
  expect(await ok('run')).toMatchObject({ leaderId: 'node1' });
  const again = await cluster('run');
  expect(again).toMatchObject({ exitCode: 2, err: expect.stringContaining('already running') as string });
  const status = (await ok('status')) as Status;
  expect(status.nodes.map(({ role }) => role).sort()).toEqual(['follower', 'follower', 'leader']);
  expect((await cluster('status')).out.split('\n')[0]).toMatch(
    /^node +state +role +term +version +lag +round trips +pid/,
  );

  await checkSinks();
  checkLocalNode();

  expect(await ok('delay', 'add', '1ms')).toEqual({ delayMs: 1, nodes: ['node1', 'node2', 'node3'] });
  expect(await ok('delay', 'remove')).toMatchObject({ delayMs: 0 });
  const failover = await cluster('failover', '--kill', '--rounds', '1');
  expect(failover).toMatchObject({ exitCode: 0 });
  expect(failover.out).toMatch(/^round 1: killed the leader node1; node[23] leads after [\d.]+ s/);
  expect(failover.out).toContain('\n0 acknowledged events lost');
  await checkTheJudge();
  await checkTraces();
  await checkStrangers();

  const running = openCluster(directory);
  const pids = [...running.nodes, running.publisher].map((node) => inspectProcess(running, node).pid ?? 0);
  await ok('stop');
  expect(findLocalNode(directory, urlOf(running.nodes[0]!))).toBeUndefined();
  await until('all nodes are gone', () => pids.every(isGone));
  expect(readdirSync(join(directory, 'pids'))).toEqual([]);
  expect(await ok('stop')).toMatchObject({
    nodes: [{ ending: 'was not running' }, {}, {}, { nodeId: 'publisher' }],
  });
  await ok('clean');
  expect(existsSync(directory)).toBe(false);
});

/** False until this process, which is the parent of the nodes, has reaped the process. */
function isGone(pid: number): boolean {
  try {
    return !process.kill(pid, 0);
  } catch {
    return true;
  }
}

/** The snapshot of an append reaches the WebSocket, the file and the database. */
async function checkSinks(): Promise<void> {
  const running = openCluster(directory);
  const socket = new WebSocket(`ws://127.0.0.1:${running.publisher.ports.ws}/?from=0`);
  const received = once(socket, 'message');
  const headers = { 'api-key': running.apiKey, 'content-type': 'application/json' };
  await fetch(`${urlOf(running.nodes[0]!)}/events`, { method: 'POST', headers, body: '{"event":"a"}' });
  const { checkpoint } = JSON.parse(String((await received)[0])) as { checkpoint: string };
  socket.close();
  expect(checkpoint).toContain(`— ${running.origin}/node`);
  for (const name of ['snapshots.jsonl', 'snapshots.db']) {
    const path = join(dataPath(running, running.publisher), name);
    await until(`${name} has it`, () => existsSync(path) && readFileSync(path).includes('historyDigest'));
  }
}

/** The API key is used only for the address of a running node. */
function checkLocalNode(): void {
  const { nodes, apiKey } = openCluster(directory);
  const { http, mgmt } = nodes[1]!.ports;
  expect(findLocalNode(directory, `http://localhost:${http}`)).toEqual({ url: urlOf(nodes[1]!), apiKey });
  for (const other of [`http://example.org:${http}`, `http://localhost:${mgmt}`])
    expect(findLocalNode(directory, other)).toBeUndefined();
  expect(findLocalNode(parent, urlOf(nodes[1]!))).toBeUndefined();
}

/** `verifyLoad` detects events that are missing or not at their acknowledged version. */
async function checkTheJudge(): Promise<void> {
  const running = openCluster(directory);
  const none = { acknowledged: new Map<string, number>(), snapshots: new Map<number, never>(), problems: [] };
  expect(await verifyLoad(running, none, 0)).toMatchObject({ problems: [], lost: 0 });
  const invented = new Map([['ab'.repeat(32), 0]]);
  expect(await verifyLoad(running, { ...none, acknowledged: invented }, 0)).toMatchObject({ lost: 1 });
  const latest = await fetch(`${urlOf(running.nodes[0]!)}/snapshots/latest`);
  const { snapshot } = (await latest.json()) as { snapshot: { eventDigest: string; version: number } };
  const misplaced = new Map([[snapshot.eventDigest, snapshot.version + 1]]);
  const verdict = await verifyLoad(running, { ...none, acknowledged: misplaced }, 0);
  expect(verdict.problems.join()).toContain(
    `acknowledged at version ${snapshot.version + 1} but is at ${snapshot.version}`,
  );
  expect(await fetchSnapshot(running, running.nodes[0]!, 'latest')).toMatchObject({
    version: snapshot.version,
  });
}

/** The nodes have traced the failover. */
async function checkTraces(): Promise<void> {
  const running = openCluster(directory);
  const live = liveTraceSource(running);
  expect(parseTrace(await live(undefined, '0')).head.nodes).toEqual(['node1', 'node2', 'node3']);
  const { head } = parseTrace(await live('node2', '0'));
  expect(head).toMatchObject({ by: 'node2', nodes: ['node1', 'node2', 'node3'] });

  const files = running.nodes.map((node) => tracePath(running, node));
  const merged = parseTrace(await fileTraceSource(files)(undefined, '0'));
  const leaders = merged.events.flatMap((event) =>
    event.kind === 'state' && event.role === 'leader' ? [event.node] : [],
  );
  expect(leaders[0]).toBe('node1');
  expect(new Set(leaders).size).toBeGreaterThan(1);
  const isCrash = (event: TraceEvent): boolean =>
    event.kind === 'life' && event.is === 'down' && event.node === 'node1';
  expect(merged.events.some(isCrash)).toBe(true);
  expect(merged.events.some(({ kind }) => kind === 'add')).toBe(true);
}

/** A process gets no signal if the pid file names it by mistake. Here it names this process. */
async function checkStrangers(): Promise<void> {
  expect(await ok('stop-node', 'node2')).toEqual({ nodeId: 'node2', done: 'stopped' });
  const running = openCluster(directory);
  const node = running.nodes[1]!;
  writeFileSync(pidPath(running, node), JSON.stringify({ pid: process.pid, began: 'at another time' }));
  expect(inspectProcess(running, node)).toEqual({ state: 'stopped', pid: undefined, isStale: true });
  const { exitCode, out } = await cluster('status');
  expect(exitCode).toBe(1);
  expect(out).toMatch(/node2 +stopped .* stale pid file/);
  expect(await cluster('pause-node', 'node2')).toMatchObject({ exitCode: 2 });
  expect(await ok('start-node', 'node2')).toMatchObject({ nodeId: 'node2' });
  expect((await cluster('start-node', 'node2')).err).toContain('node2 is already running');
  expect(await cluster('start-node', 'node4')).toMatchObject({ exitCode: 64 });
  expect(await ok('pause-node', 'node2')).toEqual({ nodeId: 'node2', done: 'is paused' });
  expect(inspectProcess(running, node).state).toBe('paused');
  expect(await ok('resume-node', 'node2')).toEqual({ nodeId: 'node2', done: 'resumed' });
  expect(inspectProcess(running, node).state).toBe('running');
  expect(readFileSync(join(dataPath(running, node), 'node.json'), 'utf8')).toContain('"node2"');
}

itUnless(missingEtcd())('runs a log on etcd', async () => {
  await ok('create', '--engine', 'etcd');
  expect(await ok('run')).toMatchObject({ leaderId: 'node1' });
  const { nodes, etcd } = (await ok('status')) as Status & {
    readonly etcd: readonly { isLeader: boolean }[];
  };
  expect(nodes.map(({ role }) => role).sort()).toEqual(['follower', 'follower', 'leader']);
  expect(etcd.map(({ isLeader }) => isLeader).sort()).toEqual([false, false, true]);
  expect((await cluster('status')).out).toMatch(/^etcd +state +role +pid/m);
  await ok('pause-node', 'etcd2');
  await ok('resume-node', 'etcd2');
  expect((await cluster('rebuild-node', 'etcd2')).exitCode).toBe(64);
  await ok('stop');
  await ok('clean');
  expect(existsSync(directory)).toBe(false);
});
