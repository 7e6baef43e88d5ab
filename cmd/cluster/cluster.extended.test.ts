// qed cluster on real node processes. The commands themselves run in this process, which is faster.
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { once } from 'node:events';
import { join } from 'node:path';
import { WebSocket } from 'ws';
import { programArgs, programPath } from '../../testutils/e2e/harness/programs.ts';
import { runTutorial } from '../../testutils/e2e/harness/tutorial.ts';
import { found, until } from '../../testutils/fixtures/wait-until.ts';
import { parseTrace, type TraceEvent } from '../../src/server/consensus/trace/format.ts';
import { verifyLoad } from './local/verify-load.ts';
import { missingEtcd } from './local/etcd.ts';
import { dataPath, openCluster, pidPath, tracePath, urlOf } from './local/layout.ts';
import { findLocalNode, inspectProcess } from './local/processes.ts';
import { fetchSnapshot, fetchStatus } from './local/node-status.ts';
import { fileTraceSource, liveTraceSource } from './watch.ts';
import { itUnless } from '../../testutils/fixtures/prerequisites.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { useClusterDirectory } from './cluster.suite.ts';

const { parent, directory, cluster, ok } = useClusterDirectory();

// Nodes are started with the program of this process, which is Jest otherwise.
const [, program = ''] = process.argv;
beforeAll(() => void (process.argv[1] = programPath('qed')));
afterAll(() => void (process.argv[1] = program));

/** A busy machine can cause an election at any time. */
const ANY_LEADER = /^node[123] leads in term/m;

interface Status {
  readonly nodes: readonly { readonly role?: string }[];
  readonly etcd: readonly { readonly nodeId: string; readonly isLeader: boolean }[];
  readonly etcdLeader: string | null;
}

function settledStatus(): Promise<Status> {
  return found('one leader and two followers', async () => {
    const { exitCode, out } = await cluster('status', '--json');
    const status = JSON.parse(out) as Status;
    const roles = status.nodes.map(({ role }) => role).sort();
    return exitCode === 0 && roles.join() === 'follower,follower,leader' ? status : undefined;
  });
}

it('starts, reports status, survives failover, ignores reused pids and cleans up', async () => {
  await ok('create');
  expect(await ok('run')).toMatch(ANY_LEADER);
  const again = await cluster('run');
  expect(again).toMatchObject({ exitCode: 2, err: expect.stringContaining('already running') as string });
  await settledStatus();
  expect((await cluster('status')).out.split('\n')[0]).toMatch(
    /^node +state +role +term +version +lag +round trips +pid/,
  );

  await checkSinks();
  checkLocalNode();
  await checkConsole();

  expect(await ok('delay', 'add', '1ms')).toContain('node1, node2, node3: each delays by 1 ms');
  expect(await ok('delay', 'remove')).toContain('no longer delays');
  const failover = await cluster('failover', '--kill', '--rounds', '1');
  expect(failover).toMatchObject({ exitCode: 0 });
  const round = /^round 1: killed the leader (node\d); (?!\1)node\d leads after [\d.]+ s/;
  expect(failover.out).toMatch(round);
  expect(failover.out).toContain('\n0 acknowledged events lost');
  await checkTheJudge();
  await checkTraces(round.exec(failover.out)![1]!);
  await checkStrangers();

  const running = openCluster(directory);
  const pids = [...running.nodes, running.publisher].map((node) => inspectProcess(running, node).pid ?? 0);
  await ok('stop');
  expect(findLocalNode(directory, urlOf(running.nodes[0]!))).toBeUndefined();
  await until('all nodes are gone', () => pids.every(isGone));
  expect(readdirSync(join(directory, 'pids'))).toEqual([]);
  expect(await ok('stop')).toMatch(/^(node\d was not running\n){3}publisher was not running$/);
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
  const headers = {
    'api-key': running.apiKey,
    'idempotency-key': 'first-event-of-the-test',
    'content-type': 'application/json',
  };
  const request = { method: 'POST', headers, body: '{"event":"a"}' };
  await until('the append', async () => (await fetch(`${urlOf(running.nodes[0]!)}/events`, request)).ok);
  const { checkpoint } = JSON.parse(String((await received)[0])) as { checkpoint: string };
  socket.close();
  expect(checkpoint).toContain('— node');
  for (const name of ['snapshots.jsonl', 'snapshots.db']) {
    const path = join(dataPath(running, running.publisher), name);
    await until(`${name} has it`, () => existsSync(path) && readFileSync(path).includes('historyDigest'));
  }
}

/** The console works on a follower, and finds the API key in the cluster's directory. */
async function checkConsole(): Promise<void> {
  const url = urlOf(openCluster(directory).nodes[1]!);
  const commands = `printf '%s\\n' 'add_log super test' info 'get_log 1' | qed console --endpoint ${url}`;
  expect((await runTutorial(parent, commands)).stdout).toContain('{"key":"super","value":"test"}');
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
async function checkTraces(killed: string): Promise<void> {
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
    event.kind === 'life' && event.is === 'down' && event.node === killed;
  expect(merged.events.some(isCrash)).toBe(true);
  expect(merged.events.some(({ kind }) => kind === 'add')).toBe(true);
}

/** A process gets no signal if the pid file names it by mistake. Here it names this process. */
async function checkStrangers(): Promise<void> {
  expect(await ok('stop-node', 'node2')).toBe('node2 stopped');
  const running = openCluster(directory);
  const node = running.nodes[1]!;
  writeFileSync(pidPath(running, node), JSON.stringify({ pid: process.pid, began: 'at another time' }));
  expect(inspectProcess(running, node)).toEqual({ state: 'stopped', pid: undefined, isStale: true });
  const { exitCode, out } = await cluster('status');
  expect(exitCode).toBe(1);
  expect(out).toMatch(/node2 +stopped .* stale pid file/);
  expect(await cluster('pause-node', 'node2')).toMatchObject({ exitCode: 2 });
  expect(await ok('start-node', 'node2')).toContain('node2 runs at');
  expect((await cluster('start-node', 'node2')).err).toContain('node2 is already running');
  expect(await cluster('start-node', 'node4')).toMatchObject({ exitCode: 64 });
  expect(await ok('pause-node', 'node2')).toBe('node2 is paused');
  expect(inspectProcess(running, node).state).toBe('paused');
  expect(await ok('resume-node', 'node2')).toBe('node2 resumed');
  expect(inspectProcess(running, node).state).toBe('running');
  expect(readFileSync(join(dataPath(running, node), 'node.json'), 'utf8')).toContain('"node2"');
}

it('restarts a node with its delay, and judges a log that requires a key', async () => {
  await ok('create');
  await ok('run');
  const running = openCluster(directory);
  const [first, second] = running.nodes;
  const flags = ['--scope', 'read', '-k', running.apiKey, '--endpoint', urlOf(first!)];
  expect(await runQed(['key', 'create', 'app', ...flags])).toMatchObject({ exitCode: 0 });
  const none = { acknowledged: new Map<string, number>(), snapshots: new Map<number, never>(), problems: [] };
  expect(await verifyLoad(running, none, 0)).toMatchObject({ problems: [] });

  await ok('delay', 'add', '100ms');
  await ok('stop-node', 'node2');
  expect(await ok('start-node', 'node2')).toBe(`node2 runs at ${urlOf(second!)}`);
  expect(await fetchStatus(running, second!)).toMatchObject({ isReady: true });
  await until('both directions are delayed', async () => {
    const times = Object.values((await fetchStatus(running, second!)).roundTripsMs);
    return times.length === 2 && times.every((ms) => ms >= 190);
  });

  await ok('stop');
  expect(await ok('start-node', 'node2')).toContain('is not ready: too few others run');
});

itUnless(missingEtcd())('delays the etcd members, and fails and restores their leader', async () => {
  await ok('create', '--engine', 'etcd');
  expect(await ok('run')).toMatch(ANY_LEADER);
  const { etcd, etcdLeader } = await settledStatus();
  expect(etcd.filter(({ isLeader }) => isLeader).map(({ nodeId }) => nodeId)).toEqual([etcdLeader]);

  expect(await ok('delay', 'add', '50ms')).toContain('etcd1, etcd2, etcd3: each delays by 50 ms');
  expect((await cluster('status')).out).toMatch(/^etcd +state +role +term.*etcd members: 50 ms$/ms);
  const running = openCluster(directory);
  for (const node of running.nodes) {
    const headers = { 'api-key': running.apiKey, 'content-type': 'application/json' };
    const begin = performance.now();
    const response = await fetch(`${urlOf(node)}/events`, { method: 'POST', headers, body: '{"event":"a"}' });
    expect(response.ok).toBe(true);
    expect(performance.now() - begin).toBeGreaterThanOrEqual(100);
  }
  const paused = await ok('failover', '--pause', '--rounds', '1');
  expect(paused).toMatch(/^round 1: paused etcd's leader (etcd\d); (?!\1)etcd\d leads after .* stalled for/);
  expect(paused).toContain('\n0 acknowledged events lost');

  await ok('delay', 'remove');
  const killed = await ok('failover', '--rounds', '1');
  expect(killed).toMatch(/^round 1: killed etcd's leader etcd\d.*\n0 acknowledged events lost/s);
  await checkInterruption('SIGINT');
  await checkInterruption('SIGKILL');

  await ok('pause-node', 'etcd2');
  expect(await cluster('status')).toMatchObject({
    exitCode: 1,
    out: expect.stringMatching(/etcd2 +paused/) as string,
  });
  const status = await runQed(['status', '-k', running.apiKey, '-e', urlOf(running.nodes[0]!)]);
  expect(status.exitCode).not.toBe(0);
  expect(status.out).toMatch(new RegExp(`:${running.etcd[1]!.ports.client} .*etcd-unhealthy`));
  await ok('stop');
  expect(readdirSync(join(directory, 'pids'))).toEqual([]);
  await ok('clean');
  expect(existsSync(directory)).toBe(false);
});

/** A drill that ends while etcd's leader is paused leaves nothing paused. */
async function checkInterruption(signal: NodeJS.Signals): Promise<void> {
  const running = openCluster(directory);
  const states = () => running.etcd.map((member) => inspectProcess(running, member).state);
  const args = [...programArgs('qed'), 'cluster', 'failover', '--pause', '--dir', directory];
  const drill = spawn(process.execPath, args, { stdio: 'ignore' });
  const exited = once(drill, 'exit');
  await until('a member is paused', () => states().includes('paused')).finally(() => drill.kill(signal));
  await exited;
  await until('all members run', () => states().every((state) => state === 'running'));
}
