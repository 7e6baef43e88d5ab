import { mkdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { withApi } from '../../../../testutils/fixtures/api-client.ts';
import {
  add,
  codeOf,
  isReady,
  joining,
  OPERATOR_KEY,
  withTestCluster,
} from '../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../../core/base/errors.ts';
import { healthReport } from '../../http-toolkit/monitoring-routes.ts';
import { openDiskReserve } from '../../storage/disk-reserve.ts';
import { statusOf } from '../node-status.ts';
import { type Server } from '../server.ts';

const MIB = 1024 * 1024;

const codesOf = (json: unknown): string =>
  healthReport
    .parse(json)
    .problems.map(({ code }) => code)
    .join();

it('fails for a nearly full disk while the node is still ready, until there is space', () =>
  withTempDir(async (path) => {
    let free = 99 * MIB;
    const reserve = await openDiskReserve(path, () => ({ free, total: 1_000 * MIB }), MIB);
    await withApi({ reserve }, async ({ app }) => {
      const health = await app.inject('/health?t=1');
      expect([health.statusCode, codesOf(health.json())]).toEqual([503, 'disk-low']);
      expect(health.body).toContain('Enlarge the disk');
      expect((await app.inject('/readyz')).statusCode).toBe(200);
      free = 100 * MIB;
      await until(
        'it is healthy',
        async () => (await app.inject({ method: 'HEAD', url: '/health' })).statusCode === 200,
      );
    });
  }));

it('fails if the node cannot serve, without quoting the error, and diagnoses a flood once', () =>
  withApi({}, async ({ app, node }) => {
    node.health.reportWriteFailure(new QedError('store-failed', 'cannot write the events of acme'));
    const reads = jest.spyOn(node, 'losses');
    const [health] = await Promise.all([1, 2, 3].map(() => app.inject('/health')));
    expect(health!.json()).toMatchObject({
      problems: [{ code: 'store-failed', message: 'the node cannot serve' }],
    });
    expect(health!.body).not.toContain('acme');
    expect(reads).toHaveBeenCalledTimes(1);
  }));

it('fails for a lasting outage or delay of the archive, but not for a brief one or an idle log', () =>
  withTestCluster(async ({ start }) => {
    const store = memoryObjectStore();
    let ahead = 0;
    const clocks = { now: () => Date.now() + ahead, monotonic: () => performance.now() + ahead };
    const server = await start('a', { ...clocks, archive: { store, everyMs: 20 } });
    const { httpAddr, mgmtAddr } = server.addresses;
    // Each port reuses its own response, so the first request to one is current.
    const codes = async (address = httpAddr) =>
      codesOf(await (await fetch(`http://${address}/health`)).json());
    const reports = (wanted: string) =>
      until(`it reports "${wanted}"`, async () => (await codes()) === wanted, 10_000);
    await add(server, 'one');
    await until('it is archived', () => manifestIn(store)?.size === 1);
    ahead += 3_600_000;
    await reports('');

    let failures = 0;
    store.onCall = () => (failures++, 'lost');
    await add(server, 'two');
    await until('several attempts have failed', () => failures > 6);
    expect(await codes(mgmtAddr)).toBe('');
    ahead += 61_000;
    await reports('upload-overdue');
    for (const probe of ['readyz', 'healthcheck', 'livez'])
      expect((await fetch(`http://${httpAddr}/${probe}`)).status).toBe(200);
    store.onCall = undefined;
    await reports('');

    let resume = (): void => undefined;
    const hang = new Promise<undefined>((resolve) => (resume = () => resolve(undefined)));
    let hasHung = false;
    store.onCall = ({ method }) => (method === 'swap' ? ((hasHung = true), hang) : undefined);
    await add(server, 'three');
    await until('the upload hangs', () => hasHung);
    ahead += 61_000;
    await reports('upload-overdue').finally(resume);
    await reports('');
  }));

it('fails while an idle node cannot write to its disk, without naming the path', () =>
  withTestCluster(async ({ start, path }) => {
    let ahead = 0;
    const clocks = { now: () => Date.now() + ahead, monotonic: () => performance.now() + ahead };
    const { addresses, node } = await start('a', clocks);
    const health = async () => (await fetch(`http://${addresses.httpAddr}/health`)).text();
    const probe = join(path, 'a', 'probe');
    mkdirSync(probe);
    ahead += 31_000;
    await until('the probe has failed', () => node.duties.report().retrying.length > 0);
    ahead += 60_000;
    const body = await health();
    expect(codesOf(JSON.parse(body))).toBe('disk-overdue');
    expect(body).toContain('the probe of the disk is overdue');
    expect(body).not.toContain(path);
    rmdirSync(probe);
    await until('it is healthy', async () => (await health()).includes('"ok"'));
  }));

it('responds although the reads of a frozen disk never end, and stops starting them', () =>
  withApi({}, async ({ app, node }) => {
    const reads = jest.spyOn(node, 'losses').mockReturnValue(new Promise(() => undefined));
    const overdue = [{ code: 'disk-overdue', message: '', hint: '' }];
    jest.spyOn(node.duties, 'report').mockReturnValue({ overdue, retrying: [] });
    expect(codesOf((await app.inject('/health')).json())).toBe('disk-overdue');
    jest.spyOn(node.duties, 'isOverdue').mockReturnValue(true);
    await statusOf(node, { software: '' });
    expect(reads).toHaveBeenCalledTimes(1);
  }));

it('names a degraded or stopped peer, if it is asked about the cluster', () =>
  withTestCluster(async ({ start, stop }) => {
    const a = await start('a');
    const [, c] = [await start('b', joining(a)), await start('c', joining(a))];
    async function messages(query: string): Promise<string> {
      const response = await fetch(`http://${a.addresses.httpAddr}/health${query}`);
      const { problems } = healthReport.parse(await response.json());
      return problems.map(({ message }) => message).join();
    }
    const reports = (wanted: string) =>
      until(`it reports "${wanted}"`, async () => (await messages('?scope=cluster')) === wanted);
    await reports('');
    const overdue = [{ code: 'disk-overdue', message: 'about acme', hint: '' }];
    jest.spyOn(c.node.duties, 'report').mockReturnValue({ overdue, retrying: [] });
    await reports('c: the probe of the disk is overdue');
    await stop(c);
    await reports('c: the node does not respond to its peers');
    expect(await messages('')).toBe('');
  }));

async function clusterProblems({ addresses }: Server) {
  const response = await fetch(`http://${addresses.httpAddr}/health?scope=cluster`);
  return healthReport.parse(await response.json()).problems;
}

function untilReadyAmongThree(server: Server): Promise<void> {
  const voters = () => server.node.cluster.members().filter(({ isVoter }) => isVoter);
  return until('the node is ready, and all nodes vote', () => isReady(server) && voters().length === 3);
}

it('speaks only of itself once it is removed, even before it has noticed', () =>
  withTestCluster(async ({ start }) => {
    const a = await start('a');
    const [, c] = [await start('b', joining(a)), await start('c', joining(a))];
    await untilReadyAmongThree(c);
    const expected = [
      {
        code: 'node-removed',
        message: 'c: the node was removed from its cluster',
        remedy: 'Stop c. To rejoin, run qed rebuild on it and start it.',
      },
    ];
    const headers = { 'api-key': OPERATOR_KEY, 'content-type': 'application/json' };
    const consoleStatus = async () =>
      (await fetch(`http://${c.addresses.httpAddr}/status`, { headers })).json();

    const refusal = () => Promise.reject(new QedError('node-removed', 'a peer reports the removal'));
    const refusing = c.node.cluster.peers().map((peer) => ({ ...peer, fetch: refusal }));
    const peers = jest.spyOn(c.node.cluster, 'peers').mockReturnValue(refusing);
    const [early, status] = await Promise.all([clusterProblems(c), consoleStatus()]);
    peers.mockRestore();
    expect(early).toEqual(expected);
    expect(status).toMatchObject({ code: 'node-removed', hint: expected[0]!.remedy });

    await until('c is healthy again', async () => (await clusterProblems(c)).length === 0);
    await fetch(`http://${a.addresses.mgmtAddr}/leave`, { method: 'POST', headers, body: '{"nodeId":"c"}' });
    await until('c has noticed', () => codeOf(c) === 'node-removed');
    await until(
      'c says only that',
      async () => JSON.stringify(await clusterProblems(c)) === JSON.stringify(expected),
    );
    expect(await consoleStatus()).toMatchObject({ code: 'node-removed' });
  }));

it('speaks only of itself while it cannot reach a majority', () =>
  withTestCluster(async ({ start, stop }) => {
    const a = await start('a');
    const [b, c] = [await start('b', joining(a)), await start('c', joining(a))];
    await untilReadyAmongThree(c);
    await stop(a, b);
    await until('c has no leader', () => !c.node.cluster.leader());
    const overdue = [{ code: 'disk-overdue', message: '', hint: '' }];
    jest.spyOn(c.node.duties, 'report').mockReturnValue({ overdue, retrying: [] });
    const problems = await clusterProblems(c);
    expect(problems.map(({ message }) => message)).toEqual([
      'c: the node cannot reach a majority of the voters',
      'c: the probe of the disk is overdue',
    ]);
    expect(problems[0]!.remedy).toMatch(/^Check that c can reach (a and b|b and a) at --raft-addr/);
  }));
