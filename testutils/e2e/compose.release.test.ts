// Runs the compose.yaml services as local processes: a node bootstraps the log, agents discover it,
// alerts reach the store, and every metric used by rules and panels exists. `npm run chaos
// runbooks` runs all three nodes and the chart's pods.
import { writeFileSync } from 'node:fs';
import { z } from 'zod';
import { readCompose, runWorkloads, type RunningWorkload } from './harness/deployment.ts';
import { namedMetrics } from './harness/monitoring.ts';
import { withProcesses } from './harness/processes.ts';
import { findPostgres, startPostgres } from './harness/postgres-server.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { SCHEMA } from '../../src/delivery/relay/schema.ts';
import { itUnless } from '../fixtures/prerequisites.ts';
import { until } from '../fixtures/wait-until.ts';

const KEY = '0123456789abcdef0123456789abcdef';
const secrets = {
  QED_BOOTSTRAP_NODE: 'node0',
  QED_LIFETIME: '365d',
  QED_API_KEY: KEY,
  QED_STORE_KEY: `${KEY}store`,
};
const METRICS: Readonly<Record<string, number>> = {
  store: 18_888,
  publisher: 18_300,
  auditor: 18_100,
  monitor: 18_200,
  relay: 18_400,
  feed: 18_500,
};
const alertsResponse = z.array(
  z.looseObject({ alert: z.looseObject({ agent: z.looseObject({ role: z.string() }) }) }),
);
const healthResponse = z.object({ unmet: z.array(z.object({ check: z.string() })) });

const metricsOf = ({ name, urlOf }: RunningWorkload): string => urlOf(METRICS[name] ?? 8600);

async function isHealthy(url: string): Promise<boolean> {
  return fetch(`${url}/healthcheck`).then(
    ({ ok }) => ok,
    () => false,
  );
}

const cleanup = new Cleanup();
afterAll(() => cleanup.close());

itUnless(!findPostgres() && 'there is no PostgreSQL')('runs the Compose deployment end to end', () =>
  withProcesses(async (processes, directory) => {
    const settings = { QED_MAX_OUTAGE: '1', QED_LOG: 'warn', QED_WITNESS_ADDR: '127.0.0.1:0' };
    const expected = readCompose().filter(({ name }) => !/^node[12]$/.test(name));
    const list = `${directory}/feeds.json`;
    // The feed process must stay healthy although this customer's destination is refused.
    writeFileSync(
      list,
      JSON.stringify({
        feeds: [{ name: 'a', tenant: 'acme', url: 'https://10.0.0.1/', start: 'beginning' }],
      }),
    );
    const env = { QED_LIST: list, QED_API_KEY: '$QED_AUDITOR_KEY', QED_FEED_SECRET: `${KEY}feed` };
    const feed = { ...readCompose('feed')[0]!, env };
    const database = await startPostgres(findPostgres()!);
    cleanup.defer(database.stop);
    database.sql(`${SCHEMA}; SELECT qed.audit('acme', '{"action":"paid","actor":{"id":"u1"}}')`);
    const relay = { ...readCompose('relay')[0]!, env: { QED_API_KEY: KEY, DATABASE_URL: database.url } };
    const parts = await runWorkloads(processes, directory, [...expected, feed, relay], secrets, settings);
    const [node, ...others] = parts;
    const api = node!.urlOf(8800);
    const gateway = processes.start(`gateway --to ${api} --listen 127.0.0.1:0 --spool ${directory}/spool`, {
      env: { QED_API_KEY: KEY },
    });
    const [gatewayUrl] = await gateway.waitForOutput(/^qed .* at (http:\S+)/m);
    const monitor = others.find(({ name }) => name === 'monitor')!;
    for (const one of parts.filter((part) => part !== monitor))
      await until(`${one.name} is healthy`, () => isHealthy(metricsOf(one)));
    await until('the monitor lacks only the two nodes that were not started', async () => {
      const response = await fetch(`${metricsOf(monitor)}/healthcheck`).catch(() => undefined);
      const unmet = response ? healthResponse.parse(await response.json()).unmet : [];
      return (
        unmet.length === 2 && unmet.every(({ check }) => check.startsWith('node ') && check !== `node ${api}`)
      );
    });

    await until('the relay has delivered', () => database.sql('SELECT count(*) FROM qed.outbox') === '0');
    const body = '{"event":"alice pays bob 10"}';
    const headers = { 'api-key': KEY, 'content-type': 'application/json' };
    expect((await fetch(`${gatewayUrl}/events`, { method: 'POST', headers, body })).status).toBe(202);
    const auditor = others.find(({ name }) => name === 'auditor')!;
    const read = async (url: string): Promise<string> => (await fetch(`${url}/metrics`)).text();
    await until('the auditor has verified it', async () =>
      /^qed_agent_verified_events [1-9]/m.test(await read(metricsOf(auditor))),
    );
    const shown = await Promise.all([...parts.map(metricsOf), gatewayUrl!].map(read));
    // A repeated audit serves its metrics even without an archive.
    const { vkey } = z.object({ vkey: z.string() }).parse(await (await fetch(`${api}/info`)).json());
    const job = processes.start(
      `audit ${directory}/none --trust ${vkey} --every 7d --state-dir ${directory}/job --metrics-addr 127.0.0.1:0`,
    );
    const [jobUrl] = await job.waitForOutput(/see (\S+)\/health/);
    shown.push(await read(jobUrl!));
    const names = new Set(Array.from(shown.join('\n').matchAll(/^# TYPE (\w+)/gm), ([, name]) => name));
    expect([...namedMetrics()].filter((name) => !names.has(name))).toEqual([]);
    for (const part of parts.filter(({ name }) => name !== 'feed' && name !== 'relay'))
      expect(await read(metricsOf(part))).toMatch(/^qed_disk_free_bytes [1-9]/m);
    expect(await read(metricsOf(monitor))).toContain('qed_agent_info{role="monitor"} 1');

    // The monitor found no node at first.
    const store = others.find(({ name }) => name === 'store')!;
    await until('its alert is in the store', async () => {
      const response = alertsResponse.parse(await (await fetch(`${store.urlOf(8888)}/alert`)).json());
      return response.some(({ alert }) => alert.agent.role === 'monitor');
    });
  }),
);
