import { QedError } from '../../src/base/errors.ts';
import { seededRandom, testSeed } from '../fixtures/random.ts';
import { seedList } from '../fixtures/seeds.ts';
import { TIMEOUT_MS, World, type Stream } from './world.ts';

const TENANTS = ['acme', 'globex', 'initech'];
const NAMES = ['a', 'b', 'c', 'd', 'e', 'f'];

it.each(seedList(30, testSeed()))(
  'gives each destination exactly its events, among crashes and edits (seed %i)',
  (seed) => {
    const random = seededRandom(seed);
    const world = new World(random);
    world.faultRate = 0.05;
    function edit(): void {
      const name = random.pick(NAMES);
      const stream = world.list.get(name);
      if (!stream || random.chance(0.15)) {
        const start = random.pick([
          0,
          'now',
          random.below(200),
          new Date(random.below(world.now + 1)),
        ] as const);
        world.subscribe(name, random.pick(TENANTS), { start, query: random.pick(['', 'even']) });
      } else if (random.chance(0.05)) world.list.delete(name);
      else if (random.chance(0.3)) stream.edits++;
      else if (random.chance(0.25)) stream.isInvalid = random.chance(0.4);
      else stream.behaviour = random.pick(['accepts', 'accepts', 'slow', 'flaky', 'refuses', 'hangs']);
    }
    world.run(60_000, () => {
      if (random.chance(0.1)) for (let n = random.below(12); n > 0; n--) world.append(random.pick(TENANTS));
      if (random.chance(0.1)) edit();
      if (random.chance(0.05)) world.readList();
      if (random.chance(0.005)) world.crash();
    });
    world.faultRate = 0;
    for (const stream of world.list.values())
      Object.assign(stream, { behaviour: 'accepts', isInvalid: false });
    world.readList();
    world.run(60_000);
    for (const stream of world.list.values()) expect(stream.received).toEqual(world.owed(stream));
    expect(world.disk.size).toBe(world.list.size);
  },
);

/** A log with a history, and feeds that start at its beginning. */
function worldWith(feeds: number, behaviour: Stream['behaviour']): World {
  const world = new World(seededRandom(1));
  for (let n = 0; n < 200; n++) world.append(`t${n % 40}`);
  for (let n = 0; n < feeds; n++) world.subscribe(`f${n}`, `t${n}`, { behaviour });
  world.readList();
  return world;
}

it('reads as much for 40 current feeds as for one', () => {
  const [one, many] = [1, 40].map((feeds) => {
    const world = worldWith(feeds, 'accepts');
    world.run(10_000);
    Object.assign(world.counts, { requests: 0, versions: 0 });
    let n = 0;
    world.run(10_000, () => world.append(`t${n++ % 40}`));
    world.run(10_000);
    return world.counts;
  });
  expect(many).toEqual({ requests: one!.requests, versions: 200 });
});

it('lets a feed catch up while more destinations hang than there are slots', () => {
  const world = worldWith(39, 'hangs');
  world.subscribe('last', 't39');
  world.readList();
  world.run(TIMEOUT_MS / 2);
  expect(world.list.get('last')!.received).toHaveLength(5);
  world.append('t39');
  world.run(500);
  expect(world.list.get('last')!.received).toHaveLength(6);
});

it('reads one version for each attempt at a destination that keeps refusing', () => {
  const world = worldWith(1, 'refuses');
  world.run(100_000);
  world.counts.versions = 0;
  world.run(90_000);
  expect(world.counts.versions).toBeLessThanOrEqual(3);
});

it('waits for as long as a destination asks, and does nothing after a failed verification', () => {
  const { schedule } = worldWith(1, 'accepts');
  schedule.watched(200, 0);
  const items = [{ version: 0, time: 0, bytes: 1 }];
  const refusal = { kind: 'throttled', message: '', retryAfterMs: 90_000 } as const;
  schedule.answered(
    { kind: 'send', feed: [...schedule.feeds.values()][0]!, items, freshUntil: 0 },
    { done: 0, sent: 1, refusal },
    0,
  );
  expect([89_999, 90_000].map((now) => schedule.plan(now).some(({ kind }) => kind === 'read'))).toEqual([
    false,
    true,
  ]);
  schedule.failed({ kind: 'watch', beyond: 0 }, new QedError('head-rollback', ''), 90_000);
  expect(schedule.plan(1e9)).toEqual([]);
});
