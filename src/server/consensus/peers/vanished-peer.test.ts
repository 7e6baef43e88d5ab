// Neither a request nor a shutdown depends on a peer that has stopped responding.
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { silent } from '../../../../testutils/fixtures/silent-logger.ts';
import { freePort } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { Cleanup } from '../../../core/base/cleanup.ts';
import { publicKeyOf } from '../../../core/crypto/ed25519-node.ts';
import { createCredentials } from './mutual-tls.ts';
import { openTransport } from './transport.ts';

const NEVER_MS = 240_000;
const cleanup = new Cleanup();
afterEach(cleanup.close);

/** A member that accepts requests from anyone, and never responds. */
async function openMember(id: number) {
  const key = generateKeyPairSync('ed25519').privateKey;
  const port = await freePort();
  const addresses = { raftAddr: `127.0.0.1:${port}`, httpAddr: '127.0.0.1:1', mgmtAddr: '127.0.0.1:2' };
  const received: string[] = [];
  const transport = await openTransport({
    credentials: createCredentials(key),
    address: addresses.raftAddr,
    ownId: id,
    now: () => performance.now(),
    tickMs: 2_000,
    handshakeMs: NEVER_MS,
    callersOf: () => [1, 2].map((caller) => ({ id: caller, role: 'member' })),
    onMessage: () => true,
    onCommand: () => Promise.resolve(null),
    onFetch: (path) => new Promise(() => void received.push(path)),
    logger: silent,
  });
  cleanup.defer(transport.close);
  return {
    transport,
    port,
    received,
    record: { id, nodeId: `n${id}`, nodeKey: publicKeyOf(key), ...addresses },
  };
}

async function openPair() {
  const own = await openMember(1);
  const other = await openMember(2);
  own.transport.setPeers([other.record]);
  const failures: unknown[] = [];
  const peer = own.transport.peer(other.record);
  const send: (...request: Parameters<typeof peer.fetch>) => void = (path, options) =>
    void peer
      .fetch(path, { timeoutMs: NEVER_MS, ...options })
      .catch((error: unknown) => failures.push(error));
  return { own, other, send, failures };
}

it.each(['timeout', 'abort'])('ends queued requests on %s after the peer has gone', async (how) => {
  const { other, send, failures } = await openPair();
  for (const path of ['a', 'b']) send(path, { isFrequent: true });
  await until('both pooled connections are busy', () => other.received.length === 2);
  const stop = new AbortController();
  const limit = how === 'abort' ? { signal: stop.signal } : { timeoutMs: 50 };
  for (const path of ['c', 'd']) send(path, { isFrequent: true, ...limit });
  await other.transport.close();
  stop.abort();
  await until('all requests have failed', () => failures.length === 4);
  for (const failure of failures) expect(failure).toMatchObject({ code: 'unreachable' });
});

it('fails pending and later requests on close', async () => {
  const { own, other, send, failures } = await openPair();
  send('pending');
  await until('the request has arrived', () => other.received.length === 1);
  await own.transport.close();
  send('later');
  await until('both requests have failed', () => failures.length === 2);
  expect(other.received).toEqual(['pending']);
});

it('closes without waiting for a handshake', async () => {
  const { own, other, send } = await openPair();
  const socket = connect(other.port, '127.0.0.1').on('error', () => undefined);
  cleanup.defer(() => socket.destroy());
  await once(socket.resume(), 'connect');
  // Connections are accepted in order.
  send('after');
  await until('the connection is accepted', () => other.received.length === 1);
  let isClosed = false;
  void Promise.all([own.transport.close(), other.transport.close()]).then(() => (isClosed = true));
  await until('the transport is closed', () => isClosed);
});
