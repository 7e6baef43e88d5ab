// Conditional appends over HTTP: who may send them, and where.
import { administrators, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';

const event = { event: 'paid', tenant: 'acme', ifAbsent: true };

function withLog(work: (api: TestApi) => Promise<void>): Promise<void> {
  return withApi({ api: { access: administrators('alice', 'bob') } }, work);
}

describe.each(['/events', '/events/multi'])('POST %s', (path) => {
  /** Returns the error code, or "logged" for a receipt. */
  async function send(api: TestApi, apiKey: string, sent: object = event): Promise<string> {
    const { body } = await (path === '/events'
      ? postAs(api, apiKey, path, sent, { 'idempotency-key': 'k' })
      : postAs(api, apiKey, path, { requests: [{ idempotencyKey: 'k', event: sent }] }));
    return body.includes('"receipt"') ? 'logged' : /"code":"([a-z-]+)"/.exec(body)![1]!;
  }

  it('refuses a digest that the tenant has, but answers a retry with its receipt', () =>
    withLog(async (api) => {
      expect(await send(api, 'alice')).toBe('logged');
      const { version } = api.node.reader;
      expect([await send(api, 'bob'), await send(api, 'alice')]).toEqual(['digest-present', 'logged']);
      expect(api.node.reader.version).toBe(version);
      expect(await send(api, 'bob', { ...event, tenant: 'globex' })).toBe('logged');
    }));

  it('tells only a credential that may look the digest up whether it is present', () =>
    withLog(async (api) => {
      await send(api, 'alice');
      for (const tenant of [undefined, 'acme'])
        for (const scopes of [['append'], ['append', 'read']]) {
          const name = [tenant ?? 'unbound', ...scopes].join('-');
          const { key } = (await postAs(api, 'alice', '/keys', { name, scopes, tenant })).json<{
            key: string;
          }>();
          const codes = [await send(api, key), await send(api, key, { ...event, event: name })];
          expect(codes).toEqual(
            scopes.includes('read') ? ['digest-present', 'logged'] : ['forbidden', 'forbidden'],
          );
        }
    }));
});

it('rejects a condition that it would not check', () =>
  withLog(async (api) => {
    const responses = await Promise.all([
      postAs(api, 'alice', '/events', { ...event, ifAbsent: 'true' }),
      postAs(api, 'alice', '/events/bulk', { events: [event] }),
      postAs(api, 'alice', '/events/bulk', { events: ['paid'], ifAbsent: true }),
    ]);
    expect(responses.map(({ statusCode }) => statusCode)).toEqual([400, 400, 400]);
  }));
