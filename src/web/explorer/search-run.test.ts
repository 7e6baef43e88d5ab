// The node's answer and the complete search after it, against a node that lies or changes.
import { administrators, clientOf, clientOptionsOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { openSearch } from '../../../testutils/fixtures/explorer-run.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { QedError, type ErrorCode } from '../../core/base/errors.ts';
import { type Client } from '../../client/client.ts';
import { barsOf } from './histogram/buckets.ts';
import { parseView } from './query.ts';
import { type QuickPage, type QuickRequest, type Stats, type StatsRequest } from './quick.ts';
import { LIMITS } from './results.ts';
import { scanOf } from './search-state.ts';
import { jobRunnerOf, type RunJob } from './worker/jobs.ts';

/** Versions 0, 3, 6 and 9 match. */
const EVENTS = Array.from({ length: 12 }, (_, i) => `${i % 3 === 0 ? 'denied' : 'allowed'} item${i}x`);
/** The log is too large for the complete search to start by itself. */
const SMALL = { ...LIMITS, unaskedBytes: 1, first: 1, step: 4, page: 2 };

let api: TestApi;
let client: Client;

beforeEach(async () => {
  api = await openTestApi({ api: { access: administrators('k') } });
  client = clientOf(api, { apiKey: 'k', allowIncomplete: true });
  await client.addBulk(EVENTS, { labels: EVENTS.map((event) => [`result:${event[0]!}`]) });
});
afterEach(() => api.close());

const head = async () => (await client.snapshot()).snapshot;
const erase = (from: number, to = from) =>
  postAs(api, 'k', '/erasures', { ranges: [[from, to]], reason: 'r' });
const declining = (code: ErrorCode) => () => Promise.reject(new QedError(code, 'declined'));

interface Jobs {
  readonly readQuick?: (request: QuickRequest) => Promise<QuickPage>;
  readonly readStats?: (request: StatsRequest) => Promise<Stats>;
}

const honest: RunJob = (...job) => jobRunnerOf({ ...clientOptionsOf(api), apiKey: 'k' })(...job);

/** The node answers a narrower query, and proves its rows correctly. */
const omitting = (version: number): Jobs => ({
  readQuick: ({ query, ...rest }) =>
    honest('readQuick', { ...rest, query: { ...query, text: `${query.text} -item${version}x` } }),
});

async function open(view = 'q=denied', jobs: Jobs = {}, limits = SMALL) {
  const runJob: RunJob = (name, input, control) =>
    (jobs[name as keyof Jobs]?.(input as never) ?? honest(name, input, control)) as never;
  return openSearch(runJob, parseView(new URLSearchParams(view)).query, await head(), limits);
}

it.each([
  ['q=denied', '4 events for denied', [9, 6, 3, 0]],
  ['q=NOT allowed', '4 events for NOT allowed', [9, 6, 3, 0]],
  ['q=item*', '12 events for item*', [...EVENTS.keys()].reverse()],
])(
  'counts and pages "%s" on the node, and is verified only by the complete search',
  async (view, title, all) => {
    const { run, results, summary, versions, statuses, scrollToEnd, complete } = await open(view);
    expect(summary()).toMatchObject({ status: 'partial', title });
    expect(results().times.buckets.reduce((sum, { count }) => sum + count, 0)).toBe(all.length);
    expect(versions()).toEqual(all.slice(0, 1));
    await scrollToEnd();
    expect(versions()).toEqual(all);
    expect(scanOf(run.state)).toMatchObject({ state: 'paused', read: 0, total: 12 });
    expect(await complete()).toMatchObject({ title });
    expect(statuses).toEqual(['pending', 'partial', 'verified']);
    expect([versions(), run.state.remark]).toEqual([all, undefined]);
  },
);

it('starts a short complete search by itself', async () => {
  expect((await open('q=denied', {}, LIMITS)).summary().status).toBe('verified');
});

it.each(['', 'q=item*'])('pages back to rows of "%s" that it has evicted', async (view) => {
  const { run, results, send, versions, scrollToEnd, complete } = await open(view, {}, { ...SMALL, rows: 4 });
  await scrollToEnd();
  expect(versions()).toEqual([3, 2, 1, 0]);
  while (results().skipped > 0 && !run.state.error) await send({ type: 'move', move: 'newer' });
  expect(versions()).toEqual([11, 10, 9, 8]);
  expect((await complete()).status).toBe('verified');
});

it.each([
  ['q=denied', [0, 3, 6, 9]],
  ['q=denied&sort=asc', [0, 3]],
  ['q=denied&sort=desc', [9, 6]],
])('fails for any row that the node omits from "%s"', async (view, shown) => {
  expect((await (await open(view)).complete()).status).toBe('verified');
  for (const version of shown) {
    const { scrollToEnd, complete, statuses } = await open(view, omitting(version));
    await scrollToEnd();
    const { status, text } = await complete();
    expect([status, text]).toEqual(['failed', expect.stringContaining(`omitted version ${version} `)]);
    expect(statuses).not.toContain('verified');
  }
});

it.each([
  ['listed', 2],
  ['counted', 1],
])('fails for a row that the node omits after the complete search has %s it', async (_, page) => {
  const { send, scrollToEnd, complete } = await open('q=denied', omitting(6), { ...SMALL, page });
  await send({ type: 'resume' }, 2 * SMALL.step);
  await scrollToEnd();
  expect((await complete()).text).toContain('omitted version 6 ');
});

it('accepts that the node lacks a proven row that was erased since', async () => {
  const { send, versions, scrollToEnd, complete } = await open();
  await send({ type: 'resume' }, 2 * SMALL.step);
  await erase(6);
  await scrollToEnd();
  expect(versions()).toEqual([9, 3, 0]);
  expect((await complete()).status).toBe('verified');
});

it.each(['q=denied', 'q=denied&sort=asc'])('accepts a page of "%s" that is cut by its size', async (view) => {
  const { pageBytes } = LIMITS;
  LIMITS.pageBytes = 1;
  try {
    const { versions, complete } = await open(view, {}, { ...SMALL, first: 9, page: 9 });
    expect(versions()).toHaveLength(1);
    expect((await complete()).status).toBe('verified');
  } finally {
    LIMITS.pageBytes = pageBytes;
  }
});

it('accepts appends and erasures between the two searches, and explains the count', async () => {
  const { run, scrollToEnd, complete } = await open();
  await scrollToEnd();
  await client.add('denied later');
  await erase(3, 4);
  expect(await complete()).toMatchObject({ status: 'verified', title: '3 events for denied' });
  expect(run.state.remark).toMatchObject({ isWarning: false });
});

it('counts what the node cannot search, and accepts erased events that match by label', async () => {
  await erase(3, 4);
  const { run, summary, scrollToEnd, complete } = await open('q=result=d&sort=desc');
  expect(summary().title).toBe('3 events for result=d');
  expect(summary().text).toMatch(
    /; 2 events with erased, expired or unavailable data could not be searched$/,
  );
  await scrollToEnd();
  expect(await complete()).toMatchObject({ status: 'verified', title: '4 events for result=d' });
  expect(run.state.remark).toBeUndefined();
});

it('lists a large scope without payloads, in which the node finds nothing', async () => {
  await erase(0, 11);
  const { versions, summary } = await open('', {}, { ...LIMITS, first: 2, wholeBytes: 0 });
  expect([versions().slice(0, 2), summary().title]).toEqual([[11, 10], '12 events']);
});

it('accepts a match that a new rule has made', async () => {
  await client.add({ user: { name: 'ann' } });
  const { summary, complete } = await open('q=actor=ann&sort=desc');
  expect(summary().title).toBe('0 events for actor=ann');
  await postAs(api, 'k', '/rules', { rules: [{ name: 'actor', pointer: '/user/name', type: 'value' }] });
  expect(await complete()).toMatchObject({ status: 'verified', title: '1 event for actor=ann' });
});

it('replaces false statistics, and warns without failing', async () => {
  const histogram = { widthMs: 0, buckets: [9e15, -9e15, 1e12].map((start) => ({ start, count: 1 })) };
  const { run, results, query, complete } = await open('q=denied&since=2001-01-01', {
    readStats: async (...args) => ({ ...(await honest('readStats', ...args)), count: 7, histogram }),
  });
  expect(barsOf(results().times, query).buckets.length).toBeLessThan(100);
  expect(await complete()).toMatchObject({ status: 'verified', title: '4 events for denied' });
  expect(run.state.remark).toMatchObject({ isWarning: true });
});

it('adds live matches to a quick result, and again to the complete one', async () => {
  const { run, send, summary, versions, complete } = await open();
  await client.add('denied later');
  for (const status of ['partial', 'verified']) {
    await send({ type: 'follow', head: await head(), isLive: true });
    expect([summary(), versions()[0]]).toMatchObject([{ status, title: '5 events for denied' }, 12]);
    await complete();
  }
  expect(run.state.remark).toBeUndefined();
});

it('keeps the rows if the node cannot count in time', async () => {
  const { run, summary, complete } = await open('q=denied', { readStats: declining('search-timeout') });
  expect(summary()).toMatchObject({ status: 'partial', title: 'At least 1 event for denied' });
  expect(run.state.remark!.text).toContain('Narrow the time range');
  expect([(await complete()).status, run.state.remark]).toEqual(['verified', undefined]);
});

it.each(['search-unsupported', 'search-timeout', 'option-malformed'] as const)(
  'runs only the complete search after %s',
  async (code) => {
    const { run, complete } = await open('q=denied', { readQuick: declining(code) });
    expect([run.state.hasNodeAnswer, run.state.remark === undefined]).toEqual([
      false,
      code === 'search-unsupported',
    ]);
    expect(await complete()).toMatchObject({ status: 'verified', title: '4 events for denied' });
  },
);

it('shows a gap beside the quick rows, and after the complete search', async () => {
  const { run, summary, complete } = await open();
  run.send({
    type: 'verdict',
    verdict: {
      status: 'incomplete',
      checks: [{ name: 'payloads', status: 'incomplete', code: 'payload-withheld', message: '' }],
      notChecked: [],
    },
  });
  expect([summary().status, (await complete()).status]).toEqual(['incomplete', 'incomplete']);
});

describe('the first screen', () => {
  const RECENT = { ...SMALL, recent: 10, first: 2, page: 4 };
  /** Imports old events, alternately into the tenants "a" and "b". */
  async function fill(batches: number): Promise<void> {
    for (let i = 0; i < batches; i++)
      await client.addBulk(
        [1, 2, 3].map((n) => ({ time: '2001-01-01T00:00:00Z', n })),
        { tenant: i % 2 ? 'a' : 'b' },
      );
  }

  it.each(['', 'tenant=a'])('of "%s" costs the same in a log four times as large', async (view) => {
    async function eventsVisited(): Promise<number> {
      const { results, summary } = await open(view, {}, RECENT);
      const counted = results().times.buckets.reduce((sum, { count }) => sum + count, 0);
      expect([summary().status, counted > RECENT.recent / 2]).toEqual(['verified', true]);
      return Math.max(counted, results().read);
    }
    await fill(10);
    expect(await eventsVisited()).toBeLessThanOrEqual(RECENT.recent);
    await fill(40);
    expect(await eventsVisited()).toBeLessThanOrEqual(RECENT.recent);
  });

  it('lists the rows below the range of its chart', async () => {
    const { scrollToEnd, versions, run } = await open('', {}, RECENT);
    await scrollToEnd();
    expect([versions(), run.state.remark]).toEqual([[...EVENTS.keys()].reverse(), undefined]);
  });

  it('does not take the count of that range for the total', async () => {
    await fill(10);
    expect((await open('', {}, RECENT)).summary().title).toBe('At least 10 events');
  });

  it.each([
    ['range=all', '72 events'],
    ['q=allowed', '8 events for allowed'],
    ['until=2002-01-01', '30 events'],
    ['tenant=small', '3 events'],
  ])('does not bound "%s"', async (view, title) => {
    await client.addBulk(['x', 'y', 'z'], { tenant: 'small' });
    await fill(10);
    await client.addBulk(Array.from({ length: 27 }, (_, i) => `other ${i}`));
    expect((await open(view, {}, RECENT)).summary().title).toBe(title);
  });

  it('shows the last events of a tenant that has long been quiet', async () => {
    await fill(10);
    await client.addBulk(Array.from({ length: 50 }, (_, i) => `other ${i}`));
    const { count, times } = (await open('tenant=a', {}, RECENT)).results();
    expect(count).toBe(15);
    expect(times.buckets[0]!.count).toBeGreaterThan(RECENT.recent / 2);
  });
});
