import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { readPolicies } from './retention-policies.ts';

describe.each([false, true])('with a tenant secret: %s', (hasSecret) => {
  it.each([1, 2, 3, 4])('reports a state that existed if the log changes before request %i', (changeAt) =>
    withApi({ api: { access: administrators('admin') } }, async (api) => {
      await clientOf(api, { apiKey: 'admin' }).add('first', hasSecret ? { tenant: 'acme' } : {});
      await postAs(api, 'admin', '/retention', { minimumAgeMs: 1 });
      const inject = injectTransport(api.app);
      let requests = 0;
      const client = clientOf(api, {
        apiKey: 'admin',
        async transport(...request) {
          if (++requests === changeAt) {
            await postAs(api, 'admin', '/retention', { tenant: 'acme', minimumAgeMs: 2 });
            await postAs(api, 'admin', '/retention', { hold: true });
          }
          return inject(...request);
        },
      });
      const { history, verdict } = await readPolicies(client, 'acme', Date.now());
      expect(verdict.status).toBe('verified');
      // The tenant inherited the first policy, and never the hold.
      expect(history[0]).toMatchObject({ minimumAgeMs: 1 });
      expect(history.filter(({ hold }) => hold)).toEqual([]);
    }),
  );
});
