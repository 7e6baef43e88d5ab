// Runs the monitor as a process that starts before the log and is killed later. An attacker with
// the signing key submits a fork to its witness.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { createKeyFiles } from '../../src/core/crypto/keys.ts';
import { createLogSigner } from '../../src/core/crypto/signer.ts';
import { LOG_KEY } from '../../src/core/crypto/vkey.ts';
import { qedProcesses, waitForResponse } from '../../testutils/e2e/harness/processes.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { found, until } from '../../testutils/fixtures/wait-until.ts';

const { start, killAll, withDirectory } = qedProcesses();
afterEach(killAll);

const status = z.looseObject({
  log: z.looseObject({ how: z.string() }).nullable(),
  verified: z.looseObject({ version: z.int().nullable() }).optional(),
  gossip: z.looseObject({ peers: z.array(z.unknown()) }),
  /** Set once the witness responds. */
  witness: z.unknown(),
  alerts: z.looseObject({ raised: z.record(z.string(), z.int()) }),
});
const anyStatus = z.object({ gossip: status.shape.gossip, health: z.string() });
const alerts = z.array(
  z.looseObject({
    alert: z.looseObject({ kind: z.string(), subject: z.string(), code: z.string().optional() }),
  }),
);

const ORIGIN = 'example.org/log';

it('survives a kill, cosigns one history, and saves evidence of a fork', () =>
  withDirectory(async (directory) => {
    const ports = new Set<number>();
    while (ports.size < 10) ports.add(await freePort());
    const addresses = Array.from(ports, (port) => `127.0.0.1:${port}`);
    const [http, mgmt, metrics, gossip, store, storeMetrics, bind, agentMetrics, witness, raft] = addresses;
    const keyPath = join(directory, 'log.pem');
    const key = createKeyFiles(keyPath, { name: ORIGIN, type: LOG_KEY });
    const commandLine = `agent --alertsUrls http://${store} monitor -k my-key --bind ${bind} --join ${bind} --endpoints http://${http}
      --node monitor0 -l info --metrics-addr ${agentMetrics} --state-dir ${directory}/state --witness-addr ${witness}`;
    const monitor = start(commandLine);
    start(`notifierstore --http-addr ${store} --metrics-addr ${storeMetrics}`);
    start(`start -k my-key -p ${directory}/data --raftpath ${directory}/raft -y ${keyPath} --origin ${ORIGIN} -l error
      --http-addr ${http} --mgmt-addr ${mgmt} --metrics-addr ${metrics} --gossip-addr ${gossip} --raft-addr ${raft}`);
    await waitForResponse(`http://${http}/healthcheck`);

    const add = async (event: string): Promise<void> => {
      const headers = { 'api-key': 'my-key', 'content-type': 'application/json' };
      const body = JSON.stringify({ event });
      expect((await fetch(`http://${http}/events`, { method: 'POST', headers, body })).status).toBe(201);
    };
    const untilVerified = (version: number) =>
      waitForResponse(`http://${agentMetrics}/status`, (json) => {
        const { verified, log, gossip: members, witness } = status.parse(json);
        const isWhole = log !== null && members.peers.length === 1 && witness !== undefined;
        return verified?.version === version && isWhole;
      });
    const client = async (old: number, note: string) => {
      const body = `old ${old}\n\n${note}`;
      const response = await fetch(`http://${witness}/add-checkpoint`, { method: 'POST', body });
      return { status: response.status, body: await response.text() };
    };
    for (let version = 0; version < 5; version++) await add(`event ${version}`);
    await untilVerified(4);
    const note = await found('all five are published', async () => {
      const text = await (await fetch(`http://${http}/checkpoint`)).text();
      return text.startsWith(`${ORIGIN}\n5\n`) ? text : undefined;
    });
    expect(await client(0, note)).toEqual({
      status: 200,
      body: expect.stringMatching(/^— qed\.agent\/monitor0\//) as string,
    });

    await monitor.kill('SIGKILL');
    await add('event 5');
    start(commandLine);
    await untilVerified(5);
    expect(await client(0, note)).toEqual({ status: 409, body: '5\n' });
    expect((await client(5, note)).status).toBe(200);

    const forged = createLogSigner(ORIGIN, key.privateKey).signCheckpoint({
      size: 5,
      root: new Uint8Array(32).fill(7),
    });
    expect((await client(5, forged)).status).toBe(422);
    const raised = async () =>
      alerts.parse(await (await fetch(`http://${store}/alert`)).json()).map(({ alert }) => alert);
    await until('the alert', async () => (await raised()).some(({ kind }) => kind === 'tampering'));
    const [file, ...others] = readdirSync(join(directory, 'state', 'evidence'));
    expect(others).toEqual([]);
    const path = join(directory, 'state', 'evidence', file!);
    expect(JSON.parse(readFileSync(path, 'utf8'))).toMatchObject({ kind: 'split-view' });
    const checker = start(`client verify ${path} --vkey ${key.vkey}`);
    await until('the verdict', () => !checker.isRunning());
    expect(checker.output()).toMatch(/split-view: example.org.log has signed two histories[^]*PROVEN/);
  }));

it(
  'detects a split view through another agent if the log does not gossip',
  () =>
    withDirectory(async (directory) => {
      const ports = new Set<number>();
      while (ports.size < 14) ports.add(await freePort());
      const addresses = Array.from(ports, (port) => `127.0.0.1:${port}`);
      const keyPath = join(directory, 'log.pem');
      const { vkey } = createKeyFiles(keyPath, { name: ORIGIN, type: LOG_KEY });
      const forks = ['one', 'two'].map((name) => {
        const [http, mgmt, metrics, raft] = addresses.splice(0, 4);
        start(`start -k my-key -p ${directory}/${name} -y ${keyPath} -l error --gossip-addr off
        --http-addr ${http} --mgmt-addr ${mgmt} --metrics-addr ${metrics} --raft-addr ${raft}`);
        return `http://${http}`;
      });
      const seed = addresses[0]!;
      const agents = ['monitor', 'auditor', 'publisher'].map((role, at) => {
        const [bind, metrics] = addresses.splice(0, 2);
        const sink = role === 'publisher' ? `--sink file:${directory}/sink` : '';
        start(`agent ${role} -k my-key --qedUrls ${forks[at % 2]} --vkey ${vkey} --bind ${bind} --join ${seed}
        --metrics-addr ${metrics} ${sink}`);
        return `http://${metrics}/status`;
      });
      // The forks begin after the agents have connected, so only a repeated head reveals them.
      for (const url of agents)
        await waitForResponse(url, (json) => anyStatus.parse(json).gossip.peers.length > 0);
      for (const url of forks) {
        await waitForResponse(`${url}/healthcheck`);
        const headers = { 'api-key': 'my-key', 'content-type': 'application/json' };
        await fetch(`${url}/events`, { method: 'POST', headers, body: JSON.stringify({ event: url }) });
      }
      // Not every agent: one that receives the other fork first alerts, but has no head to send.
      await until('an agent reports tampering', async () => {
        const statuses = await Promise.all(agents.map(async (url) => (await fetch(url)).json()));
        return statuses.some((json) => anyStatus.parse(json).health === 'tampering');
      });
    }),
  120_000,
);
