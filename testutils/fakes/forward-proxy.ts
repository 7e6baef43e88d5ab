// An HTTP proxy that resolves every host name to loopback. Names under .test resolve nowhere else,
// so a request for one succeeds only through the proxy.
import { once } from 'node:events';
import { createServer, request as send, type IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { type Duplex } from 'node:stream';
import { boundPort } from '../../src/core/base/address.ts';

export interface ForwardProxy {
  readonly url: string;
  /** The requests so far, such as "CONNECT a.test:443" or "GET http://a.test/". */
  readonly requests: readonly string[];
  readonly close: () => void;
}

/** With a `login` of the form user:password, other callers get status 407. */
export async function startForwardProxy(login?: string): Promise<ForwardProxy> {
  const requests: string[] = [];
  const tunnels = new Set<Duplex>();
  function admit({ method, url, headers }: IncomingMessage): boolean {
    requests.push(`${method} ${url}`);
    return login === undefined || headers['proxy-authorization'] === `Basic ${btoa(login)}`;
  }
  const server = createServer((request, response) => {
    if (!admit(request)) return void response.writeHead(407).end('who is it?');
    const { port, pathname, search } = new URL(request.url!);
    const { 'proxy-authorization': _, ...headers } = request.headers;
    const target = { host: '127.0.0.1', port, path: pathname + search, method: request.method, headers };
    const forwarded = send({ ...target, agent: false }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode!, reply.headers)),
    );
    request.pipe(forwarded.on('error', () => response.destroy()));
  });
  server.on('connect', (request: IncomingMessage, client: Duplex) => {
    tunnels.add(client.on('error', () => undefined));
    if (!admit(request)) return void client.end('HTTP/1.1 407 No\r\n\r\n');
    const target = connect(Number(request.url!.split(':').at(-1)), '127.0.0.1', () => {
      client.write('HTTP/1.1 200 OK\r\n\r\n');
      client.pipe(target).pipe(client);
    });
    tunnels.add(target.on('error', () => client.end('HTTP/1.1 502 No\r\n\r\n')));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${boundPort(server)}`,
    requests,
    close() {
      server.close().closeAllConnections();
      for (const socket of tunnels) socket.destroy();
    },
  };
}
