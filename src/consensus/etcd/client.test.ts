import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { nodeClock } from '../../base/clock.ts';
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

it('reports a user as refused if etcd has authentication disabled', async () => {
  const body = JSON.stringify({ message: 'etcdserver: authentication is not enabled', code: 9 });
  const server = createServer((_request, response) => response.writeHead(412).end(body));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const endpoints = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const client = openEtcdClient({ endpoints, user: 'qed', password: 'secret' }, nodeClock);
  try {
    await expect(client.call('kv/txn', {}, txnResponse)).rejects.toMatchObject({ code: 'etcd-refused' });
  } finally {
    await client.close();
    server.close();
  }
});
