// No tenant can take the connections of another, and open requests end with their credential.
import { once } from 'node:events';
import { connect, type Server, type Socket } from 'node:net';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect as connectTls, createSecureContext, createServer as createTlsServer } from 'node:tls';
import { pino } from 'pino';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { boundPort } from '../../../core/base/address.ts';
import { nodeClock } from '../../../core/base/clock.ts';
import { INVALID, singleKey, type Credential } from '../auth.ts';
import { makeCertificates } from '../certificates.ts';
import { createApp, type App, type HttpLimits, type Tls } from '../create-server.ts';
import { createStartingServer } from '../starting-server.ts';
import { limitConnections } from './connection-limit.ts';
import { HANDSHAKES_MAX } from './handshakes.ts';
import { ITERATION_MS } from './pacer.ts';
import { observeReads, readsOf } from './socket-reads.ts';

/** Two of these connections are reserved for unauthenticated clients, and four can be pinned. */
const MAX = 8;

interface Client {
  readonly socket: Socket;
  /** The statuses of the responses so far. */
  readonly statuses: () => number[];
}

/** Waits until a counter has grown by `total`. Returns its largest growth in one iteration. */
async function mostPerIteration(count: () => number, total: number): Promise<number> {
  const end = count() + total;
  let most = 0;
  while (count() < end) {
    const before = count();
    await nextIteration();
    most = Math.max(most, count() - before);
  }
  return most;
}

let certificate: Tls;
beforeAll(async () => {
  const { server } = await makeCertificates({ hosts: ['127.0.0.1'], days: 1, now: Date.now() });
  certificate = { cert: server.certificate, key: server.key };
});

describe.each(['HTTP', 'TLS'])('over %s', (protocol) => {
  let app: App;
  let clients: Client[];
  /** The accepted side of each client's connection. */
  let accepted: Socket[];
  let revoked: Set<string>;
  let seen: { requests: number; checks: number };
  /** Each function lets one waiting handler or credential check continue. */
  let waiting: (() => void)[];
  const wait = () => new Promise<void>((resolve) => waiting.push(resolve));
  const release = () => waiting.splice(0).forEach((resolve) => resolve());

  /** A credential is `key.TENANT`, `token.TENANT` or `slow.TENANT`, with any further suffix. */
  function resolve(name: string): Credential | Promise<Credential> {
    seen.checks += 1;
    const [kind, tenant] = name.split('.');
    if (revoked.has(name)) return INVALID;
    const credential: Credential = { name, scopes: ['append', 'read'], tenant, isToken: kind === 'token' };
    if (kind === 'slow') return wait().then(() => credential);
    return kind === 'token' ? Promise.resolve(credential) : credential;
  }

  async function serve(limits: Partial<HttpLimits> = {}): Promise<void> {
    clients = [];
    accepted = [];
    waiting = [];
    revoked = new Set();
    seen = { requests: 0, checks: 0 };
    app = await createApp({
      access: () => ({ keys: [singleKey('root')], resolve }),
      logger: pino({ enabled: false }),
      tls: protocol === 'TLS' ? certificate : undefined,
      limits: { connectionsMax: MAX, recheckMs: 10, ...limits },
    });
    app.addHook('onRequest', (_request, _reply, done) => {
      seen.requests += 1;
      done();
    });
    const large = () => Buffer.alloc(32 * 1024 * 1024);
    app.get('/read', { config: { scope: 'verify' } }, () => 'ok');
    app.post('/read', { config: { scope: 'verify' } }, () => 'ok');
    app.get('/slow', { config: { scope: 'verify' } }, () => wait().then(() => 'ok'));
    app.get('/large', { config: { scope: 'verify' } }, large);
    app.post('/large', { config: { scope: 'append' } }, large);
    app.post('/append', { config: { scope: 'append' } }, () => wait().then(() => 'ok'));
    app.server.on('connection', (socket: Socket) => accepted.push(socket));
    await app.listen({ host: '127.0.0.1', port: 0 });
  }

  afterEach(async () => {
    release();
    for (const { socket } of clients) socket.destroy();
    await app.close();
  });

  /** With `isSilent`, the client does not even begin a TLS handshake. */
  async function open(isSilent = false, server: Server = app.server): Promise<Client> {
    const address = { port: boundPort(server)!, host: '127.0.0.1' };
    const isTls = protocol === 'TLS' && !isSilent;
    const socket = isTls ? connectTls({ ...address, rejectUnauthorized: false }) : connect(address);
    let text = '';
    socket.on('error', () => undefined).on('data', (data: Buffer) => (text += data.toString()));
    const statuses = () => [...text.matchAll(/HTTP\/1\.1 (\d+)/g)].map((match) => Number(match[1]));
    clients.push({ socket, statuses });
    await once(server, isTls ? 'secureConnection' : 'connection');
    return clients.at(-1)!;
  }

  function head(route: string, key?: string, bytes = 0): string {
    const headers = [
      'host: localhost',
      ...(key ? [`api-key: ${key}`] : []),
      ...(bytes > 0 ? ['content-type: application/json', `content-length: ${bytes}`] : []),
    ];
    return `${route} HTTP/1.1\r\n${headers.join('\r\n')}\r\n\r\n`;
  }

  /** Resolves once the server has admitted the request. Its body of `bytes` is never sent. */
  async function begin(client: Client, route: string, key?: string, bytes = 0): Promise<Client> {
    const before = seen.requests;
    client.socket.write(head(route, key, bytes));
    await until('the request has arrived', () => seen.requests > before);
    return client;
  }

  async function read(client: Client, key?: string): Promise<Client> {
    const before = client.statuses().length;
    client.socket.write(head('GET /read', key));
    await until('the response has arrived', () => client.statuses().length > before);
    return client;
  }

  /** The numbers of the connections that the server has closed. */
  const closed = () => accepted.flatMap((socket, at) => (socket.destroyed ? [at] : []));

  async function repeat(count: number, work: (at: number) => Promise<unknown>): Promise<void> {
    for (let at = 0; at < count; at++) await work(at);
  }

  it.each([
    ['idle connections', async (key: string) => read(await open(), key)],
    [
      'connections that it uses without a credential',
      async (key: string) => read(await read(await open(), key)),
    ],
    ['unfinished bodies', async (key: string) => begin(await open(), 'POST /read', key, 10)],
    ['waiting requests', async (key: string) => begin(await open(), 'GET /slow', key)],
  ])('serves others while the tokens of a tenant hold %s', async (_, hold) => {
    await serve();
    for (const key of ['key.globex', 'token.globex', 'root', 'key.acme']) await read(await open(), key);
    await repeat(MAX, (at) => hold(`token.acme.${at}`));
    expect((await read(await open())).statuses()).toEqual([200]);
    expect(closed()).toEqual([4, 5, 6, 7, 8]);
  });

  it('evicts the idle connections of a tenant before its active ones', async () => {
    await serve();
    await repeat(MAX - 1, async () => begin(await open(), 'GET /slow', 'key.acme'));
    await read(await open(), 'key.acme');
    await open();
    expect(closed()).toEqual([MAX - 1]);
  });

  it('evicts the oldest unauthenticated connection, whether silent, idle or active', async () => {
    await serve();
    await read(await open(), 'token.acme');
    await begin(await open(), 'POST /read', undefined, 10);
    await open(true);
    await read(await open());
    await repeat(MAX - 1, () => open(true));
    expect(closed()).toEqual([1, 2, 3]);
  });

  it('keeps a new connection, whatever strangers send on older ones', async () => {
    await serve();
    revoked.add('key.wrong');
    await repeat(MAX, () => open());
    await repeat(MAX - 1, (at) => read(clients[at]!, at % 2 ? 'key.wrong' : undefined));
    await repeat(MAX - 1, () => open(true));
    expect(closed()).toEqual([0, 1, 2, 3, 4, 5, 6]);
  });

  it('keeps a new connection while the credentials on older ones are being checked', async () => {
    await serve();
    await repeat(MAX - 1, async () => read(await open(), 'key.acme'));
    await open(true);
    for (const { socket } of clients.slice(0, -1)) socket.write(head('GET /read', 'slow.acme'));
    await until('the credentials are being checked', () => waiting.length === MAX - 1);
    await open(true);
    expect(closed()).toHaveLength(1);
    expect(closed()).not.toContain(MAX - 1);
  });

  describe('beside busy connections', () => {
    const BUSY = 2 * ITERATION_MS;
    const responses = () => clients.flatMap(({ statuses }) => statuses()).length;

    /** Every read and every start of a request seems to take at least a millisecond. */
    beforeEach(async () => {
      await serve({ connectionsMax: BUSY });
      await repeat(BUSY, () => open());
      let now = nodeClock.now();
      jest.spyOn(nodeClock, 'now').mockImplementation(() => (now += 1));
    });
    afterEach(() => jest.restoreAllMocks());

    it('runs timers between their requests, answers all, and closes none', async () => {
      revoked.add('key.wrong');
      const floods: ((at: number) => string)[] = [
        () => head('GET /read'),
        () => head('GET /missing'),
        () => head('POST /append', 'key.wrong'),
        // Node answers an unknown expectation by itself.
        () => 'GET /read HTTP/1.1\r\nhost: localhost\r\nexpect: more\r\n\r\n',
        (at) => head('GET /read', `key.tenant${at}`),
        () => head('GET /read'),
      ];
      for (const request of floods) {
        clients.forEach(({ socket }, at) => socket.write(request(at)));
        expect(await mostPerIteration(responses, BUSY)).toBeLessThan(BUSY * 0.75);
      }
      expect(closed()).toEqual([]);
    });

    it('runs timers between pipelined requests that can all start at once', async () => {
      for (const { socket } of clients) socket.write(head('GET /slow') + head('GET /read').repeat(2));
      await until('the handlers wait', () => waiting.length === BUSY);
      release();
      expect(await mostPerIteration(() => seen.requests, 2 * BUSY)).toBeLessThan(ITERATION_MS);
    });

    it('runs timers while they all disconnect, which aborts their pipelined requests', async () => {
      for (const { socket } of clients) socket.write(head('GET /slow').repeat(2));
      await until('the handlers wait', () => waiting.length === BUSY);
      for (const { socket } of clients) socket.destroy();
      expect(await mostPerIteration(() => closed().length, BUSY)).toBeLessThan(ITERATION_MS);
    });

    it('serves another owner before most of them', async () => {
      await repeat(BUSY, (at) => read(clients[at]!, at === BUSY - 1 ? 'key.acme' : undefined));
      for (const { socket } of clients) socket.write(head('GET /read'));
      await once(clients.at(-1)!.socket, 'data');
      expect(responses() - BUSY).toBeLessThan(BUSY / 2);
    });
  });

  it('reads a socket only while neither pacing nor backpressure suspends it', async () => {
    await serve();
    const connected = once(app.server, protocol === 'TLS' ? 'secureConnection' : 'connection');
    const client = await read(await open());
    const [socket] = (await connected) as [Socket];
    const onRead = jest.fn();
    const reads = readsOf(socket);
    observeReads(socket, onRead);
    const pause = () => socket.pause();
    const resume = () => socket.resume();
    client.socket.write('GET /');
    for (const change of [reads.suspend, pause, resume, pause, reads.resume]) {
      change();
      await repeat(3, () => nextIteration());
      expect(onRead).not.toHaveBeenCalled();
    }
    resume();
    await until('the input is read', () => onRead.mock.calls.length > 0);
    expect(onRead).toHaveBeenCalledWith(5);
  });

  it('charges the connection of a proxy to its latest tenant', async () => {
    await serve();
    await read(await read(await open(), 'token.acme'), 'token.globex');
    const unidentified = await read(await open(), 'token.acme');
    unidentified.socket.write(head('GET /read', 'slow.globex'));
    await until('the credential is being checked', () => waiting.length === 1);
    await repeat(MAX, async () => read(await open(), 'token.acme'));
    expect(closed()).toEqual([2, 3]);
  });

  it('never cuts an append, and refuses those that would pin too many connections', async () => {
    await serve();
    await repeat(2 * MAX, async () => begin(await open(), 'POST /append', 'key.acme'));
    await until('the last is refused', () => clients.at(-1)!.statuses()[0] === 503);
    const other = await begin(await open(), 'POST /append', 'key.globex');
    await repeat(2 * MAX, () => open(true));
    await until('five appends wait', () => waiting.length === 5);
    release();
    const appends = [...clients.slice(0, 4), other];
    await until('all succeed', () => appends.every(({ statuses }) => statuses()[0] === 200));
  });

  it('protects a pipelined append', async () => {
    await serve();
    (await open()).socket.write(head('GET /read', 'key.acme') + head('POST /append', 'key.acme'));
    await until('the append waits', () => waiting.length === 1);
    await repeat(MAX, async () => read(await open(), 'key.acme'));
    expect(closed()).toEqual([1]);
  });

  it('ends the open requests of a revoked credential, except a running append', async () => {
    await serve({ readsBytesMax: 2 ** 30 });
    const append = await begin(await open(), 'POST /append', 'key.acme');
    const unfinished = await begin(await open(), 'POST /append', 'key.acme', 10);
    await begin(await open(), 'GET /slow', 'key.acme');
    const unread = await open();
    unread.socket.pause();
    await begin(unread, 'GET /large', 'key.acme');
    await begin(await open(), 'POST /append', 'key.acme.other', 10);
    await read(await open(), 'key.acme');
    await until('the handlers wait', () => waiting.length === 2);
    revoked.add('key.acme');
    await until('three are closed', () => closed().length >= 3 && unfinished.socket.closed);
    const { checks } = seen;
    await until('the valid key is checked again', () => seen.checks > checks + 2);
    expect([closed(), unfinished.statuses()]).toEqual([[1, 2, 3], [401]]);
    release();
    await until('the append succeeds', () => append.statuses()[0] === 200);
  });

  it('disconnects a client that does not read the response to its append', async () => {
    await serve({ headersMs: 1_000, requestMs: 1_000 });
    const client = await open();
    client.socket.pause();
    await begin(client, 'POST /large', 'key.acme');
    await until('it is closed', () => closed().length === 1);
  });

  it('answers a probe during startup beside more silent connections than the limit', async () => {
    await serve();
    const server = createStartingServer(protocol === 'TLS' ? certificate : undefined);
    server.on('drop', () => server.emit('error', new Error('a new connection was dropped')));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    try {
      await repeat(1_030, () => open(true, server));
      const probe = await open(false, server);
      probe.socket.write(head('GET /livez'));
      await until('the probe succeeds', () => probe.statuses()[0] === 200);
      await until('the oldest is closed', () => clients[0]!.socket.closed);
    } finally {
      server.close();
    }
  });
});

it('runs timers between TLS handshakes that begin at once, and completes all', async () => {
  const count = HANDSHAKES_MAX + 20;
  const server = createTlsServer(certificate, (socket) => socket.on('error', () => undefined).end());
  limitConnections(server, count);
  const accepted: Socket[] = [];
  server.on('connection', (socket: Socket) => accepted.push(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const sockets = Array.from({ length: count }, () => connect(boundPort(server)!, '127.0.0.1'));
  try {
    await until('all are connected', () => accepted.length === count);
    const options = { secureContext: createSecureContext(), rejectUnauthorized: false };
    const ends = sockets.map((socket) => once(connectTls({ ...options, socket }).resume(), 'close'));
    const most = await mostPerIteration(
      () => accepted.filter(({ bytesRead }) => bytesRead > 0).length,
      count,
    );
    await Promise.all(ends);
    expect(most).toBeLessThanOrEqual(HANDSHAKES_MAX);
  } finally {
    for (const socket of sockets) socket.destroy();
    await once(server.close(), 'close');
  }
});
