// The node's health URL also covers the way from the real proxy to the public listeners.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { describeUnless } from '../../fixtures/prerequisites.ts';
import { anyPort, withTestCluster } from '../../fixtures/servers.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { withProcesses } from '../harness/processes.ts';
import { noCaddy, startCaddy, type Caddy } from './caddy.ts';

const SECRET = 'secret-of-the-monitor';
const HEALTHY = { status: 200, text: '{"status":"ok","problems":[]}' };
const unserved: unknown = expect.stringMatching(/reaches no public listener.*--public-addr.*NODE_ADDR/);
const UNSERVED = { status: 503, text: unserved };

const health = (caddy: Caddy) => caddy.send(`/health/${SECRET}/node`);

function untilHealth(caddy: Caddy, { status }: typeof HEALTHY | typeof UNSERVED): Promise<void> {
  return until(`the health URL responds with ${status}`, async () => (await health(caddy)).status === status);
}

describeUnless(noCaddy)('the health URL', () => {
  it.each([
    ['one machine', 1],
    ['a cluster', 3],
  ])('of %s passes only while the proxy reaches a public listener', (_, count) =>
    withProcesses((processes, directory) =>
      withTestCluster(async ({ start, stop }) => {
        const ports: number[] = [];
        for (let i = 0; i < count; i++) ports.push(await freePort());
        const listener = (port: number) => ({ ...anyPort, address: { host: '127.0.0.1', port } });
        const http = listener(await freePort());
        const caddy = await startCaddy(processes, directory, {
          HEALTH_SECRET: SECRET,
          NODE_HEALTH_ADDR: `127.0.0.1:${http.address.port}`,
          NODE_ADDR: ports.map((port) => `127.0.0.1:${port}`).join(' '),
        });

        const unlisted = await start('a', { http });
        await until(
          'the node is healthy',
          async () => (await fetch(`http://${unlisted.addresses.httpAddr}/health`)).ok,
        );
        await until('the proxy sees that', async () =>
          (await health(caddy)).text.includes('public listener'),
        );
        const response = await health(caddy);
        expect(response).toMatchObject({ ...UNSERVED, headers: { 'cache-control': 'no-store' } });
        expect(JSON.parse(response.text)).toMatchObject({ code: 'unreachable' });
        expect((await caddy.send(`/health/${SECRET}/node`, { method: 'HEAD' })).status).toBe(503);

        await stop(unlisted);
        expect((await health(caddy)).text).toContain('node is not responding');
        const node = await start('a', { http, public: listener(ports.at(-1)!) });
        await untilHealth(caddy, HEALTHY);
        // The other listeners of the cluster are still out of reach, and customers avoid them too.
        for (const _port of ports)
          expect(await health(caddy)).toMatchObject({ ...HEALTHY, headers: { 'cache-control': 'no-store' } });
        await until('customers are served', async () => (await caddy.send('/info')).status === 200);
        expect((await fetch(`http://127.0.0.1:${ports.at(-1)}/health`)).status).toBe(404);
        await stop(node);
        expect(caddy.process.output()).not.toContain(SECRET);
      }),
    ),
  );

  it('fails while the public listener hangs or is not ready, and never tells it the secret', () =>
    withProcesses(async (processes, directory) => {
      let state = 'ready';
      const received = new Set<string>();
      const privateListener = createServer((_, response) => response.end());
      const publicListener = createServer(({ url, headers }, response) => {
        received.add(`${headers.host} ${url}`);
        if (state !== 'hanging') response.writeHead(state === 'ready' ? 200 : 503).end();
      });
      const addresses: string[] = [];
      try {
        for (const server of [privateListener, publicListener]) {
          const port = await freePort();
          await once(server.listen(port, '127.0.0.1'), 'listening');
          addresses.push(`127.0.0.1:${port}`);
        }
        const variables = {
          HEALTH_SECRET: SECRET,
          NODE_HEALTH_ADDR: addresses[0]!,
          NODE_ADDR: addresses[1]!,
        };
        const caddy = await startCaddy(processes, directory, variables);
        for (const failure of ['hanging', 'not ready']) {
          state = 'ready';
          await untilHealth(caddy, HEALTHY);
          state = failure;
          // The first request precedes the next probe, and the second follows it.
          for (let i = 0; i < 2; i++) expect(await health(caddy)).toMatchObject(UNSERVED);
        }
        expect([...received]).toEqual(['localhost /readyz?allow=cluster-full']);
      } finally {
        for (const server of [privateListener, publicListener]) server.close().closeAllConnections();
      }
    }));
});
