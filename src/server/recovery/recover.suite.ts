// Shared steps of the recovery tests.
import { randomBytes } from 'node:crypto';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { add, isReady, type TestCluster } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { nodeDisk } from '../storage/disk.ts';
import { openWal } from '../consensus/wal/wal.ts';
import { type Server, type ServerOptions } from '../api/server.ts';

export const consent = { acceptsDataLoss: true };

export async function filesIn(directory: string): Promise<unknown> {
  const names = (await readdir(directory, { recursive: true })).sort();
  return Promise.all(names.map(async (name) => [name, (await stat(join(directory, name))).mtimeMs]));
}

export async function append(server: Server, event: string): Promise<string> {
  await until('the node is ready', () => isReady(server));
  expect(await add(server, event)).toEqual({ status: 201 });
  return server.node.reader.latest().signedSnapshot.checkpoint;
}

/** Starts node a, appends an event and stops it. Returns the checkpoint. */
export async function appendOnce(
  cluster: TestCluster,
  event: string,
  more?: Partial<ServerOptions>,
): Promise<string> {
  const server = await cluster.start('a', more);
  const checkpoint = await append(server, event);
  await cluster.stop(server);
  return checkpoint;
}

export const mirrorWith = (note: string | undefined) => ({
  mirrors: [{ name: 'mirror', checkpoint: () => Promise.resolve(note) }],
});

/** Leaves node a like a follower that has stored a record and has not seen its commit. */
export async function appendToWalOnly(cluster: TestCluster, event: string): Promise<string> {
  await cluster.copy('a');
  const checkpoint = await appendOnce(cluster, event);
  const open = (name: string) =>
    openWal({ directory: join(cluster.path, name, 'raft'), disk: nodeDisk, random: randomBytes });
  const newer = await open('a');
  const older = await open('a.copy');
  const records = newer.read(older.last.index + 1, newer.last.index, Infinity);
  await older.append(records, { ...newer.hardState, commit: older.hardState.commit });
  await Promise.all([newer.close(), older.close()]);
  await cluster.restore('a');
  return checkpoint;
}
