// The errors of a gateway's client. src/delivery/gateway/api.test.ts has a real gateway.
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { refusalOf } from '../../../testutils/fixtures/refusal.ts';
import { createGatewayClient } from './gateway-client.ts';

it('does not say that a refused event may be queued', async () => {
  const transport = () => Promise.resolve(jsonResponse(401, { code: 'unauthorized', message: 'wrong key' }));
  const { record } = createGatewayClient({ endpoint: 'http://gateway.example', transport });
  expect(await refusalOf(() => record({ action: 'login', actor: { id: 'ann' } }))).toBe(
    'unauthorized: wrong key',
  );
});
