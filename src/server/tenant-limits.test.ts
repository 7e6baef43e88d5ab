// One tenant cannot exhaust what all tenants share.
import { once } from 'node:events';
import net from 'node:net';
import { gzipSync } from 'node:zlib';
import { administrators, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { type TestApi } from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { BOUND_RANGE_MIN as FIRST, CLAIMS_MAX } from '../features/gateway-ranges/claim-quota.ts';
import { MEMORY_MIN, setMemoryLimit } from '../base/memory/budget.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { ownerOf } from '../protocol/gateway-owner.ts';
import { SMALL_BODY_BYTES } from '../http/body-memory-limit.ts';
import { gatewayClaimEvent, OWNER_BYTES } from '../protocol/system-events/gateway-claim.ts';
import { randomSeed } from '../state/request.ts';

// Bound keys can stream entries only if those are public.
const access = () => ({ ...administrators('root')(), publicProofs: true });
const options = { api: { access, readersMax: 8, limits: { bodiesBytesMax: 1_000_000 } } };

beforeAll(() => setMemoryLimit(MEMORY_MIN));
afterAll(() => setMemoryLimit(undefined));

async function keyFor(api: TestApi, tenant: string): Promise<string> {
  const body = { name: tenant, tenant, scopes: ['append', 'read'] };
  return (await postAs(api, 'root', '/keys', body)).json<{ key: string }>().key;
}

it(
  'limits the gateway ranges of a bound key, also under concurrent claims',
  () =>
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
    }),
  30_000,
);

it('lets a bound key claim no range that someone else has chosen', () =>
  withApi(options, async (api) => {
    const acme = await keyFor(api, 'acme');
    const claim = async (key: string, range: number) => {
      const body = { secret: (key === acme ? '1' : '2').repeat(32), offset: 0 };
      return (await postAs(api, key, `/gateways/${range}/claim`, body)).statusCode;
    };
    const free = async (key: string) =>
      (await api.app.inject({ url: '/gateways', headers: { 'api-key': key } })).json<{ free: number }>().free;
    for (const range of [0, 1, 32_767, 32_769, 65_535])
      expect([range, await claim(acme, range), await claim('root', range)]).toEqual([range, 409, 200]);
    expect([await free('root'), await free(acme)]).toEqual([2, 32_768]);
    expect([await claim(acme, 32_768), await free(acme)]).toEqual([200, 32_770]);
  }));

it('keeps a range that a bound key has claimed under an earlier rule', () =>
  withApi(options, async (api) => {
    const [acme, secret] = [await keyFor(api, 'acme'), new Uint8Array(16)];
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
    const [acme, globex] = [await keyFor(api, 'acme'), await keyFor(api, 'globex')];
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
    const [acme, globex] = [await keyFor(api, 'acme'), await keyFor(api, 'globex')];
    const { port } = new URL(await api.app.listen({ host: '127.0.0.1', port: 0 }));
    const gzip = { 'content-type': 'text/plain', 'content-encoding': 'gzip' };
    const send = (key: string) =>
      postAs(api, key, '/ingest', gzipSync('a'.repeat(SMALL_BODY_BYTES + 1)), gzip);
    // One of these fills the share, and the last byte never arrives.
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
    const [acme, globex] = [await keyFor(api, 'acme'), await keyFor(api, 'globex')];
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
    expect([append.statusCode, read.json<unknown>()]).toMatchObject([201, { events: [{ event: 'urgent' }] }]);
    expect(state.pages).toBeLessThan(pagesMax);
  }));
