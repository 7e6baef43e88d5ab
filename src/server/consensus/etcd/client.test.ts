import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createSecureServer } from 'node:http2';
import { type AddressInfo } from 'node:net';
import { nodeClock, type Clock } from '../../../core/base/clock.ts';
import { createCertificate } from '../peers/certificate.ts';
import { openEtcdClient, txnResponse } from './client.ts';

it('reports a rejected client certificate, and not an outage', async () => {
  // The response of etcd with authentication enabled. It is not JSON.
  const server = createServer((_request, response) =>
    response.writeHead(400).end('CommonName of client sending a request against gateway will be ignored'),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const endpoints = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const client = openEtcdClient({ endpoints }, nodeClock);
  try {
    await expect(client.call('kv/txn', {}, txnResponse)).rejects.toMatchObject({ code: 'etcd-refused' });
  } finally {
    await client.close();
    server.close();
  }
});

// The gRPC codes of etcd each cover several conditions, which only its messages tell apart.
it.each([
  ['authentication is not enabled', 9, 412, 'etcd-refused', 'remove --etcd-user'],
  ['request is too large', 3, 400, 'etcd-refused', '--max-request-bytes'],
  ['mvcc: database space exceeded', 8, 429, 'store-full', 'defragment'],
])('explains the response "%s"', async (message, grpcCode, status, code, hint) => {
  const body = JSON.stringify({ message: `etcdserver: ${message}`, code: grpcCode });
  const server = createServer((_request, response) => response.writeHead(status).end(body));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const endpoints = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const client = openEtcdClient({ endpoints, user: 'qed', password: 'secret' }, nodeClock);
  try {
    await expect(client.call('kv/txn', {}, txnResponse)).rejects.toMatchObject({
      code,
      hint: expect.stringContaining(hint) as string,
    });
  } finally {
    await client.close();
    server.close();
  }
});

it('replaces a silent connection, also to a member that prefers HTTP/2', async () => {
  const { privateKey } = generateKeyPairSync('ed25519');
  const cert = createCertificate(privateKey, 'localhost');
  const key = privateKey.export({ format: 'pem', type: 'pkcs8' });
  let timeOut: (() => void) | undefined;
  const clock: Clock = {
    ...nodeClock,
    after(_ms, run) {
      timeOut = run;
      return () => undefined;
    },
  };
  let silentPort: number | undefined;
  const server = createSecureServer({ cert, key, allowHTTP1: true }, ({ socket }, response) => {
    silentPort ??= socket.remotePort;
    if (socket.remotePort === silentPort) timeOut!();
    else response.end('{"header":{}}');
  });
  await once(server.listen(0, 'localhost'), 'listening');
  const endpoints = [`https://localhost:${(server.address() as AddressInfo).port}`];
  const client = openEtcdClient({ endpoints, tls: { ca: cert } }, clock);
  try {
    await expect(client.txn({})).rejects.toMatchObject({ code: 'unreachable' });
    await client.txn({});
  } finally {
    await client.close();
    server.close();
  }
});

it('doubles the timeout once every endpoint has timed out, until a response is fast', async () => {
  let latencyMs = Infinity;
  const server = createServer((_request, response) => {
    if (latencyMs !== Infinity) response.end('{"header":{}}');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const seconds: number[] = [];
  let now = 0;
  const clock: Clock = {
    ...nodeClock,
    now: () => now,
    after(ms, run) {
      seconds.push(Math.round(ms / 1000));
      now += Math.min(ms, latencyMs);
      return latencyMs > ms ? nodeClock.after(0, run) : () => undefined;
    },
  };
  const client = openEtcdClient({ endpoints: [url, url, url] }, clock);
  try {
    for (let count = 0; count < 7; count++)
      await expect(client.txn({})).rejects.toMatchObject({ code: 'unreachable' });
    expect(seconds.splice(0)).toEqual([1, 1, 1, 2, 2, 2, 4]);
    for (latencyMs of [1_500, 10, 10]) await client.txn({});
    expect(seconds).toEqual([4, 4, 1]);
  } finally {
    await client.close();
    server.close().closeAllConnections();
  }
});

it('checks the health of every endpoint, without a failover', async () => {
  const server = createServer(({ url }, response) => response.writeHead(url === '/health' ? 200 : 503).end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = openEtcdClient({ endpoints: [url, `${url}/ill`, 'http://127.0.0.1:1'] }, nodeClock);
  try {
    expect((await client.checkEndpoints()).join('\n')).toMatch(
      /^.*ill is unhealthy.*\n.*:1 is unreachable.*$/,
    );
    expect(client.generation).toBe(0);
  } finally {
    await client.close();
    server.close().closeAllConnections();
  }
});
