import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { matchesRef, objectsOf } from '../../src/server/archive/manifest.ts';
import { openArchive } from '../../src/server/archive/open-archive.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { eraseEvents } from '../../src/server/administration/erasure/service.ts';
import { setRetention } from '../../src/server/administration/retention/service.ts';
import { type ServerOptions } from '../../src/server/api/server.ts';
import { nodeCodec } from '../../src/server/storage/sealed/codec-node.ts';
import { encodePayloadsObject } from '../../src/server/storage/sealed/payloads-object.ts';
import { compressRows } from '../../src/server/storage/segments/payload-block.ts';
import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import {
  EVENTS,
  fill,
  flipBit,
  read,
  readRepaired,
  segmentFiles,
  SEGMENTS,
} from '../../testutils/fixtures/damaged-log.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import {
  add,
  isReady,
  joining,
  OPERATOR_KEY,
  withTestCluster,
  type TestCluster,
} from '../../testutils/fixtures/servers.ts';
import { manifestIn, storeContains } from '../../testutils/fixtures/store-contents.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { archiveCommand } from './archive.ts';
import { statusOf } from '../../src/server/api/node-status.ts';

const DAY_MS = 86_400_000;
const DAMAGED = { code: 'block-damaged' };

/** An archived log, with a backup of its present state. */
async function openLog(cluster: TestCluster, more: Partial<ServerOptions>, lifetimeMs = 0) {
  const store = memoryObjectStore();
  const { content } = store;
  const options = { ...SEGMENTS, archive: { store, everyMs: 20 }, ...more };
  const server = await cluster.start('a', options);
  const files = (pattern: RegExp) => segmentFiles(join(cluster.path, 'a'), pattern);
  if (lifetimeMs > 0) await setRetention(server.node, { lifetimeMs });
  await fill(server);
  await until('the log is archived', () => manifestIn(store)?.size === server.node.reader.version! + 1);
  const named = (prefix: string) => [...content.keys()].filter((name) => name.startsWith(prefix)).sort();
  await until('there is a state snapshot', () => manifestIn(store)!.snapshots.length > 0);
  await until(
    'earlier tails are deleted',
    () => named('entries/').length === 3 && named('catalog/').length === 1,
  );
  if (more.cacheBytes === 0) await until('the segments are evicted', () => files(/-/).length === 0);
  const backup = join(cluster.path, 'backup');
  const directory = openDirectory(backup);
  for (const [name, bytes] of new Map(content)) await directory.create(name, bytes);
  await directory.close();

  const flip = (name: string) => void (content.get(name)![50]! ^= 1);
  function repair(...args: string[]) {
    const endpoint = [...cluster.servers][0]!.addresses.mgmtAddr!;
    return runCommand(archiveCommand, [
      'archive',
      'repair',
      '--mgmt-endpoint',
      endpoint,
      '-k',
      OPERATOR_KEY,
      ...args,
    ]);
  }
  async function isIntact(): Promise<boolean> {
    const frozen = memoryObjectStore(new Map(content));
    const contents = await openArchive(frozen, server.node.identity.signer.verifier).catch(() => undefined);
    return (
      !!contents &&
      objectsOf(contents).every((ref) => matchesRef(frozen.content.get(ref.name) ?? new Uint8Array(0), ref))
    );
  }
  return { ...cluster, server, store, content, options, backup, files, named, flip, repair, isIntact };
}

function withLog(
  more: Partial<ServerOptions>,
  work: (log: Awaited<ReturnType<typeof openLog>>) => Promise<void>,
  lifetimeMs?: number,
) {
  return withTestCluster(async (cluster) => work(await openLog(cluster, more, lifetimeMs)));
}

function simulatedClock() {
  const clock = {
    skipped: 0,
    now: (): number => Date.now() + clock.skipped,
    monotonic: (): number => performance.now() + clock.skipped,
  };
  return clock;
}

it('finds and repairs damage to files and objects that nobody reads', () => {
  const clock = simulatedClock();
  return withLog(clock, async ({ server, content, files, named, flip, isIntact }) => {
    const sealed = files(/-\d+\.entries/)[1]!;
    const open = files(/^\d+\.entries/)[0]!;
    const intact = readFileSync(open);
    const checkpoints = () => named('checkpoints/').map((name) => Buffer.from(content.get(name)!).toString());
    const signed = checkpoints();
    for (const file of [sealed, open]) flipBit(file);
    for (const name of [
      named('entries/')[0]!,
      ...named('payloads/'),
      ...named('catalog/'),
      ...named('state/'),
      ...named('checkpoints/'),
    ])
      flip(name);
    await until('everything is repaired', async () => {
      clock.skipped += 2 * DAY_MS;
      return !existsSync(sealed) && readFileSync(open).equals(intact) && (await isIntact());
    });
    await until('the checkpoints are signed again', () => String(checkpoints()) === String(signed));
    expect(await readRepaired(server)).toEqual(EVENTS);
  });
});

it('uploads an object again when a node that evicted it cannot read it', () =>
  withLog({}, async ({ path, server, start, options, content, named, isIntact }) => {
    const b = await start('b', { ...options, ...joining(server), cacheBytes: 0 });
    await until(
      'b has evicted',
      () => isReady(b) && segmentFiles(join(path, 'b'), /^0+(-\d+)?\.entries/).length === 0,
    );
    content.delete(named('payloads/')[0]!);
    expect((await readRepaired(b)).slice(0, 1024)).toEqual(EVENTS.slice(0, 1024));
    expect(await isIntact()).toBe(true);
  }));

it('rebuilds a missing, corrupt or rolled-back manifest without restoring an erased payload', () =>
  withLog({ cacheBytes: 0 }, async ({ server, store, content, named, flip, repair, isIntact }) => {
    const old = new Map(content);
    const kept = named('entries/')[1]!;
    await eraseEvents(server.node, { ranges: [[7, 7]], reason: 'request' });
    for (const damage of [
      () => content.delete('manifest'),
      () => flip('manifest'),
      () => named('catalog/').map(flip),
      () => [...old].map(([name, bytes]) => content.set(name, bytes)),
    ]) {
      await until('the payload is purged', () => !storeContains(store, EVENTS[7]!));
      damage();
      expect(await add(server, 'more')).toEqual({ status: 201 });
      expect(await repair()).toMatchObject({ exitCode: 0 });
      expect([await isIntact(), content.has(kept)]).toEqual([true, true]);
    }
    await until('the old objects are swept', () => !storeContains(store, EVENTS[7]!));
    expect(await read(server)).toEqual(EVENTS.map((event, version) => (version === 7 ? undefined : event)));
  }));

it('accepts a loss only on request and without an outage, and fills the gaps from a backup', () =>
  withLog(
    { cacheBytes: 0 },
    async ({ server, start, stop, options, store, content, backup, named, flip, repair }) => {
      const entries = named('entries/')[0]!;
      const payloads = named('payloads/')[1]!;
      await stop(server);
      flip(entries);
      const forged = compressRows(nodeCodec, [{ version: 600, payload: encodeUtf8('forged'), labels: [] }]);
      content.set(payloads, encodePayloadsObject(nodeCodec, forged, 0)!.bytes);
      const a = await start('a', options);
      await until('the node is ready', () => isReady(a));
      await expect(read(a, [600])).rejects.toMatchObject(DAMAGED);
      expect(await repair()).toMatchObject({
        exitCode: 2,
        err: expect.stringContaining('no intact copy') as unknown,
      });

      store.oldVersions.set('entries/0000000000000000-1-1-0000000000000000', [new Uint8Array(0)]);
      store.onCall = ({ name }) => (name.endsWith('-0000000000000000') ? 'lost' : undefined);
      expect([(await repair('--accept-data-loss')).exitCode, content.has(entries)]).toEqual([2, true]);
      store.onCall = undefined;

      expect(JSON.parse((await repair('--accept-data-loss', '--json')).out)).toMatchObject({
        lost: 256 + 512,
      });
      await expect(read(a, [0])).rejects.toMatchObject(DAMAGED);
      expect(await read(a, [300, 600])).toEqual([EVENTS[300], undefined]);
      expect(await repair('--from', backup)).toMatchObject({ exitCode: 0 });
      expect(await read(a)).toEqual(EVENTS);
    },
  ));

it('reports the payloads that a purge has dropped, until a backup restores them', () =>
  withLog({}, async ({ server, start, stop, files, backup, repair }) => {
    await stop(server);
    flipBit(files(/^\d+\.payloads/).at(-1)!);
    const a = await start('a');
    await until('the node is ready', () => isReady(a));
    await eraseEvents(a.node, { ranges: [[1099, 1099]], reason: 'request' });
    await until('the block is dropped', () => read(a).then(Boolean, () => false));
    const report = async (...args: string[]): Promise<unknown> =>
      JSON.parse((await repair('--json', ...args)).out);
    expect(await repair()).toMatchObject({ exitCode: 2, err: expect.stringContaining('--from') as unknown });
    const problems = async () => (await statusOf(a.node, { software: '' })).warnings.map(({ code }) => code);
    expect(await problems()).toContain('payload-withheld');
    expect(await report('--accept-data-loss')).toMatchObject({ lost: 75 });
    expect(await problems()).not.toContain('payload-withheld');
    expect(await report('--from', backup)).toMatchObject({ repaired: 1, lost: 0 });
  }));

it('reports the payloads that an evicted segment still lacks', () =>
  withLog({ cacheBytes: 0 }, async ({ content, named, repair }) => {
    content.delete(named('payloads/')[0]!);
    expect([(await repair('--accept-data-loss')).exitCode, (await repair()).exitCode]).toEqual([0, 0]);
    expect((await repair()).out).toContain('some payloads of versions 0 to 511 are lost');
  }));

it('restores deleted objects from their old versions', () =>
  withLog({ cacheBytes: 0 }, async ({ server, store, content, repair }) => {
    for (const [name, bytes] of content) store.oldVersions.set(name, [bytes]);
    content.clear();
    expect((await repair()).out).toContain('The manifest was rebuilt.');
    expect(await read(server)).toEqual(EVENTS);
  }));

it.each([false, true])('restores an expired payload only under a hold: %s', (hold) => {
  const clock = simulatedClock();
  return withLog(
    { ...clock, cacheBytes: 0 },
    async ({ server, store, content, backup, repair }) => {
      await setRetention(server.node, { hold });
      content.clear();
      clock.skipped += 2 * DAY_MS;
      expect(await repair('--from', backup, '--accept-data-loss')).toMatchObject({ exitCode: 0 });
      expect(storeContains(store, EVENTS[7]!)).toBe(hold);
    },
    DAY_MS,
  );
});

it('does not take over the objects of another log that has lost its manifest', () =>
  withLog({}, async ({ server, start, stop, options, content, named, repair }) => {
    await stop(server);
    for (const name of ['manifest', ...named('checkpoints/')]) content.delete(name);
    const before = named('');
    await expect(start('other', options)).rejects.toMatchObject({ code: 'archive-foreign' });
    // A log that exists already can still be pointed at the wrong archive.
    await stop(await start('other', SEGMENTS));
    await fill(await start('other', options));
    expect((await repair()).err).toContain('has events that this log lacks');
    expect(named('')).toEqual(before);
  }));

it('restores with --replay without a catalog, and up to the last checkpoint without a manifest', () =>
  withLog({}, async ({ server, path, backup }) => {
    async function restore(name: string) {
      rmSync(join(backup, name), { recursive: true });
      const flags = ['--from', backup, '--trust', server.node.identity.signer.vkey, '-p', join(path, name)];
      const { exitCode, out } = await runCommand(archiveCommand, [
        'archive',
        'restore',
        '--replay',
        '--json',
        ...flags,
      ]);
      return { exitCode, json: JSON.parse(out) as unknown };
    }
    expect(await restore('catalog')).toMatchObject({
      exitCode: 0,
      json: { size: 1100, payloads: { present: 1100 } },
    });
    expect(await restore('manifest')).toMatchObject({
      exitCode: 2,
      json: { size: 1000, payloads: { present: 1000 } },
    });
  }));

it('suspects --archive if the location of evicted events is empty', () =>
  withLog({ cacheBytes: 0 }, async ({ server, start, stop, options, repair }) => {
    await stop(server);
    const mistyped = await start('a', { ...options, archive: { store: memoryObjectStore(), everyMs: 20 } });
    await until('the node is ready', () => isReady(mistyped));
    expect((await repair()).err).toMatch(
      /memory is empty.*no intact copy of 1024 events.*\n\s*Check --archive/,
    );
    expect((await repair('--accept-data-loss')).out).toContain('Check --archive');
    await stop(mistyped);
    const corrected = await start('a', options);
    await until('the node is ready', () => isReady(corrected));
    expect(await repair()).toMatchObject({ exitCode: 0 });
    expect(await read(corrected)).toEqual(EVENTS);
  }));
