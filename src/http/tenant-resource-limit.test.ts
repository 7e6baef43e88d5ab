import { once } from 'node:events';
import net from 'node:net';
import { pino } from 'pino';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { type Access } from './auth.ts';
import { createApp } from './create-server.ts';

/** More than the buffers of a socket take. */
const RESPONSE = Buffer.alloc(16 * 2 ** 20);

it('serves other tenants while one does not read its responses', async () => {
  const access: Access = { keys: [], resolve: (tenant) => ({ name: tenant, tenant, scopes: ['read'] }) };
  const limits = { readsBytesMax: 4 * RESPONSE.length };
  const app = await createApp({ access: () => access, logger: pino({ level: 'silent' }), limits });
  app.get('/page', { config: { scope: 'read-tenant' } }, () => RESPONSE);
  const { port } = new URL(await app.listen({ host: '127.0.0.1', port: 0 }));
  const status = async (tenant: string) =>
    (await app.inject({ url: '/page', headers: { 'api-key': tenant } })).statusCode;
  const sockets = Array.from({ length: 4 }, () => net.connect(Number(port), '127.0.0.1'));
  try {
    for (const socket of sockets)
      socket.write('GET /page HTTP/1.1\r\nhost: localhost\r\napi-key: acme\r\n\r\n');
    await Promise.all(sockets.map((socket) => once(socket, 'readable')));
    expect([await status('acme'), await status('globex')]).toEqual([503, 200]);
    for (const socket of sockets) socket.destroy();
    await until('the share is released', async () => (await status('acme')) === 200);
  } finally {
    for (const socket of sockets) socket.destroy();
    await app.close();
  }
});
