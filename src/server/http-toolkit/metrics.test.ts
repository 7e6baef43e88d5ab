// Refusals of known API keys page the operator, so only a key's secret may count as one.
import { administrators, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../testutils/fixtures/logged-keys.ts';
import { type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { logChange } from '../administration/credentials/service.ts';
import { originHeader } from '../../core/protocol/origin-header.ts';
import { createMetrics } from './metrics.ts';

const access = administrators('root');
const OUTDATED = originHeader('example.org/earlier');

/** Sends one request, and returns the labels under which it was counted. */
async function counted(api: TestApi, key: string, url = '/events', headers = {}): Promise<string> {
  api.metrics.appendErrors.reset();
  await api.app.inject({
    method: 'POST',
    url,
    payload: { event: 'a' },
    headers: { ...headers, 'api-key': key },
  });
  const { values } = await api.metrics.appendErrors.get();
  expect(values.filter(({ value }) => value !== 1)).toEqual([]);
  return values.map(({ labels }) => `${labels.key} ${labels.code}`).join();
}

it('has the series of the alerts before the first refusal', async () => {
  const text = await createMetrics().registry.metrics();
  expect(text.match(/^qed_append_errors_total\S+ 0$/gm)).toHaveLength(12);
  expect(text).toContain('qed_adds_refused_total{code="clock-wrong"} 0');
});

it('counts the refusals of valid, rotated, suspended and revoked keys as known', () =>
  withApi({ api: { access } }, async (api) => {
    const first = await createKey(api, 'app', ['append']);
    expect(await counted(api, first)).toBe('');
    expect(await counted(api, first, '/events/bulk')).toBe('known other');
    for (const valid of [first, 'root'])
      expect(await counted(api, valid, '/events', OUTDATED)).toBe('known trust-outdated');
    expect(await counted(api, await createKey(api, 'reader', ['read']))).toBe('known forbidden');
    const { key } = (await postAs(api, 'root', '/keys/app/rotate', {})).json<{ key: string }>();
    for (const url of ['/events', '/events/bulk', '/audit-events', '/ingest', '/v1/logs'])
      expect(await counted(api, first, url)).toBe('known unauthorized');
    await logChange(api.node, { action: 'suspend-all', name: null }, '');
    expect(await counted(api, key)).toBe('known key-unconfirmed');
    await postAs(api, 'root', '/keys/app/revoke', {});
    // From the 101st failure on, the response is 429.
    for (let attempt = 0; attempt < 101; attempt++)
      expect(await counted(api, key)).toBe('known unauthorized');
  }));

it('counts a local key that a reload has removed as known, and still rejects it', () => {
  let current = administrators('earlier');
  return withApi({ api: { access: () => current() } }, async (api) => {
    expect(await counted(api, 'earlier')).toBe('');
    current = access;
    expect(await counted(api, 'earlier')).toBe('known unauthorized');
    expect(await counted(api, 'never')).toBe('unknown unauthorized');
    current = administrators('earlier');
    expect(await counted(api, 'earlier')).toBe('');
  });
});

it("counts a key's name, hash, prefix and viewer tokens as unknown", () => {
  const deniedKeys = new Set<string>();
  return withApi({ api: { access: () => ({ ...access(), deniedKeys }) } }, async (api) => {
    const key = await createKey(api, 'app', ['append', 'read'], 'acme');
    for (const guess of ['', 'app', encodeHex(nativeDigest(key)), key.slice(0, 30).padEnd(47, 'A')])
      expect(await counted(api, guess, '/events', OUTDATED)).toBe('unknown unauthorized');
    const { token } = (await postAs(api, key, '/tokens', {})).json<{ token: string }>();
    expect(await counted(api, token)).toBe('unknown forbidden');
    deniedKeys.add('app');
    expect(await counted(api, token)).toBe('unknown unauthorized');
    expect(await counted(api, key)).toBe('known unauthorized');
  });
});

it('counts no request that is not an append', () =>
  withApi({ api: { access } }, async (api) => {
    for (const url of ['/proofs/label', '/nowhere', '/%zz'])
      expect(await counted(api, 'root', url, OUTDATED)).toBe('');
  }));
