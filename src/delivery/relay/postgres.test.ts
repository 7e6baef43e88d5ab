// testutils/e2e/relay tests the queries on real PostgreSQL.
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { TLSSocket } from 'node:tls';
import pg from 'pg';
import { keyOfSeed } from '../../../testutils/fixtures/signed-log.ts';
import { createCredentials } from '../../server/consensus/peers/mutual-tls.ts';
import { openPostgresOutbox } from './postgres.ts';

it("says how to trust the database's certificate", async () => {
  const { cert, key } = createCredentials(keyOfSeed(1));
  const server = createServer((socket) =>
    socket.once('data', () => {
      // PostgreSQL's consent to TLS.
      socket.write('S');
      new TLSSocket(socket, { isServer: true, cert, key }).on('error', () => undefined).resume();
    }),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const outbox = openPostgresOutbox(`postgres://relay@127.0.0.1:${port}/shop?sslmode=verify-full`);
  try {
    await expect(outbox.backlog()).rejects.toHaveProperty('hint', expect.stringContaining('sslrootcert'));
  } finally {
    await outbox.close();
    await once(server.close(), 'close');
  }
});

it('says what to do if the database has no TLS', async () => {
  const server = createServer((socket) => socket.once('data', () => socket.end('N')));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const outbox = openPostgresOutbox(`postgres://relay@127.0.0.1:${port}/shop?sslmode=verify-full`);
  try {
    await expect(outbox.backlog()).rejects.toHaveProperty('hint', expect.stringContaining('sslmode=disable'));
  } finally {
    await outbox.close();
    await once(server.close(), 'close');
  }
});

describe('the connection to the database', () => {
  const NAMES = ['PGHOST', 'PGSSLMODE', 'NODE_TLS_REJECT_UNAUTHORIZED'];
  const original = { ...process.env };
  afterEach(() => setVariables(original));

  function setVariables(variables: NodeJS.ProcessEnv): void {
    for (const name of NAMES)
      if (variables[name] === undefined) Reflect.deleteProperty(process.env, name);
      else process.env[name] = variables[name];
  }

  it.each<[string, NodeJS.ProcessEnv]>([
    ['db.example.org/shop', {}],
    ['10.0.0.5/shop', {}],
    ['127.example.org/shop', {}],
    ['localhost/shop?host=db.example.org', {}],
    ['/shop', { PGHOST: 'db.example.org' }],
    ['db.example.org/sslmode=disable', {}],
    ['db.example.org/shop?application_name=sslmode=disable', {}],
    ['db.example.org/shop?sslmode=disable&sslmode=', {}],
    ['db.example.org/shop#?sslmode=disable', {}],
    ['db.example.org/shop', { PGSSLMODE: 'disable' }],
    ['db.example.org/shop', { PGSSLMODE: 'allow' }],
    ['db.example.org/shop', { PGSSLMODE: 'no-verify' }],
  ])('is refused for %s with %j', (rest, variables) => {
    setVariables(variables);
    expect(() => openPostgresOutbox(`postgres://relay@${rest}`)).toThrow('does not ask for verified TLS');
  });

  it.each<[string, NodeJS.ProcessEnv]>([
    ['localhost/shop', {}],
    ['127.0.0.2/shop', {}],
    ['[::1]/shop', {}],
    ['/shop?host=/run/postgresql', {}],
    ['%2Frun%2Fpostgresql/shop', {}],
    ['db.example.org/shop?sslmode=verify-full', {}],
    ['db.example.org/shop?sslmode=disable', {}],
    ['db.example.org/shop?sslmode=no-verify', {}],
    ['db.example.org/shop', { PGSSLMODE: 'verify-full' }],
  ])('is allowed for %s with %j', async (rest, variables) => {
    setVariables(variables);
    await expect(openPostgresOutbox(`postgres://relay@${rest}`).close()).resolves.toBeUndefined();
  });

  it('is refused if a variable of Node would switch off the verification that the URL asks for', async () => {
    setVariables({ NODE_TLS_REJECT_UNAUTHORIZED: '0' });
    const open = (mode: string) => openPostgresOutbox(`postgres://relay@localhost/shop?sslmode=${mode}`);
    expect(() => open('verify-full')).toThrow('NODE_TLS_REJECT_UNAUTHORIZED');
    for (const mode of ['no-verify', 'disable']) await open(mode).close();
  });

  it('is refused with a misspelled sslmode', () => {
    const url = 'postgres://relay@db.example.org/shop?sslmode=disabled';
    expect(() => openPostgresOutbox(url)).toThrow('unknown sslmode');
  });

  // The documentation promises this, and the driver has announced that its next version differs.
  it.each(['allow', 'prefer', 'require', 'verify-ca'])('has verified TLS with sslmode=%s', (mode) => {
    const warn = jest.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    const { ssl } = new pg.Client(`postgres://relay@db.example.org/shop?sslmode=${mode}`);
    warn.mockRestore();
    expect(ssl).toEqual({});
  });

  it('is refused without the certificate that the URL names', () => {
    const url = 'postgres://relay@db.example.org/shop?sslmode=verify-full&sslrootcert=missing.pem';
    expect(() => openPostgresOutbox(url)).toThrow('cannot use the database URL');
  });
});
