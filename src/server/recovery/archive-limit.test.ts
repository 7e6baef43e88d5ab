import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { memoryObjectStore, type MemoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { newKey, recoverIn } from '../../../testutils/fixtures/recovery.ts';
import { has, withTestCluster, type TestCluster } from '../../../testutils/fixtures/servers.ts';
import { archiveFiles } from '../archive/open-archive.ts';
import { readLogKey } from '../runtime/startup/identity.ts';
import { preparedOnce } from '../api/cluster.suite.ts';
import { parseTrust } from '../../core/verify/trust.ts';
import { append, appendOnce, consent, filesIn } from './recover.suite.ts';
import { type RecoverOptions } from './recover.ts';

const publishingTo = (store: MemoryObjectStore) => ({ archive: { store, everyMs: 20 } });
const from = (store: MemoryObjectStore) => ({ ...consent, from: archiveFiles(store), archive: store });

/** Node a and the archive have two entries, a.copy and the backup one, and node empty has none. */
const prepared = preparedOnce(async (cluster) => {
  const store = memoryObjectStore();
  const head = await appendOnce(cluster, 'one', publishingTo(store));
  const backup = new Map(store.content);
  await cluster.copy('a');
  await appendOnce(cluster, 'two', publishingTo(store));
  await cluster.stop(await cluster.start('empty'));
  return { head, backup, content: store.content };
});

async function open(cluster: TestCluster) {
  const { head, backup, content } = await prepared(cluster);
  const archive = memoryObjectStore(new Map(content));
  const vkeyIn = (file: string) => readFileSync(`${file}.pub`, 'utf8').trim();
  const trust = `log ${vkeyIn(join(cluster.path, 'log_key.pem'))}\nnext ${vkeyIn(newKey(cluster).logKeyPath)}\nquorum none\n`;
  /** Also requires that neither the directory nor the archive changes. */
  async function refuses(name: string, options: Partial<RecoverOptions>, reason: string, generation = 2) {
    const path = join(cluster.path, name);
    const observe = async () => [existsSync(path) && (await filesIn(path)), new Map(archive.content)];
    const before = await observe();
    await expect(recoverIn(cluster, name, { ...consent, ...options }, generation)).rejects.toThrow(reason);
    expect(await observe()).toEqual(before);
  }
  return { head, archive, trust, refuses, backup: memoryObjectStore(new Map(backup)) };
}

it('cuts no node, damaged node or backup below the archive, even with consent', () =>
  withTestCluster(async (cluster) => {
    const { archive, backup, refuses } = await open(cluster);
    await refuses('a.copy', { archive }, 'but the archive has 2');
    await refuses('a.copy', {}, 'its log has an archive');
    await refuses('a.copy', from(archive), 'contains the WAL');
    await refuses('new', { ...from(backup), archive }, 'but the archive has 2');
    rmSync(join(cluster.path, 'a.copy/raft'), { recursive: true });
    await refuses('a.copy', { archive }, 'but the archive has 2');
    await refuses('a.copy', {}, 'its log has an archive');
    expect(await recoverIn(cluster, 'new', from(archive))).toMatchObject({ cut: 2 });
  }));

it('compares with an archive that only the repeated command names', () =>
  withTestCluster(async (cluster) => {
    const { archive, backup } = await open(cluster);
    await recoverIn(cluster, 'new', { ...from(backup), archive: undefined });
    await expect(recoverIn(cluster, 'new', { ...from(backup), archive })).rejects.toThrow('archive has 2');
  }));

it('stops if the archive is unreachable or corrupt, or has later objects but no manifest', () =>
  withTestCluster(async (cluster) => {
    const { archive, backup, refuses } = await open(cluster);
    archive.onCall = () => 'lost';
    await refuses('a', { archive }, 'without reading memory');
    await refuses('new', { ...from(backup), archive }, 'without reading memory');
    archive.onCall = undefined;
    archive.content.set('manifest', new Uint8Array(9));
    await refuses('a', { archive }, 'without reading memory');
    archive.content.delete('manifest');
    await refuses('a.copy', { archive }, 'but the archive has 2');
  }));

it('cuts below the archive with --head, --revoke, a new location or --archive none', () =>
  withTestCluster(async (cluster) => {
    const { archive, head } = await open(cluster);
    for (const exception of [
      { archive, head },
      { archive, isRevoked: true },
      { archive: memoryObjectStore() },
      { isArchiveDisabled: true },
    ])
      expect(await recoverIn(cluster, 'a.copy', { ...exception, isDryRun: true })).toMatchObject({ cut: 1 });
  }));

it('never continues the empty log of a new disk, and restores the archive in its place', () =>
  withTestCluster(async (cluster) => {
    const { archive, refuses } = await open(cluster);
    for (const options of [{}, { archive }, { archive: memoryObjectStore() }, { isRevoked: true }])
      await refuses('empty', options, 'every event would be declared lost');
    const checkHistory = () => Promise.reject(new Error('rewritten'));
    await refuses('empty', { ...from(archive), checkHistory }, 'rewritten');
    for (const isDryRun of [true, false])
      expect(await recoverIn(cluster, 'empty', { ...from(archive), isDryRun })).toMatchObject({ cut: 2 });
    const server = await cluster.start('empty', { ...newKey(cluster), ...publishingTo(archive) });
    await append(server, 'three');
    expect(has(server, 'two')).toBe(true);
  }));

it('uses the standby key for one recovery only, and continues from the stale trust file', () =>
  withTestCluster(async (cluster) => {
    const { archive, backup, trust, refuses } = await open(cluster);
    const stale = { ...from(archive), trust };
    const first = await recoverIn(cluster, 'b', stale);
    // The repeated run follows its saved plan, and restores nothing.
    expect(await recoverIn(cluster, 'b', stale)).toEqual({ ...first, restoredFrom: undefined });
    // Node b may have signed receipts without publishing anything.
    await refuses('c', stale, 'has already signed');
    await refuses('c', stale, 'belongs to log/2', 3);

    const server = await cluster.start('b', { ...newKey(cluster), ...publishingTo(archive) });
    await append(server, 'three');
    await cluster.stop(server);
    const renamed = readLogKey(newKey(cluster).logKeyPath, { origin: 'other' });
    for (const more of [{}, { archive: undefined }, { from: archiveFiles(backup) }, { signer: renamed }])
      await refuses('c', { ...stale, ...more }, 'has already signed');
    await expect(recoverIn(cluster, 'b', { trust, isArchiveDisabled: true })).rejects.toThrow('reused');

    const expected = await recoverIn(cluster, 'c', { ...stale, trust: first.trust, isDryRun: true }, 3);
    expect(await recoverIn(cluster, 'c', stale, 3)).toEqual(expected);
    expect(parseTrust(expected.trust).past.map(({ size }) => size)).toEqual([4, 2]);
  }));
