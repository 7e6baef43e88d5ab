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
    this.events.push({ version, tenant, day: this.day, lifetime, extendedUntil: 0, hasLapsed: false });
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
      const isHeld = this.#holds.has(undefined) || this.#holds.has(event.tenant);
      event.hasLapsed ||= !isHeld && this.day >= Math.max(event.day + event.lifetime, event.extendedUntil);
    }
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
  const start = Date.now();
  const now = () => start + reference.day * DAY_MS;
  return withApi({ now, api: { access: administrators('k') } }, async (api) => {
    const { node, state } = api;

    async function record(): Promise<void> {
      const tenant = random.pick(TENANTS);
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
    const wait = () => reference.wait(random.pick([1, 1, 2, 4]));

    /** Requires this status of the protected events, and `expired` of all others. */
    async function expectStatuses(ofProtected: string, transport = injectTransport(api.app)): Promise<void> {
      const client = clientOf(api, { apiKey: 'k', now, transport, allowIncomplete: true });
      const statuses = new Map<number, string>();
      for await (const event of client.list({ allTenants: true }))
        statuses.set(event.version, event.payloadStatus);
      expect(reference.events.map(({ version }) => [version, statuses.get(version)])).toEqual(
        reference.events.map(({ version, hasLapsed }) => [version, hasLapsed ? 'expired' : ofProtected]),
      );
    }

    await setRetention(node, { lifetimeMs: 2 * DAY_MS });
    // In every other run, tenants first follow the default policy for a while.
    const inherited = [record, record, wait, () => administer([undefined])];
    const all = [record, record, record, wait, wait, changePlan, changePlan, changePlan, repeatPlan];
    for (let step = 1; step <= STEPS; step++) {
      await random.pick(seed % 2 === 1 && step < 15 ? inherited : [...all, administer, holdOrRelease])();
      await state.maintenance.expire(now());
      const versions = reference.events.map(({ version }) => version);
      const kept = reference.events.filter(({ hasLapsed }) => !hasLapsed).map(({ version }) => version);
      expect({
        step,
        required: versions.filter((version) => isRequired(state, version, now())),
        stored: versions.filter((version) => state.payloads.has(version)),
      }).toEqual({ step, required: kept, stored: kept });
      if (step % 14 > 0) continue;
      await expectStatuses('present');
      await expectStatuses('withheld', deletingAll(api));
    }
  });
});
