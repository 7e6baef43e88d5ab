import { administrators, clientOf, postAs, withApi } from '../../testutils/fixtures/api-client.ts';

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
