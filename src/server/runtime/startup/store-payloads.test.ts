import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import { add, withTestCluster, type TestCluster } from '../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { archiveFiles } from '../../archive/open-archive.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { restore } from '../../recovery/restore.ts';
import { readLogKey } from './identity.ts';

/** Appends one event under each setting, and restores the archive as the node "b". */
async function restoreAfter(cluster: TestCluster, ...settings: boolean[]): Promise<void> {
  const store = memoryObjectStore();
  for (const [version, storePayloads] of settings.entries()) {
    const server = await cluster.start('a', { storePayloads, archive: { store, everyMs: 20 } });
    await until('the event is added', async () => (await add(server, 'event')).status === 201);
    await until('the event is archived', () => manifestIn(store)?.size === version + 1);
    await cluster.stop(server);
  }
  const log = readLogKey(join(cluster.path, 'log_key.pem'), {}).verifier;
  await restore({ tables: TABLES, path: join(cluster.path, 'b'), log, hash, files: archiveFiles(store) });
}

it.each([false, true])('keeps --store-payloads=%s through a restore and a recovery', (storePayloads) =>
  withTestCluster(async (cluster) => {
    await restoreAfter(cluster, storePayloads);
    await recoverIn(cluster, 'b', { acceptsDataLoss: true });
    for (let starts = 0; starts < 2; starts++) {
      const server = await cluster.start('b', newKey(cluster));
      expect(server.node.reader.keepsEvents).toBe(storePayloads);
      await cluster.stop(server);
    }
  }),
);

it('asks for the flag if only the newest events lack a payload', () =>
  withTestCluster(async (cluster) => {
    await restoreAfter(cluster, true, false);
    await expect(cluster.start('b')).rejects.toThrow('cannot tell whether this log stores payloads');
    expect((await cluster.start('b', { storePayloads: false })).node.reader.keepsEvents).toBe(false);
  }));
