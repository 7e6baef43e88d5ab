// Listing over HTTP: pages with proofs, long polls, and streams with slow or resuming readers.
import { type AddressInfo } from 'node:net';
import { verifyList } from '../protocol/proofs/list-proof.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { singleKey } from '../http/auth.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { api, open, closeAll, names, follow, listening, connections } from './list-routes.suite.ts';

afterEach(closeAll);

const add = (...events: readonly string[]) =>
  api.node.writer.add({
    key: undefined,
    eventDigests: Buffer.concat(events.map((event) => nativeDigest(event))),
  });
const page = async (query: string, accept = 'application/json') => {
  const response = await api.app.inject({ url: `/events?${query}`, headers: { accept } });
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
  const lines = (await page('from=8', 'application/x-ndjson')).body.trimEnd().split('\n');
  const [first, second, proof] = lines.map((line) => JSON.parse(line) as Record<string, unknown>);
  expect(lines).toHaveLength(3);
  verifyList({ entries: [first, second], ...proof }, { from: 8 }, trust, NATIVE);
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

it('streams existing and new events, and resumes after Last-Event-ID', async () => {
  await listening();
  await add(...names(0, 3));
  const all = await follow('from=1');
  all.read();
  const live = await follow('');
  live.read();
  await add('event 3');
  await until('both have event 3', () => all.ids().includes(3) && live.ids().includes(3));
  expect(all.ids()).toEqual([1, 2, 3]);
  expect(live.ids()).toEqual([3]);
  expect(all.text()).toContain(`"eventDigest":"${encodeHex(nativeDigest('event 2'))}"`);
  all.stop();
  await add('event 4');
  const again = await follow('from=1', { 'last-event-id': '3' });
  again.read();
  await until('the missed event arrives', () => again.ids().length > 0);
  expect(again.ids()).toEqual([4]);
});

it('reserves capacity for authenticated readers', async () => {
  const access = () => ({ keys: [singleKey('key')] });
  await listening({ api: { access, readers: { readersMax: 4 } } });
  const statuses: (number | undefined)[] = [];
  for (const headers of [{}, {}, {}, {}, { 'api-key': 'key' }])
    statuses.push((await follow('', headers)).response.statusCode);
  expect(statuses).toEqual([200, 200, 200, 503, 200]);
});

it('rejects readers at the limit until one disconnects', async () => {
  await listening({ api: { readers: { readersMax: 1 } } });
  const first = await follow('');
  const second = await follow('');
  expect(second.response.statusCode).toBe(503);
  second.stop();
  await add('event 0');
  expect((await page('from=0&wait=30')).json()).toMatchObject({ entries: [{ version: 0 }] });
  first.stop();
  await until('capacity is available', async () => {
    const next = await follow('');
    next.stop();
    return next.response.statusCode === 200;
  });
});

it('ends streams and long polls on shutdown', async () => {
  await listening();
  await add('event 0');
  const stream = await follow('');
  stream.read();
  const { port } = api.app.server.address() as AddressInfo;
  const waiting = fetch(`http://127.0.0.1:${port}/events?from=5&wait=30`);
  await until('both arrive', async () => (await connections()) === 2);
  const from = performance.now();
  await closeAll();
  await stream.closed;
  expect(await (await waiting).json()).toMatchObject({ entries: [] });
  expect(performance.now() - from).toBeLessThan(5_000);
});
