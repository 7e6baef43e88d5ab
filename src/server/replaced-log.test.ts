// Nodes that were presumed lost return after a successor has replaced their log.
import { join } from 'node:path';
import { add, codeOf, has, isReady, joining, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { openDirectory } from '../archive/directory.ts';
import { recordSuccessorAfterLoss } from '../features/closing/create-successor.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { createClient } from '../client/client.ts';
import { openSeries, seriesVerdict } from '../client/series.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { restore } from '../node/recovery/restore.ts';
import { TABLES } from '../features/tables.ts';
import { readPrivateKey } from '../crypto/keys.ts';
import { createLogSigner, signSuccession } from '../crypto/signer.ts';
import { recover } from './recover.ts';
import { type Server } from './server.ts';

const successor = createLogSigner('next', keyOfSeed(2)).verifier;

async function successorOf({ addresses, node }: Server): Promise<string | undefined> {
  const client = createClient({
    endpoints: [`http://${addresses.httpAddr}`],
    trust: node.identity.signer.vkey,
    discover: false,
  });
  return (await client.end())?.successor?.name;
}

it.each(['running', 'restarted'])('rejects appends but serves proofs on %s nodes', (state) =>
  withTestCluster(async ({ path, start, stop }) => {
    const files = openDirectory(join(path, 'archive'));
    const archive = { files, everyMs: 20 };
    const a = await start('a', { archive });
    await until('it is ready', () => isReady(a));
    expect((await add(a, 'one')).status).toBe(201);
    await until('it is archived', async () => (await files.get('checkpoint')) !== undefined);
    const servers = state === 'running' ? [a, await start('b', { archive, ...joining(a) })] : [];
    await until('all are ready', () => servers.every(isReady));
    if (state === 'restarted') await stop(a);

    const oldKeys = [readPrivateKey(join(path, 'log_key.pem'))];
    const old = a.node.identity.signer.verifier;
    // The event of the join may not be archived yet.
    await recordSuccessorAfterLoss({ files, old, oldKeys, successor, acceptsDataLoss: true });
    // With this interval, only the check at startup can detect it.
    if (state === 'restarted') servers.push(await start('a', { archive: { files, everyMs: 3_600_000 } }));
    for (const server of servers) {
      await until('it is read-only', () => codeOf(server) === 'read-only');
      expect((await add(server, 'two')).code).toBe('read-only');
      expect(has(server, 'one')).toBe(true);
      expect(await successorOf(server)).toBe('next');
    }
  }),
);

it('names the successor on a restored node that has no archive', () =>
  withTestCluster(async ({ path, start, stop }) => {
    const files = openDirectory(join(path, 'archive'));
    const a = await start('a', { archive: { files, everyMs: 20 } });
    await until('it is ready', () => isReady(a));
    expect((await add(a, 'one')).status).toBe(201);
    await until('it is archived', async () => (await files.get('checkpoint')) !== undefined);
    await stop(a);
    const log = a.node.identity.signer.verifier;
    const oldKeys = [readPrivateKey(join(path, 'log_key.pem'))];
    await restore({ tables: TABLES, files, path: join(path, 'earlier'), log, hash: nativeHash });
    await recordSuccessorAfterLoss({ files, old: log, oldKeys, successor });

    // A node that was restored earlier cannot know it, and the verdict says so.
    const endpoints = [`http://${(await start('earlier')).addresses.httpAddr}`];
    const logs = await openSeries({ endpoints, trust: a.node.identity.signer.vkey }).logs();
    expect(seriesVerdict(logs, undefined, []).notChecked).toContain(
      `whether a successor unknown to its nodes has replaced ${log.name} after a loss`,
    );

    await restore({ tables: TABLES, files, path: join(path, 'restored'), log, hash: nativeHash });
    await expect(recover({ path: join(path, 'restored') })).rejects.toThrow(/the log has ended/);
    expect(await successorOf(await start('restored'))).toBe('next');
  }));

it('ignores a successor that the log key has not signed', () =>
  withTestCluster(async ({ path, start }) => {
    const files = openDirectory(join(path, 'archive'));
    const last = { origin: 'log', size: 1, root: new Uint8Array(32) };
    const note = signSuccession(keyOfSeed(3), { successor, last });
    await files.put('successor', encodeUtf8(JSON.stringify({ note })), 'new');
    const server = await start('a', { archive: { files, everyMs: 20 } });
    await until('it is ready', () => isReady(server));
    expect((await add(server, 'one')).status).toBe(201);
  }));
