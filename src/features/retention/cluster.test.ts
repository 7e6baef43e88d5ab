// Erasure and expiry remove the bytes from every node, on both engines.
import { randomBytes } from 'node:crypto';
import { relative } from 'node:path';
import { addErase } from '../../../cmd/erase.ts';
import { etcdMissing, openEtcd } from '../../../testutils/e2e/harness/etcd.ts';
import { filesContaining } from '../../../testutils/fixtures/files-containing.ts';
import { runCommand } from '../../../testutils/fixtures/run-client.ts';
import {
  add,
  isReady,
  joining,
  withTestCluster,
  type TestCluster,
} from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { nativeDigest } from '../../crypto/hash-node.ts';
import { SKEW_MS } from '../../protocol/limits.ts';
import { type Server } from '../../server/server.ts';
import { eraseEvents } from '../erasure/service.ts';
import { setRetention } from './service.ts';
import { itUnless } from '../../../testutils/fixtures/prerequisites.ts';

/** Appends an incompressible payload, and returns a part that files contain verbatim. */
async function addRandom({ node }: Server): Promise<Uint8Array> {
  const payload = randomBytes(20_000);
  await node.writer.add({ key: undefined, eventDigests: nativeDigest(payload), events: [payload] });
  return payload.subarray(1_000, 1_032);
}

function nodesWith({ path }: TestCluster, bytes: Uint8Array, folder = ''): string {
  const files = filesContaining(path, bytes)
    .map((file) => relative(path, file))
    .filter((file) => file.includes(folder));
  return [...new Set(files.map((file) => file[0]))].sort().join('');
}

it('erases a payload from all files on all nodes, including one that was down', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    const c = await cluster.start('c', joining(a));
    await until(
      'all are voters',
      () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3,
    );
    const [secret, other] = [await addRandom(b), await addRandom(c)];
    for (const folder of ['raft', 'segments'])
      await until(`it is in ${folder}`, () => nodesWith(cluster, secret, folder) === 'abc');
    await cluster.stop(c);
    const words = ['erase', '--version', '0', '--reason', 'on request', '-k', 'key-of-the-operator', '-e'];
    expect((await runCommand(addErase, [...words, b.addresses.httpAddr!])).out).toContain(
      'as recorded in event 2',
    );
    await until('running nodes remove the payload', () => nodesWith(cluster, secret) === 'c');
    const again = await cluster.start('c');
    await until('all nodes remove the payload', () => nodesWith(cluster, secret) === '');
    expect(nodesWith(cluster, other)).toBe('abc');
    for (const { node } of [a, b, again]) {
      const { entries } = (await node.reader.list({ from: 0, limit: 2, detail: 'payloads' })).proof;
      expect(entries.map(({ erasedBy, payload }) => erasedBy ?? payload?.length)).toEqual([2, 20_000]);
    }
    await until('c is ready', () => isReady(again));
    expect((await add(again, 'later')).status).toBe(201);
  }));

for (const engine of ['embedded', 'etcd'] as const) {
  const test = itUnless(engine === 'etcd' && etcdMissing);
  test(`expires payloads but no erasures, so that new nodes can join: ${engine}`, () =>
    withTestCluster(async (cluster) => {
      const etcd = engine === 'etcd' ? await openEtcd() : undefined;
      try {
        let behindMs = 2 * SKEW_MS;
        const options = {
          engine,
          etcd: etcd && { endpoints: [etcd.url], prefix: 'qed' },
          now: () => Date.now() - behindMs,
        };
        const a = await cluster.start('a', options);
        await until('a is ready', () => isReady(a));
        const permanent = await addRandom(a);
        await setRetention(a.node, { lifetimeMs: 1_000 });
        for (const version of [2, 4]) {
          await add(a, 'repeated');
          await eraseEvents(a.node, { ranges: [[version, version]], reason: 'on request' });
        }
        const isReplicated = async (bytes: Uint8Array) =>
          etcd ? isInEtcd(etcd.url, bytes) : nodesWith(cluster, bytes, 'raft') === 'a';
        await until('the erasures purge the replicated log', async () => !(await isReplicated(permanent)));
        const expiring = await addRandom(a);
        expect(await isReplicated(expiring)).toBe(true);
        await until('it is in a segment', () => nodesWith(cluster, expiring, 'segments') === 'a');
        behindMs = 0;
        await until(
          'the payload expires',
          async () => nodesWith(cluster, expiring) === '' && !(await isReplicated(expiring)),
        );
        const b = await cluster.start('b', { ...options, ...(etcd ? {} : joining(a)) });
        await until('b is ready', () => isReady(b) && b.node.reader.version === (etcd ? 6 : 7));
        const payloads = await b.node.reader.payloads([0, 1, 2, 3, 4, 5, 6]);
        expect(payloads.flatMap((row) => row?.version ?? [])).toEqual([0, 1, 3, 5]);
        await cluster.stop(a, b);
      } finally {
        await etcd?.close();
      }
    }));
}

itUnless(etcdMissing)('keeps payloads whose hold a restored etcd has lost', () =>
  withTestCluster(async (cluster) => {
    const etcd = await openEtcd();
    try {
      let behindMs = 2 * SKEW_MS;
      const options = {
        engine: 'etcd' as const,
        etcd: { endpoints: [etcd.url], prefix: 'qed' },
        now: () => Date.now() - behindMs,
      };
      const a = await cluster.start('a', options);
      const [b, c] = [await cluster.start('b', options), await cluster.start('c', options)];
      await until('all are ready', () => [a, b, c].every(isReady));
      await setRetention(a.node, { lifetimeMs: 1_000 });
      const held = await addRandom(c);
      await until('it is in a segment', () => nodesWith(cluster, held, 'segments') === 'abc');
      await cluster.stop(c);
      const restoreSnapshot = etcd.snapshot();
      await setRetention(a.node, { hold: true });
      await cluster.stop(a, b);
      await restoreSnapshot();
      const stale = await cluster.start('c', options);
      await stale.node.reader.linearize();
      behindMs = 0;
      const isDeleted = () => nodesWith(cluster, held, 'segments') !== 'abc';
      await until('c attempts expiry', async () => {
        const metrics = await fetch(`http://${stale.addresses.metricsAddr}/metrics`);
        return isDeleted() || /^qed_purge_failing 1/m.test(await metrics.text());
      });
      expect(isDeleted()).toBe(false);
      await cluster.stop(stale);
    } finally {
      await etcd.close();
    }
  }),
);

async function isInEtcd(url: string, bytes: Uint8Array): Promise<boolean> {
  const response = await fetch(`${url}/v3/kv/range`, {
    method: 'POST',
    body: '{"key":"AA==","range_end":"AA=="}',
  });
  const { kvs } = (await response.json()) as { kvs: { value?: string }[] };
  return kvs.some(({ value = '' }) => Buffer.from(value, 'base64').includes(Buffer.from(bytes)));
}
