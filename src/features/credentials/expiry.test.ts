import { administrators, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { startLongPoll } from '../../../testutils/fixtures/long-poll.ts';
import { type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { decodeUtf8, encodeUtf8 } from '../../crypto/encoding.ts';
import { credentialEvent, EXPIRES_AT_MAX } from '../../protocol/system-events/credential.ts';
import { registerExpiryMetric } from './expiry.ts';

const DAY_MS = 86_400_000;
let now = 0;
let expiresAt = 0;

/** Runs the work with the admin key "app", which expires in a minute. */
function withKey(work: (api: TestApi, key: string) => Promise<void>, access = administrators('root')) {
  now = Date.now();
  expiresAt = now + 60_000;
  return withApi({ now: () => now, api: { access } }, async (api) =>
    work(api, await issue(api, '/keys', { name: 'app', scopes: ['admin'], expiresAt })),
  );
}

async function issue(api: TestApi, path: string, body: object, as = 'root'): Promise<string> {
  const response = await postAs(api, as, path, body);
  expect(response.json()).toHaveProperty('key');
  return response.json<{ key: string }>().key;
}

const get = async ({ app }: TestApi, key: string, url: string) =>
  (await app.inject({ url, headers: { 'api-key': key } })).json<unknown>();

it('ends a key and its viewer tokens at its expiry', () =>
  withKey(async (api, key) => {
    const viewer = (await postAs(api, key, '/tokens', {})).json<{ token: string; expiresAt: number }>();
    expect(viewer.expiresAt).toBe(expiresAt - (expiresAt % 1000));
    expect(await get(api, viewer.token, '/whoami')).toMatchObject({ name: 'app' });
    now = expiresAt - 1;
    expect((await postAs(api, key, '/events', { event: 'a' })).statusCode).toBe(201);
    now = expiresAt;
    expect((await postAs(api, key, '/events', { event: 'b' })).json()).toMatchObject({
      code: 'unauthorized',
      message: 'the API key has expired',
    });
    expect(await get(api, viewer.token, '/whoami')).toMatchObject({ code: 'unauthorized' });
    expect(await get(api, 'root', '/keys')).toMatchObject({ keys: [{ status: 'expired', expiresAt }] });
  }));

it('ends a long poll that began before the expiry', () =>
  withKey(async (api, key) => {
    const { response } = await startLongPoll(api.node, async () =>
      Response.json(await get(api, key, '/events?from=1&wait=20')),
    );
    now = expiresAt;
    await postAs(api, 'root', '/events', { event: 'a' });
    expect(await (await response).json()).toMatchObject({ message: 'the API key has expired' });
  }));

it('keeps the expiry in a rotation, and renews only the new secret', () =>
  withKey(async (api) => {
    const rotated = await issue(api, '/keys/app/rotate', {});
    now = expiresAt;
    expect(await get(api, rotated, '/whoami')).toMatchObject({ message: 'the API key has expired' });
    expect((await postAs(api, 'root', '/keys/app/rotate', {})).body).toContain('without a new expiry');
    expect((await postAs(api, 'root', '/keys/app/rotate', { expiresAt })).body).toContain('in the past');
    const renewed = await issue(api, '/keys/app/rotate', { expiresAt: now + DAY_MS });
    expect(await get(api, renewed, '/whoami')).toMatchObject({ name: 'app' });
    expect(await get(api, rotated, '/whoami')).toMatchObject({ code: 'unauthorized' });
  }));

it('does not count an expired key as a remaining admin key', () =>
  withKey(async (api, key) => {
    const last = await issue(api, '/keys', { name: 'last', scopes: ['admin'] }, key);
    now = expiresAt;
    expect((await postAs(api, last, '/keys/last/revoke', {})).body).toContain('the last admin key');
  }, administrators()));

it('reports the next expiry of an unrevoked key as a metric', () =>
  withKey(async (api) => {
    const { registry } = api.metrics;
    registerExpiryMetric(registry, api.node);
    const metric = () => registry.getSingleMetricAsString('qed_api_key_expiry_timestamp_seconds');
    await issue(api, '/keys', { name: 'another', scopes: ['read'], expiresAt: now + DAY_MS });
    expect(await metric()).toContain(`seconds ${expiresAt / 1000}`);
    for (const name of ['app', 'another']) await postAs(api, 'root', `/keys/${name}/revoke`, {});
    expect(await metric()).toContain('seconds +Inf');
  }));

it('proposes neither an expiry nor a conditional revocation at cluster version 2', () =>
  withKey(async (api) => {
    const { cluster, writer } = api.node;
    const { addSystemEvent } = writer;
    const conditions: unknown[] = [];
    Object.assign(cluster, { version: () => 2 });
    Object.assign(writer, {
      addSystemEvent(...call: Parameters<typeof addSystemEvent>) {
        conditions.push(call[4]);
        return addSystemEvent(...call);
      },
    });
    const refused = await Promise.all([
      postAs(api, 'root', '/keys', { name: 'b', scopes: ['read'], expiresAt }),
      postAs(api, 'root', '/keys/app/rotate', { expiresAt }),
    ]);
    for (const { body } of refused) expect(body).toContain('needs cluster version 3');
    expect((await postAs(api, 'root', '/keys/app/revoke', {})).statusCode).toBe(200);
    expect(conditions).toEqual([undefined]);
  }));

describe('the logged event', () => {
  const payload = (field: string, action = 'rotate', keyHash = `"${'0'.repeat(64)}"`) =>
    `{"action":"${action}",${field}"keyHash":${keyHash},"name":"a","salt":"${'0'.repeat(32)}","scopes":[],"tenant":null}`;
  const decode = (text: string) => credentialEvent.decode(encodeUtf8(text));

  it('has the field only if there is an expiry', () => {
    const value = decode(payload('"expiresAt":1,'))!;
    expect(value.expiresAt).toBe(1);
    expect(decodeUtf8(credentialEvent.encode({ ...value, expiresAt: undefined }))).toBe(payload(''));
  });

  it.each(['null', '0', '1.5', '"1"', String(EXPIRES_AT_MAX + 1)])(
    'is malformed with the expiry %s',
    (text) => expect(decode(payload(`"expiresAt":${text},`))).toBeUndefined(),
  );

  it.each(['revoke', 'confirm'])('has no expiry for %s', (action) => {
    expect(decode(payload('', action, 'null'))).toBeDefined();
    expect(decode(payload('"expiresAt":1,', action, 'null'))).toBeUndefined();
  });
});
