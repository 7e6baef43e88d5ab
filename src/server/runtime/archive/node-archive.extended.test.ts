import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import { add, codeOf, isReady, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { manifestIn, storeContains } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { COPY_MARK, MANIFEST } from '../../archive/object-names.ts';
import { QedError } from '../../../core/base/errors.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { type Server } from '../../api/server.ts';

function newArchive() {
  const store = memoryObjectStore();
  const reaches = (size: number) =>
    until(`${size} events are archived`, () => manifestIn(store)?.size === size);
  return { store, reaches, options: { archive: { store, everyMs: 20 }, segmentLength: 256 } };
}

async function addMany(server: Server, length: number): Promise<void> {
  await until('the node is ready', () => isReady(server));
  const { events, eventDigests } = payloadRequest(
    Array.from({ length }, (_, at) => `event ${at} of ${length}`),
  );
  await server.node.writer.add({ key: undefined, events, eventDigests });
}

async function metric({ addresses }: Server, name: string): Promise<number> {
  const text = await (await fetch(`http://${addresses.metricsAddr}/metrics`)).text();
  return Number(new RegExp(`^${name} (.*)$`, 'm').exec(text)?.[1]);
}

it('publishes segments and the tail, purges the tail, and resumes after an outage', () =>
  withTestCluster(async ({ start }) => {
    const { store, reaches, options } = newArchive();
    const server = await start('a', options);
    await addMany(server, 300);
    await add(server, 'a secret');
    await reaches(301);
    expect(manifestIn(store)).toMatchObject({ catalog: [{ end: 256 }], tail: [{ first: 256 }] });
    expect(storeContains(store, 'a secret')).toBe(true);
    expect(await metric(server, 'qed_archive_failures_total')).toBe(0);

    store.onCall = () => 'lost';
    await eraseEvents(server.node, { ranges: [[300, 300]], reason: 'on request' });
    await until(
      'the outage is reported',
      async () => (await metric(server, 'qed_archive_failures_total')) > 0,
    );
    store.onCall = undefined;
    await reaches(302);
    await until('the payload is purged', () => !storeContains(store, 'a secret'));
    expect(storeContains(store, 'event 299 of')).toBe(true);
  }));

it('remembers the floor across a restart, and reports a rollback without writing', () =>
  withTestCluster(async ({ start, stop }) => {
    const { store, reaches, options } = newArchive();
    let server = await start('a', options);
    await addMany(server, 1);
    await reaches(1);
    const old = store.content.get(MANIFEST)!;
    await addMany(server, 300);
    await stop(server);
    const latest = store.content.get(MANIFEST)!;
    const names = [...store.content.set(MANIFEST, old).keys()];
    server = await start('a', options);
    await addMany(server, 2);
    await until('it is reported', async () => (await metric(server, 'qed_archive_failures_total')) > 0);
    await until('the size is reported', async () => (await metric(server, 'qed_archived_events')) === 1);
    expect([...store.content.keys()]).toEqual(names);
    expect(isReady(server)).toBe(true);
    store.content.set(MANIFEST, latest);
    await reaches(303);
  }));

it.each(['intact', 'corrupt'])(
  'prevents a rolled-back node from signing a fork if the manifest is %s',
  (state) =>
    withTestCluster(async ({ start, stop, copy, restore }) => {
      const { store, options } = newArchive();
      async function appendOnce(count: number): Promise<void> {
        const server = await start('a', options);
        await addMany(server, count);
        await stop(server);
      }
      await appendOnce(1);
      await copy('a');
      await appendOnce(state === 'intact' ? 2 : 255);
      await restore('a');
      if (state === 'corrupt') store.content.set(MANIFEST, Uint8Array.of(0xff));
      const server = await start('a', options);
      await until('the rollback is detected', () => codeOf(server) === 'head-rollback');
      expect((await add(server, 'payment')).code).toBe('head-rollback');
    }),
);

it('restarts during an outage, but does not start on a copy, an unsafe store or the archive of another key', () =>
  withTestCluster(async (cluster) => {
    const { store, options } = newArchive();
    store.onCall = ({ name }) => Promise.reject(new QedError('store-failed', `cannot read ${name}`));
    await expect(cluster.start('a', options)).rejects.toThrow('cannot read manifest');
    store.onCall = ({ method }) =>
      method === 'checkWritable'
        ? Promise.reject(new QedError('store-failed', 'no conditional writes'))
        : undefined;
    expect(await codeOfPromise(cluster.start('a', options))).toBe('store-failed');
    // A failed first start does not turn the next one into a restart.
    expect(await codeOfPromise(cluster.start('a', options))).toBe('store-failed');
    expect(store.content.size).toBe(0);
    store.onCall = undefined;
    await cluster.stop(await cluster.start('a', options));
    store.onCall = () => 'lost';
    await cluster.stop(await cluster.start('a', options));
    store.onCall = undefined;
    const server = await cluster.start('a', options);
    await addMany(server, 1);
    await cluster.stop(server);
    await expect(cluster.start('b', { ...options, ...newKey(cluster) })).rejects.toThrow(
      'another signing key',
    );
    store.content.set(COPY_MARK, new Uint8Array(0));
    await expect(cluster.start('a', options)).rejects.toThrow('is a copy');
  }));

it('restarts while the archive refuses access, and does not sign if it turns out to be ahead', () =>
  withTestCluster(async ({ start, stop, copy, restore }) => {
    const { store, reaches, options } = newArchive();
    const refuse = () => Promise.reject(new QedError('store-failed', 'the token has expired'));
    let server = await start('a', options);
    await addMany(server, 1);
    await stop(server);
    await copy('a');

    store.onCall = ({ method }) => (method === 'get' ? undefined : refuse());
    server = await start('a', options);
    await addMany(server, 2);
    await until('it is reported', async () => (await metric(server, 'qed_archive_failures_total')) > 0);
    store.onCall = undefined;
    await reaches(3);
    await stop(server);

    await restore('a');
    store.onCall = refuse;
    server = await start('a', options);
    expect(codeOf(server)).toBe('busy');
    store.onCall = undefined;
    await until('the rollback is detected', () => codeOf(server) === 'head-rollback');
  }));

it('keeps its archive across a key change', () =>
  withTestCluster(async (cluster) => {
    const { store, reaches, options } = newArchive();
    const server = await cluster.start('a', options);
    await addMany(server, 300);
    await cluster.stop(server);
    const before = manifestIn(store)!;
    await recoverIn(cluster, 'a', { archive: store, isDryRun: true });
    expect(manifestIn(store)).toEqual(before);
    expect((await recoverIn(cluster, 'a', { archive: store })).warnings).toEqual([]);
    await cluster.start('a', { ...options, ...newKey(cluster) });
    await reaches(301);
    expect(manifestIn(store)!.catalog).toEqual(before.catalog);
    expect(manifestIn(store)!.checkpoint).toMatch(/^log\/2\n/);
  }));

it('starts a new archive in the empty location that a recovery was given', () =>
  withTestCluster(async (cluster) => {
    const server = await cluster.start('a', newArchive().options);
    await addMany(server, 1);
    await cluster.stop(server);
    const { store, reaches, options } = newArchive();
    expect((await recoverIn(cluster, 'a', { archive: store })).warnings).toEqual([]);
    await cluster.start('a', { ...options, ...newKey(cluster) });
    await reaches(2);
  }));
