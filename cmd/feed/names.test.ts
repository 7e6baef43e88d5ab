import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { boundPort } from '../../src/core/base/address.ts';
import { createClient } from '../../src/client/index-node.ts';
import { withFeed } from '../../testutils/fixtures/feed-daemon.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const SECRET = '0123456789abcdef0123456789abcdef';
const EVENT = { actor: { id: 'u1' }, onBehalfOf: { id: 'u2' }, targets: [{ id: 'gone' }, { id: 'd1' }] };

const namesIn = (tenant: string | null) => ({
  actor: { id: 'u1', name: `Alice of ${tenant}`, email: 'alice@example.com' },
  onBehalfOf: { id: 'u2', name: 'Bob' },
  targets: [{ id: 'd1', name: 'Plan' }],
});

/** A log with one event in each tenant, and a server with /names and any destination. */
async function openScene({ url, vkey, directory }: MemoryServer) {
  const received: Record<string, string> = {};
  const failing = new Set<string>();
  const server = createServer((request, response) => {
    void buffer(request).then((body) => {
      const path = request.url!.slice(1);
      if (path !== 'names') {
        received[path] = (received[path] ?? '') + body.toString();
        return response.end();
      }
      if (request.headers.authorization !== `Bearer ${SECRET}`) return response.writeHead(401).end();
      const { tenant } = JSON.parse(body.toString()) as { tenant: string };
      response.writeHead(failing.has(tenant) ? 500 : 200);
      return response.end(JSON.stringify({ u1: namesIn(tenant).actor, u2: 'Bob', d1: 'Plan' }));
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const base = `http://127.0.0.1:${boundPort(server)}`;
  const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
  await client.addBulk([EVENT, EVENT], { tenants: ['acme', 'globex'] });
  await client.add(EVENT);
  const feed = `feed -e ${url} -k ${API_KEY} --trust ${vkey} -l error --names-url ${base}/names`;
  return { base, directory, feed, received, failing, close: () => server.close().closeAllConnections() };
}

const withScene = (work: (scene: Awaited<ReturnType<typeof openScene>>) => Promise<void>) =>
  withMemoryServer(async (server) => {
    const scene = await openScene(server);
    await work(scene).finally(scene.close);
  });

it("adds each tenant's names to a single feed, beside the unchanged payload", () =>
  withScene(async ({ feed, base, directory, received }) => {
    const line = `${feed} --once --cursor ${directory}/cursor --post ${base}/all`;
    expect((await runQed(line.split(' '))).err).toContain('--names-url requires a secret');
    expect(await runQed(`${line} --feed-secret ${SECRET}`.split(' '))).toMatchObject({ exitCode: 0 });
    const lines = received['all']!.trim().split('\n');
    expect(lines.map((text): unknown => JSON.parse(text))).toEqual(
      ['acme', 'globex', null].map((tenant): unknown =>
        expect.objectContaining({ event: EVENT, unverifiedNames: namesIn(tenant) }),
      ),
    );
  }));

it('holds back only the feed whose lookup fails, blames the provider, and keeps no name', () =>
  withScene(async ({ feed, base, directory, received, failing }) => {
    const feeds = [
      { name: 'a', tenant: 'acme', url: `${base}/a`, start: 'beginning' },
      { name: 'g', tenant: 'globex', url: `${base}/g`, start: 'beginning', format: 'otlp' },
    ];
    writeFileSync(`${directory}/list`, JSON.stringify({ feeds }));
    failing.add('acme');
    const state = `${directory}/state`;
    const list = `--list ${directory}/list --state-dir ${state} --allow-network 127.0.0.1`;
    await withFeed(`${feed} ${list} --feed-secret ${SECRET}`, async ({ daemon, logged }) => {
      await until(
        'only one feed delivers',
        () => 'g' in received && Boolean(daemon.feeds('a')[0]?.lastError),
      );
      expect(daemon.feeds('a')[0]!.message).toContain('provider');
      expect(received).not.toHaveProperty('a');
      failing.clear();
      await until('the other feed delivers', () => 'a' in received);
      expect(logged.join('') + JSON.stringify(daemon.feeds())).not.toMatch(/Alice|acme/);
    });
    expect(JSON.parse(received['a']!)).toMatchObject({ unverifiedNames: namesIn('acme') });
    expect(received['g']).toContain('qed.unverified_names');
    expect(received['g']!.match(/Alice of [a-z]+/g)).toEqual(['Alice of globex']);
    for (const file of readdirSync(state))
      expect(readFileSync(`${state}/${file}`, 'latin1')).not.toContain('Alice');
  }));
