// Random questions to a log, and their true answers.
import { type Random } from '../fixtures/random.ts';
import { type FaultyLog } from './faulty-log.ts';
import {
  CASES,
  DAY_MS,
  eventsOf,
  eventTimeOf,
  hasRule,
  labelsOf,
  valuesOf,
  type Entry,
  type Field,
  type History,
  type TenantName,
} from './history.ts';

export const CREDENTIALS = [
  'unbound key',
  'bound key',
  'tenant token',
  'label token',
  'application key',
] as const;
export const METHODS = [
  'search',
  'count',
  'saved search',
  'quick search',
  'find',
  'saved labels',
  'list',
  'event',
  'viewer',
] as const;

export type Query =
  | { readonly word: string }
  | { readonly label: string }
  | { readonly field: Field; readonly value: string }
  | { readonly not: Query }
  | { readonly and: readonly Query[] }
  | { readonly or: readonly Query[] };

export interface Question {
  readonly credential: (typeof CREDENTIALS)[number];
  readonly method: (typeof METHODS)[number];
  /** Undefined for all tenants. */
  readonly tenant: TenantName | undefined;
  /** The label to which a token is limited. */
  readonly scope: string | undefined;
  /** Set if `scope` stands for an object's whole history, as in a search, not just for a label. */
  readonly isHistory: boolean;
  /** Only labels, unless the method is a kind of search. */
  readonly query: Query;
  readonly order: 'asc' | 'desc';
  readonly from?: number;
  readonly to?: number;
  /** Whole UTC days, in Unix milliseconds. */
  readonly period?: { readonly since: number; readonly until: number; readonly time: 'event' | 'log' };
  readonly limit?: number;
  /** With notes, a search of a small log reads its whole scope even if labels could narrow it. */
  readonly notes: boolean;
  readonly hasShortPages: boolean;
}

const EVERYTHING: Query = { and: [] };

const isSearch = ({ method }: Pick<Question, 'method'>): boolean =>
  method.includes('search') || method === 'count' || method === 'viewer';

/** One question for each credential and method, and those whose answers claim the most. */
export function drawQuestions(random: Random, log: FaultyLog): Question[] {
  const credentials = CREDENTIALS.filter(
    (one) => one !== 'application key' && (one !== 'bound key' || log.history.tenants.length > 0),
  );
  const drawFor = (methods: readonly Question['method'][]) =>
    credentials.flatMap((credential) =>
      methods.map((method) => drawQuestion(random, log, { credential, method })),
    );
  return [
    ...drawFor(METHODS.filter((method) => method !== 'viewer')),
    ...drawBoldQuestions(random, log),
    ...drawFor(['viewer']),
    ...METHODS.map((method) => drawQuestion(random, log, { credential: 'application key', method })),
  ];
}

/** Two scans of every version, for all tenants and for the victim's, and its object's history. */
function drawBoldQuestions(random: Random, { history, fault: { victim } }: FaultyLog): Question[] {
  const { word, targets } = victim.type === 'event' ? victim : random.pick(eventsOf(history));
  const search = () => ({
    ...drawStyle(random),
    method: random.pick(['search', 'search', 'count'] as const),
    isHistory: true,
    tenant: victim.tenant,
    scope: undefined,
  });
  return [
    { ...search(), credential: 'unbound key', query: { word }, tenant: undefined },
    { ...search(), credential: 'unbound key', query: { word } },
    {
      ...search(),
      credential: 'label token',
      query: EVERYTHING,
      scope: `targets.id:${targets[0]!}`,
      method: 'search',
    },
  ];
}

function drawStyle(random: Random): Pick<Question, 'order' | 'notes' | 'hasShortPages'> {
  return {
    order: random.pick(['asc', 'desc'] as const),
    notes: random.chance(0.3),
    hasShortPages: random.chance(0.4),
  };
}

/** Most questions concern the victim, because the others are unlikely to meet the fault. */
function drawQuestion(
  random: Random,
  { history, fault }: FaultyLog,
  { credential, method }: Pick<Question, 'credential' | 'method'>,
): Question {
  const events = eventsOf(history);
  const subject = random.chance(0.8) ? fault.victim : random.pick(events);
  const event = subject.type === 'event' ? subject : random.pick(events);
  // A decoy shows whether a reader is given an event that does not match.
  const model = event === fault.victim && fault.decoy && random.chance(0.3) ? fault.decoy : event;
  const canReadAll = credential === 'unbound key' && method !== 'find' && method !== 'saved labels';
  const own = credential === 'bound key' ? (subject.tenant ?? random.pick(history.tenants)) : subject.tenant;
  const tenant = canReadAll && random.chance(0.5) ? undefined : own;
  const scopes = [`targets.id:${model.targets[0]!}`, random.pick([`action:${model.action}`, ...model.given])];
  const scope = credential === 'label token' ? scopes[random.chance(0.7) ? 0 : 1] : undefined;

  function drawSelection(): Query {
    const policy = fault.unlinked?.entry ?? subject;
    const asksForPolicy = policy.type !== 'event' && random.chance(policy === subject ? 0.7 : 0.1);
    if (isSearch({ method })) {
      const canAsk = scope === undefined && method !== 'quick search';
      return asksForPolicy && canAsk ? { label: `qed:${policy.type}` } : drawQuery(random, history, model);
    }
    if (scope !== undefined) return { label: scope };
    if (tenant === undefined) return EVERYTHING;
    if (asksForPolicy) return { label: `qed:${policy.type}` };
    return drawLabels(random, history, model);
  }

  const query = drawSelection();
  const common = {
    ...drawStyle(random),
    credential,
    method,
    tenant,
    scope,
    isHistory: isSearch({ method }),
    query,
  };
  if (method === 'event') return { ...common, from: subject.version, to: subject.version };
  const from = Math.max(0, subject.version - random.below(12));
  const to = subject.version + random.below(12);
  const range = random.chance(0.3) ? random.pick([{ from }, { to }, { from, to }]) : {};
  if (method === 'list') return { ...common, ...range, order: 'asc' };
  const time = isSearch({ method }) && random.chance(0.7) ? 'event' : 'log';
  const day = Math.floor((time === 'log' ? subject.time : eventTimeOf(history, subject)) / DAY_MS);
  const since = (day - random.below(2)) * DAY_MS;
  const end = (day + 1 + random.below(2)) * DAY_MS;
  const canStop = method === 'search' || method === 'quick search' || method === 'find';
  return {
    ...common,
    // The pages list the newest first, and have no range of versions.
    ...(method === 'viewer' ? { order: 'desc' } : range),
    ...(random.chance(0.25) && { period: { since, until: end - 1, time } }),
    ...(canStop && random.chance(0.2) && { limit: 1 + random.below(4) }),
  };
}

/** A search that the event probably matches. */
function drawQuery(random: Random, history: History, event: Entry<'event'>): Query {
  function drawTerm(): Query {
    const field = random.pick(['action', 'targets.id', 'who'] as const);
    const value = valuesOf(history, event, field).at(-1) ?? event.actor;
    const label = random.pick(labelsOrCases(history, event));
    return random.pick([{ field, value }, { field, value }, { word: event.word }, { label }]);
  }
  const a = drawTerm();
  const b = drawTerm();
  const negated = { not: { field: 'who', value: event.approver } } as const;
  return random.pick([
    EVERYTHING,
    { word: event.word },
    a,
    a,
    { and: [a, b] },
    { or: [a, b] },
    { and: [a, negated] },
  ]);
}

function drawLabels(random: Random, history: History, event: Entry<'event'>): Query {
  const draw = () => ({ label: random.pick(labelsOrCases(history, event)) });
  const a = draw();
  const b = draw();
  return random.pick([EVERYTHING, a, a, { and: [a, b] }, { or: [a, b] }]);
}

function labelsOrCases(history: History, event: Entry<'event'>): readonly string[] {
  const labels = labelsOf(history, event);
  return labels.length > 0 ? labels : CASES;
}

export function formatQuery(query: Query): string {
  if ('word' in query) return query.word;
  if ('label' in query) return `label:${query.label}`;
  if ('field' in query) return `${query.field}=${query.value}`;
  if ('not' in query) return `NOT ${formatQuery(query.not)}`;
  return 'and' in query ? query.and.map(formatQuery).join(' AND ') : query.or.map(formatQuery).join(' OR ');
}

function matches(history: History, entry: Entry, query: Query): boolean {
  if ('label' in query) return labelsOf(history, entry).includes(query.label);
  if ('and' in query) return query.and.every((one) => matches(history, entry, one));
  if ('or' in query) return query.or.some((one) => matches(history, entry, one));
  if ('not' in query) return !matches(history, entry, query.not);
  if (entry.type !== 'event') return false;
  return 'word' in query
    ? entry.word === query.word
    : valuesOf(history, entry, query.field).includes(query.value);
}

/**
 * A search with a token for `targets.id:inv_0` is the history of that invoice, so it is about every
 * event with that target, labelled or not. That holds if the tenant has ever had such a rule.
 */
function isInScope(history: History, entry: Entry, question: Question): boolean {
  const { scope } = question;
  if (scope === undefined) return true;
  const [field, value] = scope.split(':') as [Field, string];
  const isDerived = history.entries.some(({ version }) => hasRule(history, entry.tenant, field, version + 1));
  return matches(history, entry, isDerived && question.isHistory ? { field, value } : { label: scope });
}

/** True if the answer has system events although the query names none. */
export function readsWholeRange({ method, tenant, query, period }: Question): boolean {
  if (tenant !== undefined || query !== EVERYTHING) return false;
  return method === 'list' || method === 'event' || (method === 'saved search' && period?.time !== 'event');
}

/** The entries of the tenant, range and kind that the question is about, whatever their content. */
export function candidatesOf(history: History, question: Question): Entry[] {
  const { tenant, query, from = 0, to = Infinity } = question;
  return history.entries.filter(
    (entry) =>
      (tenant === undefined || entry.tenant === tenant) &&
      entry.version >= from &&
      entry.version <= to &&
      (entry.type === 'event' ||
        readsWholeRange(question) ||
        ('label' in query && matches(history, entry, query))),
  );
}

/** `eventTime` replaces the time that the entry states. */
export function isAnswer(
  history: History,
  entry: Entry,
  question: Question,
  eventTime = eventTimeOf(history, entry),
): boolean {
  const { query, period } = question;
  const time = period?.time === 'log' ? entry.time : eventTime;
  const isInPeriod = !period || (time >= period.since && time <= period.until);
  return isInPeriod && isInScope(history, entry, question) && matches(history, entry, query);
}
