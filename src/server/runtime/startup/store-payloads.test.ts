// A node stores every payload that it receives, and refuses a directory that says otherwise.
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import { add, addDigest, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { type Server } from '../../api/server.ts';
import { archiveFiles } from '../../archive/open-archive.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { restore } from '../../recovery/restore.ts';
import { readLogKey } from './identity.ts';
import { requestRebuild, takeRebuildRequest } from './rebuild.ts';

function setKeepsEvents(path: string, keepsEvents: boolean): void {
  const file = join(path, 'node.json');
  writeFileSync(file, JSON.stringify({ ...(JSON.parse(readFileSync(file, 'utf8')) as object), keepsEvents }));
}

const filesOf = (path: string) =>
  readdirSync(path, { recursive: true, encoding: 'utf8' }).map((name) => [
    name,
    statSync(join(path, name)).mtimeMs,
  ]);

async function expectToStore(server: Server): Promise<void> {
  await until('the event is added', async () => (await add(server, 'sent')).status === 201);
  const { reader } = server.node;
  expect(await reader.payloads([reader.version!])).toEqual([expect.anything()]);
}

it('refuses a data directory of --no-store-payloads without modifying it, until the hint is followed', () =>
  withTestCluster(async (cluster) => {
    const path = join(cluster.path, 'a');
    await cluster.stop(await cluster.start('a'));
    await requestRebuild(path);
    setKeepsEvents(path, false);
    const before = filesOf(path);
    for (const use of [
      () => cluster.start('a'),
      () => cluster.start('a', { isRebuilt: true }),
      () => requestRebuild(path),
      () => takeRebuildRequest(path, true),
      () => recoverIn(cluster, 'a', { acceptsDataLoss: true }),
      () => recoverIn(cluster, 'a', { acceptsDataLoss: true, to: join(cluster.path, 'b') }),
    ]) {
      await expect(use()).rejects.toMatchObject({
        code: 'node-mismatch',
        message: expect.stringContaining('--no-store-payloads') as unknown,
        hint: expect.stringMatching(/--no-send-payloads.*"keepsEvents" to true in .*node\.json/) as unknown,
      });
      expect(filesOf(path)).toEqual(before);
    }
    setKeepsEvents(path, true);
    await expectToStore(await cluster.start('a'));
  }));

it('stores payloads after the restore and recovery of a log whose clients sent only digests', () =>
  withTestCluster(async (cluster) => {
    const store = memoryObjectStore();
    const server = await cluster.start('a', { archive: { store, everyMs: 20 } });
    await until('the event is added', async () => (await addDigest(server, 'event')).status === 201);
    await until('the event is archived', () => manifestIn(store)?.size === 1);
    await cluster.stop(server);
    const log = readLogKey(join(cluster.path, 'log_key.pem'), {}).verifier;
    await restore({ tables: TABLES, path: join(cluster.path, 'b'), log, hash, files: archiveFiles(store) });
    await recoverIn(cluster, 'b', { acceptsDataLoss: true });
    const recovered = await cluster.start('b', newKey(cluster));
    await expectToStore(recovered);
    expect((await recovered.node.reader.payloads([0]))[0]).toBeUndefined();
  }));
