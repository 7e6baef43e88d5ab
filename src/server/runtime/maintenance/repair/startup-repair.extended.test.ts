import { readFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../../../testutils/fakes/memory-object-store.ts';
import {
  EVENTS,
  fill,
  flipBit,
  read,
  readRepaired,
  segmentFiles,
  SEGMENTS,
} from '../../../../../testutils/fixtures/damaged-log.ts';
import { payloadRequest } from '../../../../../testutils/fixtures/records.ts';
import {
  add,
  isReady,
  withTestCluster,
  type TestCluster,
} from '../../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../../testutils/fixtures/wait-until.ts';
import { MANIFEST } from '../../../archive/object-names.ts';
import { decodeUtf8 } from '../../../../core/crypto/encoding.ts';
import { TABLES } from '../../../administration/tables.ts';
import { openStateMachine } from '../../../state/open-state-machine.ts';
import { versionsFrom } from '../../../state/payloads.ts';
import { openLevelStore } from '../../../storage/level.ts';
import { stateOnDisk } from '../../startup/data-directory.ts';

const OPEN = { entries: /^\d+\.entries$/, payloads: /^\d+\.payloads$/ };

/** Stops the node afterwards. */
async function archiveLog({ start, stop }: TestCluster, name = 'a') {
  const archive = { store: memoryObjectStore(), everyMs: 20 };
  const node = await start(name, { ...SEGMENTS, archive });
  await fill(node);
  await until('the log is archived', () => manifestIn(archive.store)?.size === EVENTS.length);
  await stop(node);
  return archive;
}

it('restores deleted files of the open segment before a request needs them', () =>
  withTestCluster(async (cluster) => {
    const archive = await archiveLog(cluster);
    const lost = segmentFiles(join(cluster.path, 'a'), /^\d+\./);
    for (const file of lost) rmSync(file);
    // The objects are unreferenced now.
    await archive.store.remove(MANIFEST);
    const a = await cluster.start('a', { archive });
    const files = () => segmentFiles(join(cluster.path, 'a'), OPEN.payloads);
    await until('the payloads are restored', () => files().some((file) => !lost.includes(file)));
    expect(await readRepaired(a)).toEqual(EVENTS);
  }));

it('writes no entries of another history, and completes a lagging copy with its own blocks', () =>
  withTestCluster(async (cluster) => {
    const { path, start, stop } = cluster;
    const archive = await archiveLog(cluster);
    const fork = await archiveLog(cluster, 'b');
    const a = await start('a');
    await until('the node is ready', () => isReady(a));
    await add(a, 'not archived');
    await stop(a);
    const file = segmentFiles(join(path, 'a'), OPEN.entries)[0]!;
    const intact = readFileSync(file);
    flipBit(file);
    const damaged = readFileSync(file);

    await expect(start('a', { archive: fork })).rejects.toMatchObject({
      code: 'block-damaged',
      hint: expect.stringContaining('qed recover') as string,
    });
    expect(readFileSync(file).equals(damaged)).toBe(true);
    await start('a', { archive });
    expect(readFileSync(file).equals(intact)).toBe(true);
  }));

it('refills missing payloads from the archive', () =>
  withTestCluster(async (cluster) => {
    const { path, start } = cluster;
    const archive = await archiveLog(cluster);
    const store = await openLevelStore(join(path, 'a', 'db'));
    const target = stateOnDisk(store, { path: join(path, 'a'), tables: TABLES });
    flipBit(segmentFiles(join(path, 'a'), /^0+512-\d+\.payloads$/)[0]!, 0.7);
    const state = await openStateMachine({ ...target, files: target.openFiles() });
    await state.maintenance.discardDamaged(1000);
    expect(await state.payloads.missing(0, 1)).toEqual([768]);
    await state.close();
    const a = await start('a', { archive });
    await until('the payloads are back', async () => isReady(a) && (await read(a)).every(Boolean));
  }));

it('loses no payload with the footer of its only copy', () =>
  withTestCluster(async ({ path, start, stop }) => {
    let a = await start('a', SEGMENTS);
    await until('the node is ready', () => isReady(a));
    // Equal payloads with other labels, and lengths that look like the start of a block's names.
    const events = versionsFrom(0, 512).map((at) => `[${at % 3}`.padEnd(0x5b, '.'));
    const labels = events.map((_, at) => [`user:${at % 7}`]);
    await a.node.writer.add({ ...payloadRequest(events), key: undefined, labels });
    const files = () => segmentFiles(join(path, 'a'), /payloads/);
    await until('the segment is sealed', () => files().length === 1 && /-\d+\.payloads$/.test(files()[0]!));
    await stop(a);
    truncateSync(files()[0]!, statSync(files()[0]!).size - 10);

    a = await start('a');
    const rowsOf = () => a.node.reader.payloads(versionsFrom(0, 512));
    await expect(rowsOf()).rejects.toMatchObject({ code: 'block-damaged' });
    await until('the file is repaired', () => a.node.health.status().damage.length === 0);
    const rows = await rowsOf();
    expect(rows.map((row) => row && decodeUtf8(row.payload))).toEqual(events);
    expect(rows.map((row) => row?.labels)).toEqual(labels);
  }));
