// Random plans, waits and holds on a node, against a reference that follows each event through
// time. The reference has no policies with extensions, and never looks back for a suspension.
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { editPages } from '../../../../testutils/reference/compact.ts';
import { type Transport } from '../../../client/transport/transport.ts';
import { isRequired } from '../../state/retention.ts';
import { setRetention } from './service.ts';

const DAY_MS = 86_400_000;
const TENANTS = ['acme', 'globex'];
const PLAN_DAYS = [2, 2, 2, 5, 9, 30];
const STEPS = 70;
/** The days between two events. Many such events share a file, but not an expiry. */
const TICK = 1 / 128;

/** A tenant, or undefined for the whole log. */
type Scope = string | undefined;

interface ModelEvent {
  readonly version: number;
  readonly tenant: string;
  readonly day: number;
  readonly lifetime: number;
  /** The next change of the policy that the event was logged under. */
  policyEnd?: { readonly day: number; readonly version: number };
  extendedUntil: number;
  /** True from the first moment at which nothing protected the event. */
  hasLapsed: boolean;
  /** The day from which a lapsed event must be deleted, unless a hold has begun since. */
  deletedBy: number;
}

/** All times are in days. */
class Reference {
  readonly events: ModelEvent[] = [];
  readonly #lifetimes = new Map<Scope, number>([[undefined, 2]]);
  readonly #holds = new Set<Scope>();
  day = 0;

  lifetimeOf(scope: Scope): number {
    return this.#lifetimes.get(scope) ?? this.#lifetimes.get(undefined)!;
  }

  record(tenant: string, version: number): void {
    const lifetime = this.lifetimeOf(tenant);
    // A file is deleted when its last payload expires.
    const deletedBy = this.day + lifetime + Math.min(1, lifetime / 16);
    const { day } = this;
    this.events.push({ version, tenant, day, lifetime, extendedUntil: 0, hasLapsed: false, deletedBy });
    this.wait(TICK);
  }

  setLifetime(scope: Scope, lifetime: number, version: number, confirmsDeletion: boolean): void {
    const isRaise = lifetime > this.lifetimeOf(scope);
    const events = this.#endPolicy(scope, version);
    const end = events.findLast((event) => event.lifetime < lifetime)?.policyEnd;
    for (const event of events) {
      const needed = end && event.version < end.version ? end.day + lifetime : 0;
      if (isRaise) event.extendedUntil = Math.max(event.extendedUntil, needed);
      else if (confirmsDeletion) event.extendedUntil = Math.min(event.extendedUntil, needed);
    }
    this.#lifetimes.set(scope, lifetime);
    this.wait(0);
  }

  setHold(scope: Scope, hold: boolean, version: number): void {
    this.#endPolicy(scope, version);
    this.#lifetimes.set(scope, this.lifetimeOf(scope));
    if (hold) this.#holds.add(scope);
    else this.#holds.delete(scope);
    this.wait(0);
  }

  wait(days: number): void {
    this.day += days;
    for (const event of this.events) {
      if (event.hasLapsed || this.isHeld(event)) continue;
      event.hasLapsed = this.day >= Math.max(event.day + event.lifetime, event.extendedUntil);
      // The end of an extension may wait for the next pass, but a release does not.
      if (event.hasLapsed && days > 0) event.deletedBy = Math.max(event.deletedBy, event.extendedUntil + 0.5);
    }
  }

  isHeld({ tenant }: ModelEvent): boolean {
    return this.#holds.has(undefined) || this.#holds.has(tenant);
  }

  /** Returns the events that follow the policy of this scope. */
  #endPolicy(scope: Scope, version: number): ModelEvent[] {
    const events = this.events.filter(({ tenant }) =>
      scope === undefined ? !this.#lifetimes.has(tenant) : tenant === scope,
    );
    for (const event of events) event.policyEnd ??= { day: this.day, version };
    return events;
  }
}

/** A node that claims to have deleted every payload. */
function deletingAll({ app }: TestApi): Transport {
  const omit = (text: string) =>
    JSON.stringify(JSON.parse(text), (_name, value: { event?: unknown } | null) =>
      typeof value?.event === 'string' && value.event.startsWith('invoice')
        ? { ...value, event: undefined, labels: undefined, tenant: undefined, tenantKey: undefined }
        : value,
    );
  return async (...request) => {
    const response = await injectTransport(app)(...request);
    return { ...response, bytes: Buffer.from(editPages(Buffer.from(response.bytes).toString(), omit)) };
  };
}

it.each(seedList(6, testSeed()))('keeps exactly the protected events, with seed %i', (seed) => {
  const random = seededRandom(seed);
  const reference = new Reference();
  // The periods of files are powers of two, in seconds. Each run starts at the same place in them.
  const start = Math.ceil(Date.now() / 65_536_000) * 65_536_000;
  const now = () => start + reference.day * DAY_MS;
  return withApi({ now, api: { access: administrators('k') } }, async (api) => {
    const { node, state } = api;

    async function record(tenant = random.pick(TENANTS)): Promise<void> {
      await node.writer.add(payloadRequest([`invoice ${reference.events.length}`], { tenants: [tenant] }));
      reference.record(tenant, node.reader.version!);
    }
    async function setPlan(tenant: string, days: number): Promise<void> {
      if (days === Infinity || days < reference.lifetimeOf(undefined)) return;
      const { version } = await setRetention(node, { tenant, lifetimeMs: days * DAY_MS, isPlanChange: true });
      reference.setLifetime(tenant, days, version, false);
    }
    const changePlan = () => setPlan(random.pick(TENANTS), random.pick(PLAN_DAYS));
    function repeatPlan(): Promise<void> {
      const tenant = random.pick(TENANTS);
      return setPlan(tenant, reference.lifetimeOf(tenant));
    }
    async function administer(scopes: Scope[] = [undefined, undefined, ...TENANTS]): Promise<void> {
      const tenant = random.pick(scopes);
      const days = random.pick(tenant === undefined ? [1, 2, 2, 5] : [...PLAN_DAYS, Infinity]);
      const lifetimeMs = days === Infinity ? 0 : days * DAY_MS;
      const { version } = await setRetention(node, { tenant, lifetimeMs, confirmDeletion: true });
      reference.setLifetime(tenant, days, version, true);
    }
    async function holdOrRelease(): Promise<void> {
      const [tenant, hold] = [random.pick([undefined, ...TENANTS]), random.chance(0.3)];
      reference.setHold(tenant, hold, (await setRetention(node, { tenant, hold })).version);
    }
    const isStored = ({ version }: ModelEvent) => state.payloads.has(version);
    const wait = () => reference.wait(random.pick([1, 1, 2, 4]));

    /** Begins a raise or a hold between the expiry times of two events in one file. */
    async function interruptExpiry(): Promise<void> {
      const tenant = random.pick(TENANTS);
      const lifetime = reference.lifetimeOf(tenant);
      if (lifetime > 9) return;
      for (let count = 0; count < 2; count++) await record(tenant);
      reference.wait(lifetime - 2 * TICK);
      const isHold = random.chance(0.3);
      if (isHold) reference.setHold(tenant, true, (await setRetention(node, { tenant, hold: true })).version);
      for (const days of [30, lifetime]) await setPlan(tenant, days);
    }

    async function expectStatuses(
      statusOf: (event: ModelEvent) => string,
      transport = injectTransport(api.app),
    ): Promise<void> {
      const client = clientOf(api, { apiKey: 'k', now, transport, allowIncomplete: true });
      const statuses = new Map<number, string>();
      for await (const event of client.list({ allTenants: true }))
        statuses.set(event.version, event.payloadStatus);
      expect(reference.events.map(({ version }) => [version, statuses.get(version)])).toEqual(
        reference.events.map((event) => [event.version, statusOf(event)]),
      );
    }

    await setRetention(node, { lifetimeMs: 2 * DAY_MS });
    // In every other run, tenants first follow the default policy for a while.
    const inherited = [record, record, wait, () => administer([undefined])];
    const all = [record, record, record, wait, wait, changePlan, changePlan, changePlan, repeatPlan];
    for (let step = 1; step <= STEPS; step++) {
      await random.pick(
        seed % 2 === 1 && step < 15 ? inherited : [...all, administer, holdOrRelease, interruptExpiry],
      )();
      const held = reference.events.filter((event) => reference.isHeld(event) && isStored(event));
      await state.maintenance.expire(now());
      const kept = reference.events.filter(({ hasLapsed }) => !hasLapsed);
      const due = reference.events.filter(
        (event) => event.hasLapsed && event.deletedBy <= reference.day && !reference.isHeld(event),
      );
      expect({
        step,
        required: reference.events.filter(({ version }) => isRequired(state, version, now())),
        lost: [...kept, ...held].filter((event) => !isStored(event)),
        overdue: due.filter(isStored),
      }).toEqual({ step, required: kept, lost: [], overdue: [] });
      if (step % 14 > 0) continue;
      await expectStatuses((event) => (isStored(event) ? 'present' : 'expired'));
      await expectStatuses(({ hasLapsed }) => (hasLapsed ? 'expired' : 'withheld'), deletingAll(api));
    }
  });
});
