// Runs the commands of docs/guides/administrator-leaves.md beside an application, a viewer, a feed
// and a relay, none of which is restarted or gets a new trust file.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { hasCode } from '../../src/core/base/errors.ts';
import { repeat } from '../../src/core/base/sleep.ts';
import { createClient } from '../../src/client/client.ts';
import { nodeTransport } from '../../src/client/transport/transport-node.ts';
import { parseViewerLink } from '../../src/client/viewer-token.ts';
import { withToken } from '../../src/web/viewer/token-renewal.ts';
import { createHosts, type Hosts } from '../chaos/runbooks/hosts.ts';
import { proceduresOf, type Step } from '../chaos/runbooks/parse-runbook.ts';
import { withReceiver } from '../fixtures/feed-receiver.ts';
import { itUnless } from '../fixtures/prerequisites.ts';
import { until } from '../fixtures/wait-until.ts';
import { etcdMissing, openEtcd } from './harness/etcd.ts';
import { findPostgres, startPostgres } from './harness/postgres-server.ts';
import { withProcesses, type Processes } from './harness/processes.ts';

const ROOT = join(import.meta.dirname, '../..');
const PACE_MS = 500;
const LIMIT_MS = 120_000;
const TENANT = 'acme';

interface Scene {
  readonly machines: readonly string[];
  readonly hosts: Hosts;
  readonly processes: Processes;
  readonly directory: string;
  readonly defer: Cleanup['defer'];
  readonly receiverUrl: string;
  /** The events that the feed has delivered, as JSON. */
  readonly received: readonly string[];
}

function stepsOf(section: string, page = 'docs/guides/administrator-leaves.md'): readonly Step[] {
  const text = readFileSync(join(ROOT, page), 'utf8').replaceAll(/^### /gm, '## ');
  return proceduresOf(text).find(({ heading }) => heading.startsWith(section))!.steps;
}

/** Leaves out the steps that involve a machine which the deployment lacks. */
async function follow({ hosts, machines }: Scene, steps: readonly Step[]): Promise<void> {
  for (const step of steps)
    if (machines.length > 1 || !/"node[23]"|rsync/.test(JSON.stringify(step))) await hosts.run(step);
}

async function setUp(scene: Scene, settings: object): Promise<void> {
  const { hosts, machines, directory } = scene;
  const config = join(directory, 'workshop/deploy/cluster/qed.json');
  writeFileSync(
    config,
    JSON.stringify({ ...(JSON.parse(readFileSync(config, 'utf8')) as object), ...settings }, undefined, 2),
  );
  const [make, install, ...start] = stepsOf('systemd', 'deploy/cluster/README.md');
  await follow(scene, [make!, ...stepsOf('Prepare a standby key')]);
  for (const machine of machines) await hosts.run(install!, machine);
  await follow(scene, start);
  const commands = 'until curl -fso /dev/null http://127.0.0.1:8600/readyz; do sleep 1; done';
  for (const machine of machines) await hosts.run({ machine, commands });
}

const keyIn = (output: string): string => /qed_[\w-]{43}/.exec(output)![0];

async function leave(scene: Scene): Promise<void> {
  const { hosts, machines, processes, directory, defer, received } = scene;
  const read = (path: string) => readFileSync(join(directory, path), 'utf8');
  const run = (commands: string) => hosts.run({ machine: 'node1', commands });
  const createKey = async (name: string, scopes: string) =>
    keyIn(await run(`qed key create ${name} --scope ${scopes}`));
  const nodeKeys = () => machines.map((machine) => read(`${machine}/var/lib/qed/node_key.pem`));
  const isCluster = machines.length > 1;
  const endpoints = machines.map((machine) => hosts.urlOf(machine, 8800));
  const { transport, close } = nodeTransport({ insecure: true });
  defer(close);
  const connection = { endpoints, discover: false, timeoutMs: LIMIT_MS, transport };
  const clientOf = (apiKey: string, file = 'trust.txt') =>
    createClient({ ...connection, apiKey, trust: read(`workshop/${file}`) });

  const appKey = await createKey('app', 'append,read');
  let application = clientOf(appKey);
  await application.add('{"id":"first"}', { tenant: TENANT });

  // The administrator has never seen this API key, so it stays valid.
  const serviceKey = await createKey('services', 'append,read');
  const database = await startPostgres(findPostgres()!);
  defer(database.stop);
  database.sql(await run('qed relay --print-schema'));
  const env = {
    HOME: directory,
    DATABASE_URL: database.url,
    QED_API_KEY: serviceKey,
    QED_ENDPOINT: endpoints.join(','),
    QED_TLS_CA: join(directory, 'workshop/ca.pem'),
    QED_TRUST: join(directory, 'workshop/trust.txt'),
  };
  const services = [
    processes.start('relay --metrics-addr 127.0.0.1:0', { env }),
    processes.start(`feed --cursor ${directory}/cursor --post ${scene.receiverUrl}`, { env }),
  ];

  /** The client of an embedded viewer, which asks the application for a new token after a 401. */
  async function openViewer() {
    const { link } = await application.createViewerToken({ tenant: TENANT, consoleUrl: endpoints[0]! });
    const opened = parseViewerLink(new URL(link).hash)!;
    let { token } = opened;
    async function renew(): Promise<void> {
      ({ token } = await application.createViewerToken({ tenant: TENANT }));
    }
    return createClient({
      ...connection,
      apiKey: token,
      trust: opened.vkey,
      transport: withToken(transport, () => token, renew),
    });
  }
  let viewer = await openViewer();

  /** Follows the guide for an append that is under way when the nodes stop for the recovery. */
  async function append(event: string): Promise<void> {
    const scope = { tenant: TENANT };
    try {
      await application.add(event, scope);
    } catch (error) {
      if (!hasCode(error, 'outcome-unknown') || !hasCode((error as Error).cause, 'trust-outdated'))
        throw error;
      if (!(await application.membership(event, scope)).exists) await application.add(event, scope);
    }
  }

  const sent: string[] = [];
  const errors: unknown[] = [];
  async function send(): Promise<void> {
    const [direct, relayed] = ['direct', 'relayed'].map((way) => `"${way}-${sent.length}"`);
    sent.push(direct!, relayed!);
    database.sql(`SELECT qed.audit('${TENANT}', '{"action":"paid","actor":{"id":${relayed}}}')`);
    await append(`{"id":${direct}}`).catch((error: unknown) => errors.push(error));
  }
  defer(repeat(PACE_MS, send));

  /** Every event so far, and a new one, reaches the feed, and is in the viewer's trail once. */
  async function expectAllWork(): Promise<void> {
    await send();
    const expected = [...sent];
    await until(
      'the feed has every event',
      () => {
        expect(errors).toEqual([]);
        expect(services.map((one) => one.isRunning())).toEqual([true, true]);
        return expected.every((id) => received.some((event) => event.includes(id)));
      },
      LIMIT_MS,
    );
    const trail = viewer.findByLabel([]);
    let shown = '';
    for await (const { text = '' } of trail) shown += text;
    expect(trail.verdict.status).toBe('verified');
    expect(expected.filter((id) => shown.split(id).length !== 2)).toEqual([]);
  }

  const stolenNodeKeys = nodeKeys();
  const stolen = [
    appKey,
    await createKey('mallory', 'admin'),
    /QED_API_KEY=(\w+)/.exec(read('node1/etc/qed/secrets'))![1]!,
  ];
  for (const apiKey of [...stolen, serviceKey])
    stolen.push((await clientOf(apiKey).createViewerToken({ tenant: TENANT, ttlSeconds: 3_600 })).token);
  async function expectStolenToGet(wanted: number): Promise<void> {
    for (const url of endpoints)
      for (const apiKey of stolen) {
        const { status } = await transport(
          'GET',
          `${url}/search?tenant=${TENANT}`,
          { 'api-key': apiKey },
          undefined,
          AbortSignal.timeout(LIMIT_MS),
        );
        expect([apiKey, status]).toEqual([apiKey, wanted]);
      }
  }
  await expectStolenToGet(200);

  await follow(scene, stepsOf('Replace the local API keys'));
  const [revokeOwn, createSuccessor, revokeOld] = stepsOf('Replace the logged API keys');
  await hosts.run(revokeOwn!);
  application = clientOf(keyIn(await hosts.run(createSuccessor!)));
  await expectAllWork();
  await hosts.run(revokeOld!);
  await follow(scene, stepsOf(isCluster ? 'Three nodes: replace' : 'One node: close'));
  await expectStolenToGet(401);
  await expectAllWork();

  for (const machine of machines) await hosts.run(stepsOf('Install the new signing key')[0]!, machine);
  await follow(scene, stepsOf(isCluster ? 'Three nodes: recover' : 'One node: recover'));
  viewer = await openViewer();
  await expectAllWork();
  await expectStolenToGet(401);
  expect(nodeKeys().filter((key) => stolenNodeKeys.includes(key))).toEqual([]);
  expect(read('workshop/trust_2.txt')).toMatch(/^past example\.org\/audit\+.* revoked$/m);
  await clientOf(serviceKey, 'trust_2.txt').add('with the new trust file');
  await expect(clientOf(serviceKey, 'log_key.pem.pub').add('without a standby key')).rejects.toMatchObject({
    code: 'trust-outdated',
  });
}

function rehearse(machines: readonly string[], settings: object): Promise<void> {
  const received: string[] = [];
  return withReceiver(
    (batch) => {
      received.push(...batch.map(({ event }) => JSON.stringify(event)));
      return 204;
    },
    (receiverUrl) =>
      withProcesses(async (processes, directory) => {
        const { defer, close } = new Cleanup();
        const hosts = await createHosts(directory, machines);
        defer(hosts.stop);
        const scene = { machines, hosts, processes, directory, defer, receiverUrl, received };
        await setUp(scene, settings)
          .then(() => leave(scene))
          .finally(close);
      }),
  );
}

describe('an administrator leaves, and no client fails', () => {
  const postgresMissing = findPostgres() === undefined && 'PostgreSQL is not installed';
  const three = ['node1', 'node2', 'node3'];
  itUnless(postgresMissing)(
    'on one node',
    () => rehearse(['node1'], { 'join-addr': undefined }),
    5 * LIMIT_MS,
  );
  itUnless(postgresMissing)('on three nodes', () => rehearse(three, {}), 8 * LIMIT_MS);
  itUnless(postgresMissing || etcdMissing)(
    'on etcd',
    async () => {
      const etcd = await openEtcd();
      await rehearse(three, { engine: 'etcd', 'etcd-endpoints': etcd.url }).finally(etcd.close);
    },
    8 * LIMIT_MS,
  );
});
