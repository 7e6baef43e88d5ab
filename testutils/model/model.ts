// The expected content of a log. Written from the specification, without the product's rules.
//
// Time is in days. The clock advances by even numbers and all durations are odd, so the real time
// that a run takes never decides an outcome.
import { type KIND } from '../../src/core/protocol/entry-kinds.ts';
import { Keys } from './keys.ts';

export const DAY_MS = 86_400_000;
const MINIMUM_AGE_DELAY_DAYS = 7;

export type Tenant = string | undefined;

export interface Policy {
  readonly lifetime: number;
  readonly minimumAge: number;
  readonly hold: boolean;
}

export interface ClientEvent {
  readonly text: string;
  readonly tenant: Tenant;
  readonly labels: readonly string[];
  readonly isStored: boolean;
  readonly writer: string;
}

export interface ModelEvent extends ClientEvent {
  readonly version: number;
  readonly kind: keyof typeof KIND;
  readonly day: number;
  /** 0 if the payload never expires. */
  readonly lifetime: number;
  erasure?: {
    readonly version: number;
    readonly reason: string;
    readonly writer: string;
    readonly day: number;
  };
  /**
   * True once the event has been expired without a hold or a longer lifetime. A later hold protects
   * only remaining copies.
   */
  mayBeDeleted: boolean;
}

export class Model {
  readonly events: ModelEvent[] = [];
  readonly #policies: (Policy & {
    readonly tenant: Tenant;
    readonly day: number;
    readonly version: number;
    /** For each earlier version, the day until which the policy extends it. */
    readonly keepUntil: readonly number[];
  })[] = [];
  readonly keys = new Keys();
  day = 0;

  has(kind: ModelEvent['kind']): boolean {
    return this.events.some((event) => event.kind === kind);
  }

  /** Returns the versions. */
  append(events: readonly ClientEvent[]): number[] {
    for (const { tenant, writer } of events) this.#useTenant(tenant, writer);
    return events.map((event) => {
      const { lifetime } = this.policy(event.tenant);
      const expires = event.isStored && lifetime > 0;
      return this.#push(event, 'client', expires ? Math.max(lifetime, this.#minimumAge(event.tenant)) : 0);
    });
  }

  /** An earlier event counts even if it is erased, expired or only a digest. True if appended. */
  appendIfAbsent(event: ClientEvent): boolean {
    const isAbsent = !this.events.some(({ text, tenant }) => text === event.text && tenant === event.tenant);
    if (isAbsent) this.append([event]);
    return isAbsent;
  }

  appendSystem(kind: ModelEvent['kind'], writer: string, tenant?: string): number {
    this.#useTenant(tenant, writer);
    return this.#push({ text: '', tenant, labels: [], isStored: true, writer }, kind, 0);
  }

  erase(
    versions: readonly number[],
    reason: string,
    writer: string,
    tenant: Tenant,
  ): 'not sent' | 'rejected' | 'partial' | 'erased' {
    const named = versions.map((version) => this.events[version]!);
    const own = named.filter((one) => one.kind === 'client' && one.tenant === tenant);
    if (own.length === 0) return 'not sent';
    if (this.#isHeld(tenant) || named.some(({ day }) => day + this.#minimumAge(tenant) > this.day))
      return 'rejected';
    const version = this.appendSystem('erasure', writer, tenant);
    const covered = own.filter((one) => one.isStored);
    for (const event of covered) event.erasure ??= { version, reason, writer, day: this.day };
    return covered.length === named.length ? 'erased' : 'partial';
  }

  setPolicy(change: Partial<Policy>, writer: string, tenant: Tenant): void {
    const version = this.appendSystem('retention', writer, tenant);
    const hold = this.#policies.findLast((policy) => policy.tenant === tenant)?.hold ?? false;
    const { lifetime } = change;
    const keepUntil = this.events.map((event) =>
      lifetime === undefined
        ? this.keepUntil(tenant, event.version)
        : this.#extend(tenant, lifetime, event.version),
    );
    this.#policies.push({
      ...this.policy(tenant),
      hold,
      ...change,
      tenant,
      version,
      day: this.day,
      keepUntil,
    });
    this.advance(0);
  }

  policy(tenant: Tenant): Policy {
    return this.#history(tenant).at(-1) ?? { lifetime: 0, minimumAge: 0, hold: false };
  }

  advance(days: number): void {
    this.day += days;
    if (days > 0) this.keys.endTokens();
    for (const event of this.events) event.mayBeDeleted ||= this.mustBeDeleted(event);
  }

  mustBeDeleted({ day, lifetime, tenant, version, mayBeDeleted }: ModelEvent): boolean {
    const isKept = !mayBeDeleted && this.day < this.keepUntil(tenant, version);
    return lifetime > 0 && day + lifetime < this.day && !this.#isHeld(tenant) && !isKept;
  }

  /** The day until which a longer lifetime keeps a version, or 0. The oldest is kept longest. */
  keepUntil(tenant: Tenant, version = 0): number {
    return this.#history(tenant).at(-1)?.keepUntil[version] ?? 0;
  }

  /** True if this lifetime is refused without a confirmation. */
  needsConfirmation(tenant: Tenant, lifetime: number): boolean {
    const isLower = (lifetime || Infinity) < (this.policy(tenant).lifetime || Infinity);
    const isShortened = ({ version }: ModelEvent) => {
      const kept = this.keepUntil(tenant, version);
      return kept > this.day && kept > this.#extend(tenant, lifetime, version);
    };
    return isLower && this.#hadEvents(tenant) && this.events.some(isShortened);
  }

  /** False for a tenant that began after the policy that it inherits. */
  #hadEvents(tenant: Tenant): boolean {
    const current = this.#history(tenant).at(-1)?.version ?? -1;
    return this.events.some((event) => event.tenant === tenant && event.version <= current);
  }

  /** The end of a version's extension after a confirmed change of the lifetime. */
  #extend(tenant: Tenant, lifetime: number, version: number): number {
    const days = lifetime || Infinity;
    const isRaise = days > (this.policy(tenant).lifetime || Infinity);
    const kept = this.keepUntil(tenant, version);
    const needed = this.#dayOfAge(tenant, days, version);
    if (kept <= needed || !this.#hadEvents(tenant)) return needed;
    const floor = isRaise ? Infinity : this.#dayOfAge(tenant, this.#minimumAge(tenant), version);
    return Math.max(needed, Math.min(kept, floor));
  }

  /**
   * The day on which all events that were logged with a shorter lifetime have reached this age. It
   * is 0 for a version after all their policies.
   */
  #dayOfAge(tenant: Tenant, days: number, version: number): number {
    const history = this.#history(tenant);
    const inherits = (one: Tenant) => !this.#policies.some((policy) => policy.tenant === one);
    const follows = (one: Tenant) => one === tenant || (tenant === undefined && inherits(one));
    for (let at = history.length - 1; at >= 0; at--) {
      const { lifetime, minimumAge, version: first } = history[at]!;
      const end = history[at + 1] ?? { day: this.day, version: this.events.length };
      if (version >= end.version) break;
      if (lifetime === 0 || Math.max(lifetime, minimumAge) >= days) continue;
      const logged = this.events.slice(first, end.version);
      if (logged.some((event) => event.lifetime > 0 && follows(event.tenant))) return end.day + days;
    }
    return 0;
  }

  #isHeld(tenant: Tenant): boolean {
    return this.policy(tenant).hold || this.policy(undefined).hold;
  }

  /** The policies that were ever effective for a tenant. */
  #history(tenant: Tenant) {
    let hasOwn = false;
    return this.#policies.filter((policy) => {
      hasOwn ||= policy.tenant === tenant;
      return policy.tenant === (hasOwn ? tenant : undefined);
    });
  }

  #minimumAge(tenant: Tenant): number {
    const { day } = this;
    const inForce = this.#history(tenant).filter(
      (_, at, all) => day - (all[at + 1]?.day ?? day) < MINIMUM_AGE_DELAY_DAYS,
    );
    return Math.max(0, ...inForce.map(({ minimumAge }) => minimumAge));
  }

  #useTenant(tenant: Tenant, writer: string): void {
    if (tenant !== undefined && !this.has('tenant-secret')) this.appendSystem('tenant-secret', writer);
  }

  #push(event: ClientEvent, kind: ModelEvent['kind'], lifetime: number): number {
    const version = this.events.length;
    this.events.push({ ...event, version, kind, day: this.day, lifetime, mayBeDeleted: false });
    return version;
  }
}
