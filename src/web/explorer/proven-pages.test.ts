// What opening a large trail downloads, and what the badge then covers.
import { administrators, clientOf, clientOptionsOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { openSearch } from '../../../testutils/fixtures/explorer-run.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { type Client } from '../../client/client.ts';
import { type Transport } from '../../client/transport/transport.ts';
import { PRESETS } from '../../server/administration/label-rules/presets.ts';
import { PAGE_BYTES } from '../../server/state/event-page.ts';
import { plainVerdict } from './plain-verdict.ts';
import { parseView } from './query.ts';
import { LIMITS } from './results.ts';
import { scanOf } from './search-state.ts';
import { jobRunnerOf } from './worker/jobs.ts';

const SIZE = 3_000;
const PERSON = 'q=actor.id=usr_1 OR targets.id=usr_1';

const eventAt = (i: number, bytes = 250) => ({
  i,
  action: `step${i % 3}`,
  actor: { id: `usr_${i % 4}` },
  targets: [{ id: `usr_${i % 5}` }],
  note: i % 500 === 0 ? 'rare' : 'common',
  // The matches of `end=yes` are far apart, and no rule indexes them.
  end: i < 10 || i >= SIZE - 120 ? 'yes' : 'no',
  filler: 'x'.repeat(bytes),
});
const eventsOf = (length: number, bytes?: number) => Array.from({ length }, (_, i) => eventAt(i, bytes));

let api: TestApi;
let client: Client;

beforeAll(async () => {
  api = await openTestApi({ api: { access: administrators('k') } });
  client = clientOf(api, { apiKey: 'k' });
  await postAs(api, 'k', '/rules', { rules: PRESETS.audit });
  for (let i = 0; i < 4; i++) await client.addBulk(eventsOf(20, 50_000), { tenant: 'wide' });
  await client.addBulk(Array<object>(500).fill({}), { tenant: 'mixed' });
  for (let i = 0; i < 4; i++) await client.addBulk(eventsOf(20, 50_000), { tenant: 'mixed' });
  await client.addBulk(eventsOf(300), { tenant: 'small' });
  await client.addBulk(eventsOf(SIZE), { tenant: 'acme' });
});
afterAll(() => api.close());

const head = async () => (await client.snapshot()).snapshot;

/** Opens the viewer of a tenant, or with `null` the console of all tenants. */
async function open(view: string, tenant: string | null = 'acme') {
  const options = clientOptionsOf(api);
  let bytes = 0;
  const transport: Transport = async (...request) => {
    const response = await options.transport(...request);
    bytes += response.bytes.length;
    return response;
  };
  const apiKey = tenant === null ? 'k' : (await client.createViewerToken({ tenant })).token;
  const query = {
    ...parseView(new URLSearchParams(view)).query,
    ...(tenant && { tenant, scopeName: 'this audit trail' as const, omitsChart: true }),
  };
  const page = await openSearch(jobRunnerOf({ ...options, apiKey, transport }), query, await head(), LIMITS);
  function line(): string {
    const { answer, aside, badge, extent } = plainVerdict(
      page.summary().status,
      page.results(),
      page.run.state.error,
      false,
    );
    return [aside ? `${answer} ${aside}` : answer, badge, extent ?? []].flat().join(' | ');
  }
  const numbers = () => page.results().rows.map(({ text }) => (JSON.parse(text!) as { i: number }).i);
  return { ...page, line, numbers, bytes: () => bytes };
}

const newestFirst = (isMatch: (i: number) => boolean) => [...Array(SIZE).keys()].filter(isMatch).reverse();

it.each([
  ['q=i=7', 'that the events shown are unchanged since they were recorded, and that none is missing.'],
  ['q=i=3000', 'that no event matches.'],
])('says what the browser has checked for the single match, or none, of "%s"', async (view, checked) => {
  const { summary, results } = await open(view, 'small');
  const { explanation } = plainVerdict(summary().status, results(), undefined, false);
  expect(explanation[0]).toBe(`Your browser has checked ${checked}`);
});

it.each([
  ['', '3,000 events | Verified | all 100 loaded so far'],
  ['q=action=step1', '1,000 events | Verified | all 100 loaded so far'],
  [PERSON, '1,200 events (count not verified) | Verified | all 100 loaded so far'],
  ['since=2001-01-01', '3,000 events (count not verified) | Verified | all 100 loaded so far'],
  ['q=common', '2,994 events (count not verified) | Verified | all 100 loaded so far'],
])('proves the first page of "%s", and reads little else', async (view, expected) => {
  const { line, bytes } = await open(view);
  expect(line()).toBe(expected);
  expect(bytes()).toBeLessThan(600_000);
});

it.each(['', 'q=end=yes', 'q=common action=step1'])('proves a page of "%s" across tenants', async (view) => {
  const { line, bytes, results } = await open(view, null);
  expect([line(), results().isChartedByNode]).toEqual([
    expect.stringMatching(/Verified \| all 100 loaded so far$/),
    true,
  ]);
  expect(bytes()).toBeLessThan(800_000);
});

it("searches a small tenant whole with an operator's key, whatever the others have logged", async () => {
  expect((await open('tenant=small&q=rare', null)).line()).toBe('1 event | Verified');
});

it('checks a trail whole if it fits', async () => {
  expect((await open('', 'small')).line()).toBe('300 events | Verified');
});

it('extends the badge with each page, until it covers everything', async () => {
  const { send, line, numbers, scrollToEnd, statuses } = await open(PERSON);
  await send({ type: 'move', move: 'older' });
  expect(numbers().length).toBeGreaterThan(200);
  expect(line()).toContain(`all ${numbers().length} loaded so far`);
  await scrollToEnd();
  expect(numbers()).toEqual(newestFirst((i) => i % 4 === 1 || i % 5 === 1));
  expect([line(), statuses]).toEqual(['1,200 events | Verified', ['pending', 'verified']]);
});

it.each([
  ['q=rare', '6 events'],
  ['q=note=rare', '6 events'],
  ['sort=desc', '3,000 events'],
])('leaves "%s" partial until the reader asks for the rest', async (view, answer) => {
  const { run, line, bytes, complete, statuses } = await open(view);
  expect([line(), scanOf(run.state).state]).toEqual([
    `${answer} (count not verified) | Partly verified`,
    'paused',
  ]);
  expect(statuses).not.toContain('verified');
  expect(bytes()).toBeLessThan(2_000_000);
  await complete();
  expect(line()).toBe(`${answer} | Verified`);
});

it("continues with the node's rows, as partial, where a further page is too costly to prove", async () => {
  const { line, numbers, scrollToEnd, complete } = await open('q=end=yes');
  expect(line()).toContain('Verified | all 100 loaded so far');
  await scrollToEnd();
  expect(numbers()).toEqual(newestFirst((i) => eventAt(i).end === 'yes'));
  expect(line()).toBe('130 events (count not verified) | Partly verified');
  await complete();
  expect(line()).toBe('130 events | Verified');
});

it.each([
  ['', '80 events'],
  ['q=step*', '80 events (count not verified)'],
  ['until=2200-01-01', '80 events (count not verified)'],
])('stops a page of large events in "%s", and continues on request', async (view, answer) => {
  const { line, bytes, results, scrollToEnd } = await open(view, 'wide');
  expect([line(), results().isCut]).toEqual([`${answer} | Partly verified`, true]);
  expect(bytes()).toBeLessThan(1.1 * PAGE_BYTES);
  await scrollToEnd();
  expect(results().rows).toHaveLength(80);
});

const anyOf = (...ids: number[]) => `q=${ids.map((id) => `targets.id=usr_${id}`).join(' OR ')}`;

it.each([
  ['a union of chains', anyOf(0, 1, 2, 3, 4), 'mixed', 80],
  ['a scan with few matches', anyOf(0, 1, 2), 'wide', 48],
  ['a scan that cannot use its first response', 'q=action=step0', 'wide', 28],
])('stops %s at the limit, and both buttons continue it', async (_, view, tenant, count) => {
  const { line, bytes, results, send, complete } = await open(view, tenant);
  expect(bytes()).toBeLessThan(1.25 * PAGE_BYTES);
  expect([line(), results().isCut]).toEqual([`${count} events (count not verified) | Partly verified`, true]);
  const shown = results().rows.length;
  expect(shown).toBeGreaterThan(0);
  await send({ type: 'move', move: 'older' });
  expect(results().rows.length).toBeGreaterThan(shown);
  await complete();
  expect(line()).toBe(`${count} events | Verified`);
});

// This test comes last, because it adds to the trail.
it('adds live events to the rows, the badge and the total', async () => {
  const pages = [await open(''), await open(PERSON)];
  await client.add(eventAt(1), { tenant: 'acme' });
  for (const { send } of pages) await send({ type: 'follow', head: await head(), isLive: true });
  expect(pages.map(({ line }) => line())).toEqual([
    '3,001 events | Verified | all 101 loaded so far',
    '1,201 events (count not verified) | Verified | all 101 loaded so far',
  ]);
});
