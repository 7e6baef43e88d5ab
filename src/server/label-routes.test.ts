// Label and bulk membership routes: validation and response size limits.
import { encodeHex } from '../crypto/encoding.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { labelResponse, membershipsResponse } from './label-routes.ts';
import { clientOf } from '../../testutils/fixtures/api-client.ts';
import { membershipsQuery } from '../verify/queries/membership.ts';
import { runOnResponse } from '../../testutils/fixtures/run-query.ts';

let api: TestApi;
beforeAll(async () => {
  api = await openTestApi({ storeEvents: true });
  for (let i = 0; i < 10; i++)
    await post('/events', { event: `${i}`.padEnd(250_000), labels: ['long', `one:${i}`] });
});
afterAll(() => api.close());

const post = (url: string, body: unknown) =>
  api.app.inject({
    method: 'POST',
    url,
    payload: JSON.stringify(body),
    headers: { 'content-type': 'application/json' },
  });
const trust = () => ({ log: api.node.identity.signer.verifier });

it('returns a label page that matches the schema and is shortened by large payloads', async () => {
  const response = await post('/proofs/label', { label: 'long' });
  expect(response.rawPayload.length).toBeLessThan(4 * 1024 * 1024);
  expect(labelResponse.parse(response.json()).events.length).toBeLessThan(10);
  const found = [];
  for await (const { version, text } of clientOf(api).findByLabel('long'))
    found.push([version, text?.length]);
  expect(found).toEqual([9, 8, 7, 6, 5, 4, 3, 2, 1, 0].map((version) => [version, 250_000]));
});

it('validates the query', async () => {
  expect((await post('/proofs/label', { label: 'one:3' })).json()).toMatchObject({
    events: [{ version: 3 }],
  });
  const rejected = [
    { chains: [] },
    { label: 'a', chains: [{ kind: 1 }] },
    { label: '' },
    { label: 'a', kind: 1 },
    { label: 'a', position: 0 },
    { label: 'a', limit: -1 },
    { label: 'a', limit: 1001 },
    { label: 'a', from: 2, to: 1 },
    { label: 'a', from: -1 },
  ];
  for (const body of rejected) expect((await post('/proofs/label', body)).statusCode).toBe(400);
  expect((await post('/proofs/label', { label: 'a', from: 99 })).json()).toMatchObject({ events: [] });
});

it('proves up to 1,000 memberships at once', async () => {
  const eventDigests = Array.from({ length: 1000 }, (_, i) =>
    nativeDigest(`${i}`.padEnd(i < 12 ? 250_000 : 0)),
  );
  const response = await post('/proofs/membership/bulk', { eventDigests: eventDigests.map(encodeHex) });
  membershipsResponse.parse(response.json());
  const { events } = runOnResponse(membershipsQuery(eventDigests, NATIVE.hash), response.json(), trust());
  expect(events.slice(0, 12).map((event) => event?.version ?? null)).toEqual([
    ...Array.from({ length: 10 }, (_, i) => i),
    null,
    null,
  ]);
  const tooMany = [...eventDigests, nativeDigest('one more')].map(encodeHex);
  expect(
    (await post('/proofs/membership/bulk', { eventDigests: tooMany })).statusCode,
  ).toBeGreaterThanOrEqual(400);
  expect((await post('/proofs/membership/bulk', { eventDigests: [] })).statusCode).toBe(400);
});
