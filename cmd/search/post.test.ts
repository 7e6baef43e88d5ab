import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { createPoster } from './post.ts';

it('decides by the status, whatever the size of the body', async () => {
  const statuses = [200, 401];
  const server = createServer((request, response) =>
    request.resume().on('end', () => response.writeHead(statuses.shift()!).end('no'.repeat(3_000_000))),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const deliver = createPoster({
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    headers: [],
    timeoutMs: 60_000,
    onError() {
      throw new Error('retried');
    },
  });
  try {
    await deliver(['{}']);
    await expect(deliver(['{}'])).rejects.toThrow('returned 401: no');
  } finally {
    server.close();
  }
});
