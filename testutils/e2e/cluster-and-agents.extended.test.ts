// Three nodes, the notifier store and the three agents, as processes with the tutorial's flags.
import { until } from '../fixtures/wait-until.ts';
import { waitForResponse, withProcesses } from './harness/processes.ts';
import { client, freeAddress, startAgents, startNodes } from './harness/tutorial-cluster.ts';

it('replicates, audits, monitors and publishes events, and stops on SIGTERM', () =>
  withProcesses(async (processes, path) => {
    const storeAddress = await freeAddress();
    const store = {
      url: `http://${storeAddress}`,
      process: processes.start(`notifierstore --http-addr ${storeAddress}`),
    };
    const nodes = await startNodes(processes, path);
    await waitForResponse(`${store.url}/count`);
    for (const { url } of nodes) await waitForResponse(`${url}/healthcheck`);
    const leader = nodes[0]!.url;
    const agents = await startAgents(processes, path, leader, store.url, ['auditor', 'monitor', 'publisher']);

    for (const i of [0, 1, 2, 3]) await client(leader, 'add', '--event', `event ${i}`, '-k', 'my-key');
    for (const { url } of nodes) {
      await waitForResponse(`${url}/snapshots/3`);
      expect(await client(url, 'membership', '--event', 'event 0', '--verify')).toContain('Exists: true');
    }
    await client(leader, 'incremental', '--start', '0', '--end', '3', '--verify');
    expect(await client(leader, 'get', '--version', '3', '-k', 'my-key')).toContain('Version: 3');

    for (const { role, url } of agents) {
      await waitForResponse(`${url}/healthcheck`);
      await until(`the ${role} has verified all events`, async () =>
        /^qed_agent_verified_events 4$/m.test(await (await fetch(`${url}/metrics`)).text()),
      );
    }
    await waitForResponse(`${store.url}/snapshot?v=3`);
    // A busy machine can cause alerts about lag.
    expect(await (await fetch(`${store.url}/alert`)).text()).not.toMatch(/tampering|inconsistent/);

    for (const group of [agents, [store, ...nodes]]) {
      await Promise.all(group.map(({ process }) => process.kill('SIGTERM')));
      expect(group.map(({ process }) => process.exitCode())).toEqual(group.map(() => 0));
    }
  }));
