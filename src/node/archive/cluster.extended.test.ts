import { createServer, type Socket } from 'node:net';
import { memoryFiles } from '../../../testutils/fakes/memory-files.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { add, anyPort, joining, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { auditArchive } from '../../../testutils/fixtures/audit-archive.ts';

it('archives bare digests promptly, also while a follower hangs', () =>
  withTestCluster(async ({ start, stop }) => {
    const files = memoryFiles();
    const address = { host: '127.0.0.1', port: await freePort() };
    const leader = await start('a', { storeEvents: true, archive: { files, everyMs: 50 } });
    await start('b', { storeEvents: true, ...joining(leader) });
    const follower = await start('c', {
      storeEvents: true,
      ...joining(leader),
      raft: { ...anyPort, address },
    });
    async function archiveDigests(count: number): Promise<void> {
      const { versionFirst } = await leader.node.writer.add({
        key: undefined,
        eventDigests: seededRandom(count).bytes(32 * count),
      });
      const size = () => Number(new TextDecoder().decode(files.content.get('checkpoint')).split('\n')[1]);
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
    const { payloads } = await auditArchive({ files, log: leader.node.identity.signer.verifier });
    expect(payloads).toEqual({ present: 1, erased: 0, expired: 0, withheld: 0 });
  }));
