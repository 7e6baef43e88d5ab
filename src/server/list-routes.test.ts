// Listing over HTTP: pages with proofs, and long polls.
import { verifyList } from '../protocol/proofs/list-proof.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { singleKey } from '../http/auth.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { startLongPoll } from '../../testutils/fixtures/long-poll.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';

/** The node that was opened last. */
let api: TestApi;
const opened: TestApi[] = [];
async function open(options: Parameters<typeof openTestApi>[0] = {}): Promise<TestApi> {
  api = await openTestApi(options);
  opened.push(api);
  return api;
}

async function closeAll(): Promise<void> {
  for (const one of opened.splice(0)) await one.close();
}

const names = (from: number, count: number): string[] =>
  Array.from({ length: count }, (_, i) => `event ${from + i}`);

async function listen(options: Parameters<typeof open>[0] = {}) {
  const url = await (await open(options)).app.listen({ port: 0, host: '127.0.0.1' });
  return (init?: RequestInit) => fetch(`${url}/events?from=5&wait=30`, init);
}

afterEach(closeAll);

const add = (...events: readonly string[]) =>
  api.node.writer.add({
    key: undefined,
    eventDigests: Buffer.concat(events.map((event) => nativeDigest(event))),
  });
const page = async (query: string) => {
  const response = await api.app.inject(`/events?${query}`);
  expect(response.statusCode).toBe(200);
  return response;
};

it('returns verifiable pages for current and earlier snapshots', async () => {
  await open();
  await add(...names(0, 5));
  await add(...names(5, 5));
  const trust = { log: api.node.identity.signer.verifier };
  for (const [query, range, versions, last] of [
    ['', { from: 0 }, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9], 9],
    ['from=3&limit=4', { from: 3, limit: 4 }, [3, 4, 5, 6], 9],
    ['from=3&limit=4&at=1', { from: 3, limit: 4 }, [3, 4], 4],
    ['from=10', { from: 10 }, [], 9],
  ] as const) {
    const { entries, snapshot } = verifyList((await page(query)).json(), range, trust, NATIVE);
    expect({ versions: entries.map(({ version }) => version), last: snapshot.version }).toEqual({
      versions,
      last,
    });
  }
  for (const query of ['from=-1', 'from=01', 'limit=1001', 'limit=x', 'wait=31', 'at=10']) {
    expect((await api.app.inject(`/events?${query}`)).statusCode).toBeGreaterThanOrEqual(400);
  }
});

it('long-polls until an event arrives or the timeout expires', async () => {
  await open();
  const pending = page('from=0&wait=30');
  await add('event 0');
  expect((await pending).json()).toMatchObject({ entries: [{ version: 0 }] });
  expect((await page('from=1&wait=1')).json()).toMatchObject({ entries: [] });
});

it('reserves capacity for authenticated readers', async () => {
  const access = () => ({ keys: [singleKey('key')] });
  const poll = await listen({ api: { access, readersMax: 4 } });
  const polls = [];
  for (let i = 0; i < 3; i++) polls.push(await startLongPoll(api.node, poll));
  expect((await poll()).status).toBe(503);
  polls.push(await startLongPoll(api.node, () => poll({ headers: { 'api-key': 'key' } })));
  await add(...names(0, 6));
  for (const { response } of polls) expect((await response).status).toBe(200);
});

it('rejects readers at the limit until one disconnects', async () => {
  const poll = await listen({ api: { readersMax: 1 } });
  const first = new AbortController();
  await startLongPoll(api.node, () => poll({ signal: first.signal }));
  expect((await poll()).status).toBe(503);
  await add('event 0');
  expect((await page('from=0&wait=30')).json()).toMatchObject({ entries: [{ version: 0 }] });
  first.abort();
  await until(
    'capacity is available',
    async () => (await api.app.inject('/events?from=5&wait=1')).statusCode === 200,
  );
  // After an aborted request, fetch leaves a connection open that would delay the shutdown.
  api.app.server.closeAllConnections();
});

it('ends long polls on shutdown', async () => {
  const poll = await listen();
  await add('event 0');
  const { response } = await startLongPoll(api.node, poll);
  const from = performance.now();
  await closeAll();
  expect(await (await response).json()).toMatchObject({ entries: [] });
  expect(performance.now() - from).toBeLessThan(5_000);
});
