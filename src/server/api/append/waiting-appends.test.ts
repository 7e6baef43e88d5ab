// What can happen to a bulk request while it waits for columns.
import { administrators, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../../testutils/fixtures/logged-keys.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';

/** Enough for the longest wait. */
const items = Array.from({ length: 10_000 }, (_, i) => ({ event: String(i) }));
const logRecords = items.map(({ event }) => ({ body: { stringValue: event } }));
const gateway = { 'qed-gateway': '1', 'qed-gateway-secret': '1'.repeat(32), 'qed-gateway-offset': '0' };

function withLag(
  work: (api: TestApi, catchUp: () => void) => Promise<void>,
  tenantRateMax?: number,
): Promise<void> {
  return withApi({ tenantRateMax, api: { access: administrators('root') } }, async (api) => {
    await until('the cluster version is recorded', () => api.state.clusterVersion > 0);
    const isBehind = jest.spyOn(api.state.columns.builder, 'isBehind');
    isBehind.mockReturnValue(true);
    await work(api, () => isBehind.mockRestore());
  });
}

it.each([
  ['a client', '/events/bulk', { events: items }, {}],
  ['a gateway', '/events/bulk', { events: items }, gateway],
  ['a shipper', '/ingest', items, {}],
  ['a collector', '/v1/logs', { resourceLogs: [{ scopeLogs: [{ logRecords }] }] }, {}],
])('rejects %s whose key is revoked during the wait', (_, url, body, headers) =>
  withLag(async (api, catchUp) => {
    const key = await createKey(api, 'app', ['append']);
    const add = jest.spyOn(api.node.writer, 'add');
    const response = Promise.resolve(postAs(api, key, url, body, headers));
    await until('the request waits', () => add.mock.calls.length > 0);
    await postAs(api, 'root', '/keys/app/revoke', {});
    catchUp();
    expect((await response).statusCode).toBe(401);
    expect(api.node.reader.version).toBeLessThan(items.length);
  }),
);

it('logs nothing for a shipper that gives up during the wait', () =>
  withLag(async (api) => {
    const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
    const add = jest.spyOn(api.node.writer, 'add');
    const timeout = new AbortController();
    const response = fetch(`${url}/ingest`, {
      method: 'POST',
      headers: { 'api-key': 'root', 'content-type': 'application/json' },
      body: JSON.stringify(items),
      signal: timeout.signal,
    });
    await until('the request waits', () => add.mock.calls.length > 0);
    timeout.abort();
    await Promise.allSettled([response, add.mock.results[0]!.value]);
    expect(api.node.reader.version ?? 0).toBeLessThan(items.length - 1);
  }));

it.each([
  ['events', 10, items.map(({ event }) => event)],
  ['bytes', 32, new Array<string>(64).fill('x'.repeat(32 * 1024))],
])('lets no more %s wait than the append queue holds', (_, length, events) =>
  withLag(async ({ node: { writer } }, catchUp) => {
    const sender = { socket: { destroyed: false }, reauthorize: () => Promise.reject(new Error('waited')) };
    const large = payloadRequest(events);
    const short = payloadRequest(events.slice(0, 17));
    const waiting = Promise.allSettled(Array.from({ length }, () => writer.add({ ...large, sender })));
    await expect(writer.add({ ...short, sender })).resolves.toMatchObject({ kind: 'logged' });
    sender.socket.destroyed = true;
    await waiting;
    await expect(writer.add({ ...short, sender })).rejects.toThrow('disconnected');
    catchUp();
  }),
);

it('refuses a request above the rate limit without a wait, and refunds one that is abandoned', () =>
  withLag(async ({ node: { writer }, metrics }, catchUp) => {
    const sender = { socket: { destroyed: false }, reauthorize: () => Promise.resolve() };
    const request = payloadRequest(items.map(({ event }) => event));
    const abandoned = writer.add({ ...request, sender });
    await expect(writer.add(request)).rejects.toMatchObject({ code: 'rate-limited' });
    expect((await metrics.columnWaitSeconds.get()).values[0]!.value).toBe(0);
    sender.socket.destroyed = true;
    await expect(abandoned).rejects.toThrow('disconnected');
    catchUp();
    await expect(writer.add(payloadRequest(['event']))).resolves.toMatchObject({ kind: 'logged' });
  }, 1));
