import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { RETENTION_MS } from '../../state/idempotency.ts';
import { randomSeed, type AppendRequest } from '../../state/request.ts';
import { createTenantShares } from './tenant-shares.ts';

const requestOf = (events: readonly string[], key?: Uint8Array): AppendRequest => ({
  ...payloadRequest(events),
  key,
  seed: randomSeed(),
  writer: 'app',
});
const BUSY = { code: 'busy' };
const logged = () => Promise.resolve({ kind: 'logged' } as const);

it.each([
  ['events', { eventsMax: 16, bytesMax: Infinity }],
  ['bytes', { eventsMax: Infinity, bytesMax: 16_000 }],
])('gives a tenant a quarter of the %s in the queue, until its requests settle', async (_, queue) => {
  const within = createTenantShares({ queue, storedKeys: () => 0, now: () => 0 });
  const request = requestOf(new Array<string>(3).fill('x'.repeat(1_000)));
  let fail = (): void => undefined;
  const stalled = new Promise<never>((_resolve, reject) => (fail = () => reject(new Error('failed'))));
  const outcomes = Promise.allSettled([1, 2, 3].map(() => within('acme', request, () => stalled)));
  await within('globex', request, logged);
  fail();
  const failed = { reason: { message: 'failed' } };
  expect(await outcomes).toMatchObject([failed, failed, { reason: BUSY }]);
  await within('acme', request, logged);
});

describe('with room for 64 idempotency keys', () => {
  const keyed = requestOf(['event'], randomSeed());

  function open(keys: number) {
    const table = { keys, time: RETENTION_MS - 1 };
    const queue = { eventsMax: 100, bytesMax: Infinity };
    const within = createTenantShares({
      queue,
      keysMax: 64,
      storedKeys: () => table.keys,
      now: () => table.time,
    });
    return { table, within };
  }

  it('refuses only the tenant that has filled half of the table, until its keys have expired', async () => {
    const { table, within } = open(0);
    for (; table.keys < 32; table.keys++) await within('acme', keyed, logged);
    await expect(within('acme', keyed, logged)).rejects.toMatchObject(BUSY);
    await within('acme', requestOf(['event']), logged);
    await within('globex', keyed, logged);
    table.time += RETENTION_MS;
    await expect(within('acme', keyed, logged)).rejects.toMatchObject(BUSY);
    table.time += 1;
    await within('acme', keyed, logged);
  });

  it('gives each tenant its share of a full table, and does not count retries', async () => {
    const { table, within } = open(64);
    for (let i = 0; i < 5; i++) await within('acme', keyed, () => Promise.resolve({ kind: 'repeated' }));
    for (let i = 0; i < 2; i++) await within('acme', keyed, logged);
    await expect(within('acme', keyed, logged)).rejects.toMatchObject(BUSY);
    table.time += 2 * RETENTION_MS;
    await within('acme', keyed, logged);
  });
});
