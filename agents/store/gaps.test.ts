// Random histories of a cluster, a publisher, a store and a monitor, without timers or sockets.
// The store's database, the publisher's sweep, both journals and the monitor's check are real.
import { QedError } from '../../src/core/base/errors.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { parseLine } from '../../src/server/gossip/snapshots.ts';
import { openMemoryStore } from '../../src/server/storage/memory.ts';
import { seededRandom, type Random } from '../../testutils/fixtures/random.ts';
import { seedList } from '../../testutils/fixtures/seeds.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { createSweep } from '../publisher/sweep.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { type NodeList } from '../runtime/log/node-lists.ts';
import { trackReadiness } from '../runtime/readiness.ts';
import { openJournal, type Journal } from '../runtime/snapshots/journal.ts';
import { createStoreCheck } from './cross-check.ts';
import { openSnapshotDatabase, type SnapshotDatabase } from './database.ts';
import { Gaps } from './gaps.ts';
import { openInventory } from './inventory.ts';

const RECENT = 12;
const MOVES = 50;
/** An hour has 30 versions, of which every fourth or so is published. */
const log = signedLog(
  Array.from({ length: 500 }, () => [new Uint8Array(32)]),
  { timeOf: (index) => 1_800_000_000_000 + (index - 1) * 120_000 },
);
const snapshots = log.snapshots.map(({ version }) => parseSignedSnapshot(log.signedSnapshot(version)));
const shared = { log: log.trust.log, primitives: NATIVE };
const { signal } = new AbortController();
const versionOf = ({ snapshot }: SignedSnapshot): number => snapshot.version;

class Node implements NodeList {
  readonly url: string;
  list: number[] = [];
  isUp = true;

  constructor(url: string) {
    this.url = url;
  }

  readonly published = (from: number, limit: number): Promise<SignedSnapshot[]> => {
    if (!this.isUp) return Promise.reject(new QedError('unreachable', 'the node is down'));
    const versions = this.list.filter((version) => version >= from).slice(0, limit);
    return Promise.resolve(versions.map((version) => snapshots[version]!));
  };
}

class World {
  readonly nodes = ['a', 'b', 'c'].map((name) => new Node(`http://${name}`));
  readonly alerts: AlertInput[] = [];
  /** The versions that a dishonest store does not list. */
  readonly hidden = new Set<number>();
  readonly monitorState = openMemoryStore();
  readonly publisherState = openMemoryStore();
  readonly random: Random;
  readonly database: SnapshotDatabase;
  leader = this.nodes[0]!;
  version = -1;
  time = 0;
  delivered = 0;
  monitor: Awaited<ReturnType<World['openMonitor']>> | undefined;
  publisher: { readonly journal: Journal; readonly sweep: ReturnType<typeof createSweep> } | undefined;

  constructor(seed: number, database: SnapshotDatabase) {
    this.random = seededRandom(seed);
    this.database = database;
  }

  readonly nodeLists = () => Promise.resolve(this.nodes);

  async stored(from = 0, limit = 256): Promise<SignedSnapshot[]> {
    const all = (await this.database.list(from, limit + this.hidden.size)).map(parseLine);
    return all.filter((one) => !this.hidden.has(versionOf(one))).slice(0, limit);
  }

  async openMonitor() {
    const now = (): number => this.time;
    const raise = (alert: AlertInput): void => void this.alerts.push(alert);
    const conditions = watchConditions({ raise, clear: () => undefined, now });
    const readiness = trackReadiness(now);
    const journal = await openJournal(this.monitorState, 1_000);
    const check = createStoreCheck({
      ...{ ...shared, now, raise, conditions, readiness, journal },
      url: 'http://store',
      store: { published: (from, limit) => this.stored(from, limit) },
      inventory: await openInventory(this.monitorState, Uint8Array.of(1)),
      nodeLists: this.nodeLists,
      standingOf: () => Promise.resolve('proven'),
      recentSnapshots: RECENT,
      logSize: () => this.version + 1,
      hasRoom: () => true,
      onSigned: (list) => journal.add(list).then(() => undefined),
      onFailure: rethrow,
    });
    return { ...check, journal, conditions, readiness };
  }

  async startMonitor(): Promise<void> {
    this.monitor = await this.openMonitor();
  }

  async startPublisher(): Promise<void> {
    const state = this.publisherState;
    const journal = await openJournal(state, 1_000);
    const hooks = { onAdded: () => undefined, onFailure: () => undefined, onContradiction: rethrow };
    const sweep = createSweep({ ...shared, ...hooks, state, journal, nodeLists: this.nodeLists });
    this.publisher = { journal, sweep };
  }

  /** The leader lists a snapshot, and gossip delivers it to most of the running agents. */
  async publish(): Promise<number> {
    this.version += 1 + this.random.below(6);
    const signed = snapshots[this.version]!;
    this.leader.list.push(this.version);
    if (this.random.chance(0.8)) await this.publisher?.journal.add([signed]);
    if (this.monitor && this.random.chance(0.8)) {
      await this.monitor.journal.add([signed]);
      this.monitor.expect(signed);
    }
    return this.version;
  }

  /** The leader crashes before any follower has fetched its last snapshot. */
  async failOver(): Promise<number> {
    for (const node of this.nodes) node.isUp = true;
    const lost = await this.publish();
    this.leader.isUp = false;
    this.leader = this.random.pick(this.nodes.filter(({ isUp }) => isUp));
    await this.publish();
    return lost;
  }

  /** Each running part takes one turn, and 20 seconds pass. */
  async tick(count = 1): Promise<void> {
    for (let turn = 0; turn < count; turn++) {
      for (const { list } of this.nodes.filter(({ isUp }) => isUp))
        list.push(...this.leader.list.filter((version) => version > (list.at(-1) ?? -1)));
      if (this.monitor) {
        for (const signed of await this.#backfill(this.monitor.journal)) this.monitor.expect(signed);
        await this.monitor.poll(signal);
      }
      if (this.publisher) await this.#deliver(this.publisher);
      this.time += 20_000;
    }
  }

  async #backfill(journal: Journal): Promise<readonly SignedSnapshot[]> {
    const node = this.random.pick(this.nodes.filter(({ isUp }) => isUp));
    const page = await node.published(journal.complete + 1, 256);
    return (await journal.add(page, page.at(-1)?.snapshot.version)).added;
  }

  async #deliver({ journal, sweep }: NonNullable<World['publisher']>): Promise<void> {
    await this.#backfill(journal);
    await sweep(signal);
    for (const item of await journal.queue.read(this.delivered, 1_000)) {
      const signed = parseLine(journal.lineOf(item).line);
      // A discarded snapshot takes no row, so that the store thins no earlier than the rule allows.
      if (!this.hidden.has(versionOf(signed))) await this.database.add([signed], null);
      this.delivered = item.number;
    }
  }

  async move(): Promise<void> {
    const follower = this.random.pick(this.nodes.filter((node) => node !== this.leader));
    const moves: (() => unknown)[] = [
      () => this.publish(),
      () => this.publish(),
      () => this.publish(),
      () => this.failOver(),
      () => this.failOver(),
      () => (follower.isUp = !follower.isUp),
      // A node is rebuilt from its peers.
      () => (follower.list = this.random.chance(0.3) ? [] : follower.list),
      () => (this.publisher ? (this.publisher = undefined) : this.startPublisher()),
      () => (this.publisher ? (this.publisher = undefined) : this.startPublisher()),
      () => (this.monitor && this.random.chance(0.3) ? (this.monitor = undefined) : this.startMonitor()),
    ];
    await this.random.pick(moves)();
    await this.tick(1 + this.random.below(2));
  }

  /** Starts whatever is stopped, and waits until every excuse was examined again. */
  async heal(): Promise<void> {
    for (const node of this.nodes) node.isUp = true;
    if (!this.publisher) await this.startPublisher();
    if (!this.monitor) await this.startMonitor();
    await this.tick(20);
  }

  accusations(): string[] {
    return [...new Set(this.alerts.filter(({ kind }) => kind !== 'lag').map(({ message }) => message))];
  }

  /** The open alerts and the unmet checks. */
  problems(): string[] {
    const { conditions, readiness } = this.monitor!;
    return [...conditions.open(), ...readiness.unmet().map(({ check, state }) => `${check} is ${state}`)];
  }
}

function rethrow(error: unknown): never {
  throw error;
}

async function historyOf(seed: number, moves: number): Promise<World> {
  const database = await openSnapshotDatabase({ store: openMemoryStore(), recentSnapshots: RECENT });
  const world = new World(seed, database);
  await world.publish();
  await world.heal();
  for (let move = 0; move < moves; move++) await world.move();
  await world.heal();
  return world;
}

const gapAt = (version: number): unknown => expect.stringMatching(`has a gap: .* version ${version},`);

describe('an honest store', () => {
  it('is never accused, and has no gap once all has healed', async () => {
    let withGap = 0;
    let thinned = 0;
    for (const seed of seedList(25)) {
      const world = await historyOf(seed, MOVES);
      expect([seed, world.accusations(), world.problems()]).toEqual([seed, [], []]);
      await world.startMonitor();
      await world.tick(6);
      expect([seed, world.accusations(), world.problems()]).toEqual([seed, [], []]);
      if (world.alerts.some(({ subject }) => subject.endsWith('gap'))) withGap += 1;
      if ((await world.stored()).length < world.leader.list.length) thinned += 1;
    }
    // Otherwise the histories would prove nothing.
    expect([withGap > 0, thinned > 0]).toEqual([true, true]);
  });

  it('is excused while the crashed leader is down, and has a gap until the publisher fills it', async () => {
    const world = await historyOf(1, 0);
    const crashed = world.leader;
    world.publisher = undefined;
    const lost = await world.failOver();
    await world.monitor!.journal.add([snapshots[lost]!]);
    await world.startPublisher();
    await world.tick(8);
    expect(world.problems()).toEqual([]);
    world.publisher = undefined;
    crashed.isUp = true;
    await world.tick(20);
    expect(world.problems()).toEqual([gapAt(lost), 'store http://store is overdue']);
    await world.startPublisher();
    await world.tick(2);
    expect([world.accusations(), world.problems()]).toEqual([[], []]);
    expect((await world.stored()).map(versionOf)).toContain(lost);
  });
});

describe.each(seedList(4))('a dishonest store, after history %i,', (seed) => {
  it('that discards a snapshot has a lasting gap, also after a restart of the monitor', async () => {
    const world = await historyOf(seed, MOVES / 2);
    const discarded = await world.publish();
    world.hidden.add(discarded);
    await world.tick();
    await world.failOver();
    for (let run = 0; run < 2; run++) {
      await world.tick(8);
      expect(world.problems()).toEqual([gapAt(discarded), 'store http://store is overdue']);
      await world.startMonitor();
    }
  });

  it.each(['runs', 'is stopped'])(
    'that deletes a snapshot while the monitor %s is accused by every run, though no node lists it',
    async (mode) => {
      const world = await historyOf(seed, MOVES / 2);
      const deleted = await world.publish();
      await world.publish();
      await world.tick(3);
      expect(world.accusations()).toEqual([]);
      for (const node of world.nodes) node.list = node.list.filter((version) => version !== deleted);
      world.hidden.add(deleted);
      if (mode === 'is stopped') await world.startMonitor();
      for (let run = 0; run < 3; run++) {
        await world.tick(12);
        expect(world.accusations()).toEqual([expect.stringMatching(`has deleted .* ${deleted}`)]);
        world.alerts.length = 0;
        await world.startMonitor();
      }
    },
  );
});

it('tracks a bounded number of snapshots, and forgets only excused ones to make room', async () => {
  const at = (version: number): SignedSnapshot => ({
    ...snapshots[0]!,
    snapshot: { ...snapshots[0]!.snapshot, version },
  });
  const later = at(10_000);
  const gaps = new Gaps({
    nodeLists: () => Promise.resolve([{ url: 'http://a', published: () => Promise.resolve([later]) }]),
    lookUp: () => Promise.resolve(later),
    standingOf: ({ snapshot }) => Promise.resolve(snapshot.version < 7 ? 'unproven' : 'proven'),
    now: () => 1,
  });
  for (let version = 0; version < 4_096; version++) gaps.add(at(version));
  expect(gaps.add(at(5_000))).toBe(false);
  // Eight are examined, of which version 7 is excused.
  await gaps.examine(signal);
  expect([gaps.add(at(5_000)), gaps.add(at(5_001)), gaps.open().length]).toEqual([true, false, 4_096]);
});
