// When a viewer finishes a check by itself, and how much it downloads for that.
import { administrators, clientOf, clientOptionsOf } from '../../../testutils/fixtures/api-client.ts';
import { openSearch } from '../../../testutils/fixtures/explorer-run.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { QedError } from '../../core/base/errors.ts';
import { type Client } from '../../client/client.ts';
import { parseView } from './query.ts';
import { LIMITS, type Limits, type Page, type PageRequest } from './results.ts';
import { scanOf } from './search-state.ts';
import { jobRunnerOf, type RunJob } from './worker/jobs.ts';

const SIZE = 2_000;
/** The whole trail takes about 1 MB. */
const SMALL = { ...LIMITS, first: 10, unaskedBytes: 100_000, wholeBytes: 50_000, eventBytes: 600, step: 500 };
const FITS = { ...SMALL, checkBytes: 2_000_000 };
const TOO_LARGE = { ...SMALL, checkBytes: 600_000 };

let api: TestApi;
let client: Client;

beforeAll(async () => {
  api = await openTestApi({ api: { access: administrators('k') } });
  client = clientOf(api, { apiKey: 'k' });
  const noteAt = (i: number) => (i % 500 === 0 ? 'rare' : i % 50 === 0 ? 'occasional' : 'common');
  await client.addBulk(
    Array.from({ length: SIZE }, (_, i) => ({ note: noteAt(i) })),
    { tenant: 'acme' },
  );
  await client.addBulk(Array<object>(150).fill({ note: 'x'.repeat(3_000) }), { tenant: 'wide' });
});
afterAll(() => api.close());

/** Changes the response to a step. Only an unasked check has steps as long as `SMALL.step`. */
type Edit = (page: Page) => Page;

async function open(view: string, limits: Limits, edit: Edit = (page) => page) {
  const { query } = parseView(new URLSearchParams(`tenant=acme&${view}`));
  const tenant = view.includes('tenant=wide') ? 'wide' : 'acme';
  const { token } = await client.createViewerToken({ tenant });
  const honest = jobRunnerOf({ ...clientOptionsOf(api), apiKey: token });
  const spent = { bytes: 0, read: 0 };
  const runJob: RunJob = async (name, input, control): Promise<never> => {
    if (name !== 'readPage') return honest(name, input, control) as never;
    const real = await honest('readPage', input as PageRequest, control);
    if (real.status.read === 0) return real as never;
    const page = edit(real);
    spent.bytes += page.bytes;
    spent.read += page.status.read;
    return page as never;
  };
  const { snapshot } = await client.snapshot();
  return { ...(await openSearch(runJob, { ...query, tenant }, snapshot, limits)), spent };
}

describe.each([
  ['a word', 'q=rare', 4],
  ['a value without an index', 'q=note=rare', 4],
  ['an order by time', 'sort=asc', SIZE],
])('%s', (_, view, count) => {
  it('shows its rows first, and is then verified by reading each event once', async () => {
    const { statuses, results, spent } = await open(view, FITS);
    expect([statuses, results().count, spent.read]).toEqual([
      ['pending', 'partial', 'verified'],
      count,
      SIZE,
    ]);
  });

  it.each([
    ['without a limit for checks', SMALL],
    ['if the check would not fit', TOO_LARGE],
  ])('stays partial after a short download %s, until the reader asks', async (_, limits) => {
    const { run, statuses, spent, complete } = await open(view, limits);
    expect([statuses.at(-1), scanOf(run.state).state]).toEqual(['partial', 'paused']);
    expect(spent.bytes).toBeLessThan(2 * SMALL.unaskedBytes);
    expect((await complete()).status).toBe('verified');
  });
});

it.each([
  ['every event if they fit', FITS, undefined],
  ['the newest page if only that fits', TOO_LARGE, 'newest'],
])('verifies %s', async (_, limits, listing) => {
  const { summary, results, spent } = await open('q=occasional', limits);
  expect([summary().status, results().listing]).toEqual(['verified', listing]);
  expect(spent.bytes).toBeLessThan(limits.checkBytes);
});

it('reads no further than a first page that is verified anyway', async () => {
  const { summary, spent } = await open('q=common', FITS);
  expect([summary().status, spent.bytes < SMALL.unaskedBytes]).toEqual(['verified', true]);
});

it.each([
  ['', 'partial'],
  ['&since=2001-01-01', 'verified'],
])('keeps the short limit only for a view without filters: "%s" is %s', async (filter, status) => {
  const { summary } = await open(`tenant=wide${filter}`, { ...FITS, first: 120 });
  expect(summary().status).toBe(status);
});

describe('against a dishonest node', () => {
  it.each(['q=rare', 'q=note=rare'])('stops "%s" at the limit if later events are larger', async (view) => {
    const bytes = FITS.checkBytes / 2;
    const { run, statuses, spent } = await open(view, FITS, (page) =>
      page.status.read < FITS.step ? page : { ...page, bytes },
    );
    expect([statuses.at(-1), scanOf(run.state).state]).toEqual(['partial', 'paused']);
    expect(spent.bytes).toBeGreaterThan(FITS.checkBytes);
    expect(spent.bytes).toBeLessThan(FITS.checkBytes + bytes);
  });

  it('does not download the limit again after each error', async () => {
    let errors = 0;
    const { send, summary } = await open('q=rare', FITS, (page) => {
      if (page.status.read < FITS.step) return page;
      errors++;
      throw new QedError('unreachable', 'refused');
    });
    expect(summary().status).toBe('incomplete');
    await send({ type: 'retry' });
    expect([summary().status, errors]).toEqual(['partial', 1]);
  });

  it('never verifies a check that has a gap, and does not continue it', async () => {
    const { statuses, spent } = await open('q=rare', FITS, (page) => ({
      ...page,
      status: { ...page.status, verdict: { ...page.status.verdict, status: 'incomplete' } },
    }));
    expect(statuses).toEqual(['pending', 'partial', 'incomplete']);
    expect(spent.bytes).toBeLessThan(2 * SMALL.unaskedBytes);
  });
});
