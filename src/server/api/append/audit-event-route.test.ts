import { readFileSync } from 'node:fs';
import { administrators, clientOf, postAs } from '../../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../../testutils/fixtures/logged-keys.ts';
import { isReady, joining, OPERATOR_KEY, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { largeRecords } from '../../../../testutils/vectors/large-record.ts';
import { decodeUtf8 } from '../../../core/crypto/encoding.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { EVENT_BYTES_MAX } from '../../../core/protocol/limits.ts';
import { type Server } from '../server.ts';

const EVENT = { action: 'a', actor: { id: 'u' } };
const KEY = { 'idempotency-key': 'order-1' };
const SALT = /[0-9a-f]{32}/;
const access = administrators('root');
let api: TestApi;
let now: number;

const open = () => openTestApi({ now: () => now, api: { access } });
beforeEach(async () => {
  now = 1_790_000_000_000;
  api = await open();
});
afterEach(() => api.close());

async function record(fields: object = {}, headers = {}, apiKey = 'root') {
  now += 1_000;
  const response = await postAs(api, apiKey, '/audit-events', { ...EVENT, ...fields }, headers);
  return { status: response.statusCode, ...response.json<{ version: number; message?: string }>() };
}

const storedAt = async (version: number) => (await api.node.reader.payloads([version]))[0]!;
const textAt = async (version: number) => decodeUtf8((await storedAt(version)).payload)!;

it('encodes and validates events like the SDKs', async () => {
  const path = new URL('../../../../testutils/vectors/sdk.json', import.meta.url).pathname;
  const vectors = JSON.parse(readFileSync(path, 'utf8')) as {
    records: { event: object; payload: string }[];
    invalidRecords: { change: object; error: string }[];
  };
  for (const { event, payload } of [...vectors.records, ...largeRecords()])
    expect((await textAt((await record(event)).version)).replace(SALT, '')).toBe(payload);
  for (const { change, error } of vectors.invalidRecords)
    expect(await record(change)).toMatchObject({
      status: 400,
      message: expect.stringContaining(error) as string,
    });
});

it('logs a retried event with a secret once, whichever way it is masked', async () => {
  for (const [n, { event }] of largeRecords().entries()) {
    const attempt = () => record({ ...event, occurredAt: undefined }, { 'idempotency-key': `large-${n}` });
    const first = await attempt();
    expect(first).toMatchObject({ status: 201, version: n });
    expect(await attempt()).toEqual(first);
  }
});

it('leaves the secrets of a raw event as they are', async () => {
  const event = JSON.stringify({ ...EVENT, metadata: { password: 'hunter2' } });
  await postAs(api, 'root', '/events', { event });
  expect(await textAt(0)).toBe(event);
});

it('adds the current time, and a salt that does not derive from the request', async () => {
  expect(await record({}, KEY)).toEqual({ status: 201, version: 0, occurredAt: new Date(now).toISOString() });
  const first = await textAt(0);
  await api.close();
  now -= 1_000;
  api = await open();
  await record({}, KEY);
  expect(await textAt(0)).not.toBe(first);
  expect((await textAt(0)).replace(SALT, '')).toBe(first.replace(SALT, ''));
});

it.each([
  [{}, { occurredAt: null, targets: [] }],
  [
    { tenant: 'acme', metadata: { a: 1, salt: 2 } },
    { metadata: { salt: 2, a: 1 }, tenant: 'acme' },
  ],
  [{ occurredAt: '2001-01-01T00:00:00Z' }, { occurredAt: '2001-01-01T01:00:00+01:00' }],
])('answers a retry of %j with the first response', async (sent, resent) => {
  const first = await record(sent, KEY);
  now += 9 * 60_000;
  expect(await record(resent, KEY)).toEqual({ ...first, status: 201 });
  expect(api.node.reader.version).toBe(first.version);
});

it('logs every request without a key', async () => {
  await Promise.all([record(), record()]);
  expect(api.node.reader.version).toBe(1);
});

it('recognizes a retry through the SDK', async () => {
  await record({}, KEY);
  const client = clientOf(api, { apiKey: 'root', now: () => now });
  expect(await client.record(EVENT, { idempotencyKey: 'order-1' })).toMatchObject({
    version: 0,
    verified: true,
  });
});

it('refuses the key for another event, tenant or time, and never reveals the salt', async () => {
  const sent = { tenant: 'acme', occurredAt: '2001-01-01T00:00:00Z' };
  const { version } = await record(sent, KEY);
  for (const change of [
    { action: 'b' },
    { tenant: 'globex' },
    { occurredAt: '2001-01-01T00:00:00.001Z' },
    { occurredAt: undefined },
  ]) {
    const response = await record({ ...sent, ...change }, KEY);
    expect(response).toMatchObject({ status: 409, code: 'key-reused' });
    expect(JSON.stringify(response)).not.toMatch(SALT);
  }
  expect(api.node.reader.version).toBe(version);
});

it('neither confirms a guess nor logs the event again after its erasure', async () => {
  await record({}, KEY);
  await eraseEvents(api.node, { ranges: [[0, 0]], reason: 'requested' });
  expect(await record({}, KEY)).toEqual({ ...(await record({ action: 'b' }, KEY)), status: 409 });
  expect(api.node.reader.version).toBe(1);
});

it('keeps a bound key within its tenant', async () => {
  const bound = await createKey(api, 'app', ['append'], 'acme');
  const first = await record({}, KEY, bound);
  expect((await storedAt(first.version)).tenant).toBe('acme');
  expect(await record({}, KEY, bound)).toEqual(first);
  expect((await record({ tenant: 'globex' }, {}, bound)).status).toBe(403);
});

it('refuses invalid and oversized events before it proposes them', async () => {
  for (const fields of [
    { salt: 'a' },
    { tenant: '' },
    { tenant: 7 },
    { action: '\ud800' },
    { context: { id: 2 ** 60 } },
  ])
    expect((await record(fields)).status).toBe(400);
  for (const value of ['x'.repeat(EVENT_BYTES_MAX - 80), Array.from({ length: 20_000 }, () => 0)])
    expect((await record({ metadata: { value } })).status).toBe(413);
  expect(api.node.reader.version).toBeUndefined();
});

describe.each([
  ['/audit-events', 'application/json', '{"action":"a","actor":{"id":"u"},"metadata":{"n":[1,NUMBER]}}'],
  ['/events', 'application/json', '{"json":[1,NUMBER]}'],
  ['/events/bulk', 'application/json', '{"events":[{"json":[1,NUMBER]}]}'],
  ['/events/bulk', 'application/x-ndjson', '{"json":[1,NUMBER]}'],
])('a number sent to %s as %s', (url, type, template) => {
  const headers = { 'api-key': 'root', 'content-type': type };
  const send = (number: string) =>
    api.app.inject({ method: 'POST', url, headers, payload: template.replace('NUMBER', number) });

  it('is refused if it would be rounded', async () => {
    for (const number of [
      '9007199254740993',
      '1.000000000000000001',
      '-123456789012345.6789',
      '1234567890123456789012',
      '1.00000000000000001E+30',
      '1e-400',
      '3e-324',
      '1e400',
    ]) {
      const response = await send(number);
      expect([number, response.statusCode]).toEqual([number, 400]);
      expect(response.json()).toMatchObject({ hint: 'Encode it as a string.' });
    }
    expect(api.node.reader.version).toBeUndefined();
  });

  it('is logged if it keeps its value', async () => {
    for (const [sent, logged] of [
      ['0.1', '0.1'],
      ['-0.30000000000000004', '-0.30000000000000004'],
      ['10.50000000000000000000', '10.5'],
      ['-0.0', '0'],
      ['25E-1', '2.5'],
      ['1e30', '1e+30'],
      ['"1.000000000000000001"', '"1.000000000000000001"'],
    ] as const) {
      await send(sent);
      expect(await textAt(api.node.reader.version!)).toContain(`[1,${logged}]`);
    }
  });
});

it('logs concurrent attempts through a leader and a follower once', () =>
  withTestCluster(async (cluster) => {
    const leader = await cluster.start('a');
    const follower = await cluster.start('b', joining(leader));
    async function attempt({ addresses }: Server): Promise<string> {
      const response = await fetch(`http://${addresses.httpAddr}/audit-events`, {
        method: 'POST',
        headers: { ...KEY, 'api-key': OPERATOR_KEY, 'content-type': 'application/json' },
        body: JSON.stringify({ ...EVENT, tenant: 'acme' }),
      });
      return `${response.status} ${await response.text()}`;
    }
    await until('the follower is ready', () => isReady(follower));
    const responses = await Promise.all([follower, leader, follower, leader].map(attempt));
    expect([...new Set(responses)]).toEqual([expect.stringMatching(/^201 /)]);
  }));
