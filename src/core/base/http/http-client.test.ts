import { once } from 'node:events';
import { createServer, type RequestListener, type Server } from 'node:http';
import { httpRequest, requireSuccess } from './http-client.ts';

let server: Server;
afterEach(() => server.close().closeAllConnections());

async function serve(handler: RequestListener): Promise<string> {
  server = createServer(handler).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  return `http://127.0.0.1:${typeof address === 'object' ? address?.port : ''}`;
}

test('posts JSON with the API key', async () => {
  const url = await serve((request, response) => {
    response.write([request.method, request.headers['api-key'], request.headers['content-type']].join());
    request.pipe(response);
  });
  const { bytes, localAddress } = await httpRequest(url, { body: '{}', apiKey: 'key' });
  expect(Buffer.from(bytes).toString()).toBe('POST,key,application/json{}');
  expect(localAddress).toBe('127.0.0.1');
});

test('does not follow a redirect or treat it as success', async () => {
  const url = await serve((_, response) => response.writeHead(302, { location: '/other' }).end('a\nb'));
  const response = await httpRequest(url);
  expect(() => requireSuccess('node0', response)).toThrow('node0 returned 302: a b');
});

test.each(['', 'HTTP/1.1 200 OK\r\n\r\npart', 'HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\npart'])(
  'times out if the server stalls after %j',
  async (sent) => {
    const url = await serve(({ socket }) => socket.write(sent));
    await expect(httpRequest(url, { timeoutMs: 100 })).rejects.toMatchObject({
      code: 'unreachable',
      message: `cannot reach ${url}: no response within 0.1 s`,
    });
  },
);

test('rejects a protocol upgrade', async () => {
  const url = await serve(({ socket }) =>
    socket.write('HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: other\r\n\r\n'),
  );
  await expect(httpRequest(url)).rejects.toMatchObject({ code: 'unreachable' });
});

test('rejects an oversized response', async () => {
  const url = await serve((_, response) => response.end(Buffer.alloc(4 * 1024 * 1024 + 1)));
  await expect(httpRequest(url)).rejects.toMatchObject({ code: 'server-failed' });
});

test('omits the path, which may be a secret, from the error for a large response', async () => {
  const url = await serve((_, response) => response.end(Buffer.alloc(5_000_000)));
  await expect(httpRequest(`${url}/secret`)).rejects.toThrow(`the response from ${url} is too large`);
});
