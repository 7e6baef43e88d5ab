// The tenants, plans and events of the growth benchmark's SaaS. Each event is a function of the
// log's size and its own position, so a run can resume, and can compute every right answer.
import { ACTIONS, draw, rankOf, requestIdOf, type TenantEvent } from '../events.ts';

const DAY_MS = 86_400_000;
/** The years are in the future, because a node refuses a time before its release. */
const START = Date.UTC(2030, 0);
/** The time at which the logs are measured: four days after their last events. */
export const NOW = Date.UTC(2033, 0);

/** A step has the events of a fortnight, which are all logged at its end. */
export const STEPS = 78;
const STEP_MS = 14 * DAY_MS;
export const logTimeOf = (step: number): number => START + (step + 1) * STEP_MS;

export const TENANTS = 10_000;
/** The lifetimes, by a tenant's rank modulo 4. With these, half of the events expire by `NOW`. */
const PLAN_DAYS = [1_095, 365, 730, 30];
export const DEFAULT_PLAN_DAYS = Math.min(...PLAN_DAYS);

/** A session is a run of events in which one person works on two objects. */
const SESSION_EVENTS = 8;
/** The most that a node accepts in one request. */
const BULK_EVENTS_MAX = 10_000;
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

/** The measured tenant. It has one event a week, whatever the size of the log. */
export const SMALL = { tenant: 'small', planDays: 730, stepEvents: 2 };
export const SMALL_OBJECTS = ['doc_1', 'doc_2', 'doc_3', 'doc_4', 'doc_5', 'doc_6', 'doc_7'];
/** The words in the names of objects, which no rule indexes. Every tenant uses all of them. */
export const WORDS = ['budget', 'roadmap', 'payroll', 'minutes', 'forecast'];

/** A tenant with about one event in 1,000, whose export is compared with what was written. */
export const EXPORTED_RANK = 101;
/** The tenant that is erased. It has about one event in 1,000, in nearly every segment. */
export const LEAVER = { rank: 100, tenant: 'org_100', email: 'member10001@example.com' };

interface Plan {
  readonly tenant: string;
  readonly lifetimeMs: number;
}

/** The events of one request: those numbered from `first` up to `end`, and some of `SMALL`. */
export interface Bulk {
  readonly step: number;
  readonly first: number;
  readonly end: number;
  readonly small: readonly SmallEvent[];
}

export interface SmallEvent extends TenantEvent {
  readonly object: string;
  readonly word: string;
  readonly isExpired: boolean;
}

const planDaysOf = (rank: number): number => PLAN_DAYS[rank % PLAN_DAYS.length]!;
const isExpired = (step: number, planDays: number): boolean => logTimeOf(step) + planDays * DAY_MS <= NOW;
const sessionEndOf = (number: number): number => number - (number % SESSION_EVENTS) + SESSION_EVENTS;
const firstOf = (step: number, size: number): number => Math.floor((size * step) / STEPS);

export function* plans(): Generator<Plan> {
  yield { tenant: SMALL.tenant, lifetimeMs: SMALL.planDays * DAY_MS };
  for (let rank = 1; rank <= TENANTS; rank++)
    yield { tenant: `org_${rank}`, lifetimeMs: planDaysOf(rank) * DAY_MS };
}

/** The ranks follow Zipf's law. An even sequence, unlike chance, leaves hardly a tenant out. */
export function tenantRankAt(number: number): number {
  const session = Math.floor(number / SESSION_EVENTS);
  return rankOf(((session * GOLDEN_RATIO) % 1) * 2 ** 32, TENANTS);
}

interface Fields {
  readonly action: string;
  readonly actor: number;
  readonly object: string;
  readonly word: string;
  readonly time: string;
  readonly requestId: string;
}

const textOf = ({ action, actor, object, word, time, requestId }: Fields): string =>
  `{"action":"${action}","actor":{"id":"usr_${actor}","email":"member${actor}@example.com"},` +
  `"targets":[{"type":"document","id":"${object}","name":"The ${word}"}],"occurredAt":"${time}",` +
  `"context":{"ip":"10.${actor % 251}.${actor % 241}.${actor % 7}","requestId":"${requestId}"}}`;

function smallEventsOf(step: number): SmallEvent[] {
  return Array.from({ length: SMALL.stepEvents }, (_, position) => {
    const number = SMALL.stepEvents * step + position;
    const object = SMALL_OBJECTS[number % SMALL_OBJECTS.length]!;
    const word = WORDS[number % WORDS.length]!;
    const time = new Date(START + (number * STEP_MS) / SMALL.stepEvents).toISOString();
    const action = ACTIONS[number % 3]!;
    const text = textOf({ action, actor: number % 4, object, word, time, requestId: requestIdOf(number) });
    return { tenant: SMALL.tenant, text, object, word, isExpired: isExpired(step, SMALL.planDays) };
  });
}

/** All events of the measured tenant, oldest first. */
export const SMALL_EVENTS = Array.from({ length: STEPS }, (_, step) => smallEventsOf(step)).flat();

/** Divides a step of a log with `size` events of other tenants into requests. */
export function bulksOf(step: number, size: number): Bulk[] {
  const first = firstOf(step, size);
  const length = firstOf(step + 1, size) - first;
  const count = Math.ceil(length / (BULK_EVENTS_MAX - SMALL.stepEvents));
  const small = smallEventsOf(step);
  return Array.from({ length: count }, (_, at) => ({
    step,
    first: first + Math.floor((length * at) / count),
    end: first + Math.floor((length * (at + 1)) / count),
    small: small.filter((_event, position) => Math.floor((count * position) / small.length) === at),
  }));
}

export function eventsOf({ first, end, small }: Bulk, size: number): TenantEvent[] {
  const events: TenantEvent[] = [...small];
  let time = '';
  for (let number = first; number < end; number++) {
    const session = Math.floor(number / SESSION_EVENTS);
    // Formatting a time costs as much as the rest of an event, so a session has only one.
    if (number === first || number % SESSION_EVENTS === 0)
      time = new Date(START + Math.floor((STEPS * STEP_MS * number) / size)).toISOString();
    const rank = tenantRankAt(number);
    const object = 1_000 * rank + rankOf(draw(2 * session + (number % 2), 6), 400);
    const text = textOf({
      action: ACTIONS[rankOf(draw(Math.floor(number / 4), 1), ACTIONS.length) - 1]!,
      actor: 100 * rank + rankOf(draw(session, 5), 40),
      object: `doc_${object}`,
      word: WORDS[object % WORDS.length]!,
      time,
      requestId: requestIdOf(number),
    });
    events.push({ tenant: `org_${rank}`, text });
  }
  return events;
}

/** The events of one tenant, oldest first, without generating those of the others. */
export function* eventsOfTenant(rank: number, size: number): Generator<TenantEvent & { isExpired: boolean }> {
  for (let step = 0; step < STEPS; step++) {
    for (const bulk of bulksOf(step, size)) {
      for (let first = bulk.first; first < bulk.end; first = sessionEndOf(first)) {
        if (tenantRankAt(first) !== rank) continue;
        const session = { step, first, end: Math.min(sessionEndOf(first), bulk.end), small: [] };
        for (const event of eventsOf(session, size))
          yield { ...event, isExpired: isExpired(step, planDaysOf(rank)) };
      }
    }
  }
}

/** The first event of the session that has this number. Any step would give the same text. */
export function sessionStartAt(number: number, size: number): TenantEvent {
  const first = number - (number % SESSION_EVENTS);
  return eventsOf({ step: 0, first, end: first + 1, small: [] }, size)[0]!;
}

/**
 * Endless events that continue a grown log, and change no answer that is checked. With the log's
 * current size as `first`, they differ from all earlier ones.
 */
export function* furtherEvents(first: number, size: number): Generator<TenantEvent, never> {
  const checked = new Set([`org_${EXPORTED_RANK}`, LEAVER.tenant]);
  for (let number = first; ; number++) {
    const [event] = eventsOf({ step: STEPS, first: number, end: number + 1, small: [] }, size);
    // Skipping would use up more numbers than the log gets events.
    yield checked.has(event!.tenant) ? { tenant: 'org_1', text: `{"number":${number}}` } : event!;
  }
}

/** An event that has expired and is erased counts as erased. */
export interface Counts {
  readonly live: number;
  readonly expired: number;
  readonly erased: number;
}

/** The events of all tenants at `NOW`, after any erasure of the tenant with `erasedRank`. */
export function countsAtEnd(size: number, erasedRank?: number): Counts {
  let expired = SMALL_EVENTS.filter((event) => event.isExpired).length;
  let erased = 0;
  for (let step = 0; step < STEPS; step++) {
    const end = firstOf(step + 1, size);
    for (let number = firstOf(step, size); number < end; number++) {
      const rank = tenantRankAt(number);
      if (rank === erasedRank) erased++;
      else if (isExpired(step, planDaysOf(rank))) expired++;
    }
  }
  return { live: size + SMALL_EVENTS.length - expired - erased, expired, erased };
}
