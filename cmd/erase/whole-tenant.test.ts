// Erases a whole tenant, and looks for its name. docs/guides/departure.md relies on this.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import pino from 'pino';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { createClient } from '../../src/client/index-node.ts';
import { type Server } from '../../src/server/api/server.ts';
import { filesContaining } from '../../testutils/fixtures/files-containing.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { isReady, joining, OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { tracesOf } from '../../testutils/fixtures/tenant-traces.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const tenant = 't_5c1e0b7a94d3f268e07b1ac45d92f3e6';
const staying = 't_b82f6d0c31a7e594c6f2083db17e4a95';
const NOT_NAMED = 'has logged its name.';
const SCAN_PAUSE_MS = 500;

it('leaves neither name nor tenant key on a node, in the archive or in a process log', () =>
  withTestCluster(async ({ path, start, stop, stopGracefully }) => {
    let output = '';
    const store = openDirectory(join(path, 'archive'));
    const options = {
      archive: { store, everyMs: 50 },
      logger: pino({ level: 'trace' }, { write: (line) => void (output += line) }),
      logsAccess: true,
      logsRequests: true,
      segmentLength: 256,
    };
    const leader = await start('a', options);
    await until('the leader is ready', () => isReady(leader));
    const follower = await start('b', { ...options, ...joining(leader) });
    const absent = await start('c', { ...options, ...joining(leader) });
    await until('all are ready', () => [follower, absent].every(isReady));
    const trust = leader.node.identity.signer.vkey;
    const urlOf = ({ addresses }: Server) => `http://${addresses.httpAddr}`;
    const connection = { endpoints: [urlOf(leader)], discover: false, trust };
    const client = createClient({ ...connection, apiKey: OPERATOR_KEY });
    const qed = (line: string) =>
      runQed([...line.split(' '), '-e', urlOf(leader), '-k', OPERATOR_KEY, '--trust', trust]);
    const get = async (route: string, key = OPERATOR_KEY) =>
      (await fetch(urlOf(leader) + route, { headers: { 'api-key': key } })).text();
    /** Waits for a condition on the files with the name. The pause leaves the CPU to the nodes. */
    const untilFiles = (what: string, isMet: (files: readonly string[]) => boolean) =>
      until(what, async () => {
        await sleep(SCAN_PAUSE_MS);
        return isMet(filesContaining(path, Buffer.from(tenant)));
      });

    await qed('rules set --preset audit');
    await client.setRetention({ tenant, lifetimeMs: 365 * 86_400_000 });
    const tenants = Array.from({ length: 300 }, (_, i) => (i % 2 === 0 ? tenant : staying));
    const events = tenants.map((org, i) => JSON.stringify({ action: 'paid', actor: { id: `u${i}` }, org }));
    await client.addBulk(events, { tenants });
    for (const hold of [true, false]) await client.setRetention({ tenant, hold });
    const retried = { tenant, idempotencyKey: `${tenant}-1` };
    await client.add('retried', retried);
    const { token } = await client.createViewerToken({ tenant });
    expect(
      await createClient({ ...connection, apiKey: token })
        .search('paid')
        .count(),
    ).toBe(150);
    expect(await get(`/search/stats?tenant=${tenant}&by=org`)).toContain(tenant);
    await get(`/search?tenant=${tenant}`, 'wrong');
    await get(`/search?tenant=${tenant}&q=(`);
    await get(`/${tenant}`);
    await client.suggestLabels('', { tenant });
    expect(JSON.stringify(await client.suggestTenants('t_'))).toContain(tenant);
    const places = [/\/c\/raft\//, /\/c\/.*\.payloads$/, /\.columns$/, /\/archive\//];
    await untilFiles('each kind of file has the name', (files) =>
      places.every((place) => files.some((file) => place.test(file))),
    );
    const manifest = () => parseManifest(readFileSync(join(path, 'archive/manifest')));
    await until('a state snapshot is archived', () => manifest().snapshots.length > 0);
    const keys = { gone: await client.tenantKey(tenant), staying: await client.tenantKey(staying) };

    await stop(absent);
    const erased = await qed(`erase --tenant ${tenant} --query * --reason case-7 --yes`);
    expect(erased).toMatchObject({ exitCode: 0, out: expect.stringContaining(NOT_NAMED) as string });
    const returned = await start('c', options);
    await untilFiles('no file has the name', (files) => files.length === 0);
    // Neither a late retry nor the final check may bring the name back.
    await client.add('retried', retried);
    expect((await qed(`erase --tenant ${tenant} --query * --reason case-7`)).out).toContain('Erased 0');
    await untilFiles('no file has the name again', (files) => files.length === 0);
    const served = [await client.suggestTenants('t_'), await qed('search --system --format ndjson')];
    expect(JSON.stringify(served)).toContain(staying);
    expect(JSON.stringify(served)).not.toContain(tenant);

    // Without the name, no output may let the tenant's hold look log-wide.
    for (const format of ['ndjson', 'csv', 'text'])
      expect((await qed(`search label:qed:retention --format ${format}`)).out).toMatch(
        /(tenantId":"|,"ID |tenantId=)[0-9a-f]{32}/,
      );
    const copy = await runQed([
      'archive',
      'copy',
      '--from',
      join(path, 'archive'),
      '--to',
      join(path, 'backup'),
      '--trust',
      trust,
    ]);
    expect(copy).toMatchObject({ exitCode: 0 });

    // A graceful stop logs the access counts.
    await stopGracefully(leader);
    await stop(follower, returned);
    expect(output).toContain('"route":"/search"');
    writeFileSync(join(path, 'nodes.log'), output);
    expect(filesContaining(path, Buffer.from('"exports"'))).not.toEqual([]);
    expect((await tracesOf(path, keys.staying)).join()).toMatch(/archive\/payloads/);
    expect((await tracesOf(path, keys.staying)).join()).toMatch(/backup\/payloads/);
    expect(await tracesOf(path, keys.gone)).toEqual([]);
  }));
