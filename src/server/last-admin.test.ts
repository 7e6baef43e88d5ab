// Revocations cannot lock out the administrators of a log without local keys.
import { postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { PEER_VERSION } from '../base/versions.ts';
import { keyRoutes } from '../features/credentials/routes.ts';
import { issueKey } from '../features/credentials/service.ts';
import { createApp } from '../http/create-server.ts';
import { closeAll, expectSame, startThree } from '../node/node-cluster.suite.ts';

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
    nodes.every(({ cluster }) => cluster.version() === PEER_VERSION),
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
