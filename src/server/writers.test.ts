// What one writer can and cannot do to the events of others.
import { administrators, clientOf, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { userRule } from '../../testutils/fixtures/replay-inputs.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { addedResponse } from '../http/schemas.ts';
import { KIND } from '../protocol/entry-kinds.ts';

const options = { api: { access: administrators('alice', 'mallory') } };

it('logs the tenant secret once, before concurrent first events of named tenants', () =>
  withApi(options, async (api) => {
    const responses = await Promise.all(
      ['a', 'b', 'a'].map((tenant) =>
        postAs(api, 'alice', '/events', { event: 'same', labels: ['x'], tenant }),
      ),
    );
    const added = responses.map((response) => addedResponse.parse(response.json()));
    expect([0, 1, 2, 3].map((version) => api.node.reader.entry(version).kind)).toEqual([
      KIND['tenant-secret'],
      0,
      0,
      0,
    ]);
    expect(
      new Set([encodeHex(nativeDigest('same')), ...added.map(({ eventDigest }) => eventDigest)]).size,
    ).toBe(3);
    const tenants = [];
    for await (const { tenant } of clientOf(api, { apiKey: 'alice', tenant: 'a' }).findByLabel('x'))
      tenants.push(tenant);
    expect(tenants).toEqual(['a', 'a']);
  }));

it('returns the original receipt for a retry, even after a policy change', () =>
  withApi(options, async (api) => {
    const add = async () =>
      addedResponse.parse(
        (await postAs(api, 'alice', '/events', { event: 'a' }, { 'idempotency-key': 'k' })).json(),
      ).receipt;
    const { history: _, ...first } = await add();
    await postAs(api, 'alice', '/retention', { lifetimeMs: 1_000 });
    expect(await add()).toMatchObject(first);
  }));

it('does not acknowledge an OTLP export whose idempotency key was taken for other events', () =>
  withApi(options, async (api) => {
    const send = (key: string, stringValue: string) => {
      const body = { resourceLogs: [{ scopeLogs: [{ logRecords: [{ body: { stringValue } }] }] }] };
      return postAs(api, key, '/v1/logs', body, { 'idempotency-key': 'k' });
    };
    await send('mallory', 'junk');
    expect((await send('mallory', 'theft')).statusCode).toBe(409);
    expect((await send('alice', 'theft')).statusCode).toBe(200);
    expect(await clientOf(api, { apiKey: 'alice' }).event(1)).toMatchObject({
      text: expect.stringContaining('theft') as string,
      writer: 'local:alice',
    });
  }));

it('does not take a client event for the system event with the same payload', () =>
  withApi({}, async (api) => {
    await clientOf(api).add(userRule.events![0]!);
    expect([api.node.reader.entry(0).kind, api.node.reader.view.rules.size]).toEqual([KIND.client, 0]);
  }));
