// Requests that are small on arrival, but expand to much work.
import { administrators, clientOf } from '../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { decodeJson, encodeHex } from '../crypto/encoding.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { readAll } from '../ingest/http/append-bodies.ts';
import { writeProtobuf } from '../ingest/otlp/protobuf.ts';
import { countedLabels, countLabels } from '../state/chains/request-labels.ts';
import { randomSeed } from '../state/request.ts';

let api: TestApi;
beforeEach(
  async () => (api = await openTestApi({ storeEvents: true, api: { access: administrators('root') } })),
);
afterEach(() => api.close());

const post = (url: string, body: object | string, headers = {}) =>
  api.app.inject({ method: 'POST', url, body, headers: { 'api-key': 'root', ...headers } });
const NDJSON = { 'content-type': 'application/x-ndjson' };

it('bounds the stored events that the conflicts of one request read', async () => {
  const item = (more = {}) => ({
    idempotencyKey: 'k',
    event: { json: { salt: '', occurredAt: '', ...more } },
  });
  await post('/events/multi', { requests: [item({ text: 'x'.repeat(1_000_000) })] });
  const { payloads } = api.node.reader;
  let reads = 0;
  Object.assign(api.node.reader, { payloads: (versions: number[]) => ((reads += 1), payloads(versions)) });
  const response = await post('/events/multi', { requests: Array.from({ length: 64 }, () => item()) });
  const statuses = response.json<{ results: { status: number }[] }>().results.map(({ status }) => status);
  expect(reads).toBe(6);
  expect(statuses).toEqual(Array.from({ length: 64 }, (_, i) => (i < 6 ? 409 : 503)));
});

it('counts the values of all lines of a bulk request together', async () => {
  const line = `{"json":[${'0,'.repeat(19_000)}0]}\n`;
  expect((await post('/events/bulk', line.repeat(53), NDJSON)).json()).toMatchObject({
    code: 'body-too-large',
    message: 'line 53: the request expands to more than 1000000 values',
  });
});

it('rejects a request with too many distinct labels, which it counts for each tenant', async () => {
  const labels = Array.from({ length: 15 }, (_, i) => `l${i}`);
  const send = (tenants: number) =>
    post('/events/bulk', {
      events: Array.from({ length: 1_667 }, (_, i) => ({ event: 'a', labels, tenant: `t${i % tenants}` })),
    });
  expect([(await send(1_667)).statusCode, (await send(2)).statusCode]).toEqual([413, 201]);
});

it('cuts the long strings of an OTLP record before it escapes them', async () => {
  const record = writeProtobuf({ 3: new Uint8Array(3_000_000), 12: 'login' });
  const body = writeProtobuf({ 1: writeProtobuf({ 2: writeProtobuf({ 2: record }) }) });
  await post('/v1/logs', Buffer.from(body), { 'content-type': 'application/x-protobuf' });
  const [stored] = await api.node.reader.payloads([0]);
  expect(decodeJson(stored!.payload)).toMatchObject({
    eventName: 'login',
    'qed:truncated': { bytes: record.length, sha256: encodeHex(nativeHash.digest(record)) },
  });
});

describe('with rules that derive 240 labels from an event', () => {
  const rules = Array.from({ length: 15 }, (_, i) => ({ name: `r${i}`, pointer: '/list', type: 'value' }));
  const list = Array.from({ length: 16 }, (_, i) => i);
  const eventsOf = (length: number) => Array.from({ length }, (_, id) => JSON.stringify({ id, list }));
  beforeEach(() => post('/rules', { rules }));

  it('rejects an atomic request with too many, and appends the next', async () => {
    const [large, small] = await Promise.all(
      [417, 20].map((count) => post('/events/bulk', { events: eventsOf(count) })),
    );
    expect(large!.json()).toMatchObject({ code: 'batch-too-large' });
    expect(small!.json()).toMatchObject({ versions: [1, 20] });
  });

  it('gives requests separate records if they have too many together', async () => {
    const client = clientOf(api, { apiKey: 'root' });
    const added = await Promise.all([client.addBulk(eventsOf(210)), client.addBulk(eventsOf(210))]);
    expect(added.map(({ signedSnapshot }) => signedSnapshot.snapshot.version)).toEqual([210, 420]);
  });

  it("splits a shipper's request in order, and logs its retry once", async () => {
    const events = eventsOf(420);
    for (let attempt = 0; attempt < 2; attempt++) {
      const response = await post('/ingest', events.join('\n'), { ...NDJSON, 'idempotency-key': 'k' });
      expect([response.json(), api.node.reader.version]).toEqual([{ accepted: 420 }, 420]);
    }
    const { covering, payloads } = api.node.reader;
    expect((await covering(1)).signedSnapshot.snapshot.version).toBe(210);
    const stored = await payloads(events.map((_, i) => i + 1));
    expect(stored.map((row) => Buffer.from(row!.payload).toString())).toEqual(events);
  });

  it('derives the labels again if the rules change after they were counted', async () => {
    const { reader } = api.node;
    const events = readAll(2, reader, () => ({ event: eventsOf(1)[0]! }));
    const request = { ...events, key: undefined, seed: randomSeed(), writer: '' };
    expect(countLabels({ hash: nativeHash, view: reader.view, tenantOf: () => undefined }, request)).toBe(
      480,
    );
    expect(countedLabels(reader.view, request)?.flat()).toHaveLength(480);
    await post('/rules', { rules: rules.slice(1) });
    expect(countedLabels(reader.view, request)).toBeUndefined();
  });
});
