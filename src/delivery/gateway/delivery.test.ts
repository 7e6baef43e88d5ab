import { encodeHex, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { crashDisk, memoryDisk, openMemoryStore, type MemoryDisk } from '../../server/storage/memory.ts';
import { seededRandom, type Random } from '../../../testutils/fixtures/random.ts';
import { Delivery, POLL_MS, type DeliveryEvent } from './delivery.ts';
import { openSpool, type Spool } from './spool.ts';
import { FakeLog, type Faults } from './fake-log.suite.ts';
import { seedList } from '../../../testutils/fixtures/seeds.ts';

const noFaults: Faults = { losesRequest: () => false, losesResponse: () => false };
const digestOf = (text: string): string => encodeHex(nativeHash.digest(encodeUtf8(text)));

/** The clock of all deliveries. */
let time = 0;

interface Running {
  disk: MemoryDisk;
  spool: Spool;
  delivery: Delivery;
  /** Events acknowledged to the application. */
  taken: string[];
  events: DeliveryEvent[];
}

async function start(
  disk: MemoryDisk,
  log: FakeLog,
  random: Random,
  faults = noFaults,
  bytesMax = 1e9,
): Promise<Running> {
  const bytes = (length: number): Uint8Array => random.bytes(length);
  const spool = await openSpool({
    store: openMemoryStore(disk),
    hash: nativeHash,
    random: bytes,
    now: () => 0,
    bytesMax,
    diskAvailable: () => Infinity,
    onFailure: () => undefined,
  });
  const events: DeliveryEvent[] = [];
  const delivery = new Delivery({
    spool,
    log: log.port(faults),
    hash: nativeHash,
    random: bytes,
    now: () => time,
    onEvent: (event) => void events.push(event),
    storeRejected: () => Promise.resolve(),
  });
  return { disk, spool, delivery, taken: [], events };
}

async function take({ spool, taken }: Running, ...texts: string[]): Promise<void> {
  const events = texts.map((text) => {
    const event = encodeUtf8(text);
    return { eventDigest: nativeHash.digest(event), event, labels: [] };
  });
  await spool.append({ key: undefined, events });
  taken.push(...texts);
}

async function stepAnyway({ delivery }: Running): Promise<boolean> {
  return delivery.step().catch(() => true);
}

async function deliverAll(gateway: Running): Promise<void> {
  let last: unknown;
  time += POLL_MS;
  for (let steps = 0; await gateway.delivery.step().catch((error: unknown) => (last = error)); steps++)
    if (steps > 1_000) throw new Error(`it never gets done: ${String(last)}`);
  expect(gateway.spool.proven.offset).toBe(gateway.spool.next.offset);
}

function copyOf(disk: MemoryDisk): MemoryDisk {
  const copy = memoryDisk();
  for (const [key, value] of disk.values) copy.values.set(key, value);
  return copy;
}

/** The position of each event in the log. Fails unless it occurs exactly once. */
function placesOf(log: FakeLog, texts: readonly string[]): number[] {
  const digests = log.digests();
  return texts.map((text) => {
    const digest = digestOf(text);
    expect([text, digests.filter((one) => one === digest).length]).toEqual([text, 1]);
    return digests.indexOf(digest);
  });
}

it.each(seedList(10, 0))(
  'logs each event once and in order despite losses, crashes and delays: seed %i',
  async (seed) => {
    const random = seededRandom(seed);
    const faults = { losesRequest: () => random.chance(0.2), losesResponse: () => random.chance(0.2) };
    const log = new FakeLog();
    // Two gateways, and sometimes one that runs on a copy of the spool of another.
    const gateways = [
      await start(memoryDisk(), log, random, faults),
      await start(memoryDisk(), log, random, faults),
    ];
    let hasCopy = false;
    for (let moves = 0, number = 0; moves < 80; moves++) {
      const at = random.below(gateways.length);
      const gateway = gateways[at]!;
      const move = random.below(100);
      if (move < 25)
        await take(gateway, ...Array.from({ length: 1 + random.below(3) }, () => `e${number++}`));
      else if (move < 80) await stepAnyway(gateway);
      else if (move < 90) {
        crashDisk(gateway.disk);
        const { taken } = gateway;
        gateways[at] = { ...(await start(gateway.disk, log, random, faults)), taken };
      } else if (move < 97 || hasCopy || seed % 2 === 0) {
        if (log.late.length > 0) log.add(random.pick(log.late));
      } else {
        hasCopy = true;
        // The spool is copied while its gateway is stopped.
        crashDisk(gateway.disk);
        gateways[at] = { ...(await start(gateway.disk, log, random, faults)), taken: gateway.taken };
        gateways.push({ ...(await start(copyOf(gateway.disk), log, random, faults)), taken: [] });
      }
    }
    for (const gateway of gateways) await deliverAll({ ...gateway, ...(await restarted(gateway)) });
    for (const late of log.late) log.add(late);
    for (const { taken } of gateways) {
      const places = placesOf(log, taken);
      expect(places).toEqual([...places].sort((a, b) => a - b));
    }

    async function restarted(gateway: Running): Promise<Running> {
      crashDisk(gateway.disk);
      return start(gateway.disk, log, random);
    }
  },
);

describe('a gateway switches to a new range without loss', () => {
  async function atWork(): Promise<{ log: FakeLog; gateway: Running; random: Random }> {
    const log = new FakeLog();
    const random = seededRandom(1);
    const gateway = await start(memoryDisk(), log, random);
    await take(gateway, 'a0', 'a1', 'a2');
    await deliverAll(gateway);
    return { log, gateway, random };
  }

  it('if its spool was rolled back', async () => {
    const { log, gateway, random } = await atWork();
    const before = copyOf(gateway.disk);
    await take(gateway, 'b0', 'b1', 'b2', 'b3');
    await deliverAll(gateway);
    const back = await start(before, log, random);
    await take(back, 'c0', 'c1', 'c2', 'c3', 'c4');
    await deliverAll(back);
    placesOf(log, [...gateway.taken, ...back.taken]);
    expect(back.events).toContainEqual({ kind: 'left', range: 1, why: 'spool-copied' });
    expect(back.spool.state.range).toBe(2);
  });

  it('if a copy of its spool has delivered an identical event', async () => {
    const { log, gateway, random } = await atWork();
    const copy = await start(copyOf(gateway.disk), log, random);
    await take(gateway, 'same');
    await deliverAll(gateway);
    await take(copy, 'same');
    await deliverAll(copy);
    const digests = log.digests();
    expect(digests.filter((digest) => digest === digestOf('same'))).toHaveLength(2);
  });

  it('if a running copy wins the race with an identical event', async () => {
    const { log, gateway, random } = await atWork();
    const copy = await start(copyOf(gateway.disk), log, random);
    await deliverAll(copy);
    for (const one of [gateway, copy]) await take(one, 'same');
    while (await gateway.delivery.step());
    await stepAnyway(copy);
    await deliverAll(copy);
    const digests = log.digests();
    expect(digests.filter((digest) => digest === digestOf('same'))).toHaveLength(2);
  });

  it.each(['a lost request', 'a restart'])('if a copy has an identical event, after %s', async (how) => {
    const { log, gateway, random } = await atWork();
    const faults = { ...noFaults, losesRequest: () => how === 'a lost request' && log.late.length === 0 };
    let copy = await start(copyOf(gateway.disk), log, random, faults);
    await deliverAll(copy);
    for (const one of [gateway, copy]) await take(one, 'same');
    while (await gateway.delivery.step());
    if (how === 'a restart') copy = await start(copyOf(copy.disk), log, random);
    else while (log.late.length === 0) await stepAnyway(copy);
    await deliverAll(copy);
    expect(log.digests().filter((digest) => digest === digestOf('same'))).toHaveLength(2);
  });

  it('if the log was rolled back: it reports this and delivers the spooled events', async () => {
    const { log, gateway } = await atWork();
    // Rolls back to just after the claim.
    log.entries = log.entries.slice(0, 1);
    await take(gateway, 'later');
    await deliverAll({ ...gateway, ...(await start(copyOf(gateway.disk), log, seededRandom(2))) });
    placesOf(log, ['later']);
  });

  it('if the log was restored from an older archive', async () => {
    const { log, gateway, random } = await atWork();
    log.entries = log.entries.slice(0, 2);
    await take(gateway, 'later');
    const restarted = await start(copyOf(gateway.disk), log, random);
    await deliverAll(restarted);
    placesOf(log, ['a0', 'later']);
    expect(restarted.events).toContainEqual({ kind: 'left', range: 1, why: 'log-put-back' });
  });

  it('if another gateway claims its range in a restored log', async () => {
    const { log, gateway, random } = await atWork();
    log.entries = [];
    const outsider = await start(memoryDisk(), log, random);
    await outsider.spool.save({ wanted: 1 });
    await take(outsider, 's0');
    await deliverAll(outsider);
    await take(gateway, 'a3');
    await deliverAll({ ...gateway, ...(await start(copyOf(gateway.disk), log, random)) });
    placesOf(log, ['a3', 's0']);
  });
});

it('resumes its range in a restored log', async () => {
  const log = new FakeLog();
  const random = seededRandom(3);
  const gateway = await start(memoryDisk(), log, random);
  await take(gateway, 'a0', 'a1');
  await deliverAll(gateway);
  log.restore();
  await take(gateway, 'a2');
  await deliverAll(gateway);
  placesOf(log, ['a0', 'a1', 'a2']);
  expect(gateway.spool.state.range).toBe(1);
  expect(gateway.events.map(({ kind }) => kind)).toEqual(['claimed']);
});

it('replaces a permanently rejected event with a notice and continues', async () => {
  const log = new FakeLog();
  const random = seededRandom(4);
  const gateway = await start(memoryDisk(), log, random);
  log.rejected.add(digestOf('bad'));
  await take(gateway, 'a0', 'a1', 'bad', 'a3');
  await deliverAll(gateway);
  expect(placesOf(log, ['a0', 'a1', 'a3'])).toEqual([1, 2, 4]);
  expect(gateway.spool.state.refused).toBe(1);
  await take(gateway, 'a4');
  await deliverAll(gateway);
  expect(gateway.spool.state.range).toBe(1);
});

it('does not trust an unproven delivery position', async () => {
  const log = new FakeLog();
  const random = seededRandom(5);
  const gateway = await start(memoryDisk(), log, random);
  await take(gateway, 'a0', 'a1');
  const port = log.port(noFaults);
  const lying = new Delivery({
    spool: gateway.spool,
    hash: nativeHash,
    random: (length) => random.bytes(length),
    now: () => time,
    onEvent: () => undefined,
    storeRejected: () => Promise.resolve(),
    log: { ...port, position: async (range) => ({ ...(await port.position(range)), next: 2 }) },
  });
  for (let steps = 0; steps < 20; steps++) await lying.step().catch(() => undefined);
  expect(gateway.spool.proven.offset).toBe(0);
  await expect(gateway.delivery.step()).rejects.toMatchObject({ code: 'receipt-mismatch' });
  await gateway.spool.save({ disputedEnd: undefined });
  await deliverAll(gateway);
  placesOf(log, ['a0', 'a1']);
});

it('logs each event once and in order across restores, crashes and competing gateways', async () => {
  for (const seed of seedList(8, 0)) {
    const random = seededRandom(seed);
    const faults = { losesRequest: () => random.chance(0.1), losesResponse: () => random.chance(0.2) };
    const log = Object.assign(new FakeLog(), { archivedSize: 0 });
    const gateways = await Promise.all([0, 1].map(() => start(memoryDisk(), log, random, faults)));
    for (let moves = 0; moves < 200; moves++) {
      const gateway = random.pick(gateways);
      const move = random.below(100);
      time += 100;
      if (move < 20) await take(gateway, `seed ${seed} event ${moves}`);
      else if (move < 87) await stepAnyway(gateway);
      else if (move < 92) log.archivedSize += random.below(log.entries.length - log.archivedSize + 1);
      else if (move < 95) log.restore();
      else if (move < 98) for (const late of log.late) log.add(late);
      else {
        crashDisk(gateway.disk);
        Object.assign(gateway, { ...(await start(gateway.disk, log, random, faults)), taken: gateway.taken });
      }
    }
    for (const gateway of gateways) {
      await deliverAll(gateway);
      const places = placesOf(log, gateway.taken);
      expect(places).toEqual([...places].sort((a, b) => a - b));
      expect(gateway.spool.state.lostAt).toBeUndefined();
    }
  }
});

describe('with an archive', () => {
  async function delivered(bytesMax?: number): Promise<{ log: FakeLog; gateway: Running }> {
    const log = Object.assign(new FakeLog(), { archivedSize: 2 });
    const gateway = await start(memoryDisk(), log, seededRandom(7), noFaults, bytesMax);
    await take(gateway, 'same', 'same', 'same');
    await deliverAll(gateway);
    await deliverAll(gateway);
    expect(gateway.spool.state.released.offset).toBe(1);
    return { log, gateway };
  }

  it('does not mistake identical events of another gateway at the same versions for its own', async () => {
    const { log, gateway } = await delivered();
    log.restore();
    const other = await start(memoryDisk(), log, seededRandom(8));
    await take(other, 'same', 'same');
    for (const one of [other, gateway]) await deliverAll(one);
    expect(log.digests().filter((digest) => digest === digestOf('same'))).toHaveLength(5);
  });

  it('accepts events while the archive stalls, and reports those that a restore then loses', async () => {
    const { log, gateway } = await delivered(1_000);
    for (let i = 0; i < 10; i++) {
      await take(gateway, `e${i}`);
      await deliverAll(gateway);
    }
    expect(gateway.spool.state.lostAt).toBeUndefined();
    log.restore();
    await deliverAll(gateway);
    expect(gateway.events.filter(({ kind }) => kind === 'lost')).toEqual([{ kind: 'lost', offset: 10 }]);
    expect(gateway.spool.state.lostAt).toBe(time);
    placesOf(log, ['e7', 'e8', 'e9']);
  });
});

it('accepts a rejected event that a delayed request logs before its notice', async () => {
  const log = new FakeLog();
  const gateway = await start(memoryDisk(), log, seededRandom(9));
  log.rejected.add(digestOf('bad'));
  await take(gateway, 'bad', 'later');
  while (gateway.spool.state.refused === 0) await gateway.delivery.step();
  log.add({ ...log.entries[0]!, digests: [digestOf('bad')] });
  await deliverAll(gateway);
  expect(placesOf(log, ['bad', 'later'])).toEqual([1, 2]);
});
