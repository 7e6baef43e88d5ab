// Tenant selection by the gateway and the OTLP receiver.
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../testutils/fixtures/bound-key.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type TestApi } from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { type Transport } from '../client/transport/transport.ts';
import { createGateway } from './gateway.ts';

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
    const [tenants, buffer, labels] = [['one', 'two', 'six'], Buffer.alloc(3), ['']];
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
    const [labels, options] = [[['label']], { tenant: 'acme' }];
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
    const other = await createGateway({ ...online, apiKey: await createBoundKey(api, 'globex', ['append']) });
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
