// Every reader of a log with an accepted loss of entries.
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import { encodeManifest, parseManifest, type Manifest } from '../../src/server/archive/manifest.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { createClient } from '../../src/client/client.ts';
import { eraseEvents } from '../../src/server/administration/erasure/service.ts';
import { setRetention } from '../../src/server/administration/retention/service.ts';
import { type Server } from '../../src/server/api/server.ts';
import { type Diagnosis } from '../../src/server/api/status/diagnose.ts';
import { fill, flipBit, read, segmentFiles, SEGMENTS } from '../../testutils/fixtures/damaged-log.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import {
  add,
  isReady,
  joining,
  OPERATOR_KEY,
  withTestCluster,
  type TestCluster,
} from '../../testutils/fixtures/servers.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const LOST = 'versions 0 to 255 are lost';
const GAPS = [{ first: 0, end: 256 }];
const SIZE = 1103;
const ERASED = 7;

const admin = ({ addresses }: Server, ...args: string[]) =>
  runQed([...args, '-k', OPERATOR_KEY, '--mgmt-endpoint', addresses.mgmtAddr!]);
const status = async (server: Server) =>
  JSON.parse((await admin(server, 'status', '--json')).out) as Diagnosis;
const lossesIn = ({ warnings }: Diagnosis) =>
  warnings.flatMap(({ code, message }) => (code === 'events-lost' ? [message] : []));

/**
 * Creates a log with one backup. The first bundle has the tenant secret, a policy and an erased
 * event.
 */
async function openLog({ path, start, stop }: TestCluster) {
  const at = (name: string) => join(path, name);
  const options = () => ({
    ...SEGMENTS,
    cacheBytes: 0,
    archive: { store: openDirectory(at('archive')), everyMs: 20 },
  });
  const manifest = () => parseManifest(readFileSync(at('archive/manifest')));
  const first = await start('a', options());
  await until('it is ready', () => isReady(first));
  const { signer } = first.node.identity;
  const client = createClient({
    endpoints: [`http://${first.addresses.httpAddr}`],
    apiKey: OPERATOR_KEY,
    trust: signer.vkey,
  });
  const events = Array.from({ length: 550 }, (_, i) => `payment ${i}`);
  const append = (batch: string[], label: string, tenant?: string) =>
    client.addBulk(batch, {
      labels: batch.map(() => [label]),
      ...(tenant && { tenants: batch.map(() => tenant) }),
    });
  await append(events.slice(0, 100), 'user:a', 'acme');
  await setRetention(first.node, { lifetimeMs: 86_400_000 });
  await append(events.slice(100), 'user:a', 'acme');
  await append(events, 'user:b');
  await until('it is evicted', () => first.node.reader.isEvicted(1023) && manifest().snapshots.length > 0);
  await eraseEvents(first.node, { ranges: [[ERASED, ERASED]], reason: 'request', tenant: 'acme' });
  await until('it is purged', () => manifest().purged === SIZE);
  const run = (...args: string[]) => runQed([...args, '--trust', signer.vkey]);
  const copy = (to: string, ...more: string[]) =>
    run('archive', 'copy', '--from', at('archive'), '--to', at(to), ...more);
  expect(await copy('intact')).toMatchObject({ exitCode: 0 });
  await stop(first);
  const entries = (location: string) =>
    join(at(location), 'entries', readdirSync(join(at(location), 'entries')).sort()[0]!);
  async function restart(): Promise<Server> {
    const server = await start('a', options());
    await until('it is ready', () => isReady(server));
    return server;
  }
  return { at, options, manifest, signer, run, copy, entries, restart };
}

it('reports the same gap everywhere, keeps working around it, and fills it from a backup', () =>
  withTestCluster(async (cluster) => {
    const { at, options, manifest, signer, run, copy, entries, restart } = await openLog(cluster);
    cpSync(at('intact'), at('backup'), { recursive: true });
    for (const location of ['archive', 'backup']) flipBit(entries(location));
    const a = await restart();
    expect((await admin(a, 'archive', 'repair', '--accept-data-loss')).out).toContain(LOST);
    expect(manifest().lost).toEqual(GAPS);

    await expect(read(a, [3])).rejects.toThrow(LOST);
    const diagnosis = await status(a);
    expect([diagnosis.problems, lossesIn(diagnosis)]).toEqual([[], [`a: ${LOST}`]]);

    const from = ['--from', at('archive')];
    const restore = (name: string, ...more: string[]) =>
      run('archive', 'restore', ...from, '-p', at(name), ...more);
    for (const command of [
      () => copy('backup'),
      () => copy('backup'),
      () => copy('new'),
      () => restore('restored'),
      () => restore('restored'),
      () => run('audit', at('archive')),
      () => run('search', 'label:user:a', '--tenant', 'acme', ...from),
    ]) {
      const { exitCode, out, err } = await command();
      expect([exitCode, out + err]).toEqual([2, expect.stringContaining(LOST)]);
    }
    const outside = await run('search', 'label:user:b', '--default-tenant', '--count', ...from);
    expect(outside).toMatchObject({ exitCode: 0, out: '550\n' });
    const restored = await restore('counted');
    expect(restored.out).toMatch(
      /^847 of 1103 events[^]*846 present, 0 erased, 0 expired, 256 withheld[^]*snapshot claims/,
    );

    expect((await copy('intact')).err).toContain('would lose intact entries');

    let logged = '';
    const logger = pino({}, { write: (line) => void (logged += line) });
    const b = await cluster.start('b', { ...options(), ...joining(a), logger });
    await until('b has joined', () => isReady(b));
    expect(logged).toContain(`${LOST}; not checked`);
    expect(await read(b, [300])).toEqual(['payment 298']);
    await cluster.stop(b);

    // Without the signed list, the placeholder is damage.
    cpSync(at('new'), at('unlisted'), { recursive: true });
    const unlisted = { ...parseManifest(readFileSync(at('new/manifest'))), lost: [] };
    rmSync(at('unlisted/manifest'));
    writeFileSync(at('unlisted/manifest'), encodeManifest(unlisted, signer));
    const refused = await run('archive', 'restore', '--from', at('unlisted'), '-p', at('refused'));
    expect([refused.out, refused.err]).toEqual(['', expect.stringContaining('only a placeholder')]);

    const again = await cluster.start('b', options());
    await until('both are ready', () => isReady(again) && isReady(a));
    const leader = [a, again].find(({ node }) => node.cluster.status().isLeader)!;
    expect(await admin(leader, 'archive', 'repair', '--from', at('intact'))).toMatchObject({ exitCode: 0 });
    expect([manifest().lost, lossesIn(await status(leader))]).toEqual([[], []]);
    expect(await read(leader, [3, ERASED])).toEqual(['payment 2', undefined]);
    for (const result of [await copy('backup'), await restore('whole')])
      expect(result).toMatchObject({ exitCode: 0 });
  }));

it('loses nothing to a damaged footer that the node has kept', () =>
  withTestCluster(async (cluster) => {
    const { entries, restart } = await openLog(cluster);
    flipBit(entries('archive'), 0.999);
    expect(await admin(await restart(), 'archive', 'repair')).toMatchObject({ exitCode: 0 });
  }));

it('asks again before it lists a placeholder that the manifest omits', () =>
  withTestCluster(async (cluster) => {
    const { at, manifest, signer, entries, restart } = await openLog(cluster);
    flipBit(entries('archive'));
    let a = await restart();
    await admin(a, 'archive', 'repair', '--accept-data-loss');
    await cluster.stopGracefully(a);
    const { lost: _, ...earlier } = manifest();
    rmSync(at('archive/manifest'));
    writeFileSync(at('archive/manifest'), encodeManifest(earlier as Manifest, signer));
    a = await restart();
    expect((await admin(a, 'archive', 'repair')).err).toContain('--accept-data-loss');
    await admin(a, 'archive', 'repair', '--accept-data-loss');
    expect(manifest().lost).toEqual(GAPS);
  }));

it('lets a node join and archive a log whose only copy has a gap', () =>
  withTestCluster(async ({ path, start, stop }) => {
    let a = await start('a', SEGMENTS);
    await fill(a);
    // A join makes it write tree images, so that it can start without its old entries.
    const helper = await start('helper', { ...SEGMENTS, ...joining(a) });
    await until('it has joined', () => isReady(helper));
    expect(await admin(a, 'member', 'remove', 'helper')).toMatchObject({ exitCode: 0 });
    await stop(helper);
    flipBit(segmentFiles(join(path, 'a'), /-\d+\.entries/)[0]!);
    expect((await admin(a, 'archive', 'repair', '--accept-data-loss')).out).toContain(LOST);
    await stop(a);

    a = await start('a');
    await until('it is ready', () => isReady(a));
    expect(lossesIn(await status(a))).toEqual([`a: ${LOST}`]);
    const archive = () => ({ store: openDirectory(join(path, 'archive')), everyMs: 20 });
    const b = await start('b', { ...SEGMENTS, ...joining(a), archive: archive() });
    await until('b leads', async () => {
      await a.node.cluster.admin.transferLeadership('b').catch(() => undefined);
      return b.node.cluster.status().isLeader && isReady(b);
    });
    expect(await add(b, 'more')).toEqual({ status: 201 });
    await until('the gap is archived', async () => {
      const stored = await archive().store.get('manifest');
      return !!stored && parseManifest(stored.bytes).lost.length === 1;
    });
  }));
