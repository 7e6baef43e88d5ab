// A gateway with an append-only key, behind a proxy that alters requests or drops responses.
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { clientOf, withApi } from '../../testutils/fixtures/api-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { type Transport, type TransportResponse } from '../client/transport/transport.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { createGateway, type Gateway, type GatewayOptions } from './gateway.ts';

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

it('stops in its second range if the proxy also hides the receipts', () =>
  withLog(async ({ start }) => {
    const gateway = await start((body, pass) =>
      pass(body.replace('mallory', 'alice')).then(() => errorResponse(500)),
    );
    await gateway.add('theft', { labels });
    await expectStopped(gateway);
    expect(gateway.status().range).toBe(2);
  }));

it('rejects the receipt of an identical event at another offset', () =>
  withLog(async ({ start }) => {
    let first: Promise<TransportResponse> | undefined;
    const gateway = await start((body, pass) => (first ??= pass(body)));
    await gateway.add('same');
    await until('it is delivered', () => gateway.status().waiting === 0);
    await gateway.add('same');
    await expectStopped(gateway);
  }));

it.each([429, 503])('retries after %i, and recovers the receipt of a lost response', (status) =>
  withLog(async ({ start, find }) => {
    let tries = 0;
    const gateway = await start(async (body, pass) => {
      if (++tries > 2) return pass(body);
      if (tries === 2) await pass(body);
      return errorResponse(status);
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
    await (await start(honest, { sendEvents: false })).drain();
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
