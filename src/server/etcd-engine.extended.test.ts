// Complete servers on a real etcd: detection of and recovery from etcd data loss.
import { cpSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import {
  add,
  codeOf,
  probes,
  has,
  isReady,
  OPERATOR_KEY,
  joining,
  withTestCluster,
  type TestCluster,
} from '../../testutils/fixtures/servers.ts';
import { etcdMissing, openEtcd, type TestEtcd } from '../../testutils/e2e/harness/etcd.ts';
import { memoryFiles } from '../../testutils/fakes/memory-files.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { restore } from '../recovery/restore.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { openLevelStore } from '../storage/level.ts';
import { inspectEtcd, replaceEpoch } from '../consensus/etcd/registration.ts';
import { etcdTarget } from '../node/startup/open-etcd.ts';
import { recover } from '../recovery/recover.ts';
import { type Server, type ServerOptions } from './server.ts';
import { TABLES } from '../features/tables.ts';
import { itUnless } from '../../testutils/fixtures/prerequisites.ts';

function withEtcd(work: (cluster: TestCluster, etcd: TestEtcd, on: Partial<ServerOptions>) => Promise<void>) {
  return withTestCluster(async (cluster) => {
    const etcd = await openEtcd('--heartbeat-interval=20', '--election-timeout=200');
    try {
      await work(cluster, etcd, { engine: 'etcd', etcd: { endpoints: [etcd.url], prefix: 'qed' } });
    } finally {
      await etcd.close();
    }
  });
}

async function untilAdded(server: Server, event: string): Promise<void> {
  await until(`${event} is added`, async () => (await add(server, event)).status === 201);
}

const itHere = itUnless(etcdMissing);

itHere(`resumes from node state on request after etcd loses all data`, () =>
  withEtcd(async (cluster, etcd, on) => {
    const [a, b] = [await cluster.start('a', on), await cluster.start('b', on)];
    await untilAdded(a, 'one');
    await untilAdded(b, 'two');
    await until('both nodes have both events', () =>
      [a, b].every((one) => has(one, 'one') && has(one, 'two')),
    );
    await cluster.stop(b);
    await untilAdded(a, 'three');

    await etcd.kill();
    etcd.wipe();
    await etcd.start();
    await until('a notices', () => a.node.health.status().error?.code === 'etcd-lost');
    expect((await add(a, 'four')).code).toBe('etcd-lost');
    expect(has(a, 'three')).toBe(true);
    await cluster.stop(a);
    expect(await codeOfPromise(cluster.start('a', on))).toBe('etcd-lost');
    expect(await codeOfPromise(cluster.start('b', on))).toBe('etcd-lost');

    await recover({ ...on, path: join(cluster.path, 'a'), logKeyPath: join(cluster.path, 'log_key.pem') });
    const again = await cluster.start('a', on);
    await untilAdded(again, 'four');
    const other = await cluster.start('b', { ...on, isRebuilt: true });
    await until('b catches up', () => isReady(other) && has(other, 'three') && has(other, 'four'));
    await untilAdded(other, 'five');
    await until(
      'both nodes converge',
      () => again.node.reader.version === 4 && other.node.reader.version === 4,
    );
    const roots = [again, other].map(
      ({ node }) => node.reader.latest().signedSnapshot.snapshot.historyDigest,
    );
    expect(roots[0]).toEqual(roots[1]);
    await cluster.stop(other);
    const last = await cluster.start('b', on);
    await until('a normal start', () => isReady(last));
  }),
);

itHere('does not recover a node that lacks a record from after a restore of etcd', () =>
  withEtcd(async (cluster, etcd, on) => {
    async function run(work: (server: Server) => Promise<void>): Promise<void> {
      const server = await cluster.start('a', { ...on, storeEvents: true });
      await work(server);
      await cluster.stop(server);
    }
    const [path, logKeyPath] = [join(cluster.path, 'ahead'), join(cluster.path, 'log_key.pem')];
    const etcdCheck = async () =>
      (await recover({ ...on, path, logKeyPath, isDryRun: true })).checks.find(({ name }) => name === 'etcd');
    await run((server) => untilAdded(server, 'one'));
    await cluster.copy('a');
    const restoreSnapshot = etcd.snapshot();
    await run(async (server) => {
      for (let i = 0; i < 100; i++) await untilAdded(server, `lost ${i}`);
    });
    cpSync(join(cluster.path, 'a'), path, { recursive: true });
    await restoreSnapshot();
    expect(await etcdCheck()).toMatchObject({ status: 'verified' });

    await cluster.restore('a');
    await run((server) => untilAdded(server, 'two'));
    expect(await etcdCheck()).toMatchObject({ status: 'failed', code: 'head-rollback' });
    await run(async (server) => {
      await untilAdded(server, 'three');
      await fetch(`http://${server.addresses.httpAddr}/erasures`, {
        method: 'POST',
        headers: {
          'api-key': OPERATOR_KEY,
          'content-type': 'application/json',
          'qed-origin': server.node.identity.origin,
        },
        body: JSON.stringify({ ranges: [[1, 1]], reason: 'test' }),
      });
      await until('the records are purged', async () => (await etcdCheck())?.status === 'incomplete', 60_000);
    });
  }),
);

itHere('keeps a stale node from appending to a restored etcd, and fences it after recovery', () =>
  withEtcd(async (cluster, etcd, on) => {
    const recoverNode = (name: string) =>
      recover({ ...on, path: join(cluster.path, name), logKeyPath: join(cluster.path, 'log_key.pem') });
    const rejectedByEtcd: unknown = expect.objectContaining({ name: 'etcd', code: 'head-rollback' });
    const [a, b] = [await cluster.start('a', on), await cluster.start('b', on)];
    await untilAdded(b, 'one');
    await cluster.stop(b);
    const restoreSnapshot = etcd.snapshot();
    await untilAdded(a, 'two');
    expect((await recoverNode('b')).checks).toContainEqual(rejectedByEtcd);
    await restoreSnapshot();

    const withPeer = await cluster.start('b', on);
    await until('b detects the restore', () => withPeer.node.health.status().error?.code === 'etcd-lost');
    await cluster.stop(a);
    // Only a has the lost event.
    expect(await codeOfPromise(cluster.start('a', { ...on, isRebuilt: true }))).toBe('etcd-lost');
    await cluster.stop(withPeer);
    const codes: string[] = [];
    const alone = await cluster.start('b', {
      ...on,
      onEvent(event) {
        if (event.kind === 'etcd-error') codes.push(event.error.code);
      },
    });
    await until('b waits for a majority', () => codes.includes('no-leader'));
    expect(alone.node.cluster.status().routeId).toBeUndefined();
    await cluster.stop(alone);

    expect(await recoverNode('a')).toMatchObject({ isRecovered: true, size: 2 });
    await untilAdded(await cluster.start('a', on), 'three');
    expect(await codeOfPromise(cluster.start('b', on))).toBe('engine-mismatch');
    expect((await recoverNode('b')).checks).toContainEqual(rejectedByEtcd);
    const rebuilt = await cluster.start('b', { ...on, isRebuilt: true });
    await until('b has caught up', () => rebuilt.node.reader.version === 2);
  }),
);

itHere('neither removes nor rebuilds the only reachable node with the records that etcd lacks', () =>
  withEtcd(async (cluster, _etcd, on) => {
    const first = await cluster.start('a', on);
    await untilAdded(first, 'one');
    await cluster.stop(first);
    await recover({ ...on, path: join(cluster.path, 'a'), logKeyPath: join(cluster.path, 'log_key.pem') });
    const a = await cluster.start('a', on);
    const b = await cluster.start('b', on);
    await until('b catches up', () => isReady(b) && has(b, 'one'));
    await cluster.stop(b);
    await expect(a.node.cluster.admin.remove('a')).rejects.toThrow('only 0 of 1 remaining nodes');
    const leave = await fetch(`http://${a.addresses.mgmtAddr}/leave`, {
      method: 'POST',
      headers: { 'api-key': 'key-of-the-operator' },
    });
    expect([leave.status, a.node.reader.version]).toEqual([400, 0]);
    await cluster.stop(a);
    const rebuild = () => cluster.start('a', { ...on, isRebuilt: true });
    await expect(rebuild()).rejects.toThrow('only 0 of 1 remaining nodes');

    await cluster.start('b', on);
    const rebuilt = await rebuild();
    await until('a catches up', () => isReady(rebuilt) && has(rebuilt, 'one'));
  }),
);

itHere('rebuilds a node without comparing it with etcd only if its database is missing', () =>
  withEtcd(async (cluster, etcd, on) => {
    const [a, b] = [await cluster.start('a', on), await cluster.start('b', on)];
    await untilAdded(b, 'one');
    await cluster.stop(b);
    const restoreSnapshot = etcd.snapshot();
    await untilAdded(a, 'two');
    await cluster.stop(a);
    await restoreSnapshot();
    await cluster.start('b', on);
    const rebuild = () => codeOfPromise(cluster.start('a', { ...on, isRebuilt: true }));
    const database = join(cluster.path, 'a', 'db');

    const store = await openLevelStore(database);
    const whileOpen = await rebuild();
    await store.close();
    expect(whileOpen).toBe('store-locked');
    expect(await rebuild()).toBe('etcd-lost');
    writeFileSync(join(database, 'FLOOR'), 'corrupt');
    expect(await rebuild()).toBe('store-corrupt');
    renameSync(database, `${database}.old`);
    expect(await rebuild()).toBe('accepted');
  }),
);

itHere('removes a member that has registered since the last poll', () =>
  withEtcd(async (cluster, _etcd, on) => {
    const a = await cluster.start('a', on);
    await untilAdded(a, 'one');
    for (const name of ['b', 'c', 'd']) {
      const { node } = await cluster.start(name, on);
      await a.node.cluster.admin.remove(name);
      await until(`${name} is removed`, () => node.health.status().error?.code === 'node-removed');
    }
  }),
);

itHere('stops serving reads on a removed node, and on one of a replaced cluster', () =>
  withEtcd(async (cluster, _etcd, on) => {
    const [a, b, c] = [
      await cluster.start('a', on),
      await cluster.start('b', on),
      await cluster.start('c', on),
    ];
    await untilAdded(a, 'one');
    async function expectNoReads({ node, addresses }: Server, code: string): Promise<void> {
      await until(code, () => node.health.status().error?.code === code);
      const response = await fetch(`http://${addresses.httpAddr}/events/0`);
      expect([response.status, await response.json()]).toMatchObject([503, { code: 'node-removed' }]);
    }
    await a.node.cluster.admin.remove('b');
    await expectNoReads(b, 'node-removed');
    await cluster.stop(a);
    // As a recovery does that cannot reach c.
    const target = etcdTarget(on.etcd!, a.node.identity);
    await replaceEpoch(target, await inspectEtcd(target), a.node.cluster.status().committed);
    await expectNoReads(c, 'engine-mismatch');
  }),
);

itHere('continues on an empty etcd after a recovery or a restore, but not with --bootstrap-from', () =>
  withEtcd(async (cluster, etcd, on) => {
    const under = (prefix: string) => ({ ...on, etcd: { endpoints: [etcd.url], prefix } });
    const files = memoryFiles();
    const a = await cluster.start('a', { ...on, archive: { files, everyMs: 50 } });
    await untilAdded(a, 'one');
    await until('it is archived', () => files.content.has('checkpoint'));
    await cluster.stop(a);
    expect(await codeOfPromise(cluster.start('b', { ...under('b'), bootstrapFrom: files }))).toBe(
      'option-malformed',
    );

    await recover({
      ...under('a'),
      path: join(cluster.path, 'a'),
      logKeyPath: join(cluster.path, 'log_key.pem'),
    });
    const log = a.node.identity.signer.verifier;
    await restore({ tables: TABLES, files, log, hash, path: join(cluster.path, 'c'), acceptsDataLoss: true });
    expect(await codeOfPromise(cluster.start('c', on))).toBe('node-mismatch');
    for (const name of ['a', 'c']) {
      const server = await cluster.start(name, {
        ...under(name),
        join: { addresses: ['127.0.0.1:1'], isTls: false },
      });
      await untilAdded(server, 'two');
      expect(server.node.reader.version).toBe(1);
    }
  }),
);

itHere('creates no second log when it joins a cluster that is not on its etcd', () =>
  withEtcd(async (cluster, _etcd, on) => {
    const a = await cluster.start('a');
    const giveUp = new AbortController();
    const starting = cluster.start('b', {
      ...on,
      ...joining(a),
      signal: giveUp.signal,
      onEvent(event) {
        if (event.kind === 'join-retried' && event.why.includes('not on this etcd')) giveUp.abort();
      },
    });
    await expect(starting).rejects.toThrow('aborted');
  }),
);

itHere('rejects a recovered node once the recovery of another has replaced its cluster', () =>
  withEtcd(async (cluster, _etcd, on) => {
    const [a, b] = [await cluster.start('a', on), await cluster.start('b', on)];
    await untilAdded(a, 'one');
    await until('both have it', () => has(b, 'one'));
    await cluster.stop(b, a);
    const logKeyPath = join(cluster.path, 'log_key.pem');
    const lost = { ...on, etcd: { ...on.etcd!, prefix: 'empty' } };
    for (const name of ['b', 'a'])
      expect(await recover({ ...lost, path: join(cluster.path, name), logKeyPath })).toMatchObject({
        isRecovered: true,
      });
    expect(await codeOfPromise(cluster.start('b', lost))).toBe('engine-mismatch');
    await untilAdded(await cluster.start('a', lost), 'two');
    expect(await codeOfPromise(cluster.start('b', lost))).toBe('engine-mismatch');
  }),
);

itHere('an idle node is not ready while etcd is full, and recovers without a restart', () =>
  withEtcd(async (cluster, etcd, options) => {
    const { header } = z
      .object({ header: z.object({ member_id: z.string() }) })
      .parse(await etcd.call('maintenance/status', {}));
    const alarm = (action: string) =>
      etcd.call('maintenance/alarm', { action, alarm: 'NOSPACE', memberID: header.member_id });
    const a = await cluster.start('a', options);
    await until('a is ready', () => isReady(a));

    await alarm('ACTIVATE');
    await until('a detects the alarm', () => codeOf(a) === 'store-full');
    expect(await probes(a)).toEqual({ livez: 200, readyz: 503, healthcheck: 503, metric: 0 });
    expect(await add(a, 'rejected')).toEqual({ status: 503, code: 'store-full' });

    await alarm('DEACTIVATE');
    await until('a recovers', () => isReady(a));
    expect(await add(a, 'accepted')).toEqual({ status: 201 });
  }),
);
