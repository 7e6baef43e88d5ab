// Runs Prometheus against local processes with the configuration and rules in deploy/. It scrapes
// every three seconds, which allows for a busy machine, and alerts fire immediately.
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { z } from 'zod';
import { DEPLOY } from '../../e2e/harness/deployment.ts';
import { findProgram } from '../../e2e/harness/find-program.ts';
import { MONITORING } from '../../e2e/harness/monitoring.ts';
import { freePort } from '../../fixtures/temp.ts';
import { found } from '../../fixtures/wait-until.ts';

export interface Prometheus {
  /** The names of all alerts that are raised now. */
  readonly alerts: () => Promise<ReadonlySet<string>>;
  readonly close: () => Promise<void>;
}

const alertsResponse = z.object({
  data: z.object({ alerts: z.array(z.object({ labels: z.looseObject({ alertname: z.string() }) })) }),
});
const targetsResponse = z.object({
  data: z.object({ activeTargets: z.array(z.object({ health: z.string() })) }),
});

/** `resolveTarget` maps targets to local addresses. Resolves once all targets are up. */
export async function startPrometheus(
  directory: string,
  resolveTarget: (target: string) => string,
): Promise<Prometheus> {
  const config = parse(readFileSync(join(DEPLOY, 'cluster/prometheus.yaml'), 'utf8')) as object;
  const rules = readFileSync(join(MONITORING, 'rules.yaml'), 'utf8').replace(/^ +for: .*\n/gm, '');
  writeFileSync(join(directory, 'rules.yaml'), rules);
  const global = { scrape_interval: '3s', scrape_timeout: '3s', evaluation_interval: '1s' };
  const path = join(directory, 'prometheus.yaml');
  writeFileSync(path, stringify({ ...config, global }).replace(/\b[a-z]+\d*:\d{4,5}\b/g, resolveTarget));
  const address = `127.0.0.1:${await freePort()}`;
  const flags = [
    `--config.file=${path}`,
    `--storage.tsdb.path=${directory}/prometheus`,
    `--web.listen-address=${address}`,
  ];
  const child = spawn(findProgram('prometheus')!, flags, { stdio: 'ignore' });
  const ended = new Promise<void>((resolve) => child.on('exit', () => resolve()));
  const query = async (what: string): Promise<unknown> =>
    (await fetch(`http://${address}/api/v1/${what}`)).json();
  await found('Prometheus has seen all targets', async () => {
    const response = targetsResponse.safeParse(await query('targets').catch(() => undefined));
    const targets = response.data?.data.activeTargets ?? [];
    return targets.length > 0 && targets.every(({ health }) => health === 'up') ? true : undefined;
  });
  return {
    async alerts() {
      const { alerts } = alertsResponse.parse(await query('alerts')).data;
      return new Set(alerts.map(({ labels }) => labels.alertname));
    },
    async close() {
      child.kill('SIGKILL');
      await ended;
    },
  };
}
