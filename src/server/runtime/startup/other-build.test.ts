// A node refuses the files of a build with other formats, and leaves those files as they are.
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import { add, addDigest, isReady, joining, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { type Server } from '../../api/server.ts';
import { archiveFiles } from '../../archive/open-archive.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { openWal } from '../../consensus/wal/wal.ts';
import { nodeDisk } from '../../storage/disk.ts';
import { decodeUtf8, encodeHex, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { restore } from '../../recovery/restore.ts';
import { readLogKey } from './identity.ts';
import { requestRebuild, takeRebuildRequest } from './rebuild.ts';

/** The digest of every file under the directory whose name has the suffix, by path. */
const filesOf = (directory: string, suffix = '') =>
  Object.fromEntries(
    readdirSync(directory, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile() && entry.name.endsWith(suffix))
      .map(({ parentPath, name }) => join(parentPath, name))
      .map((file) => [file, encodeHex(hash.digest(readFileSync(file)))]),
  );

/** Adds a field that this release does not know to the membership in a stopped node's WAL. */
async function addUnknownField(directory: string): Promise<void> {
  const wal = await openWal({ directory, disk: nodeDisk, random: randomBytes });
  const note = decodeUtf8(wal.note!)!.replace('"learners":', '"votersOutgoing":[],$&');
  await wal.append([], undefined, encodeUtf8(note));
  await wal.close();
}

const WAL_REFUSAL = {
  code: 'store-corrupt',
  message: expect.stringContaining('in the format of another build') as unknown,
  hint: expect.stringMatching(/qed rebuild.*qed recover/) as unknown,
};

async function expectToStore(server: Server): Promise<void> {
  await until('the event is added', async () => (await add(server, 'sent')).status === 201);
  const { reader } = server.node;
  expect(await reader.payloads([reader.version!])).toEqual([expect.anything()]);
}

it('refuses an unknown setting in node.json without modifying anything, until the hint is followed', () =>
  withTestCluster(async (cluster) => {
    const path = join(cluster.path, 'a');
    await cluster.stop(await cluster.start('a'));
    await requestRebuild(path);
    const file = join(path, 'node.json');
    const original = readFileSync(file, 'utf8');
    writeFileSync(file, original.replace('{', '{"keepsEvents":false,'));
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
        message: expect.stringContaining('another build of qed: "keepsEvents"') as unknown,
        hint: expect.stringContaining('remove "keepsEvents" from the file') as unknown,
      });
      expect(filesOf(path)).toEqual(before);
    }
    writeFileSync(file, original);
    await expectToStore(await cluster.start('a'));
  }));

it("refuses a member's WAL in another format without modifying it, until the node is rebuilt", () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    const c = await cluster.start('c', joining(a));
    await until('all nodes are ready', () => [a, b, c].every(isReady));
    await expectToStore(a);
    await cluster.stop(c);
    const raftPath = join(cluster.path, 'c', 'raft');
    await addUnknownField(raftPath);
    const before = filesOf(raftPath, '.wal');
    await expect(cluster.start('c', joining(a))).rejects.toMatchObject(WAL_REFUSAL);
    expect(filesOf(raftPath, '.wal')).toEqual(before);
    await expectToStore(await cluster.start('c', { ...joining(a), isRebuilt: true }));
  }));

it("refuses a lone node's WAL in another format without modifying it, until the log is recovered", () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    await expectToStore(a);
    await cluster.stop(a);
    const raftPath = join(cluster.path, 'a', 'raft');
    await addUnknownField(raftPath);
    const before = filesOf(raftPath, '.wal');
    await expect(cluster.start('a')).rejects.toMatchObject(WAL_REFUSAL);
    expect(filesOf(raftPath, '.wal')).toEqual(before);
    await recoverIn(cluster, 'a', { acceptsDataLoss: true });
    expect(filesOf(raftPath, '.wal')).toEqual(before);
    const recovered = await cluster.start('a-recovered', { ...newKey(cluster), nodeId: 'a' });
    expect(decodeUtf8((await recovered.node.reader.payloads([0]))[0]!.payload)).toBe('sent');
    await expectToStore(recovered);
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
