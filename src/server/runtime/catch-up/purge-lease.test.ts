import { createPurgeLease, DEFERRAL_MS_MAX, holdPurgeLease, LEASE_MS } from './purge-lease.ts';
import { createRouter } from '../../consensus/peers/peer-call.ts';

function setUp() {
  const clock = { now: 0 };
  const lease = createPurgeLease(() => clock.now);
  const serve = createRouter([lease.route]);
  const peers = [
    { nodeId: 'down', fetch: () => Promise.reject(new Error('unreachable')) },
    { nodeId: 'up', fetch: async (path: string) => (await serve(path))! },
  ];
  return { clock, lease, renew: () => holdPurgeLease(peers)() };
}

it('defers a purge only while a peer is catching up', async () => {
  const { clock, lease, renew } = setUp();
  expect(lease.defersPurge()).toBe(false);
  await renew();
  expect(lease.defersPurge()).toBe(true);
  clock.now += LEASE_MS;
  expect(lease.defersPurge()).toBe(false);
});

it('purges once a minute although the lease is renewed', async () => {
  const { clock, lease, renew } = setUp();
  const purgedAt: number[] = [];
  for (; clock.now < 3 * DEFERRAL_MS_MAX; clock.now += 1_000) {
    await renew();
    if (!lease.defersPurge()) purgedAt.push(clock.now);
  }
  expect(purgedAt).toEqual([60_000, 121_000]);
});
