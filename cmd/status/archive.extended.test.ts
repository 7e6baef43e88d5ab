// What qed status and qed erase report when a node or the archive lacks something.
import { join } from 'node:path';
import { pino } from 'pino';
import { type Server } from '../../src/server/api/server.ts';
import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { fill, flipBit, segmentFiles, SEGMENTS } from '../../testutils/fixtures/damaged-log.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { add, isReady, joining, OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../testutils/fixtures/store-contents.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { archiveCommand } from '../archive/archive.ts';
import { eraseCommand } from '../erase/erase.ts';
import { type Diagnosis } from '../../src/server/api/status/diagnose.ts';
import { statusCommand } from './status.ts';

const flagsOf = ({ addresses }: Server) => ['-k', OPERATOR_KEY, '--mgmt-endpoint', addresses.mgmtAddr!];
const repair = (server: Server) =>
  runCommand(archiveCommand, ['archive', 'repair', '--accept-data-loss', ...flagsOf(server)]);

async function problems(server: Server, code: string, kind: 'problems' | 'warnings' = 'problems') {
  const { out } = await runCommand(statusCommand, ['status', '--json', ...flagsOf(server)]);
  return (JSON.parse(out) as Diagnosis)[kind].filter((problem) => problem.code === code);
}

async function erase(server: Server, versions: string) {
  await until('the node is ready', () => isReady(server));
  const { vkey } = server.node.identity.signer;
  const flags = ['-k', OPERATOR_KEY, '-e', `http://${server.addresses.httpAddr}`, '--trust', vkey];
  return runCommand(eraseCommand, ['erase', '--version', versions, '--reason', 'r', '--wait', '0', ...flags]);
}

it('names a node without the archive, whose erasures are incomplete unless archiving was stopped', () =>
  withTestCluster(async ({ start, stop }) => {
    const store = memoryObjectStore();
    const a = await start('a', { archive: { store, everyMs: 20 } });
    for (const event of ['one', 'two']) await add(a, event);
    await until('they are archived', () => manifestIn(store)?.size === 2);
    let logged = '';
    const logger = pino({}, { write: (line) => void (logged += line) });
    let b = await start('b', { ...joining(a), logger });
    const { exitCode, out } = await erase(b, '0');
    expect([exitCode, out]).toEqual([2, expect.stringContaining('unknown whether the erasure has reached')]);
    expect(await problems(a, 'archive-unconfigured')).toMatchObject([{ nodeId: 'b' }]);
    await until('it is logged', () => logged.includes('without --archive'));
    await stop(b);
    b = await start('b', { isArchiveDisabled: true });
    expect(await erase(b, '1')).toMatchObject({ exitCode: 0 });
    expect(await problems(b, 'archive-unconfigured')).toEqual([]);
  }));

it('names the accepted loss of payloads as a warning, until they are erased', () =>
  withTestCluster(async ({ start, path }) => {
    const server = await start('a', SEGMENTS);
    await fill(server);
    const sealed = () => segmentFiles(join(path, 'a'), /-.*\.payloads/);
    await until('the segments are sealed', () => sealed().length === 2);
    flipBit(sealed()[0]!);
    await repair(server);
    expect(await problems(server, 'payload-withheld')).toEqual([]);
    expect(await problems(server, 'events-lost', 'warnings')).toHaveLength(1);
    await erase(server, '0-511');
    expect(await problems(server, 'events-lost', 'warnings')).toEqual([]);
  }));

it.each(['entries/', 'payloads/'])('suggests a repair of missing %s, and reports an accepted gap', (prefix) =>
  withTestCluster(async ({ start, stop }) => {
    const store = memoryObjectStore();
    const options = { ...SEGMENTS, cacheBytes: 0, archive: { store, everyMs: 20 } };
    let server = await start('a', options);
    await fill(server);
    await until('the segments are evicted', () => server.node.reader.isEvicted(1023));
    expect(await problems(server, 'archive-incomplete')).toEqual([]);
    await stop(server);
    for (const name of store.content.keys())
      if (name.startsWith(prefix + '0'.repeat(16))) store.content.delete(name);
    server = await start('a', options);
    await until(
      'it is reported',
      async () => (await problems(server, 'sweep-retrying', 'warnings')).length > 0,
    );
    const [problem] = await problems(server, 'sweep-retrying', 'warnings');
    expect(problem!.next).toContain('qed archive repair');
    expect(await problems(server, 'upload-retrying', 'warnings')).toEqual([]);
    expect(await repair(server)).toMatchObject({ exitCode: 0 });
    await until(
      'the gap is reported',
      async () => (await problems(server, 'events-lost', 'warnings')).length > 0,
    );
    expect(await problems(server, 'archive-incomplete')).toEqual([]);
  }),
);

it('reports a leader whose archive is empty, which starts a second one only on request', () =>
  withTestCluster(async ({ start }) => {
    const store = memoryObjectStore();
    const unmounted = memoryObjectStore();
    const a = await start('a', { archive: { store, everyMs: 20 } });
    await add(a, 'a secret');
    await until('it is archived', () => manifestIn(store)?.size === 1);
    const b = await start('b', { ...joining(a), archive: { store: unmounted, everyMs: 20 } });
    await until('b leads', async () => {
      await a.node.cluster.admin.transferLeadership('b').catch(() => undefined);
      return b.node.cluster.status().isLeader;
    });
    const failing = () => problems(b, 'upload-retrying', 'warnings');
    await until('b has tried to publish', async () => unmounted.content.size + (await failing()).length > 0);
    expect([...unmounted.content.keys()]).toEqual([]);
    expect((await failing())[0]!.next).toMatch(/volume is mounted.*qed archive repair/);
    const refused = await runCommand(archiveCommand, ['archive', 'repair', ...flagsOf(b)]);
    expect([refused.exitCode, unmounted.content.size]).toEqual([2, 0]);
    expect(refused.err).toMatch(/volume is mounted.*qed archive repair --accept-data-loss/);
    expect((await repair(b)).out).toMatch(/ATTENTION: .*new archive.*Erasures no longer reach/);
    await add(b, 'more');
    await until('b archives', () => manifestIn(unmounted)?.size === b.node.reader.version! + 1);
  }));
