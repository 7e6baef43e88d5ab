// Closing a listener takes bounded time, whatever its clients do.
import { once } from 'node:events';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import pino from 'pino';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { makeCertificates } from './certificates.ts';
import { createApp } from './create-server.ts';
import { listen } from './listen.ts';

it('disconnects a client that never finishes its request', async () => {
  const lines: string[] = [];
  const logger = pino({ level: 'warn' }, { write: (line) => void lines.push(line) });
  const app = await createApp({ access: () => ({ keys: [] }), logger, limits: { drainMs: 50 } });
  app.post('/', { config: { scope: 'anyone' } }, () => 'done');
  const address = { host: '127.0.0.1', port: 0 };
  const { port } = await listen(app, { address, flag: '--http-addr', allowPortFallback: false });
  const socket = connect(port, address.host).on('error', () => undefined);
  try {
    socket.write(
      'POST / HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n{',
    );
    await once(app.server, 'request');
    let isClosed = false;
    void app.close().then(() => (isClosed = true));
    await until('the listener is closed', () => isClosed);
    expect(lines.join()).toContain('closing the connections with unfinished requests');
  } finally {
    socket.destroy();
  }
});

it('disconnects a client that delays its TLS handshake until the others are disconnected', async () => {
  const lines: string[] = [];
  const logger = pino({ level: 'warn' }, { write: (line) => void lines.push(line) });
  const address = { host: '127.0.0.1', port: 0 };
  const { server } = await makeCertificates({ hosts: [address.host], days: 1, now: Date.now() });
  const tls = { cert: server.certificate, key: server.key };
  const app = await createApp({ access: () => ({ keys: [] }), logger, tls, limits: { drainMs: 50 } });
  const { port } = await listen(app, { address, flag: '--http-addr', allowPortFallback: false });
  const socket = connect(port, address.host).on('error', () => undefined);
  try {
    await once(app.server, 'connection');
    let isClosed = false;
    void app.close().then(() => (isClosed = true));
    await until('the drain has timed out', () => lines.length > 0);
    connectTls({ socket, rejectUnauthorized: false })
      .on('error', () => undefined)
      .write('GET / HTTP/1.1\r\n');
    await until('the listener is closed', () => isClosed);
  } finally {
    socket.destroy();
  }
});

it('logs an https address for a listener with TLS', async () => {
  const lines: string[] = [];
  const logger = pino({}, { write: (line) => void lines.push(line) });
  const address = { host: '127.0.0.1', port: 0 };
  const { server } = await makeCertificates({ hosts: [address.host], days: 1, now: Date.now() });
  const tls = { cert: server.certificate, key: server.key };
  const app = await createApp({ access: () => ({ keys: [] }), logger, tls });
  const { port } = await listen(app, { address, flag: '--http-addr', allowPortFallback: false });
  await app.close();
  expect(lines.join('')).toContain(`Server listening at https://127.0.0.1:${port}`);
});
