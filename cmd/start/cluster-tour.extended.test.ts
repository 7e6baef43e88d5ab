// The cluster of the tutorial, as processes with the flags that users type. The leader is killed
// and comes back, and a node leaves and is rebuilt. In the end, all nodes have the same log.
import { join } from 'node:path';
import { z } from 'zod';
import { createKeyFiles } from '../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../src/core/crypto/vkey.ts';
import { found, until } from '../../testutils/fixtures/wait-until.ts';
import { withProcesses, type Processes, type RunningProcess } from '../../testutils/e2e/harness/processes.ts';
import { runClient, runCommand, type RunResult } from '../../testutils/fixtures/run-client.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { rebuildCommand } from '../rebuild/rebuild.ts';
import { statusCommand } from '../status/status.ts';
import { memberCommand } from '../member/member.ts';

interface TourNode {
  readonly path: string;
  readonly http: number;
  readonly management: number;
  /** The flags of every start. The first one has more. */
  readonly flags: string;
  process: RunningProcess;
}

async function startNode(processes: Processes, path: string, name: string, first = ''): Promise<TourNode> {
  const http = await freePort();
  const raft = await freePort();
  const management = await freePort();
  const flags =
    `-k my-key -p ${join(path, name)} --raftpath ${join(path, `${name}-raft`)} -y ${join(path, 'key')} ` +
    `--http-addr :${http} --raft-addr :${raft} --mgmt-addr :${management} -l info`;
  return {
    http,
    management,
    flags,
    path: join(path, name),
    process: processes.start(`start ${flags} ${first}`),
  };
}

async function json(url: string): Promise<unknown> {
  const response = await fetch(url, { headers: { 'api-key': 'my-key' }, signal: AbortSignal.timeout(2_000) });
  return response.json();
}

const isReady = ({ http }: TourNode): Promise<boolean> =>
  fetch(`http://127.0.0.1:${http}/healthcheck`).then(
    ({ ok }) => ok,
    () => false,
  );

const members = z.object({ members: z.array(z.looseObject({ isVoter: z.boolean() })) });

/**
 * True if all nodes are ready and have a vote. Otherwise there would be no majority when one is
 * killed.
 */
async function untilReady(nodes: readonly TourNode[]): Promise<void> {
  const isSettled = async (node: TourNode): Promise<boolean> => {
    if (!(await isReady(node))) return false;
    const seen = await json(`http://127.0.0.1:${node.management}/members`).then(
      (response) => members.safeParse(response).data?.members ?? [],
      () => [],
    );
    return seen.length === nodes.length && seen.every(({ isVoter }) => isVoter);
  };
  await until('all nodes are ready voters', async () =>
    (await Promise.all(nodes.map(isSettled))).every((settled) => settled),
  );
}

/** Finds the leader among the reachable nodes. */
function leaderAmong(nodes: readonly TourNode[]): Promise<TourNode> {
  return found('one leads', async () => {
    const infos = await Promise.all(
      nodes.map(({ http }) => json(`http://127.0.0.1:${http}/info`).catch(() => undefined)),
    );
    return nodes[
      infos.findIndex((info) =>
        Object.entries(info ?? {}).some(([name, value]) => name === 'role' && value === 'leader'),
      )
    ];
  });
}

function client(command: string, { http }: TourNode): Promise<RunResult> {
  return runClient([...command.split(' '), '--endpoint', `http://localhost:${http}`, '-k', 'my-key']);
}

function manage(command: string, { management }: TourNode): Promise<RunResult> {
  return runCommand(memberCommand, [
    'member',
    ...command.split(' '),
    '--mgmt-endpoint',
    `:${management}`,
    '-k',
    'my-key',
  ]);
}

async function expectVerified(event: string, nodes: readonly TourNode[]): Promise<void> {
  for (const node of nodes) {
    await until(`${event} is replicated`, async () => {
      const { out, err } = await client(`membership --event ${event} --verify`, node);
      return out.includes('Exists: true') && err.includes('Verify: OK');
    });
  }
}

it('starts in any order, survives leader failure and readmits returning nodes', () =>
  withProcesses(async (processes, path) => {
    createKeyFiles(join(path, 'key'), { name: 'log', type: LOG_KEY });
    const leader = await startNode(processes, path, 'node0', '--node-id node0');
    const join0 = `--join-addr :${leader.management}`;
    const others = [
      await startNode(processes, path, 'node1', `${join0} --node-id node1`),
      await startNode(processes, path, 'node2', `${join0} --node-id node2`),
    ];
    const nodes = [leader, ...others];
    await untilReady(nodes);
    expect((await client('add --event one', leader)).err).toContain('Verify: OK');
    await expectVerified('one', nodes);

    await leader.process.kill('SIGKILL');
    const next = await leaderAmong(others);
    expect(
      (
        await client(
          'add --event two',
          others.find((node) => node !== next)!,
        )
      ).err,
    ).toContain('Verify: OK');
    leader.process = processes.start(`start ${leader.flags}`);
    await untilReady(nodes);
    await expectVerified('two', nodes);

    expect(await manage('remove node0', next)).toMatchObject({ exitCode: 0 });
    const { out } = await runCommand(statusCommand, [
      'status',
      '--json',
      '--mgmt-endpoint',
      `:${next.management}`,
      '-k',
      'my-key',
    ]);
    expect(JSON.parse(out)).toMatchObject({ nodes: { length: 2 } });
    await until('the node detects the change', async () => !(await isReady(leader)));
    await leader.process.kill('SIGTERM');
    expect(leader.process.exitCode()).toBe(0);
    expect((await runCommand(rebuildCommand, ['rebuild', '-p', leader.path])).exitCode).toBe(0);
    leader.process = processes.start(
      `start ${leader.flags} --join-addr :${others[0]!.management},:${others[1]!.management}`,
    );
    await untilReady(nodes);
    expect((await client('add --event three', leader)).err).toContain('Verify: OK');
    await expectVerified('three', nodes);

    const snapshots = await Promise.all(
      nodes.map(({ http }) => json(`http://127.0.0.1:${http}/snapshots/latest`)),
    );
    // Three events, the removal and the join.
    for (const snapshot of snapshots) expect(snapshot).toMatchObject({ snapshot: { version: 4 } });
    const digests = snapshots.map(
      (one) => JSON.stringify(one).match(/"historyDigest":"[0-9a-f]{64}","hyperDigest":"[0-9a-f]{64}"/)?.[0],
    );
    expect(new Set(digests).size).toBe(1);
    await Promise.all(nodes.map(({ process }) => process.kill('SIGTERM')));
    expect(nodes.map(({ process }) => process.exitCode())).toEqual([0, 0, 0]);
  }));

it('exits with 0 when stopped while waiting to join', () =>
  withProcesses(async (processes, path) => {
    createKeyFiles(join(path, 'key'), { name: 'log', type: LOG_KEY });
    const node = await startNode(processes, path, 'node0', `--join-addr :${await freePort()}`);
    await until('the first attempt', () => node.process.output().includes('could not join (attempt 2)'));
    await node.process.kill('SIGTERM');
    expect(node.process.exitCode()).toBe(0);
  }));
