// Every call has a new client and a later clock, as after a restart of the application.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { administrators, postAs } from '../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { fieldOf } from '../../base/json.ts';
import { decodeJson, decodeUtf8, encodeHex } from '../../crypto/encoding.ts';
import { eraseEvents } from '../../features/erasure/service.ts';
import { parseSignedSnapshot } from '../../protocol/proofs/proof.ts';
import { createClient, type AuditEvent, type ClientOptions, type Transport } from '../index-node.ts';

const EVENT = { action: 'refund', actor: { id: 'u', metadata: { role: 'admin' } } };
const KEY = { idempotencyKey: 'order-1' };
let api: TestApi;
let now: number;
/** The bodies of all responses. */
let responses: string;

beforeEach(async () => {
  [now, responses] = [1_790_000_000_000, ''];
  api = await openTestApi({ storeEvents: true, now: () => now, api: { access: administrators('root') } });
});
afterEach(() => api.close());

const honest: Transport = async (...request) => {
  const response = await injectTransport(api.app)(...request);
  responses += decodeUtf8(response.bytes) ?? '';
  return response;
};

function restart(options: Partial<ClientOptions> = {}) {
  now += 60_000;
  const trust = { log: api.node.identity.signer.verifier };
  const connection = { endpoints: ['http://a.example'], discover: false, apiKey: 'root', transport: honest };
  return createClient({ ...connection, trust, now: () => now, ...options });
}

/** Fails the first request with this response, without forwarding it. */
function startingWith(status: number, json: object): Transport {
  const queue = [jsonResponse(status, json)];
  return async (...request) => queue.shift() ?? honest(...request);
}

const payloadAt = async (version: number) =>
  decodeJson((await api.node.reader.payloads([version]))[0]!.payload);
const reused = (message = 'different events') => ({
  code: 'key-reused',
  message: expect.stringContaining(message) as string,
});

it.each<Partial<AuditEvent>>([{}, { tenant: 'acme' }, { occurredAt: '2001-01-01T00:00:00Z' }])(
  'logs a retry once, and verifies its receipt: %j',
  async (fields) => {
    const { version, eventDigest, time } = await restart().record({ ...EVENT, ...fields }, KEY);
    const again = await restart().record({ ...EVENT, ...fields }, KEY);
    expect(again).toMatchObject({ version, eventDigest, time, verified: true });
    expect(api.node.reader.version).toBe(version);
    expect(await payloadAt(version)).toMatchObject(EVENT);
  },
);

it('logs concurrent calls once per key, and every call without a key', async () => {
  const client = restart();
  const calls = [KEY, KEY, KEY, {}, {}].map((options) => client.record(EVENT, options));
  expect((await Promise.all(calls)).map(({ version }) => version)).toEqual([0, 0, 0, 1, 2]);
});

it('recognises a retry after a response that left its outcome unknown', async () => {
  await restart().record(EVENT, KEY);
  const transport = startingWith(502, {});
  expect(await restart({ transport }).record(EVENT, KEY)).toMatchObject({ version: 0, verified: true });
});

it('needs only the append scope, and survives the rotation of the API key', async () => {
  const secretOf = async (path: string, body: object) =>
    (await postAs(api, 'root', path, body)).json<{ key: string }>().key;
  const created = await secretOf('/keys', { name: 'app', scopes: ['append'] });
  const { version } = await restart({ apiKey: created }).record(EVENT, KEY);
  const rotated = await secretOf('/keys/app/rotate', {});
  expect(await restart({ apiKey: rotated }).record(EVENT, KEY)).toMatchObject({ version, verified: true });
  expect((await restart().record(EVENT, KEY)).version).toBeGreaterThan(version);
});

it.each<Partial<AuditEvent>>([
  { action: 'other' },
  { actor: { id: 'u' } },
  { outcome: 'denied' },
  { tenant: 'acme' },
])('rejects the key for another event, and does not reveal the salt: %j', async (change) => {
  await restart().record(EVENT, KEY);
  await expect(restart().record({ ...EVENT, ...change }, KEY)).rejects.toMatchObject(reused());
  expect(responses).not.toContain(fieldOf(await payloadAt(0), 'salt'));
});

it('rejects the key for another time', async () => {
  await restart().record({ ...EVENT, occurredAt: new Date(0) }, KEY);
  await expect(restart().record({ ...EVENT, occurredAt: new Date(1) }, KEY)).rejects.toMatchObject(reused());
  await expect(restart().record(EVENT, KEY)).rejects.toMatchObject(reused('occurred at 1970'));
  expect(api.node.reader.version).toBe(0);
});

it('does not derive the salt from the key, the credential or the event', async () => {
  const event = { ...EVENT, occurredAt: new Date(0) };
  const first = await restart().record(event, KEY);
  await api.close();
  api = await openTestApi({ storeEvents: true, now: () => now, api: { access: administrators('root') } });
  expect((await restart().record(event, KEY)).eventDigest).not.toEqual(first.eventDigest);
});

it('neither confirms a guess nor logs the event again after its erasure', async () => {
  await restart().record(EVENT, KEY);
  const salt = fieldOf(await payloadAt(0), 'salt');
  await eraseEvents(api.node, { ranges: [[0, 0]], reason: 'requested' });
  for (const event of [EVENT, { ...EVENT, action: 'other' }])
    await expect(restart().record(event, KEY)).rejects.toMatchObject(reused('cannot be compared'));
  expect(responses).not.toContain(salt);
  expect(api.node.reader.version).toBe(1);
});

it.each([
  ['', '2026-09-21T14:14:20.000Z'],
  [`${'0'.repeat(32)} fraud`, '2026-09-21T14:14:20.000Z'],
  ['0'.repeat(32), 'fraud'],
])('lets a dishonest log put no text into the event (%#)', async (salt, occurredAt) => {
  const transport = startingWith(409, { code: 'key-reused', message: 'no', original: { salt, occurredAt } });
  await expect(restart({ transport }).record(EVENT, KEY)).rejects.toMatchObject(reused('no'));
  expect(api.node.reader.version).toBeUndefined();
});

it('refuses a key if the log does not see payloads, and the options of add', async () => {
  await expect(restart({ sendEvents: false }).record(EVENT, KEY)).rejects.toThrow('payloads are not sent');
  await expect(restart().record(EVENT, { tenant: 'acme' } as object)).rejects.toThrow('tenant');
});

it('serialises results with digests in hex', async () => {
  const client = restart();
  const [added, bulk] = [await client.record(EVENT), await client.addBulk(['a'])];
  const json = decodeJson(JSON.stringify(added));
  expect(json).toMatchObject({
    version: 0,
    time: now,
    eventDigest: encodeHex(added.eventDigest),
    verified: true,
  });
  expect(parseSignedSnapshot(fieldOf(json, 'signedSnapshot'))).toEqual(added.signedSnapshot);
  expect(decodeJson(JSON.stringify(bulk))).toMatchObject({
    eventDigests: [encodeHex(bulk.eventDigests[0]!)],
  });
  expect(JSON.stringify([added, bulk])).not.toMatch(/"0":|Buffer/);
});
