import { QedError } from '../../src/core/base/errors.ts';
import { describeFeed } from '../../src/delivery/feed/status.ts';
import { seededRandom, testSeed } from '../fixtures/random.ts';
import { seedList } from '../fixtures/seeds.ts';
import { LIMITS, TIMEOUT_MS, World, type Stream } from './world.ts';

const TENANTS = ['acme', 'globex', 'initech'];
const NAMES = ['a', 'b', 'c', 'd', 'e', 'f'];
/** An event that leaves room in an account, one that fills it, and one that exceeds it. */
const LARGE_BYTES = [0.2, 1, 1.5].map((part) => part * LIMITS.batchBytes);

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
        world.subscribe(name, random.pick(TENANTS), {
          start,
          query: random.pick(['', 'even']),
          pace: random.pick(['stream', 'stream', 'bucket']),
        });
      } else if (random.chance(0.05)) world.list.delete(name);
      else if (random.chance(0.3)) stream.edits++;
      else if (random.chance(0.25)) stream.isInvalid = random.chance(0.4);
      else
        stream.behaviour = random.pick(['accepts', 'accepts', 'slow', 'crawls', 'flaky', 'refuses', 'hangs']);
    }
    let isIdle = false;
    world.run(120_000, () => {
      if (random.chance(0.003)) isIdle = !isIdle;
      if (random.chance(0.005))
        Object.assign(world.names, { isDown: random.chance(0.3), eventMs: random.pick([0, 0, 2_000]) });
      if (!isIdle && random.chance(0.1))
        for (let n = random.below(12); n > 0; n--) world.append(random.pick(TENANTS));
      if (random.chance(0.005)) world.append(random.pick(TENANTS), random.pick(LARGE_BYTES));
      if (random.chance(0.1)) edit();
      if (random.chance(0.05)) world.readList();
      if (random.chance(0.005)) world.crash();
    });
    world.faultRate = 0;
    Object.assign(world.names, { isDown: false, eventMs: 0 });
    for (const stream of world.list.values())
      Object.assign(stream, { behaviour: 'accepts', isInvalid: false });
    world.readList();
    world.run(150_000);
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
  const items = [{ version: 0, time: 0, bytes: 1, readAt: 0 }];
  const refusal = { kind: 'throttled', message: '', retryAfterMs: 90_000 } as const;
  schedule.answered(
    { kind: 'send', feed: [...schedule.feeds.values()][0]!, items, freshUntil: 0, isEarly: false },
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

/** Adds a feed of the tenant with the same name. */
function add(world: World, name: string, given: Partial<Stream> = {}): Stream {
  world.subscribe(name, name, given);
  world.readList();
  return world.list.get(name)!;
}

function burst(world: World, tenant: string, count: number): void {
  for (let n = 0; n < count; n++) world.append(tenant);
}

function timeToDeliver(world: World, stream: Stream): number {
  const startedAt = world.now;
  const { length } = world.owed(stream);
  while (stream.received.length < length && world.now < startedAt + 600_000) world.run(50);
  expect(stream.received).toEqual(world.owed(stream));
  return world.now - startedAt;
}

const statusOf = ({ schedule, now }: World) => describeFeed([...schedule.feeds.values()][0]!, schedule, now);

describe('a healthy feed with a burst of events', () => {
  /** `tenantOf` names the tenant of each of 30 other feeds, which have a backlog. */
  function costBeside(tenantOf?: (n: number) => string, given: Partial<Stream> = {}) {
    const world = new World(seededRandom(1));
    world.versionMs = 10;
    for (let n = 0; tenantOf && n < 30; n++) {
      burst(world, tenantOf(n), 100);
      world.subscribe(`f${n}`, tenantOf(n), { start: n * 100, ...given });
    }
    const healthy = add(world, 'healthy', { start: 'now' });
    world.run(10_000);
    burst(world, 'healthy', 200);
    return { ms: timeToDeliver(world, healthy), reads: healthy.counts.reads };
  }

  it.each([
    ['slow destinations', String, { behaviour: 'slow' }],
    ['very slow destinations', String, { behaviour: 'crawls' }],
    ['hanging destinations', String, { behaviour: 'hangs' }],
    ['slow buckets', String, { behaviour: 'crawls', pace: 'bucket' }],
    ['a customer with many feeds', () => 'greedy', {}],
  ] as const)('reads no more, and takes little longer, beside %s', (_, tenantOf, given) => {
    const [alone, beside] = [costBeside(), costBeside(tenantOf, given)];
    expect(beside.reads).toBeLessThanOrEqual(alone.reads + 2);
    expect(beside.ms).toBeLessThanOrEqual(alone.ms * 1.5);
  });
});

describe.each(LARGE_BYTES)('an event of %i bytes', (bytes) => {
  function withFeeds(count: number, given: Partial<Stream>): World {
    const world = new World(seededRandom(1));
    for (let n = 0; n < count; n++) world.subscribe(`f${n}`, 'acme', given);
    world.readList();
    return world;
  }

  it.each(['stream', 'bucket'] as const)('stays in the account of 30 hanging feeds (%s)', (pace) => {
    const world = withFeeds(30, { pace, behaviour: 'hangs' });
    world.append('acme', bytes);
    world.append('acme', bytes);
    let peak = 0;
    world.run(TIMEOUT_MS * 3, () => {
      const held = [...world.schedule.feeds.values()].reduce((sum, { batch }) => sum + batch.bytes, 0);
      peak = Math.max(peak, held);
    });
    // The tenant has an account in the lane in which its feeds began, and one in the slow lane.
    expect(peak).toBeLessThanOrEqual(2 * Math.max(bytes, LIMITS.batchBytes));
    // A feed without room waits for it, instead of reading the event again and again.
    expect(world.counts.versions).toBeLessThan(100);
    world.append('healthy', bytes);
    expect(timeToDeliver(world, add(world, 'healthy', { pace }))).toBeLessThan(1_000);
  });

  it.each(['stream', 'bucket'] as const)('reaches each of 30 feeds of a tenant (%s)', (pace) => {
    const world = withFeeds(30, { pace });
    world.append('acme');
    world.run(5_000);
    world.append('acme', bytes);
    world.run(pace === 'bucket' ? 70_000 : 10_000);
    for (const { received } of world.list.values()) expect(received).toEqual([0, 1]);
  });

  it('gets through although other feeds of its tenant never leave the account empty', () => {
    const world = new World(seededRandom(1));
    world.append('acme', bytes);
    for (let n = 0; n < 4; n++) world.subscribe(`f${n}`, 'acme', { start: 1, behaviour: 'slow' });
    world.readList();
    const run = (ms: number) => world.run(ms, () => world.append('acme'));
    run(5_000);
    const stream = add(world, 'acme', { behaviour: 'refuses' });
    while (![...world.schedule.feeds.values()].at(-1)!.refused) run(50);
    stream.received.length = 0;
    stream.behaviour = 'slow';
    stream.counts.requests = 0;
    run(20_000);
    expect(stream.counts.requests).toBeGreaterThan(0);
  });
});

it('keeps up with a destination that takes longer than a batch is kept', () => {
  const world = new World(seededRandom(1));
  const stream = add(world, 'acme', { behaviour: 'crawls' });
  world.run(200_000, () => world.append(world.now % 2_000 === 0 ? 'acme' : 'other'));
  expect(timeToDeliver(world, stream)).toBeLessThan(25_000);
});

it('needs no separate read for a destination that takes a few seconds', () => {
  const world = new World(seededRandom(1));
  const stream = add(world, 'acme', { behaviour: 'slow' });
  world.run(1_000);
  world.run(60_000, () => world.append(world.now % 500 === 0 ? 'acme' : 'other'));
  timeToDeliver(world, stream);
  expect(stream.counts.reads).toBe(0);
});

it.each(['log', 'names route'])('delivers although the %s is too slow for a whole batch', (slow) => {
  const world = new World(seededRandom(1));
  if (slow === 'log') world.versionMs = 3_000;
  else world.names.eventMs = 4_000;
  burst(world, 'acme', 12);
  timeToDeliver(world, add(world, 'acme'));
  expect(statusOf(world).lastError).toBeNull();
});

it("waits while the names route fails, and says that the fault is the provider's", () => {
  const world = worldWith(1, 'accepts');
  const stream = world.list.get('f0')!;
  world.names.isDown = true;
  world.run(120_000);
  expect(stream.received).toEqual([]);
  expect(stream.counts.reads).toBeLessThan(35);
  expect(statusOf(world)).toMatchObject({
    state: 'paused',
    message: expect.stringContaining('not at fault') as string,
  });
  world.names.isDown = false;
  timeToDeliver(world, stream);
});

it('reads and sends nothing while the log is idle', () => {
  const world = worldWith(5, 'slow');
  add(world, 't6', { pace: 'bucket' });
  world.run(70_000);
  const counts = () => structuredClone([world.counts.versions, ...world.list.values()]);
  const before = counts();
  world.run(200_000);
  expect(counts()).toEqual(before);
  expect(statusOf(world)).toMatchObject({ state: 'current', lagSeconds: 0 });
});

describe('a bucket', () => {
  /** Adds a bucket that has had its first batch. */
  function established(world: World, query: Stream['query'] = ''): Stream {
    world.append('acme');
    const bucket = add(world, 'acme', { pace: 'bucket', query });
    world.run(1_000);
    Object.assign(bucket.counts, { requests: 0, reads: 0 });
    return bucket;
  }

  it.each(['', 'even'] as const)('shows at once that a new or edited entry fails (query "%s")', (query) => {
    const world = new World(seededRandom(1));
    burst(world, 'acme', 2);
    const bucket = add(world, 'acme', { pace: 'bucket', query, behaviour: 'refuses' });
    world.run(1_000);
    expect(statusOf(world).state).toBe('retrying');
    bucket.behaviour = 'accepts';
    world.run(5_000);
    expect(statusOf(world).state).toBe('current');
    Object.assign(bucket, { behaviour: 'refuses', edits: 1 });
    world.readList();
    world.append('acme');
    world.run(1_000);
    expect(statusOf(world).state).toBe('retrying');
  });

  it.each(['', 'even'] as const)('gets one object a minute from a quiet feed (query "%s")', (query) => {
    const world = new World(seededRandom(1));
    const bucket = established(world, query);
    for (let second = 0; second < 300; second++) {
      // With the query, the tenant is busy, but its feed is still quiet.
      world.append(query ? 'acme' : 'other');
      world.append(second % 21 === 0 ? 'acme' : 'other');
      world.run(1_000);
    }
    expect(bucket.counts).toEqual({ requests: 4, reads: 0 });
    expect(statusOf(world).state).toBe('current');
    expect(timeToDeliver(world, bucket)).toBeLessThan(60_000);
  });

  it.each(['', 'even'] as const)('gets all of a refused batch once it recovers (query "%s")', (query) => {
    const world = new World(seededRandom(1));
    const bucket = established(world, query);
    burst(world, 'acme', 7);
    world.names.isDown = true;
    world.run(65_000);
    world.names.isDown = false;
    expect(timeToDeliver(world, bucket)).toBeLessThan(10_000);
    world.append('acme');
    expect(timeToDeliver(world, bucket)).toBeGreaterThan(59_000);
  });

  it('gets full batches at once, and the rest at a flush', () => {
    const world = new World(seededRandom(1));
    const bucket = established(world);
    burst(world, 'acme', 43);
    world.run(5_000);
    expect([bucket.counts.requests, bucket.received.length]).toEqual([5, 41]);
    world.schedule.flush();
    expect(timeToDeliver(world, bucket)).toBeLessThan(500);
  });
});
