// Runs the services of compose.yaml and the Helm chart as local processes. All must become healthy
// with no alerts. After the nodes are killed, Prometheus must fire an alert, and the store must
// receive alerts from the auditor and monitor.
import { z } from 'zod';
import { createClient } from '../../../src/client/client.ts';
import {
  readCompose,
  readPods,
  renderChart,
  runWorkloads,
  type Workload,
} from '../../e2e/harness/deployment.ts';
import { findProgram } from '../../e2e/harness/find-program.ts';
import { withProcesses } from '../../e2e/harness/processes.ts';
import { until } from '../../fixtures/wait-until.ts';
import { startPrometheus } from './prometheus.ts';

const LIMIT_MS = 300_000;
const KEY = '0123456789abcdef0123456789abcdef';
const secrets = { QED_BOOTSTRAP_NODE: 'node0', QED_API_KEY: KEY, QED_STORE_KEY: `${KEY}store` };
const METRICS = { store: 18_888, publisher: 18_300, auditor: 18_100, monitor: 18_200 } as const;
const alertsResponse = z.array(
  z.looseObject({ alert: z.looseObject({ agent: z.looseObject({ role: z.string() }) }) }),
);

export async function testDeployments(report: (line: string) => void): Promise<void> {
  for (const name of ['helm', 'prometheus'])
    if (!findProgram(name)) throw new Error(`cannot test the deployments: there is no ${name}`);
  await execute('compose.yaml', readCompose(), report);
  await execute('the chart', readPods(renderChart('found=true')), report);
}

/** How long Prometheus observes the healthy deployment. */
const QUIET_MS = 20_000;

function execute(name: string, deployed: readonly Workload[], report: (line: string) => void): Promise<void> {
  return withProcesses(async (processes, directory) => {
    const parts = await runWorkloads(processes, directory, deployed, secrets, { QED_LOG: 'warn' });
    const roleOf = (part: string) =>
      (Object.keys(METRICS) as (keyof typeof METRICS)[]).find((role) => part.includes(role));
    /** Maps a target such as `node0:8600` to its local address. Pod names differ in the chart. */
    function resolveTarget(target: string): string {
      const [host = '', port = ''] = target.split(':');
      const [, number] = /^node(\d)$/.exec(host) ?? [];
      const part = parts.find((one) =>
        number === undefined ? one.name.includes(host) : new RegExp(`node-?${number}$`).test(one.name),
      );
      return new URL(part!.urlOf(Number(port))).host;
    }
    const nodes = parts.filter(({ name: part }) => roleOf(part) === undefined);
    // Agents become healthy by verifying a snapshot, and an empty log has none.
    const endpoints = nodes.map(({ urlOf }) => urlOf(8800));
    await createClient({ endpoints, apiKey: KEY, trust: 'none', timeoutMs: LIMIT_MS }).add('first');
    for (const { name: part, urlOf } of parts) {
      const role = roleOf(part);
      const url = `${urlOf(role === undefined ? 8600 : METRICS[role])}/healthcheck`;
      const isHealthy = () =>
        fetch(url).then(
          ({ ok }) => ok,
          () => false,
        );
      await until(`${part} is healthy`, isHealthy, LIMIT_MS);
    }
    const prometheus = await startPrometheus(directory, resolveTarget);
    try {
      await new Promise((resolve) => setTimeout(resolve, QUIET_MS));
      // The disk of this machine may really be nearly full.
      const early = [...(await prometheus.alerts())].filter((one) => one !== 'QedDiskNearlyFull');
      if (early.length > 0) throw new Error(`unexpected Prometheus alerts: ${early.join(', ')}`);
      await Promise.all(nodes.map((one) => one.process.kill('SIGKILL')));
      const isFiring = async (): Promise<boolean> => (await prometheus.alerts()).has('QedDown');
      await until('Prometheus reports that nodes are down', isFiring);
    } finally {
      await prometheus.close();
    }
    const store = parts.find(({ name: part }) => roleOf(part) === 'store')!;
    const hasAlerts = async (): Promise<boolean> => {
      const alerts = alertsResponse.parse(await (await fetch(`${store.urlOf(8888)}/alert`)).json());
      const roles = new Set(alerts.map(({ alert }) => alert.agent.role));
      return roles.has('auditor') && roles.has('monitor');
    };
    await until('auditor and monitor alerts reach the store', hasAlerts, LIMIT_MS);
    report(`${name}: ${parts.length} processes work together, and alerts arrive`);
  });
}
