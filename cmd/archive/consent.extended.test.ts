// What qed archive repair shows before --accept-data-loss, and what it remembers afterwards.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { eraseEvents } from '../../src/server/administration/erasure/service.ts';
import { type Server } from '../../src/server/api/server.ts';
import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { fill, flipBit, read, segmentFiles, SEGMENTS } from '../../testutils/fixtures/damaged-log.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { isReady, OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../testutils/fixtures/store-contents.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { archiveCommand } from './archive.ts';

async function repair(server: Server, ...more: string[]) {
  await until('the node is ready', () => isReady(server));
  const flags = ['-k', OPERATOR_KEY, '--mgmt-endpoint', server.addresses.mgmtAddr!];
  return runCommand(archiveCommand, ['archive', 'repair', ...flags, ...more]);
}

async function expectOneConsent(server: Server, events: number, versions: string): Promise<void> {
  expect((await repair(server)).err).toContain(
    `no intact copy of ${events} events among versions ${versions} (`,
  );
  expect((await repair(server, '--accept-data-loss')).out).toContain(`without an intact copy: ${events}.`);
  const { exitCode, out } = await repair(server);
  expect([exitCode, out]).toEqual([
    0,
    expect.stringMatching(/Repaired: 0\.[^]*are lost\. The loss was accepted/),
  ]);
}

it.each([false, true])('asks once for all lost payloads, also if the archive lacks them: %s', (hasArchive) =>
  withTestCluster(async ({ path, start, stop }) => {
    const store = memoryObjectStore();
    const options = { ...SEGMENTS, ...(hasArchive && { archive: { store, everyMs: 20 } }) };
    const files = (pattern: RegExp) => segmentFiles(join(path, 'a'), pattern);
    const first = await start('a', options);
    await fill(first);
    await until(
      'the segments are sealed',
      () => files(/payloads$/).length === 3 && files(/-.*payloads$/).length === 2,
    );
    if (hasArchive) await until('the log is archived', () => manifestIn(store)?.size === 1100);
    await stop(first);
    for (const file of files(/-.*payloads$/)) rmSync(file);
    for (const name of store.content.keys())
      if (/^payloads\/0+(512)?-/.test(name)) store.content.delete(name);
    await expectOneConsent(await start('a', options), 1024, '0 to 1023');
  }),
);

it('counts the whole open segment', () =>
  withTestCluster(async ({ path, start, stopGracefully }) => {
    const first = await start('a');
    await fill(first);
    await stopGracefully(first);
    for (const file of segmentFiles(join(path, 'a'), /payloads$/)) rmSync(file);
    await expectOneConsent(await start('a'), 1100, '0 to 1099');
  }));

it('alerts about missing payloads only until their loss is accepted', () =>
  withTestCluster(async ({ path, start, stop }) => {
    const first = await start('a', SEGMENTS);
    await fill(first);
    await stop(first);
    flipBit(segmentFiles(join(path, 'a'), /^\d+\.payloads/).at(-1)!);
    const second = await start('a');
    await until('the node is ready', () => isReady(second));
    await eraseEvents(second.node, { ranges: [[1099, 1099]], reason: 'request' });
    await until('the block is dropped', () => read(second).then(Boolean, () => false));
    async function withheld(): Promise<string | undefined> {
      const response = await fetch(`http://${second.addresses.metricsAddr}/metrics`);
      return /^qed_withheld_payloads (\d+)$/m.exec(await response.text())?.[1];
    }
    await repair(second);
    await until('the payloads are counted', async () => (await withheld()) === '75');
    await repair(second, '--accept-data-loss');
    expect(await withheld()).toBe('0');
  }));

it.each([false, true])('asks once for all lost entries, also without a manifest: %s', (isManifestLost) =>
  withTestCluster(async ({ start }) => {
    const store = memoryObjectStore();
    const server = await start('a', { ...SEGMENTS, cacheBytes: 0, archive: { store, everyMs: 20 } });
    await fill(server);
    await until('the log is archived', () => manifestIn(store)?.size === 1100);
    await until('the segments are evicted', () => server.node.reader.isEvicted(1023));
    for (const name of store.content.keys()) if (/^entries\/0+(512)?-/.test(name)) store.content.delete(name);
    if (isManifestLost) store.content.delete('manifest');
    await expectOneConsent(server, 1024, '0 to 1023');
  }),
);

it('asks only for a new loss after a gap on the disk', () =>
  withTestCluster(async ({ path, start }) => {
    const server = await start('a', SEGMENTS);
    await fill(server);
    const files = (pattern: RegExp) => segmentFiles(join(path, 'a'), pattern);
    await until('the segments are sealed', () => files(/-.*entries$/).length === 2);
    flipBit(files(/-.*entries$/)[0]!);
    await expectOneConsent(server, 256, '0 to 255');
    flipBit(files(/-.*entries$/)[1]!);
    await expectOneConsent(server, 256, '512 to 767');
  }));
