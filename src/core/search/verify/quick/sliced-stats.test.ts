// Statistics from a node that times out on long ranges, compared with those of one request.
import { injectTransport } from '../../../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs } from '../../../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../../../testutils/fixtures/test-node.ts';
import { QedError } from '../../../base/errors.ts';
import { errorBody } from '../../../../server/http-toolkit/create-server.ts';
import { type Client, type QuickStatus } from '../../../../client/index.ts';
import { Histogram } from '../../folds.ts';
import { NOTHING_UNSEARCHED, STATS_PATH, type StatsParameters } from '../../wire.ts';
import { readSlicedStats } from './sliced-stats.ts';

const SIZE = 1_200;
const WANTED = { by: ['user', 'early'], top: 2, buckets: 20, fields: true };

let api: TestApi;

/** The user "steady" is the most frequent overall, but among the top two of no slice. */
const eventOf = (i: number) => ({
  time: new Date(Date.UTC(2020, 0, 1) + i * i * 1_000).toISOString(),
  user: i % 10 === 0 ? 'steady' : `user${Math.floor(i / 60)}`,
  ...(i < 10 && { early: true }),
});

beforeAll(async () => {
  api = await openTestApi({ now: Date.now, api: { access: administrators('k') } });
  await connect().addBulk(Array.from({ length: SIZE }, (_, i) => eventOf(i)));
  for (const version of [5, 1_100])
    await postAs(api, 'k', '/erasures', { ranges: [[version, version]], reason: 'r' });
});
afterAll(() => api.close());

/** A client whose node times out beyond `versionsMax` versions, and lists `topMax` values. */
function connect(versionsMax = Infinity, topMax = Infinity): Client {
  const inject = injectTransport(api.app);
  return clientOf(api, {
    apiKey: 'k',
    async transport(method, url, headers, body, signal) {
      if (!url.endsWith(STATS_PATH)) return inject(method, url, headers, body, signal);
      const sent = JSON.parse(Buffer.from(body!).toString()) as StatsParameters;
      const { from = 0, to = SIZE, top = 1 } = sent;
      const changed = Buffer.from(JSON.stringify({ ...sent, top: Math.min(top, topMax) }));
      const response = await inject(method, url, headers, changed, signal);
      if (to - from < versionsMax) return response;
      const error = errorBody(new QedError('search-timeout', 'timed out'));
      return { ...response, status: 422, bytes: Buffer.from(JSON.stringify(error)) };
    },
  });
}

it.each(['', 'early=true', 'absent=1'])(
  'adds up the slices of "%s" to the figures of one request',
  async (query) => {
    const reports: QuickStatus[] = [];
    const search = connect(300).quickSearch(query, { onProgress: (status) => reports.push(status) });
    const { status, ...figures } = await search.stats(WANTED);
    const { status: expected, ...whole } = await connect().quickSearch(query).stats(WANTED);
    expect([figures, status]).toEqual([whole, expected]);
    expect(new Set(reports.map(({ counting }) => counting!.read)).size).toBeGreaterThan(3);
    for (const { headline } of reports) expect(headline).toBe('the count in the log is unfinished');
  },
);

it('calls top values approximate if a slice has not listed all of its values', async () => {
  const { by, count } = await connect(300, 2).quickSearch('').stats(WANTED);
  const { values, other, isApproximate } = by['user']!;
  expect([isApproximate, by['early']!.isApproximate]).toEqual([true, false]);
  expect(values.reduce((sum, value) => sum + value.count, other)).toBe(count);
});

it('gives no count once it is stopped', async () => {
  const stop = new AbortController();
  const search = connect(300).quickSearch('', {
    signal: stop.signal,
    onProgress: ({ counting }) => counting!.read > 0 && stop.abort(),
  });
  await expect(search.stats()).rejects.toBeDefined();
  expect(search.status.headline).toContain('unfinished');
});

it('fails if even the smallest slice times out', async () => {
  await expect(connect(10).quickSearch('').stats()).rejects.toMatchObject({ code: 'search-timeout' });
});

it('never gives the sum narrower buckets than a slice has', async () => {
  // These times need a bucket of five seconds, whose start alone would fit into one of a second.
  const times = new Histogram(2);
  for (const time of [0, 3_000]) times.add(time);
  function read({ to }: StatsParameters) {
    if (to === undefined) return Promise.reject(new QedError('search-timeout', 'timed out'));
    const histogram = (to === 999 ? times : new Histogram(2)).result();
    const response = { at: 999, language: 0, unsearched: NOTHING_UNSEARCHED, notes: [] };
    return Promise.resolve({ ...response, count: 0, by: {}, histogram, fields: null });
  }
  const reader = { read, onProgress: () => undefined, now: () => 0 };
  const { histogram } = await readSlicedStats({ from: 0, to: 999 }, { buckets: 2 }, reader);
  expect(histogram).toEqual(times.result());
});
