// Runs all transports against the same servers. They must behave identically.
import { generateKeyPairSync } from 'node:crypto';
import { createServer, type RequestListener } from 'node:http';
import { type AddressInfo } from 'node:net';
import tls, { createServer as createTlsServer } from 'node:tls';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import { classifyFailure } from './classify-response.ts';
import { createClient } from '../client.ts';
import { createClient as createNodeClient } from '../index-node.ts';
import { proxyAwareTransport } from '../../server/http-toolkit/proxy-node.ts';
import { startForwardProxy } from '../../../testutils/fakes/forward-proxy.ts';
import { httpTransport, nodeTransport } from './transport-node.ts';
import { RESPONSE_BYTES_MAX } from '../../core/base/http/transport.ts';
import { fetchTransport, responseBytesMax, type Transport } from './transport.ts';
import { CHUNK_BYTES, chunkPath, encodeChunk, PAYLOADS } from '../../server/archive/chunks.ts';
import { createCertificate } from '../../server/consensus/peers/certificate.ts';
import { RULES_MAX } from '../../core/protocol/label-rules/rule.ts';
import { HEADER_BYTES_MAX } from '../../core/protocol/header.ts';
import { BATCH_EVENTS_MAX, EVENT_BYTES_MAX } from '../../core/protocol/limits.ts';

async function withServer<Result>(
  response: RequestListener,
  work: (url: string) => Promise<Result>,
): Promise<Result> {
  const server = createServer(response);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  try {
    return await work(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

const { privateKey } = generateKeyPairSync('ed25519');
const credentials = {
  cert: createCertificate(privateKey, 'test'),
  key: privateKey.export({ format: 'pem', type: 'pkcs8' }),
};

const labels = Array.from({ length: RULES_MAX }, () => 'a'.repeat(EVENT_BYTES_MAX));
const largestChunk = encodeChunk(PAYLOADS, [
  { payload: new Uint8Array(CHUNK_BYTES), labels: [] },
  { payload: new Uint8Array(EVENT_BYTES_MAX), labels },
]);

const node = nodeTransport();
afterAll(() => node.close());

it.each([createClient, createNodeClient])('sends requests with the given fetch', async (create) => {
  const fetch = () => Promise.resolve(Response.json({ code: 'forbidden', message: 'mine' }, { status: 403 }));
  await expect(create({ endpoints: ['http://a.test'], trust: 'none', fetch }).info()).rejects.toThrow('mine');
});

it('reports a malformed proxy URL as a mistake, not as an unknown outcome', async () => {
  const { transport, close } = proxyAwareTransport({ env: { HTTPS_PROXY: 'http://me:pa#ss@p:9' } });
  const client = createClient({ endpoints: ['https://a.test'], trust: 'none', transport });
  await expect(client.add('event').finally(close)).rejects.toMatchObject({
    message: 'HTTPS_PROXY is not the URL of an HTTP proxy',
    hint: expect.stringContaining('percent-encode') as string,
  });
});

it('uses the proxy, and knows that a request that it refused had no effect', async () => {
  const proxy = await startForwardProxy('me:secret');
  const env = { HTTP_PROXY: proxy.url.replace('//', '//me:secret@'), HTTPS_PROXY: proxy.url };
  const { transport, close } = proxyAwareTransport({ env });
  const send = (url: string) => transport('GET', url, {}, undefined, new AbortController().signal);
  try {
    await withServer(
      (_request, response) => response.end(Buffer.alloc(2 * RESPONSE_BYTES_MAX)),
      async (url) => {
        const { bytes } = await send(`${url.replace('127.0.0.1', 'a.test')}/events/bulk`);
        expect(bytes.length).toBe(2 * RESPONSE_BYTES_MAX);
      },
    );
    const client = createClient({ endpoints: ['https://a.test'], trust: 'none', transport });
    await expect(client.add('event')).rejects.toMatchObject({
      code: 'unreachable',
      message: expect.stringContaining(`the proxy ${proxy.url} needs a valid user and password`) as string,
    });
  } finally {
    await close();
    proxy.close();
  }
});

describe.each<[string, Transport]>([
  ['fetch', fetchTransport()],
  ['node:http', httpTransport],
  ['node:http with a pool', node.transport],
])('%s', (_name, transport) => {
  const send = (url: string, body?: Uint8Array, signal = new AbortController().signal) =>
    transport(
      body === undefined ? 'GET' : 'POST',
      url,
      { 'content-type': 'application/octet-stream' },
      body,
      signal,
    );

  it('rejects a protocol upgrade', () =>
    withServer(
      ({ socket }) =>
        socket.write('HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: other\r\n\r\n'),
      (url) => expect(send(url)).rejects.toBeDefined(),
    ));

  it('preserves bodies, status and headers', async () => {
    const bytes = Uint8Array.from({ length: 70_000 }, (_, i) => (i * 7) & 0xff);
    const echo: RequestListener = (request, response) => {
      response.writeHead(418, { 'Retry-After': '7', 'X-Path': request.url, 'X-Method': request.method });
      request.pipe(response);
    };
    await withServer(echo, async (url) => {
      const response = await send(`${url}/a/b?c=d`, bytes);
      expect(response).toMatchObject({
        status: 418,
        headers: { 'retry-after': '7', 'x-path': '/a/b?c=d', 'x-method': 'POST' },
      });
      expect(response.bytes).toEqual(bytes);
      expect((await send(url)).bytes).toEqual(new Uint8Array(0));
    });
  });

  it('does not follow redirects', async () => {
    const paths: (string | undefined)[] = [];
    const redirect: RequestListener = (request, response) => {
      paths.push(request.url);
      response.writeHead(302, { location: '/elsewhere' }).end();
    };
    await withServer(redirect, async (url) => {
      expect((await send(`${url}/here`)).status).toBe(302);
      expect(paths).toEqual(['/here']);
    });
  });

  it('limits the response size', async () => {
    // The body never completes, so a transport that first reads all of it gets another error.
    const flood: RequestListener = (request, response) => {
      response.write(Buffer.alloc(4 * RESPONSE_BYTES_MAX), () => request.socket.destroy());
    };
    await withServer(flood, async (url) => {
      await expect(send(url)).rejects.toMatchObject({
        code: 'server-failed',
        message: expect.stringContaining(String(RESPONSE_BYTES_MAX)) as string,
      });
    });
  });

  it('reads the receipt of a full batch with the most derived labels', async () => {
    expect(responseBytesMax('/events/bulk')).toBeGreaterThan((BATCH_EVENTS_MAX * HEADER_BYTES_MAX * 4) / 3);
    await withServer(
      (_request, response) => response.end(Buffer.alloc(2 * RESPONSE_BYTES_MAX)),
      async (url) => expect((await send(`${url}/events/bulk`)).bytes.length).toBe(2 * RESPONSE_BYTES_MAX),
    );
  });

  it('reads a payload chunk with the longest derived label names', async () => {
    await withServer(
      (_request, response) => void response.end(largestChunk),
      async (url) => {
        expect((await send(`${url}/${chunkPath(PAYLOADS, 0)}`)).bytes.length).toBe(largestChunk.length);
      },
    );
  });

  it('rejects a truncated body', async () => {
    const truncated: RequestListener = (request, response) => {
      response.writeHead(200, { 'content-length': 10 }).write('abc', () => request.socket.destroy());
    };
    await withServer(truncated, (url) => expect(send(url)).rejects.toBeDefined());
  });

  it('stops when aborted', async () => {
    const silent: RequestListener = () => undefined;
    await withServer(silent, async (url) => {
      const stop = new AbortController();
      const sent = send(url, new Uint8Array(1), stop.signal);
      stop.abort();
      await expect(sent).rejects.toBeDefined();
    });
  });

  it('knows that nothing was sent to a server with an untrusted certificate', async () => {
    const server = createTlsServer(credentials);
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const cause: unknown = await send(url, new Uint8Array(1)).catch((error: unknown) => error);
    await new Promise((resolve) => server.close(resolve));
    expect(classifyFailure(cause, url, false).maybeDone).toBe(false);
  });

  it('distinguishes a refused connection from a dropped one', async () => {
    const dies: RequestListener = (request) => void request.socket.destroy();
    // The deadline passes once an attempt has failed. A real one could interrupt the connection.
    let time = Date.now();
    const once: Transport = (...request) => transport(...request).finally(() => (time += 3_600_000));
    const add = (url: string) =>
      createClient({ endpoints: [url], trust: 'none', transport: once, now: () => time }).add('event');
    await withServer(dies, async (url) => {
      await expect(add(url)).rejects.toMatchObject({ code: 'outcome-unknown' });
    });
    await expect(add(`http://127.0.0.1:${await freePort()}`)).rejects.toMatchObject({ code: 'unreachable' });
  });
});

it('does not parse the CA certificates for each connection', async () => {
  const { transport, close } = nodeTransport({ ca: tls.rootCertificates[0] });
  const url = `https://127.0.0.1:${await freePort()}`;
  const { createSecureContext } = tls;
  let parsed = 0;
  tls.createSecureContext = (options) => {
    parsed++;
    return createSecureContext(options);
  };
  try {
    const sent = transport('GET', url, {}, undefined, new AbortController().signal);
    await expect(sent).rejects.toMatchObject({ code: 'ECONNREFUSED' });
    expect(parsed).toBe(0);
  } finally {
    tls.createSecureContext = createSecureContext;
    await close();
  }
});
