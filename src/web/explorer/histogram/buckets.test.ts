// Histogram counts, and the bound on their cost.
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { createClient, type Client } from '../../../client/client.ts';
import { ALL_EVENTS } from '../query.ts';
import { BUCKETS_MAX, describeStep, divide, loadDistribution } from './buckets.ts';

const [START, HOUR] = [Date.UTC(2026, 2, 1), 3_600_000];
let api: TestApi;
let client: Client;
let requests = 0;

// Hour h has 100 h events of `all`, and 3 of `few`.
beforeAll(async () => {
  let now = START;
  api = await openTestApi({ now: () => now });
  const inject = injectTransport(api.app);
  client = createClient({
    allowIncomplete: true,
    endpoints: ['http://localhost'],
    discover: false,
    trust: { log: api.node.identity.signer.verifier },
    transport: (...request) => {
      requests++;
      return inject(...request);
    },
  });
  for (let hour = 1; hour <= 8; hour++) {
    now = START + hour * HOUR;
    const events = Array.from({ length: 100 * hour }, (_, i) => `${hour} ${i}`);
    const labels = events.map((_, i) => ['all', i % 2 === 0 ? 'even' : 'odd', ...(i < 3 ? ['few'] : [])]);
    await client.addBulk(events, { labels });
  }
});
afterAll(() => api.close());

const countsOf = ({ buckets }: { readonly buckets: readonly { count: number }[] }) =>
  buckets.map(({ count }) => count).filter(Boolean);

it('divides any range into few adjacent buckets at round local times', () => {
  for (let span = 0; span < 1e13; span = span * 3 + 1) {
    const { buckets, step } = divide(START + 7, START + 7 + span, 5.5 * HOUR);
    expect(buckets.length).toBeLessThanOrEqual(BUCKETS_MAX);
    expect([buckets[0]!.since, buckets.at(-1)!.until]).toEqual([START + 7, START + 7 + span]);
    for (const [i, { since }] of buckets.slice(1).entries())
      expect([since - buckets[i]!.until, (since + 5.5 * HOUR) % step]).toEqual([1, 0]);
  }
  expect([HOUR, 300_000].map(describeStep)).toEqual(['hour', '5 minutes']);
});

it('counts a long chain per bucket, and later only the open bucket', async () => {
  const query = { ...ALL_EVENTS, clauses: [['all']] };
  requests = 0;
  const previous = await loadDistribution(client, query, { offset: 0 });
  expect(countsOf(previous)).toEqual([100, 200, 300, 400, 500, 600, 700, 800]);
  expect(previous).toMatchObject({ scannedTo: undefined, isVerified: true });
  expect(requests).toBe(previous.buckets.length + 2);
  requests = 0;
  expect(await loadDistribution(client, query, { offset: 0, previous })).toEqual(previous);
  expect(requests).toBe(3);
});

it('scans other queries, and reports where the scan ended', async () => {
  const load = (clauses: string[][], since?: number) =>
    loadDistribution(client, { ...ALL_EVENTS, clauses, since }, { offset: 0 });
  const both = await load([['few'], ['even']], START + 6 * HOUR);
  expect([countsOf(both), both.scannedTo]).toEqual([[2, 2, 2], undefined]);
  const either = await load([['few', 'all']]);
  expect([countsOf(either), either.scannedTo]).toEqual([[400, 500, 600, 700, 800], START + 4 * HOUR]);
  expect(await load([['none']])).toMatchObject({ buckets: [], scannedTo: undefined });
});

it('bounds a scan that finds nothing, and does not call it empty', async () => {
  const short = {
    find: ((labels, options) =>
      client.find(labels, { ...options, maxPages: options?.maxPages && 1 })) as Client['find'],
  };
  requests = 0;
  const result = await loadDistribution(
    short,
    { ...ALL_EVENTS, clauses: [['even'], ['odd']] },
    { offset: 0 },
  );
  expect(result).toMatchObject({ buckets: [], scannedTo: Infinity, isVerified: false });
  expect(requests).toBe(1);
});
