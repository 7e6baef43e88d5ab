// When a search of one tenant follows its chain instead of scanning, and what that saves.
import { text as readText } from 'node:stream/consumers';
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf } from '../../../../testutils/fixtures/api-client.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { type Client, type SearchOptions } from '../../../client/index.ts';
import { SHORTCUT } from './chain-source.ts';
import { type Route } from './source.ts';

const JANUARY = { tenant: 'small', since: '2025-01-01', until: '2025-01-31' };
const eventsOf = (count: number) =>
  Array.from({ length: count }, () => ({
    time: '2025-01-10T12:00:00Z',
    note: `paid ${crypto.randomUUID()}`,
  }));

let api: TestApi;
let client: Client;
let bytes = 0;

beforeAll(async () => {
  jest.replaceProperty(SHORTCUT, 'versionsMin', 400);
  api = await openTestApi({ now: Date.now, api: { access: administrators('k') } });
  const inject = injectTransport(api.app);
  client = clientOf(api, {
    apiKey: 'k',
    async transport(...request) {
      const response = await inject(...request);
      bytes += response.bytes.length;
      return response;
    },
  });
  await client.addBulk(eventsOf(5), { tenant: 'small' });
  await client.addBulk(eventsOf(100), { tenant: 'medium' });
  await client.addBulk(eventsOf(400), { tenant: 'large' });
});
afterAll(() => api.close());

async function statusOf(options: SearchOptions, query = 'paid') {
  const search = client.search(query, options);
  await search.count();
  return search.status;
}

it('follows the chain of a small tenant, relies on the index, and names the scan', async () => {
  const status = await statusOf({ tenant: 'small' });
  expect(status).toMatchObject({
    headline: '5 matches in tenant "small", complete by the index',
    strategy: 'chains',
    read: 5,
  });
  expect(status.summary).toContain('--no-quick');
});

it.each<[string, SearchOptions, string]>([
  ['on request', { tenant: 'small', scan: true }, 'paid'],
  ['on request, to count all events', { tenant: 'small', scan: true }, ''],
  ['on request, with a limit', { tenant: 'small', scan: true, limit: 9 }, ''],
  ['on request, in a strict search', { tenant: 'small', strict: true, scan: true }, 'paid'],
  ['a short range', { tenant: 'small', to: 398 }, 'paid'],
  ['for a tenant with a large share', { tenant: 'medium' }, 'paid'],
])('scans %s', async (_, options, query) => {
  const { strategy, headline, summary } = await statusOf(options, query);
  expect([strategy, headline]).toEqual(['scan', expect.stringMatching(/, complete$/)]);
  expect(summary).not.toContain('--no-quick');
});

it.each([
  ['paid', false, 'chains'],
  ['*', false, 'chains'],
  ['label:none', false, 'chains'],
  ['paid', true, 'scan'],
  ['*', true, 'scan'],
  ['label:none', true, 'scan'],
])('previews the erasure of %s in a small tenant (scan: %s) by %s', async (query, scan, strategy) => {
  const { status, erasable } = await client.previewErasure(query, { tenant: 'small', scan });
  expect([status.strategy, status.verdict.reliesOnIndex, erasable]).toEqual([
    strategy,
    scan ? undefined : 'completeness',
    query === 'label:none' ? 0 : 5,
  ]);
});

it('scans while it follows the log', async () => {
  const search = client.search('paid', { tenant: 'small', from: 0, to: 500 });
  for await (const _ of search.follow());
  expect(search.status).toMatchObject({ strategy: 'scan', matches: 5, read: 501 });
});

it('exports a period with about the same bytes from a log four times as large', async () => {
  async function exportBytes(): Promise<number> {
    const before = bytes;
    const search = client.search('', JANUARY);
    await readText(search.save());
    expect(search.status.matches).toBe(5);
    return bytes - before;
  }
  const small = await exportBytes();
  await client.addBulk(eventsOf(1_518), { tenant: 'large' });
  expect((await exportBytes()) / small).toBeLessThanOrEqual(1.5);
});

describe('the routes by chains', () => {
  beforeAll(async () => {
    await client.addBulk(eventsOf(2), { tenant: 'labelled', labels: [['x'], ['x']] });
    await client.addBulk(eventsOf(3), { tenant: 'labelled' });
  });

  it.each<[Route, string, SearchOptions, number]>([
    ['label-chains', 'label:x', {}, 2],
    ['label-chains', 'label:x paid', { notes: false }, 2],
    ['widened-chain', 'label:x paid', {}, 5],
    ['scope-chain', '', { limit: 9 }, 5],
  ])('takes %s for %j with %j, and reads %i events', async (_, query, options, read) => {
    const search = client.search(query, { tenant: 'labelled', ...options });
    for await (const _match of search);
    expect(search.status).toMatchObject({ strategy: 'chains', read });
    expect(search.status.summary).not.toContain('--no-quick');
  });
});
