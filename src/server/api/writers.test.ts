// What one writer can and cannot do to the events of others.
import { administrators, clientOf, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { userRule } from '../../../testutils/fixtures/replay-inputs.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { PEER_VERSION } from '../../core/base/versions.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { keyRoutes } from '../administration/credentials/routes.ts';
import { issueKey } from '../administration/credentials/service.ts';
import { createApp } from '../http-toolkit/create-server.ts';
import { addedResponse } from '../http-toolkit/schemas.ts';
import { closeAll, expectSame, startThree } from '../runtime/node-cluster.suite.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';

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

describe('the expected origin', () => {
  const options = { api: { access: administrators('admin') } };

  it('rejects another origin on every POST route', () =>
    withApi(options, async (api) => {
      const { paths } = (await api.app.inject('/openapi.json')).json<{ paths: Record<string, object> }>();
      const routes = Object.keys(paths).filter((path) => 'post' in paths[path]!);
      expect(routes).toEqual(expect.arrayContaining(['/events/multi', '/add', '/v1/logs', '/erasures']));
      for (const route of routes) {
        const url = route.replace(/\{\w+\}/g, '1');
        const response = await postAs(api, 'admin', url, { event: 'a' }, { 'qed-origin': 'other' });
        expect([url, response.statusCode]).toEqual([url, 409]);
        // OTLP has its own error format.
        expect(response.body).toContain(url === '/v1/logs' ? 'another origin' : '"trust-outdated"');
      }
      expect((await clientOf(api, { apiKey: 'admin' }).add('first')).version).toBe(0);
    }));

  it('accepts any percent-encoding of its origin, and requires one for an erasure', () =>
    withApi(options, async (api) => {
      const statusOf = async (origin: string) =>
        (await postAs(api, 'admin', '/events', { event: 'a' }, { 'qed-origin': origin })).statusCode;
      const origins = ['example.org/log', 'example%2eorg%2Flog', '', '%ff'];
      expect(await Promise.all(origins.map(statusOf))).toEqual([201, 201, 409, 400]);
      const body = { ranges: [[0, 0]], reason: 'r' };
      const response = await api.app.inject({
        method: 'POST',
        url: '/erasures',
        body,
        headers: { 'api-key': 'admin' },
      });
      expect([response.statusCode, api.node.reader.erasedBy(0)]).toEqual([400, undefined]);
    }));
});

// Revocations cannot lock out the administrators of a log without local keys.
describe('the last administrator', () => {
  afterEach(closeAll);

  it('keeps one admin key under concurrent revocations', () =>
    withApi({}, async (api) => {
      const scopes = ['admin'];
      const first = await api.app.inject({ method: 'POST', url: '/keys', payload: { name: 'a', scopes } });
      const a = first.json<{ key: string }>().key;
      const b = (await postAs(api, a, '/keys', { name: 'b', scopes })).json<{ key: string }>().key;
      const responses = await Promise.all([
        postAs(api, a, '/keys/a/revoke', {}),
        postAs(api, b, '/keys/b/revoke', {}),
      ]);
      expect(new Set(responses.map(({ statusCode }) => statusCode))).toEqual(new Set([200, 400]));
    }));

  it('keeps one admin key if each node revokes another one at once', async () => {
    const members = await startThree();
    const nodes = members.map(({ opened }) => opened!.node);
    await until('the version is raised', () =>
      members.every(({ opened }) => opened!.state.clusterVersion === PEER_VERSION),
    );
    const access = () => ({ keys: [] });
    const apps = await Promise.all(
      nodes.map(async (node, i) => {
        await issueKey(node, { action: 'create', name: `admin${i}`, scopes: ['admin'] }, '');
        const app = await createApp({ access, logger: silent });
        keyRoutes(app, node, access);
        return app;
      }),
    );
    // Holds back the proposals until every node has passed its own check.
    let checked = 0;
    for (const { writer } of nodes) {
      const { addSystemEvent } = writer;
      Object.assign(writer, {
        async addSystemEvent(...call: Parameters<typeof addSystemEvent>) {
          checked++;
          await until('all nodes have checked', () => checked >= nodes.length);
          return addSystemEvent(...call);
        },
      });
    }
    const responses = await Promise.all(
      apps.map((app, i) => app.inject({ method: 'POST', url: `/keys/admin${i}/revoke` })),
    );
    await Promise.all(apps.map((app) => app.close()));
    expect(responses.map(({ statusCode }) => statusCode).sort((a, b) => a - b)).toEqual([200, 200, 400]);
    await expectSame(members);
    expect(nodes[0]!.reader.view.credentials.values().filter(({ keyHash }) => keyHash)).toHaveLength(1);
  });
});
