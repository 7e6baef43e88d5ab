// One deployment goes through a planned key change, a theft, quorum loss and total loss.
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { itUnless } from '../fixtures/prerequisites.ts';
import { runQed, type RunResult } from '../fixtures/run-client.ts';
import { until } from '../fixtures/wait-until.ts';
import { etcdMissing, openEtcd, type TestEtcd } from './harness/etcd.ts';
import { waitForResponse, withProcesses } from './harness/processes.ts';
import { ADMIN_KEY, AGENTS, NODES, RecoverableLog } from './harness/recoverable-log.ts';

const TENANTS = ['acme', 'globex'];
const TIMEOUT_MS = 900_000;

let log: RecoverableLog;
let tenantKeys: string[];
let gatewayEvents: number;
/** The version of each event that is still to be erased. */
let erasable: number[];

async function ok(running: Promise<RunResult>): Promise<string> {
  const { out, err, exitCode } = await running;
  expect({ exitCode, out, err }).toEqual({ exitCode: 0, out, err });
  return out;
}

async function count(label: string, key = ADMIN_KEY): Promise<number> {
  const out = await ok(log.client(`search label:${label} --count --json`, { key }));
  return (JSON.parse(out) as { count: number }).count;
}

async function sizeAt(node: string): Promise<number> {
  const latest = await fetch(`${log.url(node)}/snapshots/latest`);
  return ((await latest.json()) as { snapshot: { version: number } }).snapshot.version + 1;
}

async function sendToGateway(): Promise<void> {
  const { status } = await fetch(`${log.url('gateway')}/events`, {
    method: 'POST',
    headers: { 'api-key': ADMIN_KEY, 'content-type': 'application/json' },
    body: JSON.stringify({ event: `spooled ${gatewayEvents}`, labels: [`spooled:${gatewayEvents++}`] }),
  });
  expect(status).toBe(202);
}

async function expectDeliveredOnce(): Promise<void> {
  await until('the gateway has delivered', async () => (await count(`spooled:${gatewayEvents - 1}`)) > 0);
  for (let at = 0; at < gatewayEvents; at++) expect(await count(`spooled:${at}`)).toBe(1);
}

async function expectAgentsHealthy(): Promise<void> {
  const size = await sizeAt('n0');
  for (const role of AGENTS) {
    await waitForResponse(`${log.url(role)}/healthcheck`);
    await until(`the ${role} has verified the log`, async () => {
      const metrics = await (await fetch(`${log.url(role)}/metrics`)).text();
      return Number(/^qed_agent_verified_events (\d+)$/m.exec(metrics)?.[1]) >= size;
    });
    // Only the total loss, which leads to the fifth key, drops events that the agents have seen.
    const reported = log.generation === 5 ? [expect.stringContaining('lost in a recovery') as string] : [];
    expect(log.output(role).match(/ALERT (?:tampering|inconsistent|fork).*/g) ?? []).toEqual(reported);
  }
}

async function addWithProof(event: string, user: string): Promise<void> {
  await ok(log.client(`client add --event ${event}`, { user }));
  await ok(log.client(`client membership --event ${event} --save ${log.path(event)}`, { user }));
}

const verify = (event: string, ...flags: string[]): Promise<RunResult> =>
  log.client([`client verify ${log.path(event)} --event ${event}`, ...flags].join(' '));

/** What every user does once under each key. */
async function work(): Promise<void> {
  await log.restartAgents();
  for (const key of tenantKeys) {
    const out = await ok(
      log.client(`client add --event secret-${log.generation} --label a:1 --json`, { key }),
    );
    erasable.push(Number(/"version": ?(\d+)/.exec(out)![1]));
  }
  await addWithProof(`payment-${log.generation}`, 'admin');
  await sendToGateway();
  await expectDeliveredOnce();
  await expectAgentsHealthy();
}

async function expectOldEventsUsable(): Promise<void> {
  const secret = `secret-${log.generation - 1}`;
  for (const [at, key] of tenantKeys.entries()) {
    expect(await count('a:1', key)).toBe(log.generation - 1);
    expect(await ok(log.client('search label:a:1', { key }))).toContain(secret);
    await ok(log.client(`erase --version ${erasable.shift()!} --tenant ${TENANTS[at]!} --reason request`));
    expect(await ok(log.client('search label:a:1', { key }))).not.toContain(secret);
  }
  await ok(verify('payment-1'));
  await expectDeliveredOnce();
}

async function confirmKeys(): Promise<void> {
  expect((await log.client('client add --event early', { key: tenantKeys[0]! })).exitCode).not.toBe(0);
  await ok(log.client('key confirm'));
}

async function loseEtcd(): Promise<void> {
  await log.etcd?.kill();
  log.etcd?.wipe();
  await log.etcd?.start();
}

async function plannedChange(): Promise<void> {
  await log.removeOthers();
  const stoppedAt = performance.now();
  await log.stop('SIGTERM', 'n0');
  await sendToGateway();
  await log.recover('');
  await ok(log.client('client add --event resumed'));
  const seconds = (performance.now() - stoppedAt) / 1000;
  process.stderr.write(`outage of the planned key change: ${seconds.toFixed(1)} s\n`);
  await log.joinOthers('rebuild');
}

async function theft(): Promise<void> {
  await log.removeOthers();
  await log.stop('SIGTERM', 'n0');
  await sendToGateway();
  await log.recover('--revoke');
  await log.joinOthers('rebuild');
  const { exitCode, out, err } = await verify('payment-2');
  expect([exitCode, out + err]).toEqual([2, expect.stringContaining('revoked')]);
  await ok(verify('payment-2', '--refresh'));
  await ok(verify('payment-2'));
}

async function quorumLoss(): Promise<void> {
  await log.stop('SIGKILL', ...NODES);
  await loseEtcd();
  for (const name of NODES.slice(1)) rmSync(log.path(name), { recursive: true });
  await sendToGateway();
  await log.recover('--accept-data-loss');
  await log.joinOthers('start');
  await confirmKeys();
  await ok(verify('payment-3'));
}

async function totalLoss(): Promise<void> {
  const size = await sizeAt('n0');
  const archived = (): number => parseManifest(readFileSync(`${log.archive}/manifest`)).size;
  await until('the archive is current', () => archived() >= size);
  // A file in its place keeps the next events out of the archive.
  renameSync(log.archive, log.path('backup'));
  writeFileSync(log.archive, '');
  await addWithProof('lost', 'unlucky');
  await sendToGateway();
  await until('the delivery', async () => (await sizeAt('n0')) >= size + 2);
  await expectAgentsHealthy();

  await log.stop('SIGKILL', ...NODES);
  await loseEtcd();
  for (const name of NODES) rmSync(log.path(name), { recursive: true });
  await log.recover(`--from ${log.path('backup')} --accept-data-loss`);
  await log.joinOthers('start');
  await confirmKeys();

  await ok(verify('payment-4'));
  const retry = (): Promise<RunResult> => log.client('client add --event again', { user: 'unlucky' });
  // The saved proof stays genuine, and is incomplete. A client that saw the event fails once.
  const results = [await verify('lost'), await retry()];
  expect(results.map(({ exitCode }) => exitCode)).toEqual([2, 1]);
  for (const { out, err } of results) expect(out + err).toContain('lost in a recovery');
  await ok(retry());
}

function scenario(etcd: TestEtcd | undefined): Promise<void> {
  return withProcesses(async (processes, directory) => {
    log = new RecoverableLog(processes, directory, etcd);
    tenantKeys = [];
    gatewayEvents = 0;
    erasable = [];
    await log.create();
    for (const tenant of TENANTS) {
      const created = log.client(`key create ${tenant} --tenant ${tenant} --scope append,read`);
      tenantKeys.push((await ok(created)).trim());
    }
    await work();
    for (const incident of [plannedChange, theft, quorumLoss, totalLoss]) {
      await incident();
      await expectOldEventsUsable();
      await work();
    }
    await ok(runQed(['audit', log.url('n1'), '--trust', log.path('trust.txt'), '-k', ADMIN_KEY]));
  });
}

it('continues one log through four recoveries on Raft', () => scenario(undefined), TIMEOUT_MS);

itUnless(etcdMissing)(
  'continues one log through four recoveries on etcd',
  async () => {
    const etcd = await openEtcd();
    await scenario(etcd).finally(etcd.close);
  },
  TIMEOUT_MS,
);
