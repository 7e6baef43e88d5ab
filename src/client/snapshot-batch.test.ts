import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { clientOf, withApi } from '../../testutils/fixtures/api-client.ts';

it('rejects the snapshot of a later batch', () =>
  withApi({}, async (api) => {
    const honest = clientOf(api);
    await honest.addBulk(['a', 'b', 'c']);
    await honest.add('d');
    expect(await honest.incremental(1, 3)).toMatchObject({ start: 2, end: 3, verified: true });
    const inject = injectTransport(api.app);
    const client = clientOf(api, {
      transport: (method, url, ...rest) =>
        inject(method, url.replace('/snapshots/1', '/snapshots/3'), ...rest),
    });
    await expect(client.snapshot(1)).rejects.toMatchObject({ code: 'query-mismatch' });
    await expect(client.incremental(1, 3)).rejects.toMatchObject({ code: 'query-mismatch' });
  }));
