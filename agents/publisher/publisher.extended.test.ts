// The publisher as a process: killed while it works, and started as in the tutorial, next to a
// server and a store.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { sinkVersions } from '../../testutils/fixtures/sink-versions.ts';
import { qedProcesses, waitForResponse } from '../../testutils/e2e/harness/processes.ts';
import { logOf, serveStubLog } from '../../testutils/fakes/stub-log.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const { start, killAll, withDirectory } = qedProcesses();
afterEach(killAll);

const status = z.looseObject({
  log: z.looseObject({ how: z.string() }).nullable(),
  verified: z.looseObject({ complete: z.int().nullable() }),
  gossip: z.looseObject({ peers: z.array(z.unknown()) }),
  alerts: z.looseObject({ raised: z.record(z.string(), z.int()) }),
  sinks: z.array(z.looseObject({ waiting: z.int().optional() })),
});
type Status = z.output<typeof status>;

const isStatus =
  (isWanted: (found: Status) => boolean) =>
  (json: unknown): boolean =>
    isWanted(status.parse(json));

const linesIn = (path: string): number =>
  existsSync(path) ? readFileSync(path, 'utf8').split('\n').length - 1 : 0;

it('neither loses nor duplicates snapshots when killed', () =>
  withDirectory(async (directory) => {
    const log = logOf(400);
    const stub = await serveStubLog(log);
    const later = stub.published.splice(50);
    const file = join(directory, 'a.jsonl');
    const database = join(directory, 'a.db');
    const metrics = `127.0.0.1:${await freePort()}`;
    const commandLine = `agent publisher --qedUrls ${stub.url} --vkey ${stub.vkey} --state-dir ${directory}/state -l warn
      --bind 127.0.0.1:${await freePort()} --metrics-addr ${metrics} --sink file:${file} --sink sqlite:${database}`;
    for (const [linesSeen, more] of [
      [1, 300],
      [100, 50],
    ] as const) {
      const publisher = start(commandLine);
      await until(`${linesSeen} lines`, () => linesIn(file) >= linesSeen);
      await publisher.kill('SIGKILL');
      stub.published.push(...later.splice(0, more));
    }
    const publisher = start(commandLine);
    const isDone = ({ verified, sinks }: Status): boolean =>
      verified.complete === 399 && sinks.length === 2 && sinks.every(({ waiting }) => waiting === 0);
    await waitForResponse(`http://${metrics}/status`, isStatus(isDone));
    const scraped = await (await fetch(`http://${metrics}/metrics`)).text();
    expect(scraped.match(/^qed_sink_delivered_total\{.*\} \d+$/gm)).toHaveLength(2);
    expect(scraped.match(/^qed_sink_failures_total\{.*\} 0$/gm)).toHaveLength(2);
    await publisher.kill('SIGTERM');
    const whole = Array.from({ length: 400 }, (_, version) => version);
    expect(await sinkVersions({ kind: 'sqlite', path: database }, log.trust)).toEqual(whole);
    expect(await sinkVersions({ kind: 'file', path: file }, log.trust)).toEqual(whole);
    await stub.close();
  }));

it('delivers each append to the store within a second when started out of order', () =>
  withDirectory(async (directory) => {
    const ports = new Set<number>();
    while (ports.size < 11) ports.add(await freePort());
    const addresses = Array.from(ports, (port) => `127.0.0.1:${port}`);
    const [http, mgmt, metrics, gossip, store, storeMetrics, bind, hub, hubMetrics, agentMetrics, raft] =
      addresses;
    start(`agent --alertsUrls http://${store} publisher -k my-key --bind ${bind} --join ${hub}
      --endpoints http://${store} --node publisher0 -l info --metrics-addr ${agentMetrics}`);
    // Another agent stands in for the auditor. It joins itself and alone has the log's URL.
    start(
      `agent publisher -k my-key --bind ${hub} --join ${hub} --qedUrls http://${http} --metrics-addr ${hubMetrics}`,
    );
    start(`notifierstore --http-addr ${store} --metrics-addr ${storeMetrics}`);
    start(`start -k my-key -p ${directory}/data --raftpath ${directory}/raft -l error
      --http-addr ${http} --mgmt-addr ${mgmt} --metrics-addr ${metrics} --gossip-addr ${gossip} --raft-addr ${raft}`);
    const isReady = ({ log, gossip: { peers } }: Status): boolean =>
      log?.how === 'first heard from a joined member' && peers.length === 2;
    await waitForResponse(`http://${agentMetrics}/status`, isStatus(isReady));
    const times: number[] = [];
    for (let version = 0; version < 8; version++) {
      const from = performance.now();
      const added = await fetch(`http://${http}/events`, {
        method: 'POST',
        headers: { 'api-key': 'my-key', 'content-type': 'application/json' },
        body: JSON.stringify({ event: `event ${version}` }),
      });
      expect(added.status).toBe(201);
      await waitForResponse(`http://${store}/snapshot?v=${version}`);
      times.push(Math.round(performance.now() - from));
    }
    // Checks the median, because other processes may pause this one for longer.
    expect(times.sort((a, b) => a - b)[4]).toBeLessThan(1_000);
    expect(await (await fetch(`http://${store}/count`)).text()).toBe('8');
    expect(await (await fetch(`http://${store}/gaps`)).json()).toEqual({ gaps: [] });
    expect(await (await fetch(`http://${store}/alert`)).json()).toEqual([]);
  }));
