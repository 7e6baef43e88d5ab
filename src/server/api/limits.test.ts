// What one request, tenant or visitor can cost a node.
import { once } from 'node:events';
import net from 'node:net';
import { gzipSync } from 'node:zlib';
import { administrators, clientOf, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { startLongPoll } from '../../../testutils/fixtures/long-poll.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { found, until } from '../../../testutils/fixtures/wait-until.ts';
import { MEMORY_MIN, setMemoryLimit } from '../../core/base/memory/budget.ts';
import { decodeJson, encodeHex } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { BOUND_RANGE_MIN as FIRST, CLAIMS_MAX } from '../administration/gateway-ranges/claim-quota.ts';
import { singleKey } from '../http-toolkit/auth.ts';
import { SMALL_BODY_BYTES } from '../http-toolkit/body-memory-limit.ts';
import { type HttpLimits } from '../http-toolkit/create-server.ts';
import { PIPELINED_MAX } from '../http-toolkit/connections/pipelining.ts';
import { readAll } from '../ingest/http/append-bodies.ts';
import { writeProtobuf } from '../ingest/otlp/protobuf.ts';
import { ownerOf } from '../../core/protocol/gateway-owner.ts';
import { gatewayClaimEvent, OWNER_BYTES } from '../../core/protocol/system-events/gateway-claim.ts';
import { countedLabels, countLabels } from '../state/chains/request-labels.ts';
import { randomSeed } from '../state/request.ts';

// Requests that are small on arrival, but expand to much work.
describe('a request', () => {
  let api: TestApi;
  beforeEach(async () => (api = await openTestApi({ api: { access: administrators('root') } })));
  afterEach(() => api.close());

  const post = (url: string, body: object | string, headers = {}) =>
    api.app.inject({ method: 'POST', url, body, headers: { 'api-key': 'root', ...headers } });
  const NDJSON = { 'content-type': 'application/x-ndjson' };

  it('bounds the stored events that the conflicts of one request read', async () => {
    const item = (more = {}) => ({
      idempotencyKey: 'k',
      event: { json: { salt: '', occurredAt: '', ...more } },
    });
    await post('/events/multi', { requests: [item({ text: 'x'.repeat(1_000_000) })] });
    const { payloads } = api.node.reader;
    let reads = 0;
    Object.assign(api.node.reader, { payloads: (versions: number[]) => ((reads += 1), payloads(versions)) });
    const response = await post('/events/multi', { requests: Array.from({ length: 64 }, () => item()) });
    const statuses = response.json<{ results: { status: number }[] }>().results.map(({ status }) => status);
    expect(reads).toBe(6);
    expect(statuses).toEqual(Array.from({ length: 64 }, (_, i) => (i < 6 ? 409 : 503)));
  });

  it('counts the values of all lines of a bulk request together', async () => {
    const line = `{"json":[${'0,'.repeat(19_000)}0]}\n`;
    expect((await post('/events/bulk', line.repeat(53), NDJSON)).json()).toMatchObject({
      code: 'body-too-large',
      message: 'line 53: the request expands to more than 1000000 values',
    });
  });

  it('rejects a request with too many distinct labels, which it counts for each tenant', async () => {
    const labels = Array.from({ length: 15 }, (_, i) => `l${i}`);
    const send = (tenants: number) =>
      post('/events/bulk', {
        events: Array.from({ length: 1_667 }, (_, i) => ({ event: 'a', labels, tenant: `t${i % tenants}` })),
      });
    expect([(await send(1_667)).statusCode, (await send(2)).statusCode]).toEqual([413, 201]);
  });

  it('cuts the long strings of an OTLP record before it escapes them', async () => {
    const record = writeProtobuf({ 3: new Uint8Array(3_000_000), 12: 'login' });
    const body = writeProtobuf({ 1: writeProtobuf({ 2: writeProtobuf({ 2: record }) }) });
    await post('/v1/logs', Buffer.from(body), { 'content-type': 'application/x-protobuf' });
    const [stored] = await api.node.reader.payloads([0]);
    expect(decodeJson(stored!.payload)).toMatchObject({
      eventName: 'login',
      'qed:truncated': { bytes: record.length, sha256: encodeHex(nativeHash.digest(record)) },
    });
  });

  describe('with rules that derive 240 labels from an event', () => {
    const rules = Array.from({ length: 15 }, (_, i) => ({ name: `r${i}`, pointer: '/list', type: 'value' }));
    const list = Array.from({ length: 16 }, (_, i) => i);
    const eventsOf = (length: number) => Array.from({ length }, (_, id) => JSON.stringify({ id, list }));
    beforeEach(() => post('/rules', { rules }));

    it('rejects an atomic request with too many, and appends the next', async () => {
      const [large, small] = await Promise.all(
        [417, 20].map((count) => post('/events/bulk', { events: eventsOf(count) })),
      );
      expect(large!.json()).toMatchObject({ code: 'batch-too-large' });
      expect(small!.json()).toMatchObject({ versions: [1, 20] });
    });

    it('gives requests separate records if they have too many together', async () => {
      const client = clientOf(api, { apiKey: 'root' });
      const added = await Promise.all([client.addBulk(eventsOf(210)), client.addBulk(eventsOf(210))]);
      expect(added.map(({ signedSnapshot }) => signedSnapshot.snapshot.version)).toEqual([210, 420]);
    });

    it("splits a shipper's request in order, and logs its retry once", async () => {
      const events = eventsOf(420);
      for (let attempt = 0; attempt < 2; attempt++) {
        const response = await post('/ingest', events.join('\n'), { ...NDJSON, 'idempotency-key': 'k' });
        expect([response.json(), api.node.reader.version]).toEqual([{ accepted: 420 }, 420]);
      }
      const { covering, payloads } = api.node.reader;
      expect((await covering(1)).signedSnapshot.snapshot.version).toBe(210);
      const stored = await payloads(events.map((_, i) => i + 1));
      expect(stored.map((row) => Buffer.from(row!.payload).toString())).toEqual(events);
    });

    it('derives the labels again if the rules change after they were counted', async () => {
      const { reader } = api.node;
      const events = readAll(2, () => ({ event: eventsOf(1)[0]! }));
      const request = { ...events, key: undefined, seed: randomSeed(), writer: '' };
      expect(countLabels({ hash: nativeHash, view: reader.view, tenantOf: () => undefined }, request)).toBe(
        480,
      );
      expect(countedLabels(reader.view, request)?.flat()).toHaveLength(480);
      await post('/rules', { rules: rules.slice(1) });
      expect(countedLabels(reader.view, request)).toBeUndefined();
    });
  });
});

// One tenant cannot exhaust what all tenants share.
describe('a tenant', () => {
  // Bound keys can stream entries only if those are public.
  const access = () => ({ ...administrators('root')(), publicProofs: true });
  const options = { api: { access, readersMax: 8, limits: { bodiesBytesMax: 1_000_000 } } };

  beforeAll(() => setMemoryLimit(MEMORY_MIN));
  afterAll(() => setMemoryLimit(undefined));

  async function keyFor(api: TestApi, tenant: string): Promise<string> {
    const body = { name: tenant, tenant, scopes: ['append', 'read'] };
    return (await postAs(api, 'root', '/keys', body)).json<{ key: string }>().key;
  }

  it('limits the gateway ranges of a bound key, also under concurrent claims', () =>
    withApi(options, async (api) => {
      const acme = await keyFor(api, 'acme');
      const claim = async (key: string, range: number) =>
        (await postAs(api, key, `/gateways/${range}/claim`, { secret: '1'.repeat(32), offset: 0 }))
          .statusCode;
      // Leaves two claims. The route would log these one at a time.
      const earlier = { owner: new Uint8Array(OWNER_BYTES).fill(1), offset: 0, follows: null };
      await Promise.all(
        Array.from({ length: CLAIMS_MAX - 2 }, (_, i) =>
          api.node.writer.addSystemEvent(
            gatewayClaimEvent,
            { ...earlier, range: 4 + i, salt: randomSeed() },
            'acme',
          ),
        ),
      );
      const statuses = await Promise.all([0, 1, 2, 3].map((at) => claim(acme, FIRST + at)));
      expect(statuses.filter((status) => status !== 200)).toEqual([403, 403]);
      expect([await claim(acme, FIRST), await claim(await keyFor(api, 'globex'), FIRST + 2)]).toEqual([
        200, 200,
      ]);
    }));

  it('lets a bound key claim no range that someone else has chosen', () =>
    withApi(options, async (api) => {
      const acme = await keyFor(api, 'acme');
      const claim = async (key: string, range: number) => {
        const body = { secret: (key === acme ? '1' : '2').repeat(32), offset: 0 };
        return (await postAs(api, key, `/gateways/${range}/claim`, body)).statusCode;
      };
      const free = async (key: string) =>
        (await api.app.inject({ url: '/gateways', headers: { 'api-key': key } })).json<{ free: number }>()
          .free;
      for (const range of [0, 1, 32_767, 32_769, 65_535])
        expect([range, await claim(acme, range), await claim('root', range)]).toEqual([range, 409, 200]);
      expect([await free('root'), await free(acme)]).toEqual([2, 32_768]);
      expect([await claim(acme, 32_768), await free(acme)]).toEqual([200, 32_770]);
    }));

  it('keeps a range that a bound key has claimed under an earlier rule', () =>
    withApi(options, async (api) => {
      const acme = await keyFor(api, 'acme');
      const secret = new Uint8Array(16);
      const claim = { range: 1, owner: ownerOf(nativeHash, secret), offset: 0, follows: null };
      await api.node.writer.addSystemEvent(gatewayClaimEvent, { ...claim, salt: randomSeed() }, 'acme');
      const again = await postAs(api, acme, '/gateways/1/claim', { secret: '0'.repeat(32), offset: 0 });
      expect(again.statusCode).toBe(200);
    }));

  // Too large for the reserve of small bodies.
  const upload = { method: 'POST', url: '/events', body: { event: 'x'.repeat(SMALL_BODY_BYTES) } } as const;
  // More than a tenant's share.
  const unfinished = ' '.repeat(300_000);
  it.each([
    [
      'long polls',
      'GET /events?from=9999&wait=30',
      'accept: application/json',
      '',
      { url: '/events?from=9999&wait=1' },
    ],
    ['unfinished bodies', 'POST /events', 'content-length: 300001', unfinished, upload],
    ['chunked bodies', 'POST /events', 'transfer-encoding: chunked', `fffff\r\n${unfinished}`, upload],
  ])('serves other tenants while one holds its share of %s', (_, request, header, body, probe) =>
    withApi(options, async (api) => {
      const acme = await keyFor(api, 'acme');
      const globex = await keyFor(api, 'globex');
      const { port } = new URL(await api.app.listen({ host: '127.0.0.1', port: 0 }));
      const status = async (key: string) =>
        (await api.app.inject({ ...probe, headers: { 'api-key': key } })).statusCode;
      const headers = `host: localhost\r\napi-key: ${acme}\r\ncontent-type: application/json\r\n${header}`;
      const sockets = Array.from({ length: 64 }, () =>
        net.connect(Number(port), '127.0.0.1').on('error', () => undefined),
      );
      try {
        for (const socket of sockets) socket.write(`${request} HTTP/1.1\r\n${headers}\r\n\r\n${body}`);
        await Promise.any(sockets.map((socket) => once(socket, 'data')));
        await until('the share is used up', async () => (await status(acme)) === 503);
        expect(await status(globex)).toBeLessThan(300);
      } finally {
        for (const socket of sockets) socket.destroy();
      }
      await until('the share is released', async () => (await status(acme)) < 300);
    }),
  );

  it("ends a viewer token's long poll to admit a key of its tenant", () =>
    withApi({ api: { access, readersMax: 2 } }, async (api) => {
      const key = await keyFor(api, 'acme');
      const { token } = (await postAs(api, key, '/tokens', {})).json<{ token: string }>();
      const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
      const poll = (credential: string, wait: number) =>
        fetch(`${url}/events?from=9999&wait=${wait}`, { headers: { 'api-key': credential } });
      const { response } = await startLongPoll(api.node, () => poll(token, 30));
      const later = await startLongPoll(api.node, () => poll(token, 2));
      const responses = await Promise.all([poll(key, 1), response, later.response]);
      expect(responses.map(({ status }) => status)).toEqual([200, 503, 200]);
    }));

  it('rejects Qed-Tenant and ?tenant= on routes that would log to the default tenant', () =>
    withApi(options, async (api) => {
      for (const url of [
        '/events',
        '/events/bulk',
        '/events/bulk/digests',
        '/events/multi',
        '/add',
        '/audit-events',
      ]) {
        const response = await postAs(api, 'root', url, { event: 'x' }, { 'qed-tenant': 'acme' });
        expect(response.body).toContain('does not support the header Qed-Tenant');
        const byQuery = await postAs(api, 'root', `${url}?tenant=acme`, { event: 'x' });
        expect([byQuery.statusCode, byQuery.body]).toEqual([
          400,
          expect.stringContaining('or use a bound key'),
        ]);
      }
    }));

  it.each(['/ingest', '/v1/logs'])('accepts the tenant of %s as a header or a parameter', (url) =>
    withApi(options, async (api) => {
      const body = { resourceLogs: [{ scopeLogs: [{ logRecords: [{ body: { stringValue: 'a' } }] }] }] };
      for (const [query, header, tenant] of [
        ['?tenant=a', undefined, 'a'],
        ['', 'b', 'b'],
        ['?tenant=c', 'c', 'c'],
        ['?tenant=%25FF', undefined, '%FF'],
        ['?tenant=%FF', undefined, undefined],
        ['?tenant=d', 'e', undefined],
        ['?tenant=d&tenant=e', undefined, undefined],
      ]) {
        const { statusCode } = await postAs(
          api,
          'root',
          url + query!,
          body,
          header ? { 'qed-tenant': header } : {},
        );
        const { proof } = await api.node.reader.chain({ tenant });
        expect([query, statusCode, proof.events.length]).toEqual(tenant ? [query, 200, 1] : [query, 400, 0]);
      }
    }),
  );

  it('serves other tenants while one holds its share of decompressed bodies', () =>
    withApi(options, async (api) => {
      const acme = await keyFor(api, 'acme');
      const globex = await keyFor(api, 'globex');
      const { port } = new URL(await api.app.listen({ host: '127.0.0.1', port: 0 }));
      const gzip = { 'content-type': 'text/plain', 'content-encoding': 'gzip' };
      const send = (key: string) =>
        postAs(api, key, '/ingest', gzipSync('a'.repeat(SMALL_BODY_BYTES + 1)), gzip);
      // One such body fills the share, and the last byte never arrives.
      const bomb = gzipSync(Buffer.alloc(2 ** 24));
      const head = `POST /ingest HTTP/1.1\r\nhost: localhost\r\napi-key: ${acme}\r\ncontent-encoding: gzip`;
      const sockets: net.Socket[] = [];
      function sendBomb(): void {
        const socket = net.connect(Number(port), '127.0.0.1').on('error', () => undefined);
        sockets.push(socket);
        socket.write(`${head}\r\ncontent-type: text/plain\r\ncontent-length: ${bomb.length + 1}\r\n\r\n`);
        socket.write(bomb);
      }
      try {
        await until('the share is used up', async () => {
          // A probe can displace a bomb, which then gets a response.
          if (sockets.filter(({ bytesRead, destroyed }) => bytesRead === 0 && !destroyed).length < 2)
            sendBomb();
          return (await send(acme)).statusCode === 503;
        });
        expect((await send(globex)).statusCode).toBe(200);
      } finally {
        for (const socket of sockets) socket.destroy();
      }
      await until('the share is released', async () => (await send(acme)).statusCode === 200);
    }));

  it('serves appends and other tenants while scans keep the queue full', () =>
    withApi(options, async (api) => {
      const acme = await keyFor(api, 'acme');
      const globex = await keyFor(api, 'globex');
      await postAs(api, acme, '/events/bulk', {
        events: Array.from({ length: 1_000 }, (_, i) => `event ${i}`),
      });
      const pagesMax = 1_000;
      const state = { pages: 0, isServed: false };
      async function scan(): Promise<void> {
        while (!state.isServed && state.pages < pagesMax) {
          expect(
            (await postAs(api, acme, '/proofs/label', { limit: 1_000, encoding: 'compact' })).statusCode,
          ).toBe(200);
          state.pages++;
        }
      }
      const scans = Array.from({ length: 16 }, scan);
      const append = await postAs(api, globex, '/events', { event: 'urgent' });
      const read = await postAs(api, globex, '/proofs/label', {});
      state.isServed = true;
      await Promise.all(scans);
      expect([append.statusCode, read.json<unknown>()]).toMatchObject([
        201,
        { events: [{ event: 'urgent' }] },
      ]);
      expect(state.pages).toBeLessThan(pagesMax);
    }));
});

// A client without an API key can only use a limited part of the memory and the connections.
describe('a visitor', () => {
  const KEY = 'a key that nobody guesses, 0123456789';

  interface Fixture {
    readonly port: number;
    readonly post: (path: string, body: string, key?: string) => Promise<Response>;
  }

  function withLimits(limits: Partial<HttpLimits>, work: (fixture: Fixture) => Promise<void>): Promise<void> {
    return withApi({ api: { access: () => ({ keys: [singleKey(KEY)] }), limits } }, async ({ app }) => {
      const origin = await app.listen({ host: '127.0.0.1', port: 0 });
      const post = (url: string, body: string, key?: string): Promise<Response> =>
        fetch(origin + url, {
          method: 'POST',
          headers: { 'content-type': 'application/json', ...(key === undefined ? {} : { 'api-key': key }) },
          body,
        });
      try {
        expect((await post('/events', '{"event":"first"}', KEY)).status).toBe(201);
        await work({ port: Number(new URL(origin).port), post });
      } finally {
        app.server.closeAllConnections();
      }
    });
  }

  const query = (bytes: number): string => JSON.stringify({ event: 'x'.repeat(bytes) });
  const codeOf = async (response: Response): Promise<unknown> => {
    const json: unknown = await response.json();
    return typeof json === 'object' && json !== null && 'code' in json ? json.code : undefined;
  };

  it('serves small queries and authenticated clients when unfinished bodies exhaust the limit', () =>
    withLimits({ unauthenticatedBytesMax: 100_000 }, async ({ port, post }) => {
      const unfinished = [0, 1].map(() => {
        const socket = net.connect(port, '127.0.0.1').on('error', () => undefined);
        socket.write(
          'POST /proofs/membership HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n',
        );
        socket.write(`content-length: 45000\r\n\r\n${' '.repeat(44_999)}`);
        return socket;
      });
      const rejected = await found('capacity is exhausted', async () => {
        const response = await post('/proofs/membership', query(20_000));
        return response.status === 503 ? response : undefined;
      });
      expect(rejected.headers.get('retry-after')).toBe('1');
      expect(await codeOf(rejected)).toBe('busy');
      expect((await post('/proofs/membership', query(1_000))).status).toBe(200);
      expect((await post('/proofs/membership', query(20_000), KEY)).status).toBe(200);
      expect((await post('/events', query(1_000_000), KEY)).status).toBe(201);
      for (const socket of unfinished) socket.destroy();
      await until('capacity is available again', async () => {
        return (await post('/proofs/membership', query(20_000))).status === 200;
      });
    }));

  it('counts chunked bodies as they arrive', () =>
    withLimits({ unauthenticatedBytesMax: 10_000 }, async ({ port, post }) => {
      const request = (body: string): Promise<string> =>
        new Promise((resolve) => {
          const socket = net.connect(port, '127.0.0.1').on('error', () => undefined);
          let response = '';
          socket
            .on('data', (data: Buffer) => (response += data.toString()))
            .on('close', () => resolve(response));
          socket.write('POST /proofs/membership HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n');
          socket.write('content-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n');
          socket.write(`${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`);
        });
      expect(await request(query(9_000))).toMatch(/^HTTP\/1\.1 200 /);
      expect(await request(query(9_000))).toMatch(/^HTTP\/1\.1 200 /);
      expect(await request(query(11_000))).toMatch(/^HTTP\/1\.1 503 .*"busy"/s);
      expect((await post('/events', query(1_000_000), KEY)).status).toBe(201);
    }));

  it('limits the memory of unread responses', () =>
    withLimits({ responsesBytesMax: 100_000 }, async ({ port, post }) => {
      const page = async (limit: number, key?: string): Promise<number> => {
        const headers: Record<string, string> = key === undefined ? {} : { 'api-key': key };
        const response = await fetch(`http://127.0.0.1:${port}/events?limit=${limit}`, { headers });
        await response.text();
        return response.status;
      };
      const events = Array.from({ length: 1_000 }, (_, at) => `event ${at}`);
      expect((await post('/events/bulk', JSON.stringify({ events }), KEY)).status).toBe(201);
      expect([await page(1_000), await page(1_000, KEY)]).toEqual([503, 200]);
      // Reading a response releases its memory.
      for (let i = 0; i < 3; i++) expect(await page(250)).toBe(200);
    }));

  it('limits the memory of unread responses to reads with a key, but never refuses a receipt', () =>
    withLimits({ readsBytesMax: 100_000 }, async ({ port, post }) => {
      const events = Array.from({ length: 2_000 }, (_, at) => `event ${at}`);
      expect((await post('/events/bulk', JSON.stringify({ events }), KEY)).status).toBe(201);
      const response = await fetch(`http://127.0.0.1:${port}/events?limit=1000`, {
        headers: { 'api-key': KEY },
      });
      expect(await codeOf(response)).toBe('busy');
    }));

  describe('pipelined requests', () => {
    const get = (path: string): string => `GET ${path} HTTP/1.1\r\nhost: localhost\r\n\r\n`;
    const LONG_POLL = get('/events?from=99999&wait=30');
    const connect = (port: number) => net.connect(port, '127.0.0.1').on('error', () => undefined);

    it('reserve nothing after the client has disconnected', () =>
      withLimits({ unauthenticatedBytesMax: 100_000 }, async ({ port, post }) => {
        const body = query(45_000);
        const head = 'POST /proofs/membership HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json';
        const large = `${head}\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
        for (let i = 0; i < 2; i++) {
          const socket = connect(port);
          socket.write(get('/info') + LONG_POLL + large);
          await once(socket, 'data');
          socket.destroy();
        }
        await until('capacity is available', async () => {
          return (await post('/proofs/membership', query(20_000))).status === 200;
        });
      }));

    it('get their responses in order', () =>
      withLimits({}, async ({ port }) => {
        const socket = connect(port);
        let text = '';
        socket.on('data', (data: Buffer) => (text += data.toString()));
        const statuses = () => [...text.matchAll(/HTTP\/1\.1 (\d+)/g)].map((match) => match[1]);
        for (let round = 1; round <= 2; round++) {
          socket.write((get('/events') + get('/missing')).repeat(PIPELINED_MAX / 2));
          await until('all have a response', () => statuses().length === round * PIPELINED_MAX);
        }
        expect(statuses().join('')).toBe('200404'.repeat(PIPELINED_MAX));
        socket.destroy();
      }));

    it('close the connection if too many are waiting', () =>
      withLimits({}, async ({ port }) => {
        const socket = connect(port).resume();
        socket.write(LONG_POLL.repeat(PIPELINED_MAX + 2));
        await until('the connection is closed', () => socket.destroyed);
      }));
  });

  it('rejects an oversized query before reading it', () =>
    withLimits({}, async ({ port, post }) => {
      const fields = Array.from({ length: 5_000 }, (_, at) => `"a${at}":1`).join(',');
      for (const body of [query(65_536), `{${fields}}`, `[${'[],'.repeat(5_000)}[]]`]) {
        const response = await post('/proofs/membership', body);
        expect([response.status, await codeOf(response)]).toEqual([413, 'body-too-large']);
      }
      for (const path of ['/nothing', '/events', '/proofs/incremental']) {
        const socket = net.connect(port, '127.0.0.1');
        socket.write(`POST ${path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n`);
        socket.write('content-length: 4000000\r\n\r\n{');
        expect(String((await once(socket, 'data'))[0])).toMatch(/^HTTP\/1\.1 4(01|13) /);
        socket.destroy();
      }
    }));

  it('evicts idle connections at the limit and serves the others', () =>
    withLimits({ connectionsMax: 10 }, async ({ port, post }) => {
      const silent = Array.from({ length: 30 }, () =>
        net
          .connect(port, '127.0.0.1')
          .on('error', () => undefined)
          .resume(),
      );
      await until('most are closed', () => silent.filter((socket) => socket.closed).length >= 20);
      expect((await post('/proofs/membership', query(10))).status).toBe(200);
      expect((await post('/events', query(10), KEY)).status).toBe(201);
      for (const socket of silent) socket.destroy();
    }));
});
