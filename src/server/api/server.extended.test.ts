// A server under many connections.
import http from 'node:http';
import { withTestServer } from '../../../testutils/fixtures/test-server.ts';

it('serves 1,000 concurrent clients', () =>
  withTestServer(
    async ({ url }) => {
      const agent = new http.Agent({ maxSockets: 1000 });
      const send = (at: number) =>
        new Promise<number | undefined>((resolve, reject) => {
          const headers = { 'content-type': 'application/json' };
          const request = http.request(`${url}/events`, { method: 'POST', headers, agent }, (response) => {
            response.resume().on('end', () => resolve(response.statusCode));
          });
          request.on('error', reject).end(`{"event":"${at}"}`);
        });
      const statuses = await Promise.all(Array.from({ length: 1000 }, (_, at) => send(at)));
      expect(new Set(statuses)).toEqual(new Set([201]));
      expect(await (await fetch(`${url}/info`)).json()).toMatchObject({ version: 999 });
      agent.destroy();
    },
    { access: () => ({ keys: [] }) },
  ));
