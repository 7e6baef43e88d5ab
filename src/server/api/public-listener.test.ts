// The listener of --public-addr, in a whole server. authorization-matrix.test.ts sends it every
// credential for every route.
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { filler, sendRaw } from '../../../testutils/fixtures/public-listener.ts';
import { anyPort, serverOptions } from '../../../testutils/fixtures/servers.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../core/base/errors.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { parseKeyLine, singleKey } from '../http-toolkit/auth.ts';
import { startServer, type Server, type ServerOptions } from './server.ts';

const keys = [singleKey('root'), parseKeyLine(['shop', 'application', encodeHex(nativeDigest('shop'))], '')];
const EVENT = JSON.stringify({ tenant: 'acme', action: 'user.login', actor: { id: 'usr_81' } });

function withServer(
  more: Partial<ServerOptions>,
  work: (address: string, server: Server) => Promise<void>,
): Promise<void> {
  return withTempDir(async (path) => {
    const options = { public: anyPort, access: () => ({ keys }), logsAccess: true, ...more };
    const server = await startServer(serverOptions(path, options));
    await work(server.addresses.publicAddr!, server).finally(() => server.close());
  });
}

function record(address: string, key: string) {
  const headers = { 'api-key': key, 'content-type': 'application/json' };
  return sendRaw(address, '/audit-events', { method: 'POST', headers, body: EVENT });
}

/** Sends the headers of an append, and resolves once the node has read them. */
async function beginAppend(address: string) {
  const socket = connect(Number(address.split(':')[1]), '127.0.0.1');
  socket.write(
    `POST /audit-events HTTP/1.1\r\nhost: a\r\napi-key: shop\r\ncontent-type: application/json\r\nexpect: 100-continue\r\ncontent-length: ${EVENT.length}\r\n\r\n`,
  );
  await once(socket, 'data');
  return socket.pause();
}

it('takes every request for a public one, although no proxy has marked it', () =>
  withServer({}, async (address, { addresses }) => {
    expect((await record(address, 'shop')).statusCode).toBe(201);
    expect((await record(address, 'root')).statusCode).toBe(403);
    expect((await record(addresses.httpAddr!, 'root')).statusCode).toBe(201);
    expect((await sendRaw(address, '/snapshots')).statusCode).toBe(401);
    expect((await sendRaw(address, '/info')).body).not.toContain('127.0.0.1');
    expect(JSON.parse((await sendRaw(addresses.httpAddr!, '/info')).body)).toMatchObject({
      publicAddr: address,
    });
  }));

it('accepts the host name that a proxy passes on, unlike the private listener', () =>
  withServer({}, async (address, { addresses }) => {
    await record(address, 'shop');
    const headers = { host: 'audit.example.org' };
    expect((await sendRaw(address, '/snapshots/latest', { headers })).statusCode).toBe(200);
    expect((await sendRaw(addresses.httpAddr!, '/snapshots/latest', { headers })).body).toContain(
      'host-unknown',
    );
  }));

it('has no private route, however the request is written', () =>
  withServer({ corsOrigins: ['*'] }, async (address) => {
    const paths = '/health /%68ealth /info/shards /info/../members //members http://a/members /none';
    for (const path of paths.split(' ')) {
      const { statusCode, body } = await sendRaw(address, path, { headers: { 'api-key': 'root' } });
      expect([path, statusCode, body]).toEqual([
        path,
        404,
        expect.stringContaining('Use the private address'),
      ]);
    }
    expect((await sendRaw(address, '/retention?tenant=acme')).body).toContain('use POST /proofs/label');
    const headers = { origin: 'https://example.org', 'access-control-request-method': 'GET' };
    expect((await sendRaw(address, '/members', { method: 'OPTIONS', headers })).statusCode).toBe(404);
  }));

it('tells a proxy whether the node is ready, but not why', () =>
  withServer({}, async (address, { node }) => {
    const probe = () => sendRaw(address, '/readyz?allow=cluster-full');
    await until('the node is ready', async () => (await probe()).statusCode === 200);
    node.health.reportWriteFailure(new QedError('store-failed', 'cannot write /var/lib/qed'));
    expect(await probe()).toMatchObject({ statusCode: 503, body: '{"status":"not ready"}' });
  }));

it('lets nobody write to a log without API keys', () =>
  withServer({ access: () => ({ keys: [] }) }, async (address) => {
    expect((await record(address, '')).statusCode).toBe(401);
  }));

it('refuses too many headers on every listener', () =>
  withServer({}, async (address, { addresses: { httpAddr, mgmtAddr, metricsAddr } }) => {
    for (const listener of [address, httpAddr!, mgmtAddr!, metricsAddr!])
      expect((await sendRaw(listener, '/info', { headers: filler(1_100) })).statusCode).toBe(431);
  }));

it('explains a request that is not HTTP', () =>
  withServer({}, async (address) => {
    const socket = connect(Number(address.split(':')[1]), '127.0.0.1').end('hello\r\n\r\n');
    expect(await text(socket)).toContain('this is not valid HTTP');
  }));

it('finishes a request in flight before the node stops', () =>
  withServer({}, async (address, server) => {
    const socket = await beginAppend(address);
    const closed = server.close();
    await until('the port is closed', () => sendRaw(address, '/info').then(() => false, Boolean));
    socket.write(EVENT);
    expect(await text(socket)).toMatch(/^HTTP\/1.1 201/);
    await closed;
  }));

it('disconnects a stalled client when the grace period ends', () =>
  withServer({ httpLimits: { drainMs: 600_000 } }, async (address, server) => {
    const socket = await beginAppend(address);
    await server.close(1);
    expect(await text(socket)).toBe('');
  }));
