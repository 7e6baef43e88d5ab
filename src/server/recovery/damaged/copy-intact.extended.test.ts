import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { isReady, withTestCluster, type TestCluster } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { decodeUtf8 } from '../../../core/crypto/encoding.ts';
import { logChange } from '../../administration/credentials/service.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { setRetention } from '../../administration/retention/service.ts';
import { preparedOnce } from '../../api/cluster.suite.ts';
import { type Server } from '../../api/server.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { scanEntries } from '../../storage/scan/scan.ts';

const consent = { acceptsDataLoss: true };
const BATCH = 40;
/** The tenant secret, three batches, an erasure, a key, its revocation and a hold. */
const SIZE = 1 + 3 * BATCH + 4;
const ERASED = 5;
const ENTRIES = 'segments/0000000000.entries';

async function append(server: Server, first: number, count: number): Promise<void> {
  await until('the node is ready', () => isReady(server));
  const versions = versionsFrom(first, count);
  const { events, eventDigests } = payloadRequest(versions.map((version) => `event ${version}`));
  await server.node.writer.add({ key: undefined, events, eventDigests, tenants: versions.map(() => 'acme') });
}

const filled = preparedOnce(async (cluster) => {
  const server = await cluster.start('a');
  for (let first = 1; first < 3 * BATCH; first += BATCH) await append(server, first, BATCH);
  await cluster.stop(server);
  // These files still have the payload, as after a crash before its purge.
  cpSync(at(cluster, 'segments'), join(cluster.path, 'unpurged'), { recursive: true });
  const again = await cluster.start('a');
  await until('the node is ready', () => isReady(again));
  await eraseEvents(again.node, {
    ranges: [
      [ERASED, ERASED],
      [100, 100],
    ],
    reason: 'request',
    tenant: 'acme',
  });
  await logChange(
    again.node,
    { action: 'create', name: 'app', scopes: ['read'], keyHash: new Uint8Array(32) },
    '',
  );
  await logChange(again.node, { action: 'revoke', name: 'app' }, '');
  await setRetention(again.node, { hold: true });
  await cluster.stop(again);
});

const at = ({ path }: TestCluster, name: string): string => join(path, 'a', name);
const remove = (cluster: TestCluster, name: string) => rmSync(at(cluster, name), { recursive: true });

/** Returns the number of events in the block, which a flush may have ended early. */
function damageBlock(
  cluster: TestCluster,
  version: number,
  edit: (block: Uint8Array) => void,
  name = ENTRIES,
): number {
  const bytes = new Uint8Array(readFileSync(at(cluster, name)));
  const run = scanEntries(bytes, 0).runs.find(({ first }) => first === version)!;
  edit(run.bytes);
  writeFileSync(at(cluster, name), bytes);
  return run.end - run.first;
}

function filesIn(directory: string): unknown {
  const names = readdirSync(directory, { recursive: true }) as string[];
  return names.sort().map((name) => [name, statSync(join(directory, name)).mtimeMs]);
}

/** The versions whose own payload the recovered node serves. */
async function servedBy(cluster: TestCluster): Promise<number[]> {
  const server = await cluster.start('a-recovered', { ...newKey(cluster), nodeId: 'a' });
  await until('the node is ready', () => isReady(server));
  const { reader } = server.node;
  const rows = await reader.payloads(versionsFrom(0, reader.version! + 1));
  await append(server, 1000, 1);
  return rows.flatMap((row) =>
    row && decodeUtf8(row.payload) === `event ${row.version}` ? [row.version] : [],
  );
}

const ALL = versionsFrom(1, 3 * BATCH).filter((version) => version !== ERASED && version !== 100);

it('cuts before lost entries, reports what that drops, and erases again', () =>
  withTestCluster(async (cluster) => {
    await filled(cluster);
    for (const name of readdirSync(join(cluster.path, 'unpurged')).filter((one) => one.endsWith('.payloads')))
      cpSync(join(cluster.path, 'unpurged', name), at(cluster, 'segments/0000000099.payloads'));
    const lost = damageBlock(cluster, 64, (block) => block.fill(0, 50, 100));
    remove(cluster, 'raft');
    const before = filesIn(at(cluster, ''));
    await expect(recoverIn(cluster, 'a')).rejects.toThrow('--accept-data-loss is required');
    expect(existsSync(join(cluster.path, 'a-recovered/segments'))).toBe(false);

    const dryRun = await recoverIn(cluster, 'a', { ...consent, isDryRun: true });
    const report = await recoverIn(cluster, 'a', consent);
    expect([dryRun, await recoverIn(cluster, 'a', consent)]).toEqual([report, report]);
    expect(filesIn(at(cluster, ''))).toEqual(before);
    expect(report).toMatchObject({ cut: 1 + BATCH, to: join(cluster.path, 'a-recovered') });
    expect(report.warnings).toContain(`the cut at version 41 drops intact events: ${SIZE - 41 - lost}`);
    expect(report.warnings.join()).not.toContain('missing payloads');
    expect(report.notes!.join('\n')).toMatch(
      /erasure of versions 5,100.* logged again for 5\.\n.*revocation of API key app.*\n.*with a legal hold/,
    );
    expect(await servedBy(cluster)).toEqual(ALL.filter((version) => version <= BATCH));
  }));

it('corrects a flipped bit', () =>
  withTestCluster(async (cluster) => {
    await filled(cluster);
    damageBlock(cluster, 32, (block) => (block[200]! ^= 4));
    remove(cluster, 'raft');
    await expect(recoverIn(cluster, 'a')).rejects.toThrow('no WAL shows where the log ended');
    const { cut, notes } = await recoverIn(cluster, 'a', consent);
    expect([cut, notes]).toEqual([
      SIZE,
      expect.arrayContaining([expect.stringContaining('from version 32')]),
    ]);
    expect(await servedBy(cluster)).toEqual(ALL);
  }));

it('loses nothing with the database, not even system events or those that only the WAL has', () =>
  withTestCluster(async (cluster) => {
    await filled(cluster);
    const flushed = join(cluster.path, 'flushed');
    const server = await cluster.start('a');
    await append(server, SIZE, 1);
    await cluster.stop(server);
    cpSync(at(cluster, 'segments'), flushed, { recursive: true });
    const last = await cluster.start('a');
    await append(last, SIZE + 1, 2);
    const head = last.node.reader.latest().signedSnapshot.checkpoint;
    await cluster.stop(last);
    for (const name of ['db', 'segments']) remove(cluster, name);
    cpSync(flushed, at(cluster, 'segments'), { recursive: true });

    const report = await recoverIn(cluster, 'a', { head });
    // The copy has no trusted time, and this recovery has no bucket to ask.
    const warnings = [expect.stringMatching(/^no bucket has confirmed the time/)];
    expect(report).toMatchObject({ cut: SIZE + 3, warnings });
    expect(report.notes!.join()).toMatch(
      /and 2 from its WAL.*The first 128 entries match a checkpoint of --head/,
    );
    expect(await servedBy(cluster)).toEqual([...ALL, ...versionsFrom(SIZE, 3)]);
  }));

it('never drops what the archive has, and never overwrites a node', () =>
  withTestCluster(async (cluster) => {
    await filled(cluster);
    const store = memoryObjectStore();
    const server = await cluster.start('a', { archive: { store, everyMs: 50 } });
    await until('it is archived', () => store.content.has('manifest'));
    await append(server, SIZE, 1);
    await cluster.stop(server);
    await cluster.copy('a');
    for (const name of ['raft', ENTRIES]) remove(cluster, name);
    await expect(recoverIn(cluster, 'a', { ...consent, archive: store })).rejects.toThrow(
      'every event would be declared lost',
    );
    const to = join(cluster.path, 'a.copy');
    await expect(recoverIn(cluster, 'a', { ...consent, to })).rejects.toThrow('already contains node data');
    expect(existsSync(join(to, ENTRIES))).toBe(true);
    expect(await recoverIn(cluster, 'a', { ...consent, isArchiveDisabled: true })).toMatchObject({ cut: 0 });
    expect(await servedBy(cluster)).toEqual([]);
  }));

it('reads past the tiles of a sealed file, and corrects a bit next to them', () =>
  withTestCluster(async (cluster) => {
    const server = await cluster.start('a', { segmentLength: 512 });
    await append(server, 1, 600);
    const sealed = () => readdirSync(at(cluster, 'segments')).find((name) => /-\d+\.entries$/.test(name));
    await until('it is sealed', () => sealed() !== undefined && !existsSync(at(cluster, ENTRIES)));
    await cluster.stop(server);
    damageBlock(cluster, 256, (block) => (block[0]! ^= 1), `segments/${sealed()!}`);
    remove(cluster, 'raft');
    expect(await recoverIn(cluster, 'a', consent)).toMatchObject({ cut: 601 });
    expect(await servedBy(cluster)).toEqual(versionsFrom(1, 600));
  }));
