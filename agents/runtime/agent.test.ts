// Tests what all agents have in common, over real gossip and HTTP: where the API key is sent, and
// how a script learns that tampering is proven.
import { generateKeyPairSync } from 'node:crypto';
import { mkdirSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { pino } from 'pino';
import { formatVkey } from '../../src/core/crypto/vkey.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { openMemoryStore } from '../../src/server/storage/memory.ts';
import { startMembership } from '../../src/server/gossip/members.ts';
import { openGossip, portOf } from '../../src/server/gossip/open.ts';
import { logOf, serveStubLog } from '../../testutils/fakes/stub-log.ts';
import { signedLog, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { startPublisher, type PublisherOptions } from '../publisher/publisher.ts';
import { openJournal } from './snapshots/journal.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { openAgent, type Agent, type AgentOptions } from './agent.ts';
import { type AlertInput } from './alerts/alerts.ts';
import { openEvidence } from './alerts/evidence-files.ts';
import { serveStore } from '../store/serve.ts';
import { serveWitness } from '../witness/serve.ts';
import { agentCommand } from '../../cmd/agent/agent.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { trustKey } from '../../src/core/verify/trust.ts';
import { trackReadiness } from './readiness.ts';
import { watchConditions } from './alerts/conditions.ts';

const log = logOf(1).trust.log;
const trust = trustKey(log);
const opened: (() => Promise<void> | void)[] = [];
async function closeAll(): Promise<void> {
  for (const close of opened.splice(0).reverse()) await close();
}
afterEach(closeAll);

const anywhere = { address: { host: '127.0.0.1', port: 0 }, flag: '--bind', allowPortFallback: true };

async function agentOf(options: Partial<AgentOptions>): Promise<Agent> {
  const agent = await openAgent({
    role: 'monitor',
    name: 'monitor0',
    bind: anywhere,
    metrics: anywhere,
    join: [],
    qedUrls: [],
    alertsUrls: [],
    logger: pino({ level: 'silent' }),
    software: 'qed',
    ...options,
  });
  opened.push(agent.close);
  return agent;
}

it('never sends its API key to a URL from gossip', async () => {
  const keys: unknown[] = [];
  const outsider = createServer((request, response) => {
    keys.push(request.headers['api-key']);
    response.writeHead(503).end();
  });
  await new Promise<void>((resolve) => outsider.listen(0, '127.0.0.1', resolve));
  opened.push(() => void outsider.close());
  const url = `http://127.0.0.1:${(outsider.address() as AddressInfo).port}`;
  const { privateKey } = generateKeyPairSync('ed25519');
  const gossip = await openGossip({ ...anywhere, ...anywhere.address, privateKey });
  opened.push(gossip.close);
  const members = startMembership({
    gossip,
    join: [],
    announcement: () => ({ name: 'a friend', vkeys: [formatVkey(log)], qedUrls: [url] }),
    now: () => performance.now(),
    jitter: Math.random,
  });
  opened.push(members.close);

  const agent = await agentOf({ join: [`127.0.0.1:${portOf(gossip)}`], apiKey: 'secret', trust });
  await until('the URL is known', () => agent.source.urls.includes(url));
  await agent.source.infos();
  expect(keys.length).toBeGreaterThan(0);
  expect(keys.filter((key) => key !== undefined)).toEqual([]);
});

it('leaves the list of members when it stops', async () => {
  const { privateKey } = generateKeyPairSync('ed25519');
  const gossip = await openGossip({ ...anywhere, ...anywhere.address, privateKey });
  opened.push(gossip.close);
  const announcement = () => ({ name: 'node', vkeys: [], qedUrls: [] });
  // The clock stands still, so nothing expires.
  const { members, close } = startMembership({
    gossip,
    join: [],
    announcement,
    now: () => 0,
    jitter: () => 0,
  });
  opened.push(close);
  const agent = await agentOf({ join: [`127.0.0.1:${portOf(gossip)}`] });
  await until('it is listed', () => members().length === 1);
  await agent.close();
  await until('it is gone', () => members().length === 0);
});

async function storeOf(database = openMemoryStore()) {
  const store = await serveStore({
    store: database,
    trust: { log },
    http: anywhere,
    metrics: anywhere,
    access: () => ({ keys: [singleKey('key of the store')] }),
    logger: pino({ level: 'silent' }),
  });
  opened.push(store.close);
  return store;
}

it('has a store that is degraded once a write has failed', async () => {
  const database = openMemoryStore();
  const { httpAddr, metricsAddr } = await storeOf(database);
  const health = async () => (await fetch(`http://${metricsAddr}/healthcheck`)).status;
  expect(await health()).toBe(200);
  await database.close();
  const headers = { 'api-key': 'key of the store', 'content-type': 'application/json' };
  expect((await fetch(`http://${httpAddr}/alert`, { method: 'POST', headers, body: '{}' })).ok).toBe(false);
  expect(await health()).toBe(503);
});

it('delivers alerts to a store that requires a key', async () => {
  const url = `http://${(await storeOf()).httpAddr}`;
  const agent = await agentOf({ alertsUrls: [url], apiKey: 'key of the log', storeKey: 'key of the store' });
  agent.alert({ kind: 'outage', subject: 'log', message: 'no response' });
  const stored = async (): Promise<unknown> => (await fetch(`${url}/alert`)).json();
  await until('the alert', async () => JSON.stringify(await stored()).includes('no response'));
});

it('sends an alert for a case that an earlier run did not report', () =>
  withTempDir(async (directory) => {
    openEvidence(directory).save({ kind: 'tampering', subject: 'history', message: 'two histories' });
    const url = `http://${(await storeOf()).httpAddr}`;
    await agentOf({ statePath: directory, alertsUrls: [url], storeKey: 'key of the store' });
    await until('the alert', async () => (await textAt(`${url}/alert`)).includes('tampering-history'));
    expect(readdirSync(join(directory, 'evidence'))).toHaveLength(1);
    await closeAll();
  }));

it('raises a delayed alert although it keeps crashing, and reports the crashes', () =>
  withTempDir(async (statePath) => {
    const url = `http://${(await storeOf()).httpAddr}`;
    const start = () => agentOf({ statePath, alertsUrls: [url], storeKey: 'key of the store' });
    const fail = ({ conditions }: Agent) => conditions.set('outage', 'log', { message: 'no response' }, 100);
    for (let run = 0; run < 3; run++) {
      const agent = await start();
      if (run === 0) fail(agent);
      const saved = () => Buffer.from(agent.state.get(Buffer.from('r')) ?? []).toString();
      await until('the delay is saved', () => saved().includes('"outage log":100'));
      // As in a crash, nothing more is written.
      await agent.state.close();
      await agent.close();
    }
    fail(await start());
    await until('the alert', async () => (await textAt(`${url}/alert`)).includes('no response'));
    expect(await textAt(`${url}/alert`)).toContain('crashed 3 times');
    await closeAll();
  }));

const textAt = async (url: string): Promise<string> => (await fetch(url)).text();
const snapshotOf = (of: SignedLog, version: number) => parseSignedSnapshot(of.signedSnapshot(version));

async function publish(agent: Agent): Promise<void> {
  const options = { endpoints: [], sinks: [], keep: 100 };
  opened.push((await startPublisher(agent, options)).close);
}

it("reports an invalid snapshot in the log's list, and a fork beside it", async () => {
  const real = logOf(3);
  const fork = logOf(3, 2);
  const signedSnapshot: SignedLog['signedSnapshot'] = (version) =>
    version === 1 ? { ...real.signedSnapshot(1), audit: [] } : fork.signedSnapshot(version);
  const stub = await serveStubLog({ ...fork, signedSnapshot });
  opened.push(stub.close);
  const agent = await agentOf({ qedUrls: [stub.url], trust });
  await (await openJournal(agent.state, 100)).add([snapshotOf(real, 2)]);
  await publish(agent);
  await until('the fork', () => agent.health() === 'tampering');
  await until('the invalid snapshot', () => agent.conditions.open().length > 0);
});

it("compares a peer's head with its own snapshots", async () => {
  const agent = await agentOf({ trust });
  await (await openJournal(agent.state, 100)).add([snapshotOf(logOf(3), 2)]);
  await publish(agent);
  const ignore = (): undefined => undefined;
  const peer = await agentOf({ trust, join: [agent.gossipAddr] });
  peer.listen(peer.trustResolver.log!, ignore, ignore, () => [snapshotOf(logOf(3, 2), 2)]);
  await until('the fork', () => agent.health() === 'tampering');
});

it('names a sink that has received nothing, and stays reachable', async () => {
  const stub = await serveStubLog(logOf(1), 0);
  opened.push(stub.close);
  const agent = await agentOf({ qedUrls: [stub.url], trust });
  await (await openJournal(agent.state, 100)).add([snapshotOf(logOf(1), 0)]);
  opened.push(
    (await startPublisher(agent, { endpoints: [stub.url], sinks: [], keep: 100, everyMs: 5 })).close,
  );
  await until('the log is checked', () => agent.readiness.unmet().length < 2);
  expect(JSON.parse(await textAt(`http://${agent.metricsAddr}/healthcheck`))).toEqual({
    status: 'degraded',
    unmet: [{ check: `sink ${stub.url}`, state: 'missing', passedSecondsAgo: null }],
  });
  agent.readiness.declare('replay', 1_000).pass(90_000);
  const { out } = await runCommand(agentCommand, ['agent', 'status', '--agent-endpoint', agent.metricsAddr]);
  expect(out).toContain(`missing   sink ${stub.url}: has not succeeded yet`);
  expect(out).toMatch(/overdue +replay: last succeeded \d+ s ago/);
  expect((await fetch(`http://${agent.metricsAddr}/readyz`)).status).toBe(200);
});

describe('a publisher', () => {
  /**
   * Starts a publisher whose checks and alerts run on a clock that advances whenever they are
   * awaited.
   */
  async function publisherOf(of: SignedLog, options: Partial<PublisherOptions>, listed = 1) {
    const stub = await serveStubLog(of, of.snapshots.length - 1);
    opened.push(stub.close);
    stub.published.length = listed;
    const agent = await agentOf({ qedUrls: [stub.url], trust: trustKey(of.trust.log) });
    const clock = { ms: 0 };
    const now = () => clock.ms;
    const readiness = trackReadiness(now);
    const conditions = watchConditions({ raise: () => undefined, clear: () => undefined, now });
    const defaults = { endpoints: [], sinks: [], keep: 100, everyMs: 10, storeKey: 'key of the store' };
    const { close } = await startPublisher({ ...agent, readiness, conditions }, { ...defaults, ...options });
    opened.push(close);
    const unmet = () => readiness.unmet().map(({ check }) => check);
    const reports = (count: number, text: string) =>
      until(
        text,
        () =>
          (clock.ms += 61_000) > 0 && conditions.open().filter((one) => one.includes(text)).length === count,
      );
    return { clock, unmet, reports, close };
  }

  it('is not ready while the log does not publish its head', async () => {
    const { unmet } = await publisherOf(logOf(3), {});
    await until('the other checks', () => unmet().join() === 'published');
  });

  it('is ready on an empty log only if its sinks accept writes', async () => {
    const endpoints = [`http://${(await storeOf()).httpAddr}`];
    const working = await publisherOf(logOf(0), { endpoints }, 0);
    await until('all checks', () => working.unmet().length === 0);
    const refused = await publisherOf(logOf(0), { endpoints, storeKey: 'another key' }, 0);
    await until('the other checks', () => refused.unmet().join() === `sink ${endpoints[0]}`);
    await refused.reports(1, 'cannot deliver');
  });

  it('probes idle sinks, and refuses those of another origin', () =>
    withTempDir(async (directory) => {
      const store = await storeOf();
      const folder = join(directory, 'sinks');
      mkdirSync(folder);
      const options: Partial<PublisherOptions> = {
        endpoints: [`http://${store.httpAddr}`],
        sinks: [
          { kind: 'file', path: join(folder, 'a.jsonl') },
          { kind: 'sqlite', path: join(directory, 'a.db') },
          { kind: 'ws', host: '127.0.0.1', port: 0 },
        ],
      };
      const first = await publisherOf(logOf(1), options);
      await until('the deliveries', () => first.unmet().length === 0);
      first.clock.ms += 61_000;
      expect(first.unmet().filter((name) => name.startsWith('sink'))).toHaveLength(4);
      await until('the probes', () => first.unmet().length === 0);
      renameSync(folder, `${folder}.1`);
      await first.reports(1, 'a.jsonl');
      await until('only that sink', () => /^sink file:[^,]+$/.test(first.unmet().join()));
      await first.close();
      renameSync(`${folder}.1`, folder);

      const recovered = signedLog([[new Uint8Array(32)]], { origin: 'example.org/log/2', seed: 2 });
      await (await publisherOf(recovered, options)).reports(3, 'a new store or sink for each origin');
      await closeAll();
    }));
});

it('is degraded once a write to its state has failed', () =>
  withTempDir(async (directory) => {
    const agent = await agentOf({ statePath: directory, trust });
    agent.readiness.declare('log', Infinity).pass();
    const health = async () => (await fetch(`http://${agent.metricsAddr}/healthcheck`)).status;
    expect(await health()).toBe(200);
    await agent.state.close();
    await expect(agent.state.write([])).rejects.toThrow('closed');
    expect(await health()).toBe(503);
    await closeAll();
  }));

it('reports tampering in the health check across restarts until acknowledged', () =>
  withTempDir((directory) => listener(directory).finally(closeAll)));

async function listener(directory: string): Promise<void> {
  const proven: AlertInput = {
    kind: 'tampering',
    subject: 'history',
    message: 'two histories',
    evidence: { kind: 'split-view' },
  };
  const evidence = join(directory, 'evidence');
  const health = async ({ metricsAddr }: Agent): Promise<number> =>
    (await fetch(`http://${metricsAddr}/healthcheck`)).status;
  const exitCode = async ({ metricsAddr }: Agent): Promise<number> =>
    (await runCommand(agentCommand, ['agent', 'status', '--agent-endpoint', metricsAddr])).exitCode;

  const unknowing = await agentOf({});
  expect([await health(unknowing), await exitCode(unknowing)]).toEqual([503, 2]);

  const first = await agentOf({ statePath: directory, trust });
  expect([await health(first), await exitCode(first)]).toEqual([503, 2]);
  first.readiness.declare('log', Infinity).pass();
  expect([await health(first), await exitCode(first)]).toEqual([200, 0]);
  first.alert({ kind: 'outage', subject: 'log', message: 'no response' });
  expect([await health(first), await exitCode(first)]).toEqual([503, 2]);
  first.alert(proven);
  expect([await health(first), await exitCode(first)]).toEqual([409, 1]);
  for (const path of ['/livez', '/readyz'])
    expect((await fetch(`http://${first.metricsAddr}${path}`)).status).toBe(200);
  await first.close();

  const second = await agentOf({ statePath: directory, trust });
  expect([await health(second), await exitCode(second)]).toEqual([409, 1]);
  const [file, ...others] = readdirSync(evidence);
  expect(others).toEqual([]);
  mkdirSync(join(evidence, 'acknowledged'));
  renameSync(join(evidence, file!), join(evidence, 'acknowledged', file!));
  second.readiness.declare('log', Infinity).pass();
  expect([await health(second), await exitCode(second)]).toEqual([200, 0]);

  // The same evidence stays acknowledged. Other evidence is a new case.
  second.alert(proven);
  expect(await health(second)).toBe(200);
  const another = { ...proven, evidence: { kind: 'inconsistent' } };
  second.alert(another);
  expect(await health(second)).toBe(409);
  // While a case is open, a forked log cannot fill the disk with more.
  second.alert({ ...proven, evidence: { kind: 'false-time' } });
  expect(readdirSync(evidence).filter((name) => name.endsWith('.json'))).toHaveLength(1);
}

it('advises a new witness key if the state is corrupt', async () => {
  await withTempDir(async (statePath) => {
    await (await agentOf({ statePath, trust })).close();
    writeFileSync(join(statePath, 'db', 'CURRENT'), 'junk');
    await expect(agentOf({ statePath, trust })).rejects.toMatchObject({
      code: 'store-corrupt',
      hint: expect.stringContaining('new key') as unknown,
    });
  });
});

it('raises tampering when its witness is sent a fork', async () => {
  const agent = await agentOf({ trust });
  await agent.trustResolver.known;
  const alerts: AlertInput[] = [];
  const witness = await serveWitness({
    agent: { ...agent, alert: (alert) => void alerts.push(alert) },
    role: { head: () => undefined, observe: undefined },
    wanted: anywhere,
  });
  opened.push(() => witness.close());
  async function submit(of: SignedLog): Promise<number> {
    const body = `old 0\n\n${of.signedSnapshot(0).checkpoint}`;
    const response = await fetch(`http://${witness.address}/add-checkpoint`, { method: 'POST', body });
    await response.text();
    return response.status;
  }
  expect([await submit(logOf(1)), alerts]).toEqual([200, []]);
  expect(await submit(signedLog([[new Uint8Array(32).fill(7)]]))).toBe(409);
  expect(alerts).toMatchObject([
    { kind: 'tampering', code: 'consistency-mismatch', evidence: { kind: 'split-view' } },
  ]);
});
