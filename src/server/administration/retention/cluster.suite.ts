// What the retention tests of both engines share.
import { relative } from 'node:path';
import { filesContaining } from '../../../../testutils/fixtures/files-containing.ts';
import { add, isReady, joining, type TestCluster } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { SKEW_MS } from '../../../core/protocol/limits.ts';
import { type Server } from '../../api/server.ts';
import { eraseEvents } from '../erasure/service.ts';
import { setRetention } from './service.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';

const random = seededRandom(testSeed());

/** Appends an incompressible payload, and returns a part that files contain verbatim. */
export async function addRandom({ node }: Server): Promise<Uint8Array> {
  const payload = Buffer.from(random.bytes(20_000));
  await node.writer.add({ key: undefined, eventDigests: nativeDigest(payload), events: [payload] });
  return payload.subarray(1_000, 1_032);
}

export function nodesWith({ path }: TestCluster, bytes: Uint8Array, folder = ''): string {
  const files = filesContaining(path, bytes)
    .map((file) => relative(path, file))
    .filter((file) => file.includes(folder));
  return [...new Set(files.map((file) => file[0]))].sort().join('');
}

/** Expires payloads on one node, and checks what a second node receives. */
export async function expireAndJoin(cluster: TestCluster, etcd?: { readonly url: string }): Promise<void> {
  let behindMs = 2 * SKEW_MS;
  const options = {
    engine: etcd ? ('etcd' as const) : ('embedded' as const),
    etcd: etcd && { endpoints: [etcd.url], prefix: 'qed' },
    now: () => Date.now() - behindMs,
  };
  const a = await cluster.start('a', options);
  await until('a is ready', () => isReady(a));
  const permanent = await addRandom(a);
  await setRetention(a.node, { lifetimeMs: 1_000 });
  const isReplicated = async (bytes: Uint8Array) =>
    etcd ? isInEtcd(etcd.url, bytes) : nodesWith(cluster, bytes, 'raft') === 'a';
  for (const version of [2, 4]) {
    await add(a, 'repeated');
    await eraseEvents(a.node, { ranges: [[version, version]], reason: 'on request' });
    // A late purge would also remove the payload that must stay until it expires.
    await until('its purge ends', async () => !(await isReplicated(Buffer.from('on request'))));
  }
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
  // A join that is retried may be logged more than once.
  await until('b is ready', () => isReady(b) && (b.node.reader.version ?? 0) >= (etcd ? 6 : 7));
  const payloads = await b.node.reader.payloads([0, 1, 2, 3, 4, 5, 6]);
  expect(payloads.flatMap((row) => row?.version ?? [])).toEqual([0, 1, 3, 5]);
  await eraseEvents(a.node, { ranges: [[0, 0]], reason: 'on request' });
  await until('both nodes remove an erased payload', () => nodesWith(cluster, permanent) === '');
  await cluster.stop(a, b);
}

async function isInEtcd(url: string, bytes: Uint8Array): Promise<boolean> {
  const response = await fetch(`${url}/v3/kv/range`, {
    method: 'POST',
    body: '{"key":"AA==","range_end":"AA=="}',
  });
  const { kvs } = (await response.json()) as { kvs: { value?: string }[] };
  return kvs.some(({ value = '' }) => Buffer.from(value, 'base64').includes(Buffer.from(bytes)));
}
