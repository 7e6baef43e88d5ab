// testutils/e2e/relay tests the queries on real PostgreSQL.
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { TLSSocket } from 'node:tls';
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
