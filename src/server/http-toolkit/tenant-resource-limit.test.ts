import { once } from 'node:events';
import net from 'node:net';
import { pino } from 'pino';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { type Access } from './auth.ts';
import { createApp } from './create-server.ts';

/** More than the buffers of a socket take. */
const RESPONSE = Buffer.alloc(16 * 2 ** 20);

/** A credential is `key.TENANT`, `token.TENANT` or `application`. */
const access: Access = {
  keys: [],
  resolve: (name) => ({
    name,
    tenant: name.split('.')[1],
    scopes: [name === 'application' ? name : 'read'],
    isToken: name.startsWith('token'),
  }),
};

it.each([
  ['key.globex', 'key.acme'],
  ['key.acme', 'token.acme'],
  ['token.acme', 'key.acme'],
  ['token.globex', 'token.acme'],
  ['key.acme', 'application'],
])('serves %s while %s does not read its responses', async (other, stalled) => {
  const limits = { readsBytesMax: 4 * RESPONSE.length };
  const app = await createApp({ access: () => access, logger: pino({ level: 'silent' }), limits });
  app.get('/page', { config: { scope: 'read-tenant' } }, () => RESPONSE);
  const { port } = new URL(await app.listen({ host: '127.0.0.1', port: 0 }));
  const status = async (key: string) =>
    (await app.inject({ url: '/page', headers: { 'api-key': key } })).statusCode;
  const sockets = Array.from({ length: 4 }, () => net.connect(Number(port), '127.0.0.1'));
  try {
    for (const socket of sockets)
      socket.write(`GET /page HTTP/1.1\r\nhost: localhost\r\napi-key: ${stalled}\r\n\r\n`);
    await Promise.all(sockets.map((socket) => once(socket, 'readable')));
    expect([await status(stalled), await status(other)]).toEqual([503, 200]);
    for (const socket of sockets) socket.destroy();
    await until('the share is released', async () => (await status(stalled)) === 200);
  } finally {
    for (const socket of sockets) socket.destroy();
    await app.close();
  }
});
