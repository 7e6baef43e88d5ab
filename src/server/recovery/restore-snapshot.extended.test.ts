import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { withTestCluster, type TestCluster } from '../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../testutils/fixtures/store-contents.ts';
import { archiveFiles, openArchive } from '../archive/open-archive.ts';
import { keysAfter } from '../archive/read/layout.ts';
import { parseTrust } from '../../core/verify/trust.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { createKeyFiles } from '../../core/crypto/keys.ts';
import { formatVkey, LOG_KEY } from '../../core/crypto/vkey.ts';
import { TABLES } from '../administration/tables.ts';
import { contentOf, grow, startArchived } from '../runtime/snapshot/join.suite.ts';
import { readLogKey } from '../runtime/startup/identity.ts';
import { recover } from './recover.ts';
import { restore } from './restore.ts';

async function stoppedLog(cluster: TestCluster) {
  const { a, store, archive } = await startArchived(cluster);
  const content = await contentOf(a);
  await cluster.stop(a);
  const path = join(cluster.path, 'copy');
  const log = a.node.identity.signer.verifier;
  return {
    store,
    archive,
    content,
    options: { tables: TABLES, files: archiveFiles(store), path, log, hash },
  };
}

const PAYLOADS = { present: 608, erased: 2, withheld: 0 };

it('replays only the events after the snapshot', () =>
  withTestCluster(async (cluster) => {
    const { options, content } = await stoppedLog(cluster);
    expect(await restore(options)).toMatchObject({ size: 611, before: 600, skipped: [], payloads: PAYLOADS });
    expect(await contentOf(await cluster.start('copy'))).toEqual(content);
  }));

it('shows the progress of fetching the segments, and then of verifying them', () =>
  withTestCluster(async (cluster) => {
    const { options } = await stoppedLog(cluster);
    const shown = new Set<string>();
    await restore({ ...options, onProgress: ({ step, events }) => shown.add(`${step} ${events}`) });
    expect([...shown].join(', ')).toBe('fetched 344, fetched 600, verified 0, verified 256, verified 611');
  }));

it('replays everything if the snapshot is corrupt', () =>
  withTestCluster(async (cluster) => {
    const { options, store } = await stoppedLog(cluster);
    store.content.get(manifestIn(store)!.snapshots[0]!.parts[0]!.name)![99]! ^= 1;
    const skipped = [expect.stringContaining('is corrupt')];
    expect(await restore(options)).toMatchObject({ size: 611, before: 0, skipped, payloads: PAYLOADS });
  }));

it('salvages the other payloads if one object is missing', () =>
  withTestCluster(async (cluster) => {
    const { options, store } = await stoppedLog(cluster);
    const { objects } = (await openArchive(store, options.log)).segments[1]!;
    store.content.delete(objects.find(({ kind }) => kind === 'payloads')!.name);
    expect(await restore(options)).toMatchObject({ before: 0, payloads: { present: 352, withheld: 256 } });
  }));

it('trusts no snapshot in a manifest that the signing key has not signed', () =>
  withTestCluster(async (cluster) => {
    const { options, store } = await stoppedLog(cluster);
    const manifest = Buffer.from(store.content.get('manifest')!).toString();
    store.content.set('manifest', Buffer.from(manifest.replace('"epoch":', '"epoch":1')));
    expect(await restore(options)).toMatchObject({ before: 0, skipped: [expect.any(String)] });
  }));

it('trusts no snapshot with a pinned checkpoint, not even from an earlier run', () =>
  withTestCluster(async (cluster) => {
    const { options } = await stoppedLog(cluster);
    const { note: head } = await restore(options);
    await expect(restore({ ...options, method: { kind: 'replay', head } })).rejects.toThrow(
      'contains a state snapshot',
    );
    expect(
      await restore({ ...options, method: { kind: 'replay', head }, path: join(cluster.path, 'other') }),
    ).toMatchObject({
      before: 0,
    });
  }));

it('recovers without downloading old segments', () =>
  withTestCluster(async (cluster) => {
    const { options, store, archive, content } = await stoppedLog(cluster);
    const { path, files: from, log } = options;
    const logKeyPath = join(cluster.path, 'next.pem');
    const cacheBytes = 2 ** 30;
    createKeyFiles(logKeyPath, { name: 'next', type: LOG_KEY });
    const keys = { signer: readLogKey(logKeyPath, {}), trust: `${formatVkey(log)}\n` };
    await recover({ ...keys, path, from, archive: store, cacheBytes, acceptsDataLoss: true, now: Date.now });
    expect(readdirSync(join(path, 'segments')).filter((name) => name.includes('-'))).toEqual([]);
    const server = await cluster.start('copy', { logKeyPath, archive, cacheBytes });
    await grow(server, 1);
    expect(await contentOf(server)).toMatchObject({ payloads: content.payloads, erasedBy: content.erasedBy });
  }));

it('uses the snapshot of a location that a recovery has closed', () =>
  withTestCluster(async (cluster) => {
    const { options, store } = await stoppedLog(cluster);
    const { files: from, log } = options;
    let trust = `${formatVkey(log)}\n`;
    const skipped: string[] = [];
    for (const name of ['second', 'third']) {
      const logKeyPath = join(cluster.path, `${name}.pem`);
      createKeyFiles(logKeyPath, { name, type: LOG_KEY });
      ({ trust } = await recover({
        path: join(cluster.path, name),
        signer: readLogKey(logKeyPath, {}),
        trust,
        from,
        archive: { ...memoryObjectStore(), name },
        isForSoleWriter: true,
        acceptsDataLoss: true,
        onSkippedSnapshot: (reason) => skipped.push(reason),
        now: Date.now,
      }));
      expect([manifestIn(store)!.closure?.to, skipped]).toEqual([name, []]);
    }
    const laterKeys = keysAfter(parseTrust(trust), log);
    expect(await restore({ ...options, laterKeys })).toMatchObject({ before: 600, skipped: [] });
  }));

it('finds a loss in the old segments that a rehearsal does not download', () =>
  withTestCluster(async (cluster) => {
    const { options, store } = await stoppedLog(cluster);
    const { path, files: from, log } = options;
    const logKeyPath = join(cluster.path, 'next.pem');
    createKeyFiles(logKeyPath, { name: 'next', type: LOG_KEY });
    const keys = { signer: readLogKey(logKeyPath, {}), trust: `${formatVkey(log)}\n` };
    const rehearse = () =>
      recover({ ...keys, path, from, archive: store, cacheBytes: 2 ** 30, isDryRun: true, now: Date.now });
    expect((await rehearse()).losses).toEqual([]);
    const { objects } = (await openArchive(store, log)).segments[0]!;
    const { name } = objects.find(({ kind }) => kind === 'payloads')!;
    store.content.delete(name);
    expect((await rehearse()).losses).toEqual([expect.stringContaining(name)]);
  }));
