import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { clientOf, withApi } from '../../testutils/fixtures/api-client.ts';
import { type Transport } from './transport/transport.ts';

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

it('is incomplete if the entry that proves the batch is denied', () =>
  withApi({}, async (api) => {
    await clientOf(api).addBulk(['a', 'b', 'c']);
    await clientOf(api).add('d');
    const inject = injectTransport(api.app);
    const transport: Transport = (method, url, ...rest) =>
      url.includes('/events?')
        ? Promise.resolve(jsonResponse(403, { code: 'forbidden', message: 'denied' }))
        : inject(method, url.replace('/snapshots/1', '/snapshots/3'), ...rest);
    const client = clientOf(api, { transport });
    for (const { verdict } of [await client.snapshot(1), await client.incremental(1, 3)]) {
      expect(verdict.status).toBe('incomplete');
      expect(verdict.checks.filter(({ status }) => status !== 'verified')).toMatchObject([
        { name: 'batch', code: 'forbidden' },
      ]);
    }
    // The end of a batch needs no entry.
    expect((await client.snapshot(2)).verified).toBe(true);
    expect((await client.incremental(2, 3)).verified).toBe(true);
  }));
