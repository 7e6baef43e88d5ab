import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import pino from 'pino';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { createClient } from '../../src/client/client.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { flipBit } from '../../testutils/fixtures/damaged-log.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { isReady, OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { testDisks } from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { startArchiveServer } from '../archive/archive-server.ts';
import { openFiles } from '../archive/locations.ts';
import { createProcessContext } from '../cli/process-context.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';

/** Several segments and a state snapshot, followed by an erasure. */
function withArchive(work: (archive: string, trust: string) => Promise<void>, length = 600) {
  return withTestCluster(async ({ path, start, stopGracefully }) => {
    const archive = join(path, 'archive');
    const store = openDirectory(archive);
    const server = await start('a', { archive: { store, everyMs: 20 }, segmentLength: 256 });
    await until('it is ready', () => isReady(server));
    const url = `http://${server.addresses.httpAddr}`;
    const trust = server.node.identity.signer.vkey;
    const client = createClient({ endpoints: [url], apiKey: OPERATOR_KEY, trust });
    await client.add('payment of alice', { tenant: 'acme' });
    await client.add('payment of bob', { tenant: 'acme', labels: ['user:bob'] });
    await client.addBulk(Array.from({ length }, (_, i) => `payment ${i}`));
    await until('it has a snapshot', async () => {
      const manifest = await store.get('manifest');
      return manifest !== undefined && parseManifest(manifest.bytes).snapshots.length > 0;
    });
    await runQed(`erase --query alice --reason r --yes -e ${url} -k ${OPERATOR_KEY}`.split(' '));
    await stopGracefully(server);
    await work(archive, trust);
  });
}

it('searches an archive with only the trust file', () =>
  withArchive(async (archive, trust) => {
    const search = (line: string, key = trust) =>
      runQed(`search ${line} --from ${archive} --trust ${key}`.split(' '));
    const { out, err, exitCode } = await search('payment --count');
    expect([out.trim(), err, exitCode]).toEqual(['601', expect.stringContaining('ends at version'), 0]);
    expect(await search(`label:user:bob --tenant acme --save ${archive}.json`)).toMatchObject({
      exitCode: 0,
    });
    expect(await runQed(['verify', `${archive}.json`, '--tenant', 'acme', '--trust', trust])).toMatchObject({
      exitCode: 0,
    });
    expect(await search('payment', testDisks().identity.signer.vkey)).toMatchObject({ exitCode: 2, out: '' });
    expect(await search('--follow')).toMatchObject({ exitCode: 64 });

    const payloads = join(archive, 'payloads');
    for (const name of readdirSync(payloads)) if (/^0+256-/.test(name)) flipBit(join(payloads, name));
    const damaged = await search('payment --count');
    expect([damaged.exitCode, damaged.err]).toEqual([2, expect.stringContaining('qed archive repair')]);
    expect(damaged.err).not.toContain('Retry');
  }));

it('sieves the compressed blocks of an archive', () =>
  withArchive(async (archive, trust) => {
    const search = (text: string) =>
      runQed(`search ${text} --count --json --from ${archive} --trust ${trust}`.split(' '));
    const { out, exitCode } = await search('bob');
    expect([JSON.parse(out), exitCode]).toMatchObject([{ count: 1, unknown: 1 }, 0]);
    expect(out).toMatch(/"1\d{3} events were hashed and excluded/);
  }, 2_200));

const statusOf = async (url: string) => (await fetch(url)).status;

it('serves events only with a key, and leaves no copy', () =>
  withArchive(async (archive, trust) => {
    async function serve(keys: readonly string[], work: (url: string) => Promise<void>) {
      const { defer, close } = new Cleanup();
      const context = { ...createProcessContext(), defer, progress: () => undefined };
      const options = {
        files: await openFiles(archive, '', {}, context),
        trust: parseTrust(trust),
        eventKeys: keys.map(singleKey),
        publicProofs: keys.length === 0,
        checkHistory: () => Promise.resolve(),
        listener: { address: { host: '127.0.0.1', port: 0 }, flag: '', allowPortFallback: false },
        logger: pino({ level: 'silent' }),
      };
      const { url, scratch } = await startArchiveServer(options, context);
      await work(url).finally(close);
      expect(existsSync(scratch)).toBe(false);
    }
    const count = (url: string, apiKey?: string) =>
      createClient({ endpoints: [url], trust, apiKey })
        .search('bob', { tenant: 'acme' })
        .count();
    const PAYLOADS = '/private/payloads/000/0';

    await serve([], async (url) => {
      expect([await statusOf(`${url}/checkpoint`), await statusOf(url + PAYLOADS)]).toEqual([200, 404]);
      await expect(count(url)).rejects.toMatchObject({ code: 'not-found' });
    });
    await serve(['key'], async (url) => {
      expect(await count(url, 'key')).toBe(1);
      await expect(count(url)).rejects.toMatchObject({ code: 'unauthorized' });
    });
  }));
