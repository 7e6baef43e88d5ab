// What a node that has evicted events can still do without its archive.
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import {
  isReady,
  joining,
  OPERATOR_KEY,
  withTestCluster,
  type TestCluster,
} from '../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { createClient } from '../../../client/client.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { type Server, type ServerOptions } from '../../api/server.ts';
import { contentOf, grow, joinWith } from '../snapshot/join.suite.ts';

const LOGIN = { tenant: 'acme', actor: { id: 'ann' }, action: 'user.logged_in' };

/** The first two segments are evicted, and the tenant secret with them. */
async function evictedLog({ start }: TestCluster) {
  const store = memoryObjectStore();
  const options = { archive: { store, everyMs: 20 }, segmentLength: 256, cacheBytes: 0 };
  const a = await start('a', options);
  await until('the node is ready', () => isReady(a));
  await a.node.writer.add(payloadRequest(['first'], { tenants: ['acme'] }));
  await grow(a, 600);
  await until('the log is evicted', () => a.node.reader.isEvicted(511));
  await until('the snapshot is published', () => manifestIn(store)!.snapshots.length > 0);
  return { a, store, options };
}

const newClientOf = ({ addresses, node }: Server) =>
  createClient({
    endpoints: [`http://${addresses.httpAddr}`],
    apiKey: OPERATOR_KEY,
    trust: node.identity.signer.vkey,
  });

/** The restart empties the caches. */
async function expectRecordDuringOutage(
  cluster: TestCluster,
  name: string,
  options: Partial<ServerOptions>,
  store: ReturnType<typeof memoryObjectStore>,
): Promise<void> {
  // A start waits for the manifest, so only the reads of events fail.
  store.onCall = ({ method }) => (method === 'getRange' ? 'lost' : undefined);
  const server = await cluster.start(name, options);
  await until('the node is ready', () => isReady(server));
  expect((await newClientOf(server).record(LOGIN)).version).toBeGreaterThan(600);
  // Another node may have served the client, so this one must read the secret's entry too.
  const { reader } = server.node;
  expect(await reader.load([0], () => reader.entry(0).kind)).toBe(KIND['tenant-secret']);
  await expect(reader.load([0, 1], () => true)).rejects.toMatchObject({ kind: 'unavailable' });
}

it("lets a new client verify a tenant's receipt during an outage of the archive", () =>
  withTestCluster(async (cluster) => {
    const { a, store, options } = await evictedLog(cluster);
    await cluster.stopGracefully(a);
    await expectRecordDuringOutage(cluster, 'a', options, store);
  }));

it("keeps the tenant secret's entry on a node that joined after the eviction", () =>
  withTestCluster(async (cluster) => {
    const { a, store, options } = await evictedLog(cluster);
    const { server, outcomes } = await joinWith(cluster, 'b', { ...options, ...joining(a) });
    expect(outcomes).toEqual([expect.any(Number)]);
    await grow(a, 256);
    await until('it has evicted a segment itself', () => server.node.reader.isEvicted(767));
    await cluster.stopGracefully(server);
    await expectRecordDuringOutage(cluster, 'b', options, store);
  }));

it('gives all events to a node that joins without a cache size, which then needs no archive', () =>
  withTestCluster(async (cluster) => {
    const { a, store, options } = await evictedLog(cluster);
    const { archive, segmentLength } = options;
    const { server } = await joinWith(cluster, 'b', { archive, segmentLength, ...joining(a) });
    const expected = await contentOf(a, 600);
    await cluster.stopGracefully(server);
    store.onCall = () => 'lost';
    const alone = await cluster.start('b', { segmentLength, isArchiveDisabled: true });
    expect([alone.node.reader.isEvicted(0), await contentOf(alone, 600)]).toEqual([false, expected]);
  }));
