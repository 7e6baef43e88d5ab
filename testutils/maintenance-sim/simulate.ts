// Runs all maintenance loops of one or three real nodes together: sealing, purging, expiry,
// publishing, sweeping, rewriting, eviction, scrubbing, repair, refilling and column builds.
// Clients append, search, erase and change holds and lifetimes, while nodes crash, leaders change,
// the bucket misbehaves and bits flip.
//
// The invariants (invariants.ts) are checked after every step that changes a disk or the bucket.
// At the end the faults stop, and every node and the archive must have exactly the right payloads.
import { hasCode, QedError } from '../../src/core/base/errors.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { decodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { eraseEvents } from '../../src/server/administration/erasure/service.ts';
import { type RetentionChange } from '../../src/server/administration/retention/change.ts';
import { setRetention } from '../../src/server/administration/retention/service.ts';
import { readAll } from '../../src/server/ingest/http/append-bodies.ts';
import { decodeHeader } from '../../src/core/protocol/header.ts';
import { type LoggedExtension } from '../../src/core/protocol/system-events/log-view.ts';
import { countOf } from '../fixtures/column-files.ts';
import { seededRandom, type Random } from '../fixtures/random.ts';
import { flipBit } from './bit-flips.ts';
import { Bucket, LATE_MS_MAX, type BucketFault } from './bucket.ts';
import {
  findFalseAlarm,
  findForgotten,
  findLoss,
  findReturn,
  isRequired,
  type Event,
  type World,
} from './invariants.ts';
import { Member, type Running } from './member.ts';
import { payloadOf } from './place.ts';
import { ReplicatedLog } from './replicated-log.ts';
import { virtualProcess, type VirtualProcess } from './virtual-process.ts';

/** Sequences of faults that chance alone would rarely produce. Every run may include them. */
export const SCENARIOS = [
  'failed-commit',
  'slow-purge',
  'late-upload',
  'evicted-gap',
  'corrupt-block',
  'erased-build',
  'evicted-build',
  'long-purge',
  'longer-lifetime',
  'evicted-longer-lifetime',
  'trial',
  'late-trial',
  'evicted-late-trial',
] as const;
export type Scenario = (typeof SCENARIOS)[number];

export interface SimulationOptions {
  /** Runs only this, on a tiny log. */
  readonly scenario?: Scenario | undefined;
  /** Inserts a bug, and returns the function that removes it. */
  readonly mutate?: ((world: World) => () => void) | undefined;
  readonly trace?: ((line: string) => void) | undefined;
}

const ACTIONS = 30;
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const TENANTS = [undefined, 'acme'] as const;
const BUCKET_FAULTS: readonly BucketFault[] = [
  'outage',
  'failing commits',
  'lost responses',
  'slow requests',
  'late uploads',
];
const SEGMENT_EVENTS = 256;
/** The number of later events after which a segment is evicted without waiting for its columns. */
const EVICTING_EVENTS = 5 * SEGMENT_EVENTS;
/** The number of segments that a long purge rewrites, if the log is not longer already. */
const PURGED_SEGMENTS = 4;
const SETTLE_ROUNDS_MAX = 12;
/** In virtual time. */
const RUN_MS_MAX = 60 * MINUTE_MS;

/** Resolves with the first violation, if any. The same seed gives the same run. */
export async function simulate(seed: number, options: SimulationOptions = {}): Promise<string | undefined> {
  const time = virtualProcess(seededRandom(~seed));
  const simulation = new Simulation(seededRandom(seed), time, options);
  const undo = options.mutate?.(simulation);
  let outcome: { readonly violation: string | undefined } | undefined;
  try {
    void simulation.run().then(
      (violation) => (outcome ??= { violation }),
      (error: unknown) => (outcome ??= { violation: (error as Error).stack }),
    );
    await time.clock.run(() => {
      const violation = time.clock.now() > RUN_MS_MAX ? 'the run does not end' : simulation.check();
      if (violation) outcome ??= { violation };
      return outcome !== undefined;
    });
    return outcome ? outcome.violation : 'all timers have stopped';
  } finally {
    undo?.();
    time.restore();
  }
}

class Simulation implements World {
  readonly members: readonly Member[];
  readonly bucket: Bucket;
  readonly events: Event[] = [];
  readonly #random: Random;
  readonly #time: VirtualProcess;
  readonly #options: SimulationOptions;
  readonly #log: ReplicatedLog;
  readonly #trace: (line: string) => void;
  /** The tenants whose hold is acknowledged. That of the default tenant covers all. */
  readonly #held = new Set<string | undefined>();
  /** The acknowledged extensions of each tenant that may have a policy of its own. */
  readonly #extensions = new Map<string | undefined, readonly LoggedExtension[]>();
  /** The tenants whose last change of policy may or may not have been logged. */
  readonly #unsettled = new Set<string | undefined>();
  #serials = 0;
  #hasChanged = false;

  constructor(random: Random, time: VirtualProcess, options: SimulationOptions) {
    this.#random = random;
    this.#time = time;
    this.#options = options;
    this.#trace = (line) => options.trace?.(`${(time.clock.now() / 1000).toFixed(3)} s  ${line}`);
    const onChange = (): void => void (this.#hasChanged = true);
    const { scenario } = options;
    const nodes = scenario ? (scenario === 'slow-purge' ? 3 : 1) : random.pick([1, 1, 3]);
    const evicts = (): boolean => random.chance(0.5) || scenario?.startsWith('evicted') === true;
    const log = new ReplicatedLog(nodes, random);
    const bucket = new Bucket(random, onChange);
    const trace = options.trace && this.#trace;
    this.#log = log;
    this.bucket = bucket;
    this.members = Array.from(
      { length: nodes },
      (_, id) => new Member({ id, random, log, bucket, evicts: evicts(), onChange, trace }),
    );
  }

  check(): string | undefined {
    if (!this.#hasChanged) return undefined;
    this.#hasChanged = false;
    this.#markExpired();
    return findLoss(this) ?? findReturn(this);
  }

  async run(): Promise<string | undefined> {
    this.#trace(`nodes that evict: ${this.members.map(({ evicts }) => evicts).join()}`);
    for (const member of this.members) await member.start();
    const { scenario } = this.#options;
    await (scenario ? this.#play(scenario) : this.#actAtRandom());
    return this.#settle();
  }

  async #actAtRandom(): Promise<void> {
    const actions: readonly (readonly [weight: number, run: () => unknown])[] = [
      [9, () => this.#append(1 + this.#random.below(this.#random.pick([20, 300])))],
      [2, () => this.#play(this.#random.pick(SCENARIOS))],
      [2, () => this.#erase(this.#someEvent())],
      [5, () => this.#damage()],
      [1, () => this.#read()],
      [2, () => this.#search()],
      [2, () => this.#setLifetime()],
      [2, () => this.#setHold(this.#random.pick(TENANTS), this.#random.chance(0.4))],
      [2, () => this.#skip(this.#random.pick([6 * MINUTE_MS, 20 * MINUTE_MS, 8 * DAY_MS]))],
      [2, () => this.#crashOrRestart()],
      [1, () => this.#log.elect()],
      [3, () => this.#disturbBucket()],
      [1, () => this.#slowDisk()],
    ];
    const weighted = actions.flatMap(([weight, run]) => Array.from({ length: weight }, () => run));
    for (let i = 0; i < ACTIONS; i++) {
      await this.#random.pick(weighted)();
      await sleep(this.#random.below(this.#random.pick([50, 1_000, 3_000])));
    }
  }

  async #play(scenario: Scenario): Promise<void> {
    const member = this.#random.pick(this.members);
    await this.#append(3);
    await sleep(2_000);
    if (scenario === 'evicted-gap') return this.#evictGap(member);
    if (scenario === 'corrupt-block') return this.#sweepBesideCorruption(member);
    if (scenario === 'erased-build') return this.#overtakeBuilds(member, 0);
    if (scenario === 'evicted-build') return this.#overtakeBuilds(member, EVICTING_EVENTS);
    if (scenario === 'long-purge') return this.#interruptPurge(member);
    if (scenario === 'trial') return this.#endTrial();
    const laterEvents = scenario.startsWith('evicted') ? EVICTING_EVENTS : 0;
    if (scenario.endsWith('late-trial')) return this.#beginTrialLate(member, laterEvents);
    if (scenario.endsWith('longer-lifetime')) return this.#raiseLifetime(member, laterEvents);
    if (scenario === 'failed-commit') this.#disturbBucket('failing commits', 5_000);
    if (scenario === 'late-upload') this.#disturbBucket('late uploads', 2_000);
    await this.#append(3);
    await sleep(2_000 + this.#random.below(scenario === 'slow-purge' ? 10_000 : 1_000));
    const event = this.events.at(-1);
    if (scenario === 'late-upload') await sleep(LATE_MS_MAX);
    else if (event) await this.#flipBit(event, member);
    if (scenario === 'slow-purge') this.#slowDisk(member, 15_000);
    await this.#erase(event);
    await sleep(scenario === 'slow-purge' ? 15_000 : 3_000);
  }

  /** Only a failed commit has left copies, and no sweep succeeds until the segment is evicted. */
  async #evictGap(member: Member): Promise<void> {
    this.#disturbBucket('failing commits', 5_000);
    await this.#append(3);
    await sleep(2_000);
    const event = this.events.at(-1);
    if (event) await this.#flipBit(event, member);
    await this.#erase(event);
    this.bucket.failsSweeps = true;
    await sleep(8_000);
    await this.#append(SEGMENT_EVENTS);
    await sleep(8_000);
    this.bucket.failsSweeps = false;
    if (this.#random.chance(0.5)) await this.#erase(this.events.at(-SEGMENT_EVENTS - 4));
    else this.#log.elect();
    await sleep(3_000);
  }

  /** An erasure sweeps the only copy of a corrupt block that no rewrite has dropped yet. */
  async #sweepBesideCorruption(member: Member): Promise<void> {
    this.bucket.failsSweeps = true;
    await this.#erase(this.events.at(-1));
    await sleep(2_000);
    this.#disturbBucket('failing commits', 3_000);
    await this.#append(3);
    await sleep(2_000);
    const event = this.events.at(-1);
    if (event) await this.#flipBit(event, member);
    this.bucket.failsSweeps = false;
    await sleep(20_000);
  }

  /**
   * A search makes the columns of a sealed segment urgent. Both of its builds have read an event,
   * which is purged, and evicted if enough events follow, before they end.
   */
  async #overtakeBuilds(member: Member, laterEvents: number): Promise<void> {
    member.afterJob = async (name) => {
      if (name === 'buildPacked') await sleep(10_000);
      if (name.startsWith('buildSealed')) await sleep(13_000);
    };
    await this.#append(SEGMENT_EVENTS);
    const event = this.events.at(-SEGMENT_EVENTS);
    await sleep(1_000);
    await this.#search(member);
    await sleep(500);
    await this.#erase(event);
    member.afterJob = undefined;
    if (laterEvents > 0) await this.#append(laterEvents);
    await sleep(6_000);
    if (event && member.running?.node.reader.isEvicted(event.version))
      this.#trace('evicted during its builds');
    await sleep(8_000);
    await this.#search(member);
  }

  /** A purge of many segments is under way while others are sealed, published and evicted. */
  async #interruptPurge(member: Member): Promise<void> {
    const lacking = PURGED_SEGMENTS * SEGMENT_EVENTS - this.events.length;
    if (lacking > 0) await this.#append(lacking);
    await sleep(this.#random.below(3_000));
    const offset = this.#random.below(SEGMENT_EVENTS / 2);
    const tenant = this.#random.pick(TENANTS);
    const events = this.events.filter((event) => event.tenant === tenant);
    if (this.#random.chance(0.5)) this.#slowDisk(member, 15_000);
    await this.#erase(...events.filter((_, at) => at % (SEGMENT_EVENTS / 2) === offset));
    await this.#append(SEGMENT_EVENTS);
    await sleep(this.#random.below(member.isDiskSlow ? 15_000 : 600));
    if (member.running?.state.maintenance.needsPurge) this.#trace('the purge is under way');
    if (this.#random.chance(0.7)) await this.#crashOrRestart(member);
    await sleep(3_000);
  }

  /** Sealed and open segments outlive their expiry, and must go without a further policy. */
  async #raiseLifetime(member: Member, laterEvents: number): Promise<void> {
    for (const tenant of TENANTS) await this.#setPolicy({ tenant, lifetimeMs: 15 * MINUTE_MS });
    await this.#append(SEGMENT_EVENTS + laterEvents);
    await sleep(5_000);
    const tenant = this.#random.pick(TENANTS);
    await this.#setPolicy({ tenant, lifetimeMs: this.#random.pick([0, 90 * DAY_MS]) });
    this.#skip(30 * MINUTE_MS);
    await sleep(5_000);
    await this.#erase(this.events.findLast((event) => event.tenant === tenant));
    await this.#setHold(this.#random.pick(TENANTS), true);
    await this.#crashOrRestart(member);
    await this.#setPolicy({ tenant, lifetimeMs: 10 * DAY_MS });
    for (const one of TENANTS) await this.#setHold(one, false);
    await sleep(5_000);
  }

  /** One segment has a tenant's events from before a trial, which stay, and from after it. */
  async #endTrial(): Promise<void> {
    await this.#setPolicy({ lifetimeMs: 15 * MINUTE_MS });
    await this.#append(32);
    for (const lifetimeMs of [90 * DAY_MS, 15 * MINUTE_MS])
      await this.#setPolicy({ tenant: 'acme', lifetimeMs, isPlanChange: true });
    await this.#append(SEGMENT_EVENTS);
    await sleep(5_000);
    this.#skip(30 * MINUTE_MS);
    await this.#awaitDeletion();
  }

  /** A trial begins when the first events of a file have expired, and the later ones have not. */
  async #beginTrialLate(member: Member, laterEvents: number): Promise<void> {
    await this.#setPolicy({ lifetimeMs: 10 * DAY_MS });
    const first = this.events.length;
    await this.#append(32);
    const lapsed = this.events.slice(first);
    this.#skip(20 * MINUTE_MS);
    await this.#append(SEGMENT_EVENTS);
    await this.#search(member);
    await sleep(5_000);
    if (laterEvents > 0) await this.#append(laterEvents);
    await sleep(5_000);
    this.#skip(10 * DAY_MS - 10 * MINUTE_MS);
    this.#markExpired();
    for (const tenant of TENANTS) await this.#setPolicy({ tenant, lifetimeMs: 90 * DAY_MS });
    this.#skip(DAY_MS);
    await this.#awaitDeletion(lapsed);
  }

  /** Requires that what has expired goes now. No extension may keep the `lapsed` events. */
  async #awaitDeletion(lapsed: readonly Event[] = []): Promise<void> {
    this.#markExpired();
    // Among random actions, a fault can delay the deletion for any time.
    if (!this.#options.scenario) return;
    // The end of a run outlasts every extension, so it would not notice one that covers too much.
    for (let round = 0; round < SETTLE_ROUNDS_MAX && this.#findUndeleted(lapsed); round++) await sleep(5_000);
    const undeleted = this.#findUndeleted(lapsed);
    if (undeleted) throw new Error(undeleted);
  }

  /** Also checks that no event whose erasure the node has applied is found. */
  async #search(member?: Member): Promise<void> {
    const search = async ({ state }: Running) => {
      const erased = this.events.findLast(({ version }) => state.payloads.erasedBy(version));
      const count = await countOf(state, erased ? JSON.stringify(payloadOf(erased.serial)) : '');
      if (erased && count > 0) throw new Error(`a search has found the erased version ${erased.version}`);
    };
    await this.#request('search', search, member);
  }

  #markExpired(): void {
    const now = Date.now();
    for (const event of this.events)
      if (event.expiresAt > 0 && event.expiresAt <= now && !this.#isHeld(event) && !this.#isKept(event))
        event.mayBeExpired = true;
  }

  #isHeld({ tenant }: Event): boolean {
    return this.#held.has(undefined) || this.#held.has(tenant);
  }

  #isKept({ tenant, version }: Event): boolean {
    return this.#extensionsOf(tenant).some(({ before, until }) => version < before! && until > Date.now());
  }

  #extensionsOf(tenant: string | undefined): readonly LoggedExtension[] {
    return this.#extensions.get(tenant) ?? this.#extensions.get(undefined) ?? [];
  }

  /** Mostly a recent one, because the tail changes most often. */
  #someEvent(): Event | undefined {
    const candidates = this.#random.chance(0.6) ? this.events.slice(-20) : this.events;
    return candidates.length > 0 ? this.#random.pick(candidates) : undefined;
  }

  /** Resolves with undefined if the request fails, as it may during a fault. */
  async #request<Result>(
    what: string,
    send: (to: Running) => Promise<Result>,
    { running, place } = this.#random.pick(this.members),
  ): Promise<Result | undefined> {
    if (!running) return undefined;
    this.#trace(`${what} on ${place.name}`);
    try {
      return await send(running);
    } catch (error) {
      if (!(error instanceof QedError) || error.code === 'bug') throw error;
      this.#trace(`failed: ${error.message}`);
      return undefined;
    }
  }

  async #append(count: number): Promise<void> {
    const tenants = Array.from({ length: count }, () => this.#random.pick(TENANTS));
    const first = this.#serials;
    this.#serials += count;
    await this.#request(`append ${count} events`, async ({ node }) => {
      const read = (at: number) => ({ event: payloadOf(first + at), tenant: tenants[at] });
      const { versionFirst } = await node.writer.add({
        key: undefined,
        ...readAll(count, read),
      });
      for (const [at, tenant] of tenants.entries()) {
        const version = versionFirst + at;
        const { expiresAt } = decodeHeader(node.reader.header(version))!;
        const { time } = node.reader.entry(version);
        const status = { mayBeErased: false, mayBeExpired: false, purgedFrom: new Set<never>() };
        this.events.push({ serial: first + at, version, tenant, time, expiresAt, ...status });
      }
    });
  }

  /** The events must belong to one tenant. */
  async #erase(...candidates: (Event | undefined)[]): Promise<void> {
    const events = candidates.filter((event): event is Event => event?.mayBeErased === false);
    if (!events[0]) return;
    const { tenant } = events[0];
    const versions = events.map(({ version }) => version);
    await this.#request(`erase version ${versions.join(', ')}`, async ({ node }) => {
      for (const event of events) {
        event.mayBeErased = true;
        event.erasedAt ??= Date.now();
      }
      try {
        const ranges = versions.map((version): [number, number] => [version, version]);
        const erased = await eraseEvents(node, { ranges, reason: 'request', tenant });
        if (erased.ignored.length === 0) for (const event of events) event.erasedBy = erased.version;
      } catch (error) {
        if (hasCode(error, 'system-event-rejected')) for (const event of events) event.mayBeErased = false;
        throw error;
      }
    });
  }

  /** A purge that meets a corrupt block drops it, which is when a copy is easiest to lose. */
  async #damage(): Promise<void> {
    const event = this.#someEvent();
    const member = this.#random.chance(0.8) ? this.#random.pick(this.members) : undefined;
    if (!event || !(await this.#flipBit(event, member))) return;
    if (this.#random.chance(0.3)) this.#slowDisk(member);
    if (this.#random.chance(0.7)) await this.#erase(event);
  }

  async #flipBit(event: Event, member: Member | undefined): Promise<boolean> {
    const name = await flipBit(this, event, member, this.#random);
    if (name) this.#trace(`flipped a bit at version ${event.version} in ${name}`);
    return name !== undefined;
  }

  async #read(): Promise<void> {
    const versions = this.events.map(({ version }) => version);
    if (versions.length > 0) await this.#request('read', ({ node }) => node.reader.payloads(versions));
  }

  #setLifetime(): Promise<void> {
    return this.#setPolicy({
      tenant: this.#random.pick(TENANTS),
      lifetimeMs: this.#random.pick([0, MINUTE_MS, MINUTE_MS, 15 * MINUTE_MS, 10 * DAY_MS]),
    });
  }

  #setHold(tenant: string | undefined, hold: boolean): Promise<void> {
    return this.#setPolicy({ tenant, hold });
  }

  async #setPolicy(change: RetentionChange): Promise<void> {
    const { tenant, hold, lifetimeMs, isPlanChange = false } = change;
    await this.#request(`set ${JSON.stringify(change)}`, async ({ node }) => {
      if (hold === false) this.#held.delete(tenant);
      // Until the response arrives, only what both lifetimes keep is certain.
      const oldest = this.events.find((event) => event.expiresAt > 0 && isRequired(event));
      const limit = lifetimeMs && oldest && !isPlanChange ? oldest.time + lifetimeMs : Infinity;
      this.#extensions.set(
        tenant,
        this.#extensionsOf(tenant).map(({ before, until }) => ({ before, until: Math.min(until, limit) })),
      );
      this.#unsettled.add(tenant);
      const { policy } = await setRetention(node, { ...change, confirmDeletion: !isPlanChange });
      this.#markExpired();
      this.#unsettled.delete(tenant);
      this.#extensions.set(tenant, policy.extensions ?? []);
      if (hold) this.#held.add(tenant);
    });
    // Whether the tenant still inherits the default policy is unknown too.
    if (this.#unsettled.has(tenant)) this.#extensions.set(tenant, []);
  }

  #skip(ms: number): void {
    this.#trace(`skip ${ms / MINUTE_MS} minutes`);
    this.#time.skip(ms);
  }

  /** At most one node is down, and a lone node not for long. */
  async #crashOrRestart(preferred?: Member): Promise<void> {
    const down = this.members.find(({ running }) => !running);
    const member = down ?? preferred ?? this.#random.pick(this.members);
    if (member.running) {
      this.#trace(`crash ${member.place.name}`);
      await member.crash();
      if (this.members.length > 1 && this.#random.chance(0.6)) return;
    }
    this.#trace(`restart ${member.place.name}`);
    await member.start();
  }

  #disturbBucket(fault = this.#random.pick(BUCKET_FAULTS), ms = this.#random.below(10_000)): void {
    this.#trace(`the bucket has ${fault} for ${ms} ms`);
    this.bucket.fault = fault;
    setTimeout(() => this.bucket.fault === fault && (this.bucket.fault = undefined), ms);
  }

  #slowDisk(member = this.#random.pick(this.members), ms = this.#random.below(15_000)): void {
    this.#trace(`the disk of ${member.place.name} is slow`);
    member.isDiskSlow = true;
    setTimeout(() => (member.isDiskSlow = false), ms);
  }

  /** Ends the faults, and lets enough time pass for scrubbing, expiry and the daily sweep. */
  async #settle(): Promise<string | undefined> {
    this.#trace('the faults end');
    this.bucket.fault = undefined;
    for (const member of this.members) {
      member.isDiskSlow = false;
      if (!member.running) await member.start();
    }
    await sleep(LATE_MS_MAX);
    let problem = await findForgotten(this);
    if (problem) return problem;
    for (const tenant of TENANTS) if (this.#unsettled.has(tenant)) await this.#setPolicy({ tenant });
    for (let round = 0; round < SETTLE_ROUNDS_MAX; round++) {
      this.#skip(31 * DAY_MS);
      // Only a requested repair searches unreferenced objects.
      if (round === SETTLE_ROUNDS_MAX / 2)
        for (const { running } of this.members) running!.repair.request({});
      await sleep(3_000 * (round + 1));
      this.#markExpired();
      problem = (await this.#findUnserved()) ?? this.#findUnarchived() ?? this.#findUndeleted();
      if (!problem) break;
      this.#trace(`not settled: ${problem}`);
    }
    return problem ?? findFalseAlarm(this);
  }

  async #findUnserved(): Promise<string | undefined> {
    const required = this.events.filter(isRequired);
    for (const { running, place } of required.length > 0 ? this.members : []) {
      try {
        const rows = await running!.node.reader.payloads(required.map(({ version }) => version));
        const absent = required.find(
          ({ serial }, at) => !rows[at] || decodeUtf8(rows[at].payload) !== payloadOf(serial),
        );
        if (absent) return `${place.name} does not serve version ${absent.version}`;
      } catch (error) {
        return `${place.name} cannot read: ${String(error)}`;
      }
    }
    return undefined;
  }

  #findUnarchived(): string | undefined {
    const names = this.bucket.published()?.names ?? [];
    const absent = this.events.find(
      (one) => isRequired(one) && !this.bucket.place.findIntact(one.serial, names),
    );
    return absent && `the archive lacks version ${absent.version}`;
  }

  #findUndeleted(lapsed: readonly Event[] = []): string | undefined {
    for (const event of this.events) {
      const isKept = this.#isKept(event) && !lapsed.includes(event);
      const mayStay = !event.mayBeExpired || this.#isHeld(event) || isKept;
      if (event.erasedBy === undefined && mayStay) continue;
      for (const { place } of [...this.members, this.bucket]) {
        const name = place.find(event.serial) ?? place.findInColumns(event.serial);
        if (name) return `version ${event.version} is still in ${name} of ${place.name}`;
      }
    }
    return undefined;
  }
}
