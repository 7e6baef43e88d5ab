// Executes the runbooks of docs/guides/recovery.md with the shipped configuration. Each host is a
// directory, and `systemctl` starts and stops a process.
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { under } from '../../src/server/consensus/etcd/key-layout.ts';
import { createKeyFiles } from '../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../src/core/crypto/vkey.ts';
import { etcdMissing, openEtcd, type TestEtcd } from '../../testutils/e2e/harness/etcd.ts';
import {
  waitForResponse,
  withProcesses,
  type Processes,
  type RunningProcess,
} from '../../testutils/e2e/harness/processes.ts';
import { itUnless } from '../../testutils/fixtures/prerequisites.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { readSettings } from '../cli/settings.ts';

const ROOT = join(import.meta.dirname, '../..');
const HOSTS = ['node1', 'node2', 'node3'];
/** The recovery event, and the membership events of node2 and node3. */
const SYSTEM_EVENTS = 3;
const keyList = z.object({ kvs: z.array(z.object({ key: z.string() })) });
const added = z.object({ version: z.number() });

function commandsOf(heading: string): readonly (readonly [host: string, line: string])[] {
  const sections = readFileSync(join(ROOT, 'docs/guides/recovery.md'), 'utf8').split(/^#+ /m);
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? '';
  const commands = Array.from(
    section.matchAll(/^(\w+)\$ (.*)$/gm),
    ([, host, line]) => [host!, line!] as const,
  );
  expect(commands).not.toEqual([]);
  return commands;
}

async function deploy(processes: Processes, directory: string, settings: object = {}) {
  const address = async (): Promise<string> => `127.0.0.1:${await freePort()}`;
  const addresses = new Map<string, Record<'http-addr' | 'mgmt-addr' | 'raft-addr', string>>();
  for (const host of HOSTS)
    addresses.set(host, {
      'http-addr': await address(),
      'mgmt-addr': await address(),
      'raft-addr': await address(),
    });
  const services = new Map<string, RunningProcess>();
  const url = (host: string): string => `http://${addresses.get(host)!['http-addr']}`;
  const localize = (host: string, text: string): string =>
    text.replaceAll(/\/etc\/qed|\/var\/lib\/qed/g, `${directory}/${host}$&`).replaceAll('/mnt', directory);

  mkdirSync(join(directory, 'keys'));
  createKeyFiles(join(directory, 'keys/log_key.pem'), { name: 'example.org/audit', type: LOG_KEY });
  createKeyFiles(join(directory, 'keys/log_key_2.pem'), { name: 'example.org/audit/2', type: LOG_KEY });
  const shipped = Object.entries(readSettings(join(ROOT, 'deploy/cluster/qed.json')));
  for (const host of HOSTS) {
    cpSync(join(directory, 'keys'), localize(host, '/etc/qed'), { recursive: true });
    const config = {
      ...Object.fromEntries(shipped.filter(([name]) => !/^(tls-|api-|preset|public-|log-access)/.test(name))),
      ...addresses.get(host),
      'node-id': host,
      'join-addr': Array.from(addresses.values(), (one) => one['mgmt-addr']).join(','),
      'metrics-addr': '127.0.0.1:0',
      'gossip-addr': 'off',
      archive: '/mnt/archive',
      ...settings,
    };
    writeFileSync(localize(host, '/etc/qed/qed.json'), localize(host, JSON.stringify(config)));
    // Without --join-addr, the first start need not wait for the other nodes.
    const bootstrap = JSON.stringify({ ...config, 'join-addr': undefined });
    writeFileSync(localize(host, '/etc/qed/bootstrap.json'), localize(host, bootstrap));
  }

  async function start(host: string, config = 'qed'): Promise<void> {
    services.set(host, processes.start(localize(host, `start --config /etc/qed/${config}.json`)));
    await waitForResponse(`${url(host)}/healthcheck`);
  }

  async function run(host: string, line: string): Promise<void> {
    const [, ...args] = localize(host, line.replace(/ > .*/, '')).split(' ');
    if (line === 'systemctl stop qed') await services.get(host)?.kill('SIGTERM');
    else if (line === 'systemctl start qed') await start(host);
    // Empty machines only need to start.
    else if (args[0] !== 'rebuild' || existsSync(localize(host, '/var/lib/qed')))
      expect([line, await processes.start(args).ended]).toEqual([line, 0]);
  }

  await start('node1', 'bootstrap');
  return {
    startOthers: () => Promise.all([start('node2'), start('node3')]),
    async destroy(host: string, signal: 'SIGKILL' | 'SIGTERM') {
      await services.get(host)?.kill(signal);
      rmSync(localize(host, '/var/lib/qed'), { recursive: true });
    },
    async follow(heading: string) {
      const changes = {
        'private-key': '/etc/qed/log_key_2.pem',
        origin: 'example.org/audit/2',
      };
      for (const host of HOSTS) {
        const file = localize(host, '/etc/qed/qed.json');
        const local = JSON.parse(localize(host, JSON.stringify(changes))) as object;
        writeFileSync(file, JSON.stringify({ ...readSettings(file), ...local }));
      }
      for (const [host, line] of [heading, 'Restart the cluster'].flatMap(commandsOf)) await run(host, line);
    },
    run,
    start,
    /** Returns the error output of a rebuild that must be refused. */
    async failToRebuild(host: string) {
      await run(host, 'qed rebuild -p /var/lib/qed');
      const rebuild = processes.start(localize(host, 'start --config /etc/qed/qed.json'));
      expect(await rebuild.ended).not.toBe(0);
      return rebuild.output();
    },
    erase: (host: string, version: number) =>
      run(host, `qed erase --version ${version} --reason test --endpoint ${url(host)}`),
    hasPayload: async (host: string, version: number) =>
      (await (await fetch(`${url(host)}/events/${version}`)).text()).includes('"paid"'),
    /** Returns the version of the new event. */
    async append(host: string): Promise<number> {
      const request = {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: '{"event":"paid"}',
      };
      return added.parse(await (await fetch(`${url(host)}/events`, request)).json()).version;
    },
    archived: () =>
      until('the archive has a checkpoint', () => {
        const path = join(directory, 'archive/manifest');
        return existsSync(path) && parseManifest(readFileSync(path)).size > 0;
      }),
  };
}

it('quorum loss: keeps the events that only the survivor has', () =>
  withProcesses(async (processes, directory) => {
    const cluster = await deploy(processes, directory);
    await cluster.append('node1');
    await Promise.all([cluster.startOthers(), cluster.archived()]);
    const last = await cluster.append('node1');
    await Promise.all(['node2', 'node3'].map((host) => cluster.destroy(host, 'SIGKILL')));
    await cluster.follow('Quorum loss');
    expect(await cluster.append('node3')).toBe(last + SYSTEM_EVENTS + 1);
  }));

it('total loss: continues the same log', () =>
  withProcesses(async (processes, directory) => {
    const cluster = await deploy(processes, directory);
    const last = await cluster.append('node1');
    await cluster.destroy('node1', 'SIGTERM');
    await cluster.follow('Total loss');
    expect(await cluster.append('node3')).toBe(last + SYSTEM_EVENTS + 1);
  }));

type Deployment = Awaited<ReturnType<typeof deploy>>;

function onEtcd(name: string, work: (cluster: Deployment, etcd: TestEtcd) => Promise<void>): void {
  const run = () =>
    withProcesses(async (processes, directory) => {
      const etcd = await openEtcd();
      try {
        await work(await deploy(processes, directory, { engine: 'etcd', 'etcd-endpoints': etcd.url }), etcd);
      } finally {
        await etcd.close();
      }
    });
  // Each runbook starts dozens of processes in sequence.
  itUnless(etcdMissing)(name, run, 480_000);
}

/** Erases version 0. Returns the version of a later event. */
async function eraseFirst(cluster: Deployment): Promise<number> {
  await cluster.erase('node1', 0);
  return cluster.append('node1');
}

async function expectRecovered(cluster: Deployment, last: number, systemEvents = 0): Promise<void> {
  expect(await cluster.append('node3')).toBe(last + systemEvents + 1);
  expect([await cluster.hasPayload('node3', 0), await cluster.hasPayload('node3', last)]).toEqual([
    false,
    true,
  ]);
}

onEtcd('planned change: keeps the events and the erasure', async (cluster) => {
  await cluster.append('node1');
  const last = await eraseFirst(cluster);
  await cluster.follow('Planned change');
  await expectRecovered(cluster, last, 1);
});

onEtcd(
  'rebuild: keeps the data until the other nodes can supply the compacted records',
  async (cluster, etcd) => {
    await cluster.append('node1');
    // The erasure compacts the records.
    const last = await eraseFirst(cluster);
    await cluster.startOthers();
    await expectRecovered(cluster, last);
    await until('records are compacted', async () => {
      const keys = await etcd.call('kv/range', { ...under('qed/'), keys_only: true });
      return keyList.parse(keys).kvs.some(({ key }) => atob(key).endsWith('/forgotten'));
    });
    for (const host of ['node1', 'node2']) await cluster.run(host, 'systemctl stop qed');
    for (const output of await Promise.all(['node1', 'node2'].map((host) => cluster.failToRebuild(host))))
      expect(output).toContain('only 1 of 2 remaining nodes');
    await cluster.start('node2');
    await cluster.run('node1', 'qed rebuild -p /var/lib/qed');
    await cluster.start('node1');
    expect(await cluster.append('node1')).toBe(last + 2);
    expect([await cluster.hasPayload('node1', 0), await cluster.hasPayload('node1', last)]).toEqual([
      false,
      true,
    ]);
  },
);
