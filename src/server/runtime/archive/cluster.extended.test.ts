import { createServer, type Socket } from 'node:net';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { archiveFiles } from '../../archive/open-archive.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { add, anyPort, joining, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { freePort } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { auditArchive } from '../../../../testutils/fixtures/audit-archive.ts';

it('archives bare digests promptly, also while a follower hangs', () =>
  withTestCluster(async ({ start, stop }) => {
    const store = memoryObjectStore();
    const address = { host: '127.0.0.1', port: await freePort() };
    const leader = await start('a', { archive: { store, everyMs: 50 } });
    await start('b', { ...joining(leader) });
    const follower = await start('c', {
      ...joining(leader),
      raft: { ...anyPort, address },
    });
    async function archiveDigests(count: number): Promise<void> {
      const { versionFirst } = await leader.node.writer.add({
        key: undefined,
        eventDigests: seededRandom(count).bytes(32 * count),
      });
      const size = () => manifestIn(store)?.size ?? 0;
      await until('the digests are archived', () => size() >= versionFirst + count);
    }
    await add(leader, 'stored');
    await archiveDigests(2_000);
    await stop(follower);
    const sockets: Socket[] = [];
    const hung = createServer((socket) => void sockets.push(socket.on('error', () => undefined))).listen(
      address,
    );
    try {
      await archiveDigests(100);
    } finally {
      hung.close();
      for (const socket of sockets) socket.destroy();
    }
    const { payloads } = await auditArchive({
      files: archiveFiles(store),
      log: leader.node.identity.signer.verifier,
    });
    expect(payloads).toEqual({ present: 1, erased: 0, expired: 0, withheld: 0 });
  }));
