import { join } from 'node:path';
import { QedError } from '../../src/core/base/errors.ts';
import { type NodeStatus } from '../../src/server/api/node-status.ts';
import { startServer, type ServerOptions } from '../../src/server/api/server.ts';
import { diagnose, type Diagnosis, type Fault, type Report } from '../../src/server/api/status/diagnose.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { runCommand, runQed } from '../../testutils/fixtures/run-client.ts';
import {
  anyPort,
  isReady,
  joining,
  OPERATOR_KEY,
  serverOptions,
  withTestCluster,
} from '../../testutils/fixtures/servers.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { createCluster } from '../cluster/local/layout.ts';
import { statusCommand, formatDiagnosis } from './status.ts';

const member = (nodeId: string, isVoter = true) => ({
  nodeId,
  nodeKey: `key of ${nodeId}`,
  raftAddr: `${nodeId}:8500`,
  httpAddr: `${nodeId}:8800`,
  mgmtAddr: `${nodeId}:8700`,
  isVoter,
  eventsBehind: 7,
});

const report = (nodeId: string, status: Partial<NodeStatus> = {}, more: Partial<Report> = {}): Report => ({
  vkey: 'example.org/log+0+A',
  nodeId,
  nodeKey: `key of ${nodeId}`,
  leaderId: 'a',
  term: 2,
  members: [member('a'), member('b')],
  status: {
    software: '1.0.0',
    peerVersion: 1,
    clusterVersion: 1,
    events: 100,
    isCatchingUp: false,
    disk: { free: 5e9, total: 1e10 },
    archivedEvents: 90,
    error: null,
    warnings: [],
    ...status,
  },
  ...more,
});

const diagnosisOf = (responses: Record<string, Report | Fault>) =>
  diagnose(new Map(Object.entries(responses)), {
    agents: [
      {
        name: 'auditor0',
        role: 'auditor',
        health: 'ready',
        open: [],
        time: 0,
        silentSeconds: 4,
        isConfirmed: true,
      },
    ],
    hasWitnesses: false,
    stores: [{ url: 'store', error: null, total: 0, alerts: [] }],
  });
const fault = (code: string): Fault => ({ code, message: 'cause', hint: 'own hint' });

it('prints each node, and the next step for each problem', () => {
  const diagnosis = diagnosisOf({
    a: report('a', {}, { members: [member('a'), member('b', false), member('c')] }),
    b: report('b', { events: 42, isCatchingUp: true, error: fault('busy'), peerVersion: 2 }),
    c: fault('unreachable'),
  });
  expect(formatDiagnosis(diagnosis).split('\n')).toEqual([
    'NODE  ADDRESS  ROLE      STATE          VERSION  DISK FREE     EVENTS BEHIND',
    'a     a:8800   leader    ready          1.0.0    5.0 GB (50%)  0',
    'b     b:8800   learner   joining (42%)  1.0.0    5.0 GB (50%)  58',
    'c     c:8800   follower  unreachable    -        -             7',
    '',
    'Origin:  example.org/log',
    'Cluster: degraded',
    'Events:  100 (10 not archived yet)',
    'Quorum:  tolerates no failure (voters ready: 1 of 2)',
    'Agents:  auditor0 (ready, heard 4 s ago)',
    'Upgrade: the cluster stays at version 1 until all members are upgraded',
    '',
    'b: the node is joining (catching-up)',
    '  Next: Keep the other nodes running, and repeat qed status.',
    '',
    'c: cause (unreachable)',
    '  Next: Run qed start on c, or check the network. If it is lost, run qed member remove c.',
  ]);
});

it.each<[Partial<NodeStatus>, string]>([
  [{ error: fault('diverged'), isCatchingUp: true }, 'qed rebuild on b'],
  [{ error: fault('store-full'), disk: { free: 0, total: 100 } }, 'own hint'],
  [{ disk: { free: 9, total: 100 } }, 'Enlarge the disk'],
  [{ warnings: [fault('clock-wrong')] }, 'own hint'],
  [{ warnings: [fault('upload-overdue')] }, 'own hint'],
])('reports one problem for %j', (status, next) => {
  expect(diagnosisOf({ a: report('a'), b: report('b', status) })).toMatchObject({
    health: 'degraded',
    problems: [{ nodeId: 'b', next: expect.stringContaining(next) as string }],
  });
});

it.each([
  [1, 0, 0, 'no failure (voters ready: 1 of 1)'],
  [2, 0, 0, 'no failure (voters ready: 2 of 2)'],
  [3, 0, 1, '1 failure (voters ready: 3 of 3)'],
  [3, 1, 0, 'no failure (voters ready: 2 of 3)'],
  [3, 2, 0, 'no failure (voters ready: 1 of 3)'],
  [4, 0, 1, '1 failure (voters ready: 4 of 4)'],
  [5, 0, 2, '2 failures (voters ready: 5 of 5)'],
])('says what %i voters tolerate with %i down, and counts no learner', (count, down, tolerated, text) => {
  const names = ['a', 'b', 'c', 'd', 'e'].slice(0, count);
  const members = [...names.map((name) => member(name)), member('learner', false)];
  const responses = members.map(({ nodeId, isVoter }, at) => {
    const isDown = isVoter && at >= count - down;
    return [nodeId, isDown ? fault('unreachable') : report(nodeId, {}, { members })] as const;
  });
  const diagnosis = diagnosisOf(Object.fromEntries(responses));
  expect(diagnosis.failuresTolerated).toBe(tolerated);
  expect(formatDiagnosis(diagnosis)).toContain(`\nQuorum:  tolerates ${text}\n`);
});

it('suggests waiting for an unreachable learner, which may still be copying the log', () => {
  const { problems } = diagnosisOf({
    a: report('a', {}, { members: [member('a'), member('b', false)] }),
    b: fault('unreachable'),
  });
  expect(problems[0]?.next).toMatch(/^If b is running, wait.*qed member remove b/);
});

it('does not suggest a removal without a majority', () => {
  const { problems } = diagnosisOf({
    a: report('a', { error: fault('no-leader') }, { leaderId: null }),
    b: fault('unreachable'),
  });
  expect(problems[1]?.next).toBe('Run qed start on b, or check the network.');
});

it.each([
  [['b', 'c'], 'no node that has reported knows a leader', /^First run qed status on b or c\. /],
  [['c'], 'there is no leader', /^Start a majority/],
])('claims that there is no leader only if a majority says so: without %j', (unreached, message, next) => {
  const members = ['a', 'b', 'c'].map((name) => member(name));
  const responses = members.map(({ nodeId }) => {
    const leaderless = report(nodeId, { error: fault('no-leader') }, { leaderId: null, members });
    return [nodeId, unreached.includes(nodeId) ? fault('unreachable') : leaderless] as const;
  });
  expect(diagnosisOf(Object.fromEntries(responses)).problems.at(-1)).toMatchObject({
    message,
    next: expect.stringMatching(next) as string,
  });
});

it.each<[string, Fault[], string, string, boolean]>([
  ['unreachable', [], 'unavailable', 'unreachable', true],
  ['unreachable', [fault('peer-incompatible')], 'unavailable', 'unreachable', false],
  ['server-failed', [], 'unknown', 'unknown', false],
  ['key-unconfirmed', [], 'unknown', 'unknown', false],
])(
  'mentions recovery only if the other nodes are gone: %s, %j',
  (code, warnings, health, state, isMentioned) => {
    const diagnosis = diagnosisOf({
      a: report('a', { error: fault('no-leader'), warnings }, { leaderId: null }),
      b: fault(code),
    });
    expect(formatDiagnosis(diagnosis).includes('qed recover')).toBe(isMentioned);
    expect([diagnosis.health, diagnosis.nodes[1]?.state]).toEqual([health, state]);
  },
);

it.each([
  ['--mgmt-endpoint', 'mgmtAddr'],
  ['-e', 'httpAddr'],
] as const)('prints the table with %s although the database fails', (flag, address) =>
  withTestCluster(async (cluster) => {
    const { node, addresses } = await cluster.start('a');
    node.health.reportWriteFailure(new QedError('store-failed', 'I/O error'));
    const { out } = await runCommand(statusCommand, [
      'status',
      '-k',
      OPERATOR_KEY,
      flag,
      `http://${addresses[address]}`,
    ]);
    expect(out).toContain('DISK FREE');
    expect(out).toMatch(/^Note: +No independent party/m);
  }),
);

it('names qed cluster status in the folder of a local cluster', () =>
  withTempDir(async (parent) => {
    await createCluster({ directory: join(parent, 'cluster'), count: 1 });
    const before = process.cwd();
    process.chdir(parent);
    try {
      const { err } = await runCommand(statusCommand, ['status', '--timeout', '0.05']);
      expect(err).toContain('run qed cluster status.');
    } finally {
      process.chdir(before);
    }
  }));

const original = process.env;
afterEach(() => void (process.env = original));

it('manages only the log that the environment names', () =>
  withTestCluster(async (cluster) => {
    const { node, addresses } = await cluster.start('a');
    const run = (line: string) => runQed([...line.split(' '), '-k', OPERATOR_KEY, '--timeout', '5']);
    const env = { ...process.env, QED_ENDPOINT: addresses.httpAddr!, QED_TRUST: node.identity.signer.vkey };
    process.env = env;
    expect((await run('status')).out).toContain(`Origin:  ${node.identity.origin}`);
    const others = ['member remove a', 'member policy', 'member transfer-leadership', 'archive repair'];
    for (const line of others) expect((await run(line)).err).toContain('--mgmt-endpoint must be given');
    env.QED_TRUST = logTransport({ origin: 'example.org/other' }).vkey;
    for (const line of ['status', ...others])
      expect((await run(`${line} --mgmt-endpoint ${addresses.mgmtAddr}`)).err).toContain('not the log of');
  }));

it('prefers the newest membership to that of a former leader', () => {
  const current = { a: report('a'), b: report('b') };
  expect(diagnosisOf(current).health).toBe('healthy');
  const old = report('old', {}, { term: 1, leaderId: 'old', members: [member('old'), member('a')] });
  expect(diagnosisOf({ old, ...current })).toMatchObject({
    leaderId: 'a',
    problems: [{ nodeId: 'old', code: 'node-removed' }],
  });
});

it.each([
  ['another log', { origin: 'example.org/other' }, 'another log'],
  ['a copy of the log', {}, 'another key'],
])('does not take a node of %s for the member with its ID and address', (_name, options, reason) =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    await cluster.stop(b);
    const port = Number(b.addresses.mgmtAddr!.split(':')[1]);
    const management = { ...anyPort, address: { ...anyPort.address, port } };
    await cluster.start('stranger', { ...options, nodeId: 'b', management });
    const flags = ['--json', '-k', OPERATOR_KEY, '-e', a.addresses.mgmtAddr!];
    const { nodes, problems } = JSON.parse(
      (await runCommand(statusCommand, ['status', ...flags])).out,
    ) as Diagnosis;
    expect(nodes.find(({ nodeId }) => nodeId === 'b')?.state).toBe('unreachable');
    expect(problems.find(({ nodeId }) => nodeId === 'b')?.message).toContain(reason);
  }),
);

it('asks every member, with and without a leader', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    async function status() {
      const flags = ['--json', '-k', OPERATOR_KEY, '--mgmt-endpoint', `127.0.0.1:1,${b.addresses.mgmtAddr}`];
      const { out, exitCode } = await runCommand(statusCommand, ['status', ...flags]);
      const { nodes, problems } = JSON.parse(out) as Diagnosis;
      return { exitCode, states: nodes.map(({ state }) => state), problems };
    }
    await until('both nodes are ready', async () => {
      const { exitCode, states, problems } = await status();
      // The disk of the test machine may be nearly full.
      return states.join() === 'ready,ready' && exitCode === Math.min(problems.length, 1);
    });
    await until('b votes', () => b.node.cluster.members().every(({ isVoter }) => isVoter));
    async function fromPeers() {
      const headers = { 'api-key': OPERATOR_KEY };
      const response = await fetch(`http://${b.addresses.httpAddr}/status`, { headers });
      return ((await response.json()) as Diagnosis).nodes.map(({ state }) => state).join();
    }
    await until('the console shows the same', async () => (await fromPeers()) === 'ready,ready');
    await cluster.stop(a);
    await until('b has no leader', () => !isReady(b) && !b.node.cluster.leader());
    const { exitCode, states, problems } = await status();
    expect([exitCode, ...states]).toEqual([2, 'unreachable', 'not ready']);
    expect(await fromPeers()).toBe('unreachable,not ready');
    expect(problems.at(-1)).toMatchObject({ nodeId: null, code: 'no-leader' });
  }));

it('calls a lone node without gossip healthy, and says once that nobody else checks it', () =>
  withTestCluster(async ({ start }) => {
    const server = await start('a', {
      gossip: undefined,
      archive: { store: memoryObjectStore(), everyMs: 20 },
    });
    await until('the node is ready', () => isReady(server));
    const { out, exitCode } = await runQed(['status', '-k', OPERATOR_KEY, '-e', server.addresses.httpAddr!]);
    expect([exitCode, out.match(/Cluster: .*|No independent party|warning|Next/g)]).toEqual([
      0,
      ['Cluster: healthy', 'No independent party'],
    ]);
  }));

it.each<[string, Partial<ServerOptions>, string[], boolean]>([
  ['a trial node', {}, [], true],
  [
    'a node with API keys',
    { access: () => ({ keys: [singleKey(OPERATOR_KEY)] }) },
    ['-k', OPERATOR_KEY],
    false,
  ],
  ['a node with an archive', { archive: { store: memoryObjectStore(), everyMs: 20 } }, [], false],
])('shows missing agents as next steps only on a trial node: %s', (_name, options, flags, isTrial) =>
  withTempDir(async (path) => {
    const gossip = { ...anyPort, join: [] };
    const server = await startServer(serverOptions(path, { gossip, raft: anyPort, ...options }));
    try {
      await until('the node is ready', () => isReady(server));
      const args = ['status', '-e', server.addresses.httpAddr!, ...flags];
      const { out } = await runQed(args);
      expect(out).toContain('Start qed agent auditor');
      expect([out.includes('Next steps'), out.includes('warning')]).toEqual([isTrial, !isTrial]);
      const { warnings } = JSON.parse((await runQed([...args, '--json'])).out) as Diagnosis;
      expect(warnings.map(({ code }) => code)).toEqual(['no-agents', 'alerts-unavailable']);
    } finally {
      await server.close();
    }
  }),
);
