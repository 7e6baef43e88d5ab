// Calls that the client refuses by itself, before it sends a request. JavaScript callers are not
// type-checked.
import { digestOf, jsonResponse, logTransport } from '../../testutils/fakes/log-transport.ts';
import { refusalOf } from '../../testutils/fixtures/refusal.ts';
import { BATCH_EVENTS_MAX } from '../core/protocol/limits.ts';
import { BOUND_KEY_PREFIX } from '../core/protocol/tenant.ts';
import { BUCKETS_MAX, BY_FIELDS_MAX, TOP_MAX, type StatsOptions } from '../core/search/wire.ts';
import { createClient, type Client, type ClientOptions } from './client.ts';
import { tenantSelector } from './tenants.ts';

type Call = (client: Client) => unknown;

const { trust } = logTransport();

async function refusalOfCall(call: Call, options: Partial<ClientOptions> = {}): Promise<string> {
  const transport = jest.fn(() => Promise.resolve(jsonResponse(403, {})));
  const client = createClient({ endpoints: ['http://log.example'], trust, transport, ...options });
  const refusal = await refusalOf(() => call(client));
  expect(transport).not.toHaveBeenCalled();
  return refusal;
}

const first = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next();
const eventDigest = digestOf('a');

it.each<[string, Call]>([
  ['bad-request: the event is not valid Unicode', (client) => client.add('a\ud800')],
  [
    `batch-too-large: batch has ${BATCH_EVENTS_MAX + 1} events`,
    (client) => client.addDigests(new Array<Uint8Array>(BATCH_EVENTS_MAX + 1).fill(eventDigest)),
  ],
  [
    'bad-request: got 1 label lists for 2 events',
    (client) => client.addBulk(['a', 'b'], { labels: [['x']] }),
  ],
  ['bad-request: got 1 tenants for 2 events', (client) => client.addBulk(['a', 'b'], { tenants: ['acme'] })],
  [
    'bad-request: tenants must be an array',
    (client) => client.addBulk(['a', 'b'], { tenants: 'hr' as never }),
  ],
  [
    'bad-request: a binary idempotency key must be 16 bytes, not 15',
    (client) => client.add('a', { idempotencyKey: new Uint8Array(15) }),
  ],
  [
    'bad-request: membership: specify a payload or its digest',
    (client) => client.membership({ payload: 'b', eventDigest }),
  ],
  [
    'range-reversed: invalid interval: version 2 is after',
    (client) => client.search('a', { from: 2, to: 1 }),
  ],
  [
    'range-reversed: invalid interval: 2020-01-02',
    (client) => client.search('a', { since: '2020-01-02', until: '2020-01-01' }),
  ],
  [
    'bad-request: list: a label belongs to one tenant',
    (client) => client.list({ allTenants: true, label: 'x' }).next(),
  ],
  ['bad-request: search: the query must be a string', (client) => client.search(['a'] as never)],
  ['bad-request: search: the limit must be a non-negative', (client) => client.search('a', { limit: -1 })],
  [
    'bad-request: the date is invalid or before 1970',
    (client) => first(client.findByLabel('x', { loggedSince: 5 as never })),
  ],
  [
    'bad-request: cannot save a search that is sorted',
    (client) => client.search('a', { sort: 'time' }).save(),
  ],
  [
    'bad-request: cannot follow a search that is sorted',
    (client) => client.search('a', { sort: 'time' }).follow(),
  ],
  [
    'bad-request: quickSearch: the cursor is malformed',
    (client) => client.quickSearch('a', { cursor: '1_2' }),
  ],
])('refuses a call with %s', async (refusal, call) => {
  expect(await refusalOfCall(call)).toContain(refusal);
});

// HTTP or UTF-8 would alter some of these, so that two keys could become one.
it.each([
  ['is empty', ''],
  ['ends with a space', 'a '],
  ['has a line break', 'a\nb'],
  ['has a lone surrogate', 'a\ud800'],
  ['has too many bytes', 'é'.repeat(101)],
])('refuses an idempotency key that %s', async (_, idempotencyKey) => {
  expect(await refusalOfCall((client) => client.add('a', { idempotencyKey }))).toContain(
    'bad-request: an idempotency key must be 1 to 200 bytes',
  );
});

it.each([1, 2.5, BUCKETS_MAX + 1])('refuses a histogram with %d buckets', async (buckets) => {
  expect(await refusalOfCall((client) => client.search('a').histogram(buckets))).toBe(
    `bad-request: a histogram needs 2 to ${BUCKETS_MAX} buckets`,
  );
});

it.each<StatsOptions>([
  { by: 'user' as never },
  { by: [1 as never] },
  { by: new Array<string>(BY_FIELDS_MAX + 1).fill('a') },
  { top: 0 },
  { top: TOP_MAX + 1 },
  { buckets: 1 },
  { buckets: BUCKETS_MAX + 1 },
])('refuses statistics with %j', async (options) => {
  expect(await refusalOfCall((client) => client.quickSearch('a').stats(options))).toContain(
    `bad-request: stats: ${Object.keys(options).join()} must be`,
  );
});

it.each<[string, Call]>([
  ['erase by query', (client) => client.previewErasure('ann')],
  ['create a viewer token', (client) => client.createViewerToken()],
  ['refresh a proof', (client) => client.refresh('').next()],
])('does not %s without verification', async (task, call) => {
  expect(await refusalOfCall(call, { trust: 'none' })).toContain(`vkey-unknown: cannot ${task} without`);
});

it('selects no tenant for a bound key that lacks its suffix', async () => {
  const secret = BOUND_KEY_PREFIX.padEnd(47, 'a');
  expect(tenantSelector(`${secret}~YWNtZQ~${'00'.repeat(16)}`)(undefined)).toBe('acme');
  expect(await refusalOf(() => tenantSelector(secret))).toBe(
    'bad-request: the API key is bound to a tenant, but its tenant suffix is missing',
  );
});
