// The commands of qed cluster that start no process.
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseDelay } from './local/delay.ts';
import { createCluster, openCluster, pidPath, urlOf } from './local/layout.ts';
import { withClusterLock } from './local/pid-files.ts';
import { findLocalNode, inspectProcess } from './local/processes.ts';
import { useClusterDirectory } from './cluster.suite.ts';

const { directory, cluster, ok } = useClusterDirectory();

it('creates a private directory and never overwrites a cluster', async () => {
  await ok('create', '-n', '2');
  expect(readdirSync(directory).sort()).toEqual(['cluster.json', 'data', 'keys', 'logs', 'pids']);
  for (const secret of ['log_key.pem', 'api_key'])
    expect(statSync(join(directory, 'keys', secret)).mode & 0o777).toBe(0o600);
  const { vkey, nodes } = openCluster(directory);
  expect(vkey).toMatch(/^qed\.local\/\w+\+/);
  const ports = nodes.flatMap((node) => Object.values(node.ports));
  expect(new Set(ports).size).toBe(10);
  const again = await cluster('create');
  expect(again.exitCode).toBe(64);
  expect(again.err).toContain('there is a cluster');
  expect(openCluster(directory).vkey).toBe(vkey);
  await ok('clean');
  expect(existsSync(directory)).toBe(false);
});

it('rejects invalid arguments with a usage error and creates nothing', async () => {
  const wrong: readonly (readonly string[])[] = [
    ['create', '-n', '0'],
    ['create', '-n', '2.5'],
    ['create', '-n', '10'],
    ['run'],
    ['status'],
    ['stop'],
    ['clean'],
    ['start-node'],
    ['start-node', 'node1'],
    ['failover', '--rounds', '0'],
    ['delay', 'add'],
    ['delay', 'add', 'soon'],
    ['delay', 'double', '50ms'],
    ['walk'],
    [],
  ];
  for (const args of wrong) {
    const { exitCode, err } = await cluster(...args);
    expect({ args, exitCode }).toEqual({ args, exitCode: 64 });
    expect(err).not.toBe('');
  }
  expect(existsSync(directory)).toBe(false);
});

it('gives the proxy between the etcd members ports of its own', async () => {
  const { nodes, etcd, publisher, proxy } = await createCluster({
    directory,
    count: 3,
    etcdMembers: 3,
    hasProxy: true,
  });
  const ports = [...nodes, ...etcd, publisher, proxy!].flatMap((one) => Object.values(one.ports).flat());
  expect(new Set(ports).size).toBe(28);
  const { exitCode, err } = await cluster('delay', 'add', '50ms');
  expect(exitCode).toBe(2);
  expect(err).toContain('Not applied to node1, node2, node3, etcd1, etcd2, etcd3');
});

it('refuses to fail the leader of etcd in a cluster without etcd', async () => {
  await ok('create');
  const { exitCode, err } = await cluster('failover', '--target', 'etcd');
  expect(exitCode).toBe(64);
  expect(err).toContain('does not use etcd');
});

it('preserves unrelated files in the directory', async () => {
  await ok('create');
  writeFileSync(join(directory, 'notes.txt'), 'mine');
  await ok('clean');
  expect(readdirSync(directory)).toEqual(['notes.txt']);
});

it.each(['data', 'keys', 'logs', 'pids', 'lock'])(
  'does not adopt %s, which clean would delete',
  async (part) => {
    mkdirSync(join(directory, part, 'mine'), { recursive: true });
    const { exitCode, err } = await cluster('create');
    expect(exitCode).toBe(64);
    expect(err).toContain(`${join(directory, part)} already exists`);
    expect(readdirSync(directory)).toEqual([part]);
  },
);

it('runs one command at a time and ignores stale locks', async () => {
  await ok('create', '-n', '1');
  const one = openCluster(directory);
  await withClusterLock(one, async () => {
    expect((await cluster('stop')).exitCode).toBe(2);
    await expect(withClusterLock(one, () => Promise.resolve())).rejects.toThrow(
      'another qed cluster command is running',
    );
  });
  writeFileSync(join(directory, 'lock'), JSON.stringify({ pid: process.pid, began: 'at another time' }));
  await ok('stop');
  expect(existsSync(join(directory, 'lock'))).toBe(false);
});

it('ignores a pid file whose pid another process has reused', async () => {
  await ok('create', '-n', '1');
  const one = openCluster(directory);
  const node = one.nodes[0]!;
  writeFileSync(pidPath(one, node), JSON.stringify({ pid: process.pid, began: 'at another time' }));
  const state = inspectProcess(one, node);
  const local = findLocalNode(directory, urlOf(node));
  // If the check is broken, the cleanup must not kill this process.
  rmSync(pidPath(one, node));
  expect(state).toEqual({ state: 'stopped', pid: undefined, isStale: true });
  expect(local).toBeUndefined();
});

it('parses delays', () => {
  expect(['50ms', '0.2s', '7', '1.5ms'].map(parseDelay)).toEqual([50, 200, 7, 1.5]);
  for (const wrong of ['', 'ms', '-5ms', '50 ms', '11s', '0', '1e3', '5m'])
    expect(() => parseDelay(wrong)).toThrow('not a valid delay');
});
