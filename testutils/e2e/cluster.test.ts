// The one real cluster of `npm test`: three node processes, an agent, and a crash of the leader.
import { found, until } from '../fixtures/wait-until.ts';
import { waitForResponse, withProcesses } from './harness/processes.ts';
import { client, freeAddress, startAgents, startNodes } from './harness/tutorial-cluster.ts';

const read = async (url: string): Promise<string> =>
  (await fetch(url, { headers: { 'api-key': 'my-key' } })).text();

it('keeps its events, accepts more and satisfies a monitor after the leader is killed', () =>
  withProcesses(async (processes, path) => {
    const nodes = await startNodes(processes, path);
    for (const { url } of nodes) await waitForResponse(`${url}/healthcheck`);
    await client(nodes[0]!.url, 'add', '--event', 'before', '-k', 'my-key');

    const endpoints = nodes.map(({ url }) => url).join();
    const [monitor] = await startAgents(processes, path, endpoints, `http://${await freeAddress()}`, [
      'monitor',
    ]);
    const monitored = (count: number) =>
      until(`the monitor has verified ${count} events`, async () =>
        (await read(`${monitor!.url}/metrics`)).includes(`\nqed_agent_verified_events ${count}\n`),
      );
    await waitForResponse(`${monitor!.url}/healthcheck`);
    await monitored(1);

    for (const { mgmtUrl } of nodes)
      await until(
        'all nodes vote',
        async () => (await read(`${mgmtUrl}/members`)).match(/"isVoter":true/g)?.length === 3,
      );
    const leader = await found('the leader', async () => {
      const infos = await Promise.all(nodes.map(({ url }) => read(`${url}/info`)));
      return nodes[infos.findIndex((info) => info.includes('"role":"leader"'))];
    });
    await leader.process.kill('SIGKILL');

    const survivors = nodes.filter((node) => node !== leader);
    await client(survivors[0]!.url, 'add', '--event', 'after', '-k', 'my-key');
    for (const { url } of survivors) {
      await waitForResponse(`${url}/snapshots/1`);
      for (const event of ['before', 'after'])
        expect(await client(url, 'membership', '--event', event, '--verify')).toContain('Exists: true');
      await client(url, 'incremental', '--start', '0', '--end', '1', '--verify');
    }
    await monitored(2);
  }));
