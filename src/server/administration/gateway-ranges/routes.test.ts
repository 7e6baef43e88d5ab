// The gateway API: each offset is appended once, and errors explain how to resume.
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { verifyReceipt } from '../../../../testutils/fixtures/verify-receipt.ts';

let api: TestApi;
beforeEach(async () => {
  api = await openTestApi();
});
afterEach(() => api.close());

const secret = '1'.repeat(32);
const foreign = '2'.repeat(32);

async function post(url: string, body: object, headers = {}) {
  const response = await api.app.inject({ method: 'POST', url, body, headers });
  return { status: response.statusCode, json: response.json<Record<string, unknown>>() };
}

const claim = (range: number, fields = {}) =>
  post(`/gateways/${range}/claim`, { secret, offset: 0, ...fields });

const send = (events: readonly unknown[], headers = {}) =>
  post(
    '/events/bulk',
    { events },
    { 'qed-gateway': '7', 'qed-gateway-secret': secret, 'qed-gateway-offset': '0', ...headers },
  );

async function get(url: string): Promise<unknown> {
  return (await api.app.inject({ url })).json();
}

it('logs each offset once, under the label of the gateway', async () => {
  expect((await send(['x', 'y'])).json).toMatchObject({ code: 'offset-mismatch' });
  expect([(await claim(7)).status, (await claim(7)).status]).toEqual([200, 200]);
  const events = ['a', { event: 'b', labels: ['user:alice'] }];
  expect((await send(events)).json).toMatchObject({ versions: [1, 2] });
  const again = await send(events);
  expect([again.status, again.json['code']]).toEqual([409, 'offset-mismatch']);
  expect(await get('/gateways/7')).toMatchObject({ range: 7, next: 2 });
  const found = await api.app.inject({
    method: 'POST',
    url: '/proofs/label',
    payload: '{"label":"gateway:7"}',
    headers: { 'content-type': 'application/json' },
  });
  expect(found.json<{ events: unknown[] }>().events).toMatchObject([{ version: 2 }, { version: 1 }]);
});

it('lists range owners and the first free range', async () => {
  expect(await get('/gateways')).toEqual({ gateways: [], free: 1 });
  expect(await get('/gateways/7')).toEqual({ range: 7, owner: null, next: 0 });
  await claim(1);
  const other = await claim(1, { secret: foreign });
  expect(other).toMatchObject({ status: 409, json: { code: 'range-taken' } });
  const { gateways, free } = (await get('/gateways')) as { gateways: { owner: string }[]; free: number };
  expect([gateways.length, free]).toEqual([1, 2]);
  expect(await get(`/gateways?owner=${gateways[0]!.owner}`)).toMatchObject({ gateways });
  expect(await get(`/gateways?owner=${'0'.repeat(32)}`)).toMatchObject({ gateways: [] });
});

it('returns a receipt from any logged offset to the end of its batch, to the owner only', async () => {
  await claim(7);
  await send(['a', 'b', 'c']);
  await send(['d'], { 'qed-gateway-offset': '3' });
  const recover = async (fields = {}) =>
    (await post('/gateways/7/receipt', { secret, offset: 1, limit: 9, ...fields })).json;
  const events = ['b', 'c'].map((text) => ({ payloadDigest: nativeDigest(text), isPayloadSent: false }));
  const query = {
    events,
    gateway: { range: 7, secret: Buffer.from(secret, 'hex'), offset: 1 },
    now: Date.now(),
  };
  const verified = verifyReceipt(await recover(), query, { log: api.node.identity.signer.verifier });
  expect(verified.events).toMatchObject([{ version: 2 }, { version: 3 }]);
  expect(await recover({ limit: 1 })).toMatchObject({ versions: [2, 2] });
  expect(await recover({ offset: 4 })).toMatchObject({ code: 'offset-mismatch' });
  expect(await recover({ secret: foreign })).toMatchObject({ code: 'range-taken' });
});

it.each<[string, Record<string, string>, readonly unknown[]]>([
  ['a range that is too large', { 'qed-gateway': '65536' }, ['a']],
  ['a short secret', { 'qed-gateway-secret': '11' }, ['a']],
  ['a negative offset', { 'qed-gateway-offset': '-1' }, ['a']],
  ['an idempotency key as well', { 'idempotency-key': 'k' }, ['a']],
  ['the label of a gateway', {}, [{ event: 'a', labels: ['gateway:7'] }]],
])('rejects %s', async (_, headers, events) => {
  expect((await send(events, headers)).json).toMatchObject({ code: 'bad-request' });
});
