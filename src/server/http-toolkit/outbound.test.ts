import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import { createSecureServer } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import { createServer as createTcpServer, type Server } from 'node:net';
import { inspect } from 'node:util';
import { startForwardProxy, type ForwardProxy } from '../../../testutils/fakes/forward-proxy.ts';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import { boundPort } from '../../core/base/address.ts';
import { httpRequest } from '../../core/base/http/http-client.ts';
import { createCertificate } from '../consensus/peers/certificate.ts';
import { createOutbound, type OutboundOptions } from './outbound.ts';

const { privateKey } = generateKeyPairSync('ed25519');
const cert = createCertificate(privateKey, 'a.test');
const key = privateKey.export({ format: 'pem', type: 'pkcs8' });

const cleanups: (() => unknown)[] = [];
let proxy: ForwardProxy;
beforeEach(async () => {
  proxy = await startForwardProxy('me:secret');
  cleanups.push(proxy.close);
});
afterEach(() => Promise.all(cleanups.splice(0).map((close) => close())));

async function listen(server: Server): Promise<number | undefined> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  cleanups.push(() => server.close());
  return boundPort(server);
}

const echo: RequestListener = (request, response) => {
  const { host, authorization, 'proxy-authorization': leaked } = request.headers;
  response.write([host, request.url, authorization, leaked].join());
  request.pipe(response);
};

async function post(url: string, via: string, options: OutboundOptions = {}, timeoutMs?: number) {
  const { transport, close } = createOutbound({ env: { HTTP_PROXY: via, HTTPS_PROXY: via }, ...options });
  cleanups.push(close);
  return Buffer.from((await httpRequest(url, { transport, body: '{}', timeoutMs })).bytes).toString();
}

const withLogin = (url: string, password = 'secret') => url.replace('//', `//me:${password}@`);

test('forwards plain HTTP', async () => {
  const host = `a.test:${await listen(createServer(echo))}`;
  expect(await post(`http://${host}/b?c`, withLogin(proxy.url))).toBe(`${host},/b?c,,{}`);
  expect(proxy.requests).toEqual([`POST http://${host}/b?c`]);
});

test('tunnels HTTPS, and verifies the certificate of the server', async () => {
  const port = await listen(createHttpsServer({ cert, key }, echo));
  const via = withLogin(proxy.url);
  expect(await post(`https://a.test:${port}/b`, via, { ca: cert })).toBe(`a.test:${port},/b,,{}`);
  expect(proxy.requests).toEqual([`CONNECT a.test:${port}`]);
  await expect(post(`https://a.test:${port}`, via)).rejects.toThrow('self-signed');
  await expect(post(`https://b.test:${port}`, via, { ca: cert })).rejects.toThrow('does not match');
  await post(`https://b.test:${port}`, via, { insecure: true });
});

test('connects only to the address that `resolve` has returned, also through a proxy', async () => {
  const plain = await listen(createServer(echo));
  const secure = await listen(createHttpsServer({ cert, key }, echo));
  for (const via of ['', withLogin(proxy.url)])
    for (const url of [`http://a.test:${plain}`, `https://a.test:${secure}`]) {
      // A second lookup could return another address than the one that was checked.
      const answers = [['127.0.0.1']];
      expect(await post(url, via, { ca: cert, resolve: () => Promise.resolve(answers.pop()!) })).toMatch(
        /\{\}$/,
      );
      for (const host of ['a.test', '127.0.0.1', '[::ffff:127.0.0.1]']) {
        const refused = post(url.replace('a.test', host), via, {
          resolve: () => Promise.reject(new Error('not public')),
        });
        await expect(refused).rejects.toThrow('not public');
      }
    }
  expect(proxy.requests).toEqual([`POST http://127.0.0.1:${plain}/`, `CONNECT 127.0.0.1:${secure}`]);
});

test('connects to loopback directly, with the credentials of the URL', async () => {
  const host = `127.0.0.1:${await listen(createServer(echo))}`;
  expect(await post(`http://a:b@${host}`, proxy.url)).toBe(`${host},/,Basic ${btoa('a:b')},{}`);
  expect(proxy.requests).toEqual([]);
});

describe('with a server that prefers HTTP/2', () => {
  const options = { cert, key, allowHTTP1: true };

  it('stops reading a flood of informational responses', async () => {
    const server = createSecureServer(options, (_request, response) => {
      for (let i = 0; i < 200; i++) response.writeEarlyHints({ link: `</${i}${'x'.repeat(5_000)}>; rel=a` });
      response.end();
    });
    const url = `https://127.0.0.1:${await listen(server)}`;
    await expect(post(url, '', { insecure: true, socketBytesMax: 200_000 })).rejects.toThrow(
      'exceeds 200000 bytes',
    );
  });

  it('does not use a connection again after a request on it was given up', async () => {
    const controller = new AbortController();
    const ports: unknown[] = [];
    const server = createSecureServer(options, ({ socket }, response) => {
      if (ports.push(socket.remotePort) === 1) controller.abort();
      else response.end();
    });
    const url = `https://127.0.0.1:${await listen(server)}`;
    const { transport, close } = createOutbound({ env: {}, insecure: true, connections: 1 });
    cleanups.push(close);
    await expect(transport('GET', url, {}, undefined, controller.signal)).rejects.toThrow('aborted');
    await httpRequest(url, { transport });
    expect(new Set(ports).size).toBe(2);
  });
});

describe.each(['http://a.test', 'https://a.test'])('for %s', (url) => {
  it('explains a refusal without the credentials', async () => {
    const error: unknown = await post(url, withLogin(proxy.url, 'hunter2')).catch(
      (thrown: unknown) => thrown,
    );
    expect(error).toMatchObject({
      message: `cannot reach ${url}: the proxy ${proxy.url} needs a valid user and password (status 407)`,
      hint: expect.stringContaining('NO_PROXY') as string,
    });
    expect(inspect(error, { depth: 9 })).not.toMatch(
      new RegExp(`hunter2|${btoa('me:hunter2').slice(0, 12)}`),
    );
  });

  it('names a proxy that is down', async () => {
    const via = `http://127.0.0.1:${await freePort()}`;
    await expect(post(url, withLogin(via))).rejects.toThrow(`through the proxy ${via}: connection refused`);
  });

  it('times out if the proxy is silent', async () => {
    const via = `127.0.0.1:${await listen(createTcpServer((socket) => socket.resume()))}`;
    await expect(post(url, via, {}, 50)).rejects.toThrow('no response within 0.05 s');
  });

  it('does not reconnect to a proxy that drops the request', async () => {
    let connections = 0;
    const server = createTcpServer((socket) => {
      connections++;
      socket.once('data', () => socket.end());
    });
    await expect(post(url, `127.0.0.1:${await listen(server)}`)).rejects.toThrow('other side closed');
    expect(connections).toBe(1);
  });
});

test('names the proxy that cannot reach the server', async () => {
  await expect(post(`https://a.test:${await freePort()}`, withLogin(proxy.url))).rejects.toThrow(
    `the proxy ${proxy.url} cannot reach the server (status 502)`,
  );
});
