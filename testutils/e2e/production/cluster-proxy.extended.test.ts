// How the real proxy chooses among the nodes of a cluster, which are stand-ins here.
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:https';
import { type Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { waitAtMost } from '../../../src/core/base/clock.ts';
import { makeCertificates } from '../../../src/server/http-toolkit/certificates.ts';
import { describeUnless } from '../../fixtures/prerequisites.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { withProcesses } from '../harness/processes.ts';
import { noCaddy, startCaddy, type Caddy } from './caddy.ts';

const SECRET = 'secret-of-the-monitor';

interface StandIn {
  readonly server: Server;
  /** With `crashing`, the node is ready, but breaks off every other request once it has read it. */
  state: 'ready' | 'not ready' | 'hanging' | 'crashing';
  /** The URLs of the requests that it has read. */
  readonly received: string[];
}

interface Scene {
  readonly caddy: Caddy;
  readonly nodes: readonly StandIn[];
  /** The body of the response to an append: the number of a node, or the code of an error. */
  readonly append: () => Promise<string>;
}

function withNodes(certified: { host: string; isTrusted: boolean }, work: (scene: Scene) => Promise<void>) {
  return withProcesses(async (processes, directory) => {
    const certify = () => makeCertificates({ hosts: [certified.host], days: 1, now: Date.now() });
    const { authority, server: own } = await certify();
    const ca = join(directory, 'ca.pem');
    writeFileSync(ca, (certified.isTrusted ? authority : (await certify()).authority).certificate);
    const nodes: StandIn[] = [];
    const urls: string[] = [];
    try {
      for (const name of ['0', '1', '2']) {
        const server = createServer({ cert: own.certificate, key: own.key }, (request, response) => {
          void text(request).then(() => {
            const url = request.url!;
            node.received.push(url);
            if (node.state === 'hanging') return;
            if (url.startsWith('/readyz')) response.writeHead(node.state === 'not ready' ? 503 : 200).end();
            else if (node.state === 'crashing') response.destroy();
            // The bucket is down throughout.
            else response.writeHead(url.startsWith('/health') ? 503 : 200).end(name);
          }, Boolean);
        });
        const node: StandIn = { server, state: 'ready', received: [] };
        nodes.push(node);
        const port = await freePort();
        await once(server.listen(port, '127.0.0.1'), 'listening');
        urls.push(`https://127.0.0.1:${port}`);
      }
      const all = urls.join(' ');
      const variables = { NODE_ADDR: all, NODE_HEALTH_ADDR: all, HEALTH_SECRET: SECRET, SSL_CERT_FILE: ca };
      const caddy = await startCaddy(processes, directory, variables);
      async function append(): Promise<string> {
        const response = await caddy.send('/events', { method: 'POST', body: '{}' });
        return /"code":"([\w-]+)"/.exec(response.text)?.[1] ?? response.text;
      }
      await work({ caddy, nodes, append });
    } finally {
      for (const node of nodes) stop(node);
    }
  });
}

const stop = ({ server }: StandIn): void => server.close().closeAllConnections();
const VALID = { host: '127.0.0.1', isTrusted: true };

describeUnless(noCaddy || (process.platform !== 'linux' && 'SSL_CERT_FILE needs Linux'))('the proxy', () => {
  it('leaves a node that is not ready or hangs, and returns to one that has recovered', () =>
    withNodes(VALID, async ({ caddy, nodes, append }) => {
      const first = Number(await append());
      nodes[first]!.state = 'not ready';
      await until('another node serves', async () => (await append()) !== String(first));
      const second = Number(await append());
      nodes[second]!.state = 'hanging';
      await until('the probe has timed out', () => /Timeout|deadline exceeded/.test(caddy.process.output()));
      const third = 3 - first - second;
      await until('the last node serves', async () => (await append()) === String(third));
      stop(nodes[third]!);
      await until('no node is left', async () => (await append()) === 'unreachable');
      nodes[first]!.state = 'ready';
      await until('the first node serves again', async () => (await append()) === String(first));
      const asked = new Set(nodes.flatMap(({ received }) => received));
      expect(asked).toEqual(new Set(['/readyz?allow=cluster-full', '/events']));
      expect((await caddy.send('/readyz')).status).toBe(404);
    }));

  it('sends a request once, and does not call it unreachable after a node has read it', () =>
    withNodes(VALID, async ({ caddy, nodes, append }) => {
      const chosen = nodes[Number(await append())]!;
      for (const node of nodes) if (node !== chosen) stop(node);
      chosen.state = 'crashing';
      chosen.received.length = 0;
      expect(await append()).toBe('outcome-unknown');
      expect(chosen.received.filter((url) => url === '/events')).toHaveLength(1);
      expect((await caddy.send('/search')).text).toContain('"server-failed"');
    }));

  it('asks any running node for the health of the cluster', () =>
    withNodes(VALID, async ({ caddy, nodes }) => {
      const health = () => caddy.send(`/health/${SECRET}/node`);
      for (const node of nodes.slice(0, 2)) stop(node);
      for (let i = 0; i < 3; i++) expect(await health()).toMatchObject({ status: 503, text: '2' });
      expect(nodes[2]!.received).toContain('/health?scope=cluster');
      stop(nodes[2]!);
      expect((await health()).text).toContain('qed status');
    }));

  it.each(['request', 'TLS handshake'])('asks another node in time if one hangs in the %s', (stage) =>
    withNodes(VALID, async ({ caddy, nodes }) => {
      const hung = nodes[0]!;
      const accepted: Socket[] = [];
      hung.state = 'hanging';
      // The kernel accepts connections for a paused process.
      if (stage === 'TLS handshake')
        hung.server
          .removeAllListeners('connection')
          .on('connection', (socket: Socket) => accepted.push(socket));
      try {
        for (const _ of nodes) {
          // A monitor waits for 10 seconds, of which a real node needs 3 for its hung peer.
          const response = await waitAtMost(7_000, caddy.send(`/health/${SECRET}/node`));
          expect(response?.text).toMatch(/^[12]$/);
        }
      } finally {
        for (const socket of accepted) socket.destroy();
      }
    }),
  );

  it.each([
    ['another CA', { ...VALID, isTrusted: false }],
    ['another host', { ...VALID, host: 'localhost' }],
  ])('sends nothing to nodes with the certificate of %s', (_, certified) =>
    withNodes(certified, async ({ caddy, nodes, append }) => {
      await until('the proxy has refused all nodes', async () => (await append()) === 'unreachable');
      expect((await caddy.send(`/health/${SECRET}/node`)).text).toContain('certificates');
      expect(nodes.flatMap(({ received }) => received)).toEqual([]);
    }),
  );
});
