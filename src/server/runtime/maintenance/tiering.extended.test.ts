// Eviction, and erasure, expiry and holds of evicted events, on running nodes.
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { filesContaining } from '../../../../testutils/fixtures/files-containing.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import {
  add,
  OPERATOR_KEY,
  isReady,
  withTestCluster,
  type TestCluster,
} from '../../../../testutils/fixtures/servers.ts';
import { manifestIn, storeContains } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { decodeUtf8, encodeHex, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { setRetention } from '../../administration/retention/service.ts';
import { type Server } from '../../api/server.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { stateOf } from '../startup/directory-state.ts';

const HOUR_MS = 3_600_000;
const textOf = (version: number): string => `<event ${version}>`;

async function textAt({ node }: Server, version: number): Promise<string | undefined> {
  const [row] = await node.reader.payloads([version]);
  return row && decodeUtf8(row.payload);
}

async function metric({ addresses }: Server, name: string): Promise<number> {
  const lines = (await (await fetch(`http://${addresses.metricsAddr}/metrics`)).text()).split('\n');
  return Number(lines.find((line) => line.startsWith(`${name} `))?.slice(name.length));
}

/** Two evicted segments of payloads that expire in an hour. Odd versions belong to `acme`. */
async function evictedLog(cluster: TestCluster) {
  const store = memoryObjectStore();
  const clock = { ahead: 0 };
  const now = () => Date.now() + clock.ahead;
  async function start(): Promise<Server> {
    const started = await cluster.start('a', {
      archive: { store, everyMs: 20 },
      segmentLength: 256,
      cacheBytes: 0,
      now,
      monotonic: now,
    });
    await until('the node is ready', () => isReady(started));
    return started;
  }
  const server = await start();
  await server.node.writer.ensureTenantSecret('');
  await setRetention(server.node, { lifetimeMs: HOUR_MS });
  const versions = versionsFrom(2, 520);
  const tenants = versions.map((version) => (version % 2 ? 'acme' : undefined));
  const request = payloadRequest(versions.map(textOf), { tenants, key: new Uint8Array(16).fill(1) });
  await server.node.writer.add(request);
  await until('two segments are evicted', () => server.node.reader.isEvicted(511));
  return { server, store, clock, start, request };
}

it('reports an erasure as unpurged if the leader has never written the archive', () =>
  withTestCluster(async (cluster) => {
    const store = memoryObjectStore();
    const server = await cluster.start('a', { archive: { store, everyMs: 20 } });
    await until('the node is ready', () => isReady(server));
    store.onCall = () => 'lost';
    await server.node.writer.add(payloadRequest(['personal data']));
    await eraseEvents(server.node, { ranges: [[0, 0]], reason: 'r' });
    await until('it is reported', async () => (await metric(server, 'qed_unpurged_erasure_seconds')) > 0);
  }));

it('erases and expires evicted payloads in the archive, and keeps held ones', () =>
  withTestCluster(async (cluster) => {
    const { server, store, clock } = await evictedLog(cluster);
    const { node } = server;
    const archived = (...versions: number[]) => versions.filter((one) => storeContains(store, textOf(one)));
    const localCopies = () => filesContaining(join(cluster.path, 'a', 'segments'), encodeUtf8(textOf(9)));
    await until('the columns are evicted too', () => localCopies().length === 0);
    expect([await textAt(server, 9), await metric(server, 'qed_evicted_events')]).toEqual([textOf(9), 512]);

    store.onCall = ({ method, name }) =>
      method === 'getRange' && name.startsWith('payloads/') ? 'lost' : undefined;
    const { version, ignored } = await eraseEvents(node, {
      ranges: [[255, 257]],
      reason: 'r',
      tenant: 'acme',
    });
    expect([ignored, await textAt(server, 255)]).toEqual([[256], undefined]);
    await until(
      'the purge fails',
      async () => (await metric(server, 'qed_archive_task_failing{task="erasure"}')) === 1,
    );
    expect(await metric(server, 'qed_unpurged_erasure_seconds')).toBeGreaterThan(0);
    expect(manifestIn(store)!.purged).toBeLessThanOrEqual(version);
    store.onCall = undefined;
    await until('the erasure is purged', () => manifestIn(store)!.purged > version);
    expect(archived(254, 255, 256, 257)).toEqual([254, 256]);

    await setRetention(node, { hold: true, tenant: 'acme' });
    clock.ahead = 2 * HOUR_MS;
    await until('the other payloads expire', () => archived(8, 300).length === 0);
    expect(archived(9, 255, 301)).toEqual([9, 301]);
    expect([await textAt(server, 8), await textAt(server, 9)]).toEqual([undefined, textOf(9)]);
    await setRetention(node, { hold: false, tenant: 'acme' });
    await until('the held payloads expire', () => archived(9, 301).length === 0);
  }));

it('serves every kind of read of evicted events as it did from local files', () =>
  withTestCluster(async (cluster) => {
    const store = memoryObjectStore();
    const options = { archive: { store, everyMs: 20 }, segmentLength: 256 };
    const local = await cluster.start('a', options);
    await until('the node is ready', () => isReady(local));
    for (const first of [0, 200, 400]) {
      const events = versionsFrom(first, 200).map(textOf);
      await local.node.writer.add(
        payloadRequest(events, { labels: events.map((_, i) => [`n:${first + (i % 3)}`]) }),
      );
      if (first === 200) await eraseEvents(local.node, { ranges: [[9, 9]], reason: 'r' });
    }
    const requests: readonly (readonly [path: string, body?: object])[] = [
      ['/events/9?at=9'],
      ['/events?from=250&order=desc'],
      ['/snapshots/300'],
      ['/tile/0/000'],
      ['/tile/entries/001'],
      ['/private/headers/000/0'],
      ['/private/payloads/001/0'],
      ['/suggestions/labels', { text: 'none' }],
      ['/proofs/membership', { event: textOf(7) }],
      ['/proofs/membership/bulk', { eventDigests: [encodeHex(nativeDigest(encodeUtf8(textOf(300))))] }],
      ['/proofs/incremental', { start: 5, end: 300 }],
      ['/proofs/label', { label: 'n:0', since: 1, to: 150 }],
      ['/proofs/label', { at: 199, head: 199, position: 70 }],
      ['/proofs/label', { kind: KIND.erasure }],
    ];
    function responsesOf({ addresses }: Server): Promise<string[]> {
      return Promise.all(
        requests.map(async ([path, body]) => {
          const post = { method: 'POST', body: JSON.stringify(body) };
          const headers = { 'api-key': OPERATOR_KEY, 'content-type': 'application/json' };
          const response = await fetch(`http://${addresses.httpAddr}${path}`, { headers, ...(body && post) });
          expect([path, response.status]).toEqual([path, 200]);
          // Cosignatures change over time.
          return (await response.text()).replaceAll(/"checkpoint":"[^"]*"/g, '');
        }),
      );
    }
    const expected = await responsesOf(local);
    await cluster.stop(local);
    const evicted = await cluster.start('a', { ...options, cacheBytes: 0 });
    await until('two segments are evicted', () => evicted.node.reader.isEvicted(511));
    expect(await responsesOf(evicted)).toEqual(expected);
  }));

it('starts and appends without its evicted objects, but needs them to rebuild a tree', () =>
  withTestCluster(async (cluster) => {
    const { server, store, start, request } = await evictedLog(cluster);
    await cluster.stop(server);
    await expect(cluster.start('a')).rejects.toThrow('first 512 events are only in the archive');

    await rm(join(cluster.path, 'a', 'clock.json'));
    store.onCall = ({ method }) => (method === 'getRange' ? 'lost' : undefined);
    const restarted = await start();
    expect((await restarted.node.writer.add(request)).kind).toBe('repeated');
    await expect(textAt(restarted, 9)).rejects.toMatchObject({ kind: 'unavailable' });
    expect(await codeOfPromise(eraseEvents(restarted.node, { ranges: [[8, 8]], reason: 'r' }))).toBe(
      'unreachable',
    );
    expect((await add(restarted, textOf(8))).status).toBe(201);
    await cluster.stop(restarted);

    for (const image of ['image', 'index/image'])
      await writeFile(join(cluster.path, 'a', 'hyper', image), 'x');
    await expect(start()).rejects.toMatchObject({ kind: 'unavailable' });
    store.onCall = undefined;
    expect(await textAt(await start(), 8)).toBe(textOf(8));
  }));

it('recovers only with an archive that holds the evicted events and can be taken over', () =>
  withTestCluster(async (cluster) => {
    const { server, store, start } = await evictedLog(cluster);
    await cluster.stop(server);
    await cluster.copy('a');
    const copy = memoryObjectStore(new Map(store.content));
    const later = await start();
    await add(later, 'later');
    await until('it is archived', () => manifestIn(store)!.size === 523);
    await cluster.stop(later);
    await cluster.restore('a');
    const recover = (archive = copy) => recoverIn(cluster, 'a', { archive, acceptsDataLoss: true });

    await expect(recover(memoryObjectStore())).rejects.toThrow('lacks the evicted events from version 0');
    await expect(recover(store)).rejects.toThrow('but the archive has 523');
    expect(stateOf(join(cluster.path, 'a'))).toBeUndefined();
    copy.onCall = ({ method }) => (method === 'swap' ? 'lost' : undefined);
    await expect(recover()).rejects.toThrow('has not taken over');
    copy.onCall = undefined;
    await recover();
    const recovered = await cluster.start('a', { ...newKey(cluster), archive: { store: copy, everyMs: 20 } });
    expect(await textAt(recovered, 9)).toBe(textOf(9));
  }));
