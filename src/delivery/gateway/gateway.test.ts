// A gateway that delivers to an in-memory node.
import { cpSync, readdirSync, readFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { administrators, clientOf, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../../testutils/fixtures/bound-key.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { type Transport, type TransportResponse } from '../../client/transport/transport.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { createGateway, type Gateway, type GatewayOptions } from './gateway.ts';

// A gateway with an append-only key, behind a proxy that alters requests or drops responses.
describe('receipts', () => {
  type Intercept = (
    body: string,
    pass: (body: string) => Promise<TransportResponse>,
  ) => Promise<TransportResponse>;

  interface Setup {
    /** Closes the previous gateway. `intercept` sees every delivery. */
    readonly start: (intercept: Intercept, options?: Partial<GatewayOptions>) => Promise<Gateway>;
    readonly find: (label: string, tenant?: string) => Promise<unknown[]>;
    readonly alerts: readonly string[];
  }

  const keys = (['append', 'read'] as const).map((scope) => ({
    name: `local:${scope}`,
    digest: nativeDigest(scope),
    scopes: [scope],
  }));
  const honest: Intercept = (body, pass) => pass(body);
  const labels = ['user:mallory'];
  const errorResponse = (status: number): TransportResponse => ({
    status,
    headers: {},
    bytes: new Uint8Array(0),
  });

  const maintenance = jsonResponse(200, { status: 'maintenance' });

  function withLog(work: (setup: Setup) => Promise<void>, now = Date.now): Promise<void> {
    return withApi({ now, api: { access: () => ({ keys, readsNeedKey: true }) } }, (log) =>
      withTempDir(async (spool) => {
        const direct = injectTransport(log.app);
        const alerts: string[] = [];
        let gateway: Gateway | undefined;
        const start: Setup['start'] = async (intercept, options) => {
          await gateway?.close();
          const transport: Transport = (method, url, headers, body, signal) =>
            url.endsWith('/events/bulk')
              ? intercept(Buffer.from(body!).toString(), (text) =>
                  direct(method, url, headers, Buffer.from(text), signal),
                )
              : direct(method, url, headers, body, signal);
          return (gateway = await createGateway({
            to: ['http://log'],
            trust: log.node.identity.signer.vkey,
            apiKey: 'append',
            tenant: 'acme',
            spool,
            transport,
            onEvent(event) {
              if (event.kind === 'alert') alerts.push(event.error.code);
            },
            ...options,
          }));
        };
        const find: Setup['find'] = async (label, tenant = 'acme') => {
          const texts = [];
          for await (const { text } of clientOf(log, { apiKey: 'read', tenant }).findByLabel(label, {
            order: 'asc',
          }))
            texts.push(text);
          return texts;
        };
        await work({ start, find, alerts }).finally(() => gateway?.close());
      }),
    );
  }

  async function expectStopped({ status }: Gateway): Promise<void> {
    await until('delivery stops', () => status().trouble?.includes('delivery is stopped') === true);
    expect(status().waiting).toBe(1);
  }

  it('delivers each event to its own or the configured tenant, with all 15 labels', () =>
    withLog(async ({ start, find }) => {
      const gateway = await start(honest);
      await gateway.add('a', { labels: Array.from({ length: 15 }, (_, i) => `${i}`) });
      await gateway.add('b', { tenant: 'other' });
      await gateway.drain();
      expect([await find('14'), await find('gateway:1'), await find('gateway:1', 'other')]).toEqual([
        ['a'],
        ['a'],
        ['b'],
      ]);
      expect(gateway.status()).toMatchObject({ alerts: 0, trouble: null });
    }));

  it.each([
    ['user:mallory', 'user:alice'],
    ['theft', 'gift'],
    ['"event":"theft"', `"eventDigest":"${encodeHex(nativeDigest('theft'))}"`],
    [',"tenant":"acme"', ''],
  ])('keeps the event and stops, also after a restart, if %s becomes "%s"', (from, to) =>
    withLog(async ({ start, find }) => {
      const gateway = await start((body, pass) => pass(body.replace(from, to)));
      await gateway.add('theft', { labels });
      await expectStopped(gateway);
      await expectStopped(await start(honest));
      await (await start(honest, { abandonRange: true })).drain();
      expect(await find('gateway:2')).toEqual(['theft']);
      expect(await find('user:mallory')).toContain('theft');
    }),
  );

  it.each([errorResponse(500), maintenance])(
    'stops in its second range if $status hides the receipts',
    (response) =>
      withLog(async ({ start }) => {
        const gateway = await start((body, pass) =>
          pass(body.replace('mallory', 'alice')).then(() => response),
        );
        await gateway.add('theft', { labels });
        await expectStopped(gateway);
        expect(gateway.status().range).toBe(2);
      }),
  );

  it('rejects the receipt of an identical event at another offset', () =>
    withLog(async ({ start }) => {
      let first: Promise<TransportResponse> | undefined;
      const gateway = await start((body, pass) => (first ??= pass(body)));
      await gateway.add('same');
      await until('it is delivered', () => gateway.status().waiting === 0);
      await gateway.add('same');
      await expectStopped(gateway);
    }));

  it.each([errorResponse(429), errorResponse(503), maintenance])(
    'retries after $status, and recovers the receipt of a lost response',
    (response) =>
      withLog(async ({ start, find }) => {
        let tries = 0;
        const gateway = await start(async (body, pass) => {
          if (++tries > 2) return pass(body);
          if (tries === 2) await pass(body);
          return response;
        });
        await gateway.add('a', { labels });
        await gateway.drain();
        expect(await find('user:mallory')).toEqual(['a']);
        expect(gateway.status()).toMatchObject({ range: 1, refused: 0 });
      }),
  );

  it('accepts an unstored payload without resending it once payloads are no longer sent', () =>
    withLog(async ({ start, find }) => {
      const digest = `"eventDigest":"${encodeHex(nativeDigest('a'))}"`;
      const gateway = await start((body, pass) => pass(body.replace('"event":"a"', digest)));
      await gateway.add('a', { labels });
      await expectStopped(gateway);
      await (await start(honest, { sendPayloads: false })).drain();
      expect(await find('user:mallory')).toHaveLength(1);
    }));

  it.each([3_600_000, -3_600_000])('alerts and does not resend if the clock is off by %i ms', (skew) =>
    withLog(
      async ({ start, find, alerts }) => {
        const gateway = await start(honest);
        await gateway.add('a', { labels });
        await gateway.drain();
        expect([alerts, gateway.status().alerts]).toEqual([['receipt-time'], 1]);
        expect(await find('user:mallory')).toHaveLength(1);
      },
      () => Date.now() + skew,
    ),
  );
});

// Tenant selection by the gateway and the OTLP receiver.
describe('tenants', () => {
  function withBoundKey(
    work: (api: TestApi, apiKey: string, directory: string) => Promise<void>,
  ): Promise<void> {
    return withApi({ api: { access: administrators('admin') } }, (api) =>
      withTempDir(async (directory) => work(api, await createBoundKey(api, 'acme', ['append']), directory)),
    );
  }

  async function textsOf(api: TestApi, tenant?: string): Promise<unknown[]> {
    const texts = [];
    for await (const { text } of clientOf(api, { apiKey: 'admin' }).findByLabel([], {
      tenant: tenant ?? null,
      order: 'asc',
    }))
      texts.push(text);
    return texts;
  }

  it('gateway: copies a buffer and labels that the caller reuses', () =>
    withBoundKey(async (api, _apiKey, spool) => {
      const trust = api.node.identity.signer.vkey;
      const transport = injectTransport(api.app);
      const gateway = await createGateway({ to: ['http://log'], trust, apiKey: 'admin', spool, transport });
      const tenants = ['one', 'two', 'six'];
      const buffer = Buffer.alloc(3);
      const labels = [''];
      try {
        await Promise.all(
          tenants.map((tenant) => {
            buffer.write((labels[0] = tenant));
            return gateway.add(buffer, { tenant, labels });
          }),
        );
        await until('the events are proven', () => gateway.status().waiting === 0);
      } finally {
        await gateway.close();
      }
      for (const tenant of tenants) {
        const texts = [];
        for await (const { text } of clientOf(api, { apiKey: 'admin' }).findByLabel(tenant, { tenant }))
          texts.push(text);
        expect(texts).toEqual([tenant]);
      }
    }));

  it('client: copies a buffer that the caller reuses', () =>
    withBoundKey(async (api) => {
      const client = clientOf(api, { apiKey: 'admin' });
      const buffer = Buffer.from('first');
      const adding = client.add(buffer);
      buffer.write('other');
      const eventDigest = new Uint8Array((await adding).eventDigest);
      const lookups = [
        client.membership({ eventDigest }),
        client.memberships({ eventDigests: [eventDigest] }),
      ] as const;
      eventDigest.fill(0);
      expect(await textsOf(api)).toEqual(['first']);
      expect(await Promise.all(lookups)).toMatchObject([{ exists: true }, { events: [{}] }]);
    }));

  it('client: copies tenant keys, labels and options', () =>
    withBoundKey(async (api) => {
      const client = clientOf(api, { apiKey: 'admin' });
      await client.add('own', { tenant: 'acme', labels: ['label'] });
      const tenant = await client.tenantKey('acme');
      const labels = [['label']];
      const options = { tenant: 'acme' };
      const found = client.findByLabel(labels, options);
      const bound = clientOf(api, { apiKey: 'admin', tenant });
      const lookup = client.membership('own', { tenant });
      [labels[0]![0], options.tenant] = ['other', 'globex'];
      tenant.key.fill(0);
      const lookups = [lookup, bound.membership('own'), client.membership('own', { tenant: 'acme' })];
      expect((await Promise.all(lookups)).map(({ exists }) => exists)).toEqual([true, true, true]);
      const texts = [];
      for await (const { text } of found) texts.push(text);
      expect(texts).toEqual(['own']);
    }));

  it('gateway: delivers with a bound key, rejects other tenants, and never sends the tenant key', () =>
    withBoundKey(async (api, apiKey, spool) => {
      let sent = '';
      const transport: Transport = (...request) => {
        sent += JSON.stringify(request[2]);
        return injectTransport(api.app)(...request);
      };
      const options = { to: ['http://log'], trust: api.node.identity.signer.vkey, apiKey, spool, transport };
      await expect(createGateway({ ...options, tenant: 'globex' })).rejects.toThrow('bound to');
      const gateway = await createGateway(options);
      try {
        await expect(gateway.add('foreign', { tenant: 'globex' })).rejects.toThrow('bound to');
        await gateway.add('own');
        await until('the event is proven', () => gateway.status().waiting === 0);
      } finally {
        await gateway.close();
      }
      expect(await textsOf(api, 'acme')).toEqual(['own']);
      expect(sent).not.toContain('~');
    }));

  it('spools nothing for the default tenant with a bound key that lacks its suffix', () =>
    withBoundKey(async (api, bound, directory) => {
      const rotated = await postAs(api, 'admin', '/keys/acme-append/rotate', {});
      for (const apiKey of [bound.split('~')[0]!, rotated.json<{ key: string }>().key]) {
        const endpoints = ['http://log'];
        await expect(createGateway({ to: endpoints, apiKey, spool: directory })).rejects.toThrow('suffix');
      }
    }));

  it('gateway: does not move spooled events to the tenant of a new key', () =>
    withBoundKey(async (api, apiKey, spool) => {
      const options = {
        to: ['http://log'],
        trust: api.node.identity.signer.vkey,
        spool,
        transport: injectTransport(api.app),
      };
      const keyless = await createGateway(options);
      await keyless.add('of the default tenant').finally(keyless.close);
      const gateway = await createGateway({ ...options, apiKey });
      await until('delivery fails', () => gateway.status().trouble?.includes('bound key') === true).finally(
        gateway.close,
      );
      expect(await textsOf(api, 'acme')).toEqual([]);
    }));

  it('gateway: keeps the events of one bound key from the tenant of another', () =>
    withBoundKey(async (api, apiKey, spool) => {
      const options = { to: ['http://log'], trust: api.node.identity.signer.vkey, spool };
      const offline = await createGateway({
        ...options,
        apiKey,
        transport: () => Promise.reject(new Error('offline')),
      });
      await offline.add('own').finally(offline.close);
      const online = { ...options, transport: injectTransport(api.app) };
      const other = await createGateway({
        ...online,
        apiKey: await createBoundKey(api, 'globex', ['append']),
      });
      await until('delivery fails', () => other.status().trouble !== null).finally(other.close);
      expect(other.status()).toMatchObject({ waiting: 1, refused: 0 });

      const unbound = await createGateway({ ...online, apiKey: 'admin', tenant: 'globex' });
      await until('the event is proven', () => unbound.status().waiting === 0).finally(unbound.close);
      expect([await textsOf(api, 'acme'), await textsOf(api, 'globex')]).toEqual([['own'], []]);
    }));

  it('OTLP: takes the tenant from a bound key or a header, and deduplicates per tenant', () =>
    withBoundKey(async (api, bound) => {
      const payload = { resourceLogs: [{ scopeLogs: [{ logRecords: [{ body: { stringValue: 'a' } }] }] }] };
      for (const [key, tenant, status] of [
        [bound, undefined, 200],
        [bound, 'globex', 403],
        ['admin', 'globex', 200],
        ['admin', 'globex', 200],
        ['admin', 'm%C3%BCller', 200],
        ['admin', '%ff', 400],
        ['admin', 'a, b', 400],
        ['admin', '', 400],
      ] as const) {
        const headers = {
          'api-key': key,
          'idempotency-key': 'k',
          ...(tenant === undefined ? {} : { 'qed-tenant': tenant }),
        };
        const { statusCode } = await api.app.inject({ method: 'POST', url: '/v1/logs', headers, payload });
        expect([tenant, statusCode]).toEqual([tenant, status]);
      }
      for (const tenant of ['acme', 'globex', 'müller']) expect(await textsOf(api, tenant)).toHaveLength(1);
      expect(await textsOf(api)).toEqual([]);
    }));

  it('gateway: a bound key cannot choose its range, and gets one after a restart without', () =>
    withBoundKey(async (api, apiKey, spool) => {
      const transport = injectTransport(api.app);
      const options = { to: ['http://log'], trust: api.node.identity.signer.vkey, apiKey, spool, transport };
      await expect(createGateway({ ...options, range: 1 })).rejects.toMatchObject({
        hint: expect.stringContaining('Omit --range') as unknown,
      });
      const gateway = await createGateway(options);
      try {
        await gateway.add('own');
        await until('the event is proven', () => gateway.status().waiting === 0);
        expect(gateway.status().range).toBe(32_768);
      } finally {
        await gateway.close();
      }
    }));
});

// A gateway that restarts on an existing spool.
describe('restarts', () => {
  it.each([
    [true, 'payload'],
    [false, undefined],
  ])('an event accepted with sendPayloads %s keeps that setting', (sendPayloads, text) =>
    withApi({ api: { access: administrators('admin') } }, (api) =>
      withTempDir(async (spool) => {
        const options = { to: ['http://log'], trust: api.node.identity.signer.vkey, apiKey: 'admin', spool };
        const transport: Transport = () => Promise.reject(new Error('connection refused'));
        const offline = await createGateway({ ...options, sendPayloads, transport });
        await expect(offline.add('payload', { ...({ tennant: 'acme' } as object) })).rejects.toThrow(
          'unknown option',
        );
        await offline.add('payload').finally(offline.close);
        const gateway = await createGateway({
          ...options,
          sendPayloads: !sendPayloads,
          transport: injectTransport(api.app),
        });
        await gateway.drain().finally(gateway.close);
        expect(gateway.status().alerts).toBe(0);
        const texts = [];
        for await (const event of clientOf(api, { apiKey: 'admin' }).findByLabel('gateway:1'))
          texts.push(event.text);
        expect(texts).toEqual([text]);
      }),
    ),
  );

  it('rejects a spool that lost its newest writes after a crash', () =>
    withTempDir(async (directory) => {
      const spool = join(directory, 'spool');
      const copy = join(directory, 'copy');
      const transport: Transport = () => Promise.reject(new Error('connection refused'));
      const options = { to: ['http://127.0.0.1'], transport };
      const gateway = await createGateway({ ...options, spool });
      try {
        await gateway.add('x'.repeat(1000));
        const floor = (): string => readFileSync(join(spool, 'db', 'FLOOR'), 'utf8').split('\n')[1]!;
        // The first write is the initial state.
        await until('the write is recorded', () => floor() === '2');
        cpSync(join(spool, 'db'), join(copy, 'db'), { recursive: true });
      } finally {
        await gateway.close();
      }
      const wal = join(
        copy,
        'db',
        readdirSync(join(copy, 'db')).find((name) => name.endsWith('.log'))!,
      );
      truncateSync(wal, statSync(wal).size - 100);
      const rejection = { code: 'store-corrupt', hint: expect.stringContaining('spool') as unknown };
      await expect(createGateway({ ...options, spool: copy })).rejects.toMatchObject(rejection);
      rmSync(join(copy, 'db', 'FLOOR'));
      await (await createGateway({ ...options, spool: copy })).close();
    }));

  it('does not start without trust, unless all nodes are on loopback', () =>
    withTempDir(async (spool) => {
      const started = createGateway({ to: ['http://127.0.0.1', 'http://log'], spool });
      await expect(started).rejects.toThrow('without a trust file');
    }));
});
