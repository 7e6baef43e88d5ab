// Runs the three agents as processes, against a cluster of three nodes and a store.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fieldOf } from '../src/base/json.ts';
import { verifyEvidence } from '../src/protocol/evidence/verify.ts';
import { openMemoryStore } from '../src/storage/memory.ts';
import { waitForResponse, withProcesses } from '../testutils/e2e/harness/processes.ts';
import { NATIVE } from '../testutils/fixtures/signed-log.ts';
import { silent } from '../testutils/fixtures/silent-logger.ts';
import { freePort } from '../testutils/fixtures/temp.ts';
import { add, anyPort, joining, OPERATOR_KEY, withTestCluster } from '../testutils/fixtures/servers.ts';
import { until } from '../testutils/fixtures/wait-until.ts';
import { fetchAlerts } from '../testutils/chaos/tamper/received-alerts.ts';
import { serveStore } from './store/serve.ts';

const freeAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

async function cosign(witness: string, note: string): Promise<number> {
  return (await fetch(`http://${witness}/add-checkpoint`, { method: 'POST', body: `old 0\n\n${note}` }))
    .status;
}

it('verifies, publishes and cosigns a log across a failover, and proves a fork', () =>
  withTestCluster((cluster) =>
    withProcesses(async ({ start }, directory) => {
      const gossip = { ...anyPort, join: [] };
      const first = await cluster.start('node0', { gossip });
      const second = await cluster.start('node1', { gossip, ...joining(first) });
      const third = await cluster.start('node2', { gossip, ...joining(first) });
      const urls = [first, second, third].map(({ addresses }) => `http://${addresses.httpAddr}`).join();
      const { signer } = first.node.identity;
      const trust = { log: signer.verifier };
      const store = await serveStore({
        store: openMemoryStore(),
        trust,
        http: anyPort,
        metrics: anyPort,
        access: () => ({ keys: [], readsNeedKey: false }),
        logger: silent,
        software: 'qed',
      });
      const storeUrl = `http://${store.httpAddr}`;

      async function startAgent(role: string) {
        const [bind, metrics, witness] = [await freeAddress(), await freeAddress(), await freeAddress()];
        const flags =
          role === 'publisher'
            ? `--endpoints ${storeUrl}`
            : `--pubUrls ${storeUrl} --witness-addr ${witness}`;
        const child = start(`agent --alertsUrls ${storeUrl} ${role} -k ${OPERATOR_KEY} --qedUrls ${urls}
          --state ${join(directory, role)} --bind ${bind} --metrics-addr ${metrics} ${flags}`);
        const waitForStatus = (isWanted: (json: unknown) => boolean) =>
          waitForResponse(`http://${metrics}/status`, isWanted);
        return { role, child, witness, waitForStatus };
      }

      try {
        expect((await add(first, 'before')).status).toBe(201);
        const [auditor, monitor] = [await startAgent('auditor'), await startAgent('monitor')];
        const agents = [auditor, monitor, await startAgent('publisher')];
        const untilVerified = async (version: number): Promise<void> => {
          for (const { waitForStatus } of agents)
            await waitForStatus((json) => fieldOf(fieldOf(json, 'verified'), 'version') === version);
          await waitForResponse(`${storeUrl}/snapshot?v=${version}`);
        };
        await untilVerified(first.node.reader.version!);

        await cluster.stopGracefully(first);
        await until('a new leader', async () => (await add(second, 'after')).status === 201);
        const version = Math.max(second.node.reader.version!, third.node.reader.version!);
        await untilVerified(version);
        // The stopped node may be reported as an outage.
        const accusations = async () =>
          (await fetchAlerts(store.httpAddr)).filter(({ kind }) =>
            ['tampering', 'inconsistent'].includes(kind),
          );
        expect(await accusations()).toEqual([]);

        const note = await (await fetch(`${storeUrl}/checkpoint`)).text();
        const fork = signer.signCheckpoint({ size: version + 1, root: new Uint8Array(32) });
        for (const { waitForStatus } of [auditor, monitor])
          await waitForStatus((json) => fieldOf(json, 'witness') !== undefined);
        // Only its replay lets the auditor reject a fork before it has cosigned anything.
        expect([await cosign(auditor.witness, fork), await cosign(auditor.witness, note)]).toEqual([
          422, 200,
        ]);
        expect([await cosign(monitor.witness, note), await cosign(monitor.witness, fork)]).toEqual([
          200, 409,
        ]);
        for (const { role, waitForStatus } of [auditor, monitor]) {
          await waitForStatus((json) => fieldOf(json, 'health') === 'tampering');
          await until('the alert', async () => (await accusations()).some(({ by }) => by === role));
          const folder = join(directory, role, 'evidence');
          const evidence: unknown = JSON.parse(readFileSync(join(folder, readdirSync(folder)[0]!), 'utf8'));
          expect(verifyEvidence(evidence, trust, NATIVE).conclusive).toBe(true);
        }

        await Promise.all(agents.map(({ child }) => child.kill('SIGTERM')));
        expect(agents.map(({ child }) => child.exitCode())).toEqual([0, 0, 0]);
      } finally {
        await store.close();
      }
    }),
  ));
