// A random history of a log, as plain data, and what follows from it by the specification.
// The position of an entry is its version. Nothing here calls the product.
import { type LabelRule } from '../../src/core/protocol/label-rules/rule.ts';
import { type Random } from '../fixtures/random.ts';
import { referenceLabels } from '../reference/label-rules.ts';

const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;
const START = Date.UTC(2026, 2, 25);
const LENGTH = 40;

export const ACTIONS = ['created', 'paid', 'deleted'];
export const PEOPLE = ['alice', 'bob', 'carol'];
export const INVOICES = ['inv_0', 'inv_1', 'inv_2'];
const WORDS = ['routine', 'kickback', 'overdue'];
export const CASES = ['case:1', 'case:2'];
/** One more than a rule can index. */
const BULK_TARGETS = 17;

/** A tenant's name, or null for the default tenant. */
export type TenantName = string | null;

export interface ClientEvent {
  readonly type: 'event';
  /** `text` is not JSON, so no rule can label it. Of a `digest`, the log never gets the payload. */
  readonly form: 'json' | 'text' | 'digest';
  readonly action: string;
  readonly actor: string;
  readonly approver: string;
  readonly targets: readonly string[];
  readonly word: string;
  readonly occurredAt: number;
  readonly settledAt: number;
  /** The labels that the writer gives. */
  readonly given: readonly string[];
}

type Content =
  | ClientEvent
  | { readonly type: 'rules'; readonly rules: readonly LabelRule[] }
  | { readonly type: 'retention'; readonly lifetimeMs: number; readonly hold: boolean }
  | { readonly type: 'erasure'; readonly erased: number }
  | { readonly type: 'tenant-secret' | 'credential' };

export type Entry<Type extends Content['type'] = Content['type']> = Content & {
  readonly type: Type;
  readonly version: number;
  readonly time: number;
  readonly tenant: TenantName;
};

export interface History {
  readonly entries: readonly Entry[];
  /** The named tenants. Each has a bound API key, created by the last entries. */
  readonly tenants: readonly string[];
  /** The time of the reads. */
  readonly now: number;
}

export function drawHistory(random: Random): History {
  const tenants = random.chance(0.85) ? ['acme', 'globex'] : [];
  const entries: Entry[] = [];
  let time = START;
  const push = (tenant: TenantName, content: Content) =>
    entries.push({ ...content, version: entries.length, time, tenant });
  const drawTenant = () => random.pick([null, ...tenants, ...tenants.slice(0, 1)]);
  const drawPolicyTenant = () => (random.chance(0.5) ? null : drawTenant());
  // In some logs the rules come first and stay, and in some every event is JSON.
  const isRuled = random.chance(0.4);
  const isAllJson = random.chance(0.4);

  if (tenants.length > 0) push(null, { type: 'tenant-secret' });
  if (isRuled || random.chance(0.5)) push(null, { type: 'rules', rules: drawRules(random, true) });
  if (random.chance(0.7)) push(null, { type: 'retention', lifetimeMs: 3 * DAY_MS, hold: false });
  while (entries.length < LENGTH) {
    time += random.below(12) * HOUR_MS + 1;
    const roll = random.below(100);
    const tenant = drawTenant();
    const erasable = eventsOf({ entries }).filter((event) => event.tenant === tenant);
    if (roll < 8) push(drawPolicyTenant(), { type: 'rules', rules: drawRules(random, isRuled) });
    else if (roll < 17) {
      const lifetimeMs = random.pick([0, 2, 3]) * DAY_MS;
      push(drawPolicyTenant(), { type: 'retention', lifetimeMs, hold: random.chance(0.55) });
    } else if (roll < 25 && erasable.length > 0 && !isHeld({ entries }, tenant))
      push(tenant, { type: 'erasure', erased: random.pick(erasable).version });
    else push(tenant, drawEvent(random, time, isAllJson));
  }
  for (const _ of tenants) push(null, { type: 'credential' });
  return { entries, tenants, now: time + random.below(48) * HOUR_MS + HOUR_MS / 2 };
}

/** The rules `who` and `date` change their pointers, and with them what a query means. */
function drawRules(random: Random, hasAll: boolean): LabelRule[] {
  const rules: LabelRule[] = [
    { name: 'action', pointer: '/action', type: 'value' },
    { name: 'targets.id', pointer: '/targets/*/id', type: 'value' },
    { name: 'who', pointer: random.pick(['/actor', '/approver']), type: 'value' },
    { name: 'date', pointer: random.pick(['/occurredAt', '/settledAt']), type: 'date' },
  ];
  return rules.filter(() => hasAll || random.chance(0.75));
}

function drawEvent(random: Random, time: number, isAllJson: boolean): ClientEvent {
  const form = isAllJson || random.chance(0.85) ? 'json' : random.pick(['text', 'text', 'digest'] as const);
  const targets =
    form === 'json' && random.chance(0.1)
      ? Array.from({ length: BULK_TARGETS - 1 + random.below(3) }, (_, i) => `inv_${i}`)
      : [random.pick(INVOICES)];
  return {
    type: 'event',
    form,
    action: random.pick(ACTIONS),
    actor: random.pick(PEOPLE),
    approver: random.pick(PEOPLE),
    targets,
    word: random.pick(WORDS),
    occurredAt: time - random.pick([0, 1, 30]) * HOUR_MS,
    settledAt: time - random.pick([0, 50]) * HOUR_MS,
    given: random.chance(0.4) ? [random.pick(CASES)] : [],
  };
}

export function payloadOf(event: Entry<'event'>): string {
  const { version, action, actor, approver, targets, word } = event;
  if (event.form === 'text') return `line ${version} ${word} action=${action} targets.id=${targets[0]!}`;
  return JSON.stringify({
    occurredAt: new Date(event.occurredAt),
    settledAt: new Date(event.settledAt),
    action,
    actor,
    approver,
    targets: targets.map((id) => ({ id })),
    note: `${word} ${version}`,
  });
}

type Entries = Pick<History, 'entries'>;

export function entriesOf<Type extends Entry['type']>({ entries }: Entries, type: Type): Entry<Type>[] {
  return entries.filter((entry): entry is Entry<Type> => entry.type === type);
}

export const eventsOf = (history: Entries): Entry<'event'>[] => entriesOf(history, 'event');

/** The tenant's own last policy before a version, or else that of the default tenant. */
function effective<Policy extends Entry>(policies: readonly Policy[], tenant: TenantName, version: number) {
  const lastOf = (name: TenantName) =>
    policies.findLast((one) => one.tenant === name && one.version < version);
  return lastOf(tenant) ?? lastOf(null);
}

function rulesAt(history: Entries, tenant: TenantName, version: number): readonly LabelRule[] {
  return effective(entriesOf(history, 'rules'), tenant, version)?.rules ?? [];
}

export function hasRule(history: Entries, tenant: TenantName, name: string, version: number): boolean {
  return rulesAt(history, tenant, version).some((rule) => rule.name === name);
}

/** The labels that an honest log gives to an entry. A system event has the name of its chain. */
export function labelsOf(history: Entries, entry: Entry): string[] {
  if (entry.type !== 'event') return [`qed:${entry.type}`];
  const rules = rulesAt(history, entry.tenant, entry.version);
  if (rules.length === 0) return [...entry.given];
  return [
    ...entry.given,
    ...referenceLabels(rules, Buffer.from(entry.form === 'digest' ? '' : payloadOf(entry))),
  ];
}

/** True if the policies before `version` put the tenant under a legal hold. */
function isHeld(history: Entries, tenant: TenantName, version = Infinity): boolean {
  return [tenant, null].some((name) => effective(entriesOf(history, 'retention'), name, version)?.hold);
}

/** The time until which the policies before `version` suspend the event's expiry, or 0. */
function suspendedUntil(history: Entries, event: Entry, version: number): number {
  const { tenant } = event;
  if (isHeld(history, tenant, version)) return Infinity;
  return keepUntilOf(history, effective(entriesOf(history, 'retention'), tenant, version), event);
}

/** The time until which a policy keeps an event from before a raise, or 0. */
function keepUntilOf(history: Entries, policy: Entry<'retention'> | undefined, event: Entry): number {
  if (!policy) return 0;
  const all = entriesOf(history, 'retention');
  const lifetimeAt = (version: number) =>
    (effective(all, policy.tenant, version)?.lifetimeMs ?? 0) || Infinity;
  const lifetime = policy.lifetimeMs || Infinity;
  const last = entriesOf(history, 'event').findLast(
    ({ version, tenant, form }) =>
      version < policy.version &&
      form !== 'digest' &&
      effective(all, tenant, policy.version + 1) === policy &&
      lifetimeAt(version) < lifetime,
  );
  const next =
    last &&
    all.find((one) => one.version > last.version && effective(all, policy.tenant, one.version + 1) === one);
  const isRaise = lifetime > lifetimeAt(policy.version);
  const kept = isRaise ? keepUntilOf(history, effective(all, policy.tenant, policy.version), event) : 0;
  return Math.max(kept, next && event.version < next.version ? next.time + lifetime : 0);
}

/**
 * What the log owes to a reader at `history.now`:
 * - `owed`: the payload.
 * - `held`: the payload, but only because holds or longer lifetimes have kept it since its expiry.
 * - `released`: nothing, because the payload is erased or expired, or was never stored.
 */
export function dutyFor(history: History, entry: Entry): 'owed' | 'held' | 'released' {
  if (entry.type !== 'event') return entry.type === 'tenant-secret' ? 'released' : 'owed';
  const isErased = entriesOf(history, 'erasure').some(({ erased }) => erased === entry.version);
  if (isErased || entry.form === 'digest') return 'released';
  const lifetimeMs = effective(entriesOf(history, 'retention'), entry.tenant, entry.version)?.lifetimeMs ?? 0;
  const expiresAt = entry.time + lifetimeMs;
  if (lifetimeMs === 0 || expiresAt > history.now) return 'owed';
  const later = entriesOf(history, 'retention').filter(({ time }) => time >= expiresAt);
  const isKept = [...later, { version: Infinity, time: history.now }].every(
    ({ version, time }) => suspendedUntil(history, entry, version) > time,
  );
  return isKept ? 'held' : 'released';
}

/** The pointers by which a search reads a field: those at the event and those at the snapshot. */
function pointersOf(history: Entries, { tenant, version }: Entry, name: string): string[] {
  return [version, Infinity]
    .flatMap((at) => rulesAt(history, tenant, at))
    .flatMap((rule) => (rule.name === name ? rule.pointer : []));
}

export type Field = 'action' | 'targets.id' | 'who';

export function valuesOf(history: Entries, event: Entry<'event'>, field: Field): readonly string[] {
  if (field === 'action') return [event.action];
  if (field === 'targets.id') return event.targets;
  if (event.form === 'text') return [];
  return pointersOf(history, event, field).map((pointer) =>
    pointer === '/actor' ? event.actor : event.approver,
  );
}

export function eventTimeOf(history: Entries, entry: Entry): number {
  if (entry.type !== 'event' || entry.form === 'text') return entry.time;
  const pointers = pointersOf(history, entry, 'date');
  return pointers.length === 0 || pointers.includes('/occurredAt') ? entry.occurredAt : entry.settledAt;
}
