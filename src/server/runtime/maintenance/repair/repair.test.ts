import { readFileSync, rmSync, truncateSync } from 'node:fs';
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
import { filesContaining } from '../../../../../testutils/fixtures/files-containing.ts';
import { add, isReady, joining, withTestCluster } from '../../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../../testutils/fixtures/wait-until.ts';
import { eraseEvents } from '../../../administration/erasure/service.ts';
import { statusOf } from '../../../api/node-status.ts';
import { dueSegment } from './scrub-state.ts';

it('repairs every kind of segment file from a peer', () =>
  withTestCluster(async ({ path, start, stop }) => {
    const a = await start('a', SEGMENTS);
    await fill(a);
    const count = (pattern: RegExp) => segmentFiles(join(path, 'a'), pattern).length;
    await until('the segments are sealed', () => count(/-.*entries/) === 2 && count(/entries/) === 3);
    const b = await start('b', { ...SEGMENTS, ...joining(a) });
    await until('b has all payloads', async () => isReady(b) && (await read(b)).every(Boolean));
    await stop(a);
    for (const file of segmentFiles(join(path, 'a'), /./)) flipBit(file);
    rmSync(segmentFiles(join(path, 'a'), /-\d+\.payloads/)[0]!);
    expect(await readRepaired(await start('a'))).toEqual(EVENTS);
  }));

it('keeps a damaged file and its alert without a source, and repairs it from the archive', () =>
  withTestCluster(async ({ path, start, stop }) => {
    const archive = { store: memoryObjectStore(), everyMs: 20 };
    let a = await start('a', { ...SEGMENTS, archive });
    await fill(a);
    await until('the log is archived', () => manifestIn(archive.store)?.size === EVENTS.length);
    await stop(a);
    const files = segmentFiles(join(path, 'a'), /payloads/);
    for (const file of files) flipBit(file);
    const sealed = segmentFiles(join(path, 'a'), /-\d+\.payloads/)[0]!;
    const damaged = readFileSync(sealed);

    a = await start('a');
    await expect(read(a, [0])).rejects.toMatchObject({ code: 'block-damaged' });
    await stop(a);
    a = await start('a');
    await until('the damage is known again', () => a.node.health.status().damage.length > 0 && isReady(a));
    expect((await statusOf(a.node, { software: '' })).warnings).toMatchObject([{ code: 'block-damaged' }]);
    expect([await add(a, 'more'), await read(a, [500])]).toEqual([{ status: 201 }, [EVENTS[500]]]);
    await stop(a);
    expect(readFileSync(sealed).equals(damaged)).toBe(true);

    flipBit(segmentFiles(join(path, 'a'), /^\d+\.entries/)[0]!);
    await expect(start('a')).rejects.toMatchObject({ code: 'block-damaged' });
    expect(await readRepaired(await start('a', { archive }))).toEqual(EVENTS);
  }));

it('purges the replicated log despite a file that it cannot repair', () =>
  withTestCluster(async ({ path, start }) => {
    const a = await start('a', SEGMENTS);
    await fill(a);
    const files = (pattern: RegExp) => segmentFiles(join(path, 'a'), pattern);
    await until('the segments are sealed', () => files(/-\d+\.payloads$/).length === 2);
    truncateSync(files(/-\d+\.payloads$/)[0]!);
    const isLogged = () => filesContaining(join(path, 'a', 'raft'), Buffer.from(EVENTS[600]!)).length > 0;
    expect(isLogged()).toBe(true);
    await eraseEvents(a.node, { ranges: [[511, 600]], reason: 'request' });
    await until('the log is purged', () => !isLogged());
  }));

it('spreads the checks of a range over the period, and starts over at its end', () => {
  const range = { first: 256, end: 1100, segmentLength: 256, periodMs: 400 };
  const due = (next: number, now: number) => dueSegment({ next, time: 1000 }, range, now);
  expect([due(512, 1099), due(512, 1100), due(512, 0)]).toEqual([undefined, 512, 512]);
  expect([due(0, 1100), due(1024, 1100), due(1280, 1100)]).toEqual([256, 1024, 256]);
});
