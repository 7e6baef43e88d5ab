// Evaluates an AND of ORs over chains in one snapshot. Send `next`, pass the verified page to
// `accept`, and repeat.
//
// The first page proves all heads. The clause with the fewest events is then read in full, its
// chains are merged, and the proven headers decide the other clauses.
import { QedError } from '../../base/errors.ts';
import { isSize } from '../../crypto/encoding.ts';
import { isTenantKind, kindOfChainName } from '../../protocol/entry-kinds.ts';
import { unindexedLabel, UNPARSED_LABEL } from '../../protocol/label-rules/derive.ts';
import {
  PAGE_EVENTS_DEFAULT,
  PAGE_EVENTS_MAX,
  resolveChainRequest,
  shortestChain,
  type ChainSelector,
  type Interval,
} from '../../protocol/proofs/chain-query.ts';
import {
  chainRequest,
  pinnedQuery,
  type ChainQuery,
  type VerifiedChain,
} from '../../protocol/proofs/chain-verify.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { type Tenant } from '../../protocol/tenant.ts';
import { describeInterval, passed, type Check } from '../checks.ts';
import { isStrings } from '../../base/json.ts';

/** An event matches if it has a label of every clause. */
export type Clauses = readonly (readonly string[])[];

/**
 * A label, `qed:<type>` for system events, or a list: `['a', ['b', 'c']]` means a AND (b OR c).
 * `[]` selects all events of the tenant.
 */
export type LabelQuery = string | readonly (string | readonly string[])[];

export interface LabelRequest {
  readonly clauses: Clauses;
  readonly tenant: Tenant | undefined;
  readonly interval: Interval;
  readonly order: 'asc' | 'desc';
  /** The maximum number of events. 0 only counts. */
  readonly limit: number;
  readonly payloads: boolean;
}

/** Throws for a misspelled system label, which would otherwise verify as an empty chain. */
function checkLabel(label: string): string {
  const isDerived = label === UNPARSED_LABEL || label.startsWith(unindexedLabel(''));
  if (!label.startsWith('qed:') || isDerived || kindOfChainName(label) !== undefined) return label;
  throw new QedError('option-malformed', `unknown system label ${JSON.stringify(label)}`, {
    hint: 'Use a system event type such as qed:erasure, or qed:unparsed or qed:unindexed:<rule>.',
  });
}

export function clausesOf(query: LabelQuery): Clauses {
  if (typeof query === 'string') return [[checkLabel(query)]];
  // JavaScript callers are not type-checked.
  const isClause = (clause: unknown) => isStrings(clause) && clause.length > 0;
  const isList: boolean = Array.isArray(query);
  const clauses = isList && query.map((item) => (typeof item === 'string' ? [item] : item));
  if (clauses && clauses.every(isClause)) return clauses.map((clause) => clause.map(checkLabel));
  throw new QedError(
    'bad-request',
    'a query must be a label, or a list of labels and non-empty label lists',
    {
      hint: "['a', ['b', 'c']] means a AND (b OR c).",
    },
  );
}

/** True if the query applies to a tenant. False for the system chains that exist once per log. */
export function hasTenant(clauses: Clauses): boolean {
  return clauses.flat().every((label) => isTenantKind(kindOfChainName(label) ?? 0));
}

export function describeQuery(clauses: Clauses, termOf = (label: string) => JSON.stringify(label)): string {
  if (clauses.length === 0) return 'the tenant';
  const texts = clauses.map((labels) => labels.map(termOf).join(' OR '));
  return texts
    .map((text, i) => (clauses.length > 1 && clauses[i]!.length > 1 ? `(${text})` : text))
    .join(' AND ');
}

function selectorsOf(clauses: Clauses): readonly ChainSelector[] {
  if (clauses.length === 0) return [{}];
  return clauses.flat().map((label, _, { length }) => {
    const kind = kindOfChainName(label);
    if (kind === undefined) return { label };
    if (length === 1) return { kind };
    throw new QedError('bad-request', `${label} cannot be combined with other labels`);
  });
}

interface ChainReader {
  /** The events that are not merged yet, in reverse: the next event is last. */
  buffered: VerifiedEvent[];
  next: ChainQuery | undefined;
}

const needsPage = ({ buffered, next }: ChainReader): boolean => buffered.length === 0 && next !== undefined;

export class QueryRun {
  readonly #query: LabelRequest;
  /**
   * True if the query is a single chain, whose bounds prove the count. Other queries must read all
   * matches to count them.
   */
  readonly #isSingle: boolean;
  readonly #hasAlternatives: boolean;
  #readers: readonly ChainReader[];
  #matches = 0;
  #reached: number | undefined;
  #count: number | undefined;
  /** Whether a chain has events outside the interval. */
  #isCut = false;
  #from: number;
  #to: number;

  constructor(query: LabelRequest) {
    const { clauses, tenant, interval, order, limit, payloads } = query;
    if (limit !== Infinity && !isSize(limit))
      throw new QedError('bad-request', `the limit ${String(limit)} is not a non-negative integer`);
    const chains = selectorsOf(clauses);
    this.#query = query;
    this.#isSingle = chains.length === 1;
    this.#hasAlternatives = clauses.some(({ length }) => length > 1);
    this.#from = interval.from ?? 0;
    this.#to = interval.to ?? Infinity;
    const match = clauses.length > 1 ? clauses : undefined;
    const next = {
      tenant,
      order,
      match,
      payloads: payloads && limit > 0,
      ...interval,
      ...(this.#isSingle ? chains[0] : { chains }),
    };
    resolveChainRequest(chainRequest(next));
    this.#readers = [{ buffered: [], next }];
  }

  /** The page to fetch. Undefined once the result is complete. */
  get next(): ChainQuery | undefined {
    const query = this.#readers.find(needsPage)?.next;
    const left = this.#matchesMax - this.#matches;
    if (!query || (query.pin && left === 0)) return undefined;
    if (!query.pin && this.#hasAlternatives) return { ...query, limit: 0 };
    const size = query.pin ? Math.ceil(PAGE_EVENTS_MAX / this.#readers.length) : PAGE_EVENTS_DEFAULT;
    return { ...query, limit: query.match ? size : Math.min(size, left) };
  }

  /** The number of matches in the interval, regardless of the limit, once it is proven. */
  get count(): number | undefined {
    return this.#isExhausted && !this.#isSingle ? this.#matches : this.#count;
  }

  /** True if neither the interval nor the limit can have excluded a match in the snapshot. */
  get isWhole(): boolean {
    return this.#query.limit > 0 && this.#isExhausted && !this.#isCut;
  }

  get #matchesMax(): number {
    return this.#query.limit === 0 && !this.#isSingle ? Infinity : this.#query.limit;
  }

  get #isExhausted(): boolean {
    return this.#readers.every(({ buffered, next }) => buffered.length === 0 && !next);
  }

  /** Takes the response to `next`, and returns the events that are now proven to come next. */
  accept(page: VerifiedChain): readonly VerifiedEvent[] {
    const reader = this.#readers.find(needsPage)!;
    const query = reader.next!;
    this.#narrow(page);
    if (this.#isSingle) this.#count = page.count;
    if (this.#hasAlternatives && !query.pin) this.#readers = this.#cheapestClause(query, page);
    else {
      reader.buffered = page.matches.toReversed();
      reader.next = page.next;
    }
    const events = this.#merge();
    return this.#query.limit === 0 ? [] : events;
  }

  #narrow({ bounds: { before, after }, snapshot }: VerifiedChain): void {
    this.#isCut ||= (before ?? after) !== null;
    this.#from = Math.max(this.#from, (before?.version ?? -1) + 1);
    this.#to = Math.min(this.#to, after ? after.version - 1 : snapshot.version);
  }

  #cheapestClause(first: ChainQuery, page: VerifiedChain): readonly ChainReader[] {
    const indexOf = (label: string) => first.chains!.findIndex((chain) => chain.label === label);
    const clauses = this.#query.clauses.map((labels) =>
      labels.flatMap((label) => pinnedQuery(first, page, indexOf(label)) ?? []),
    );
    const costs = clauses.map((chains) => chains.reduce((sum, { pin }) => sum + pin.head.position + 1, 0));
    return clauses[shortestChain(costs)]!.map((next) => ({ buffered: [], next }));
  }

  #merge(): readonly VerifiedEvent[] {
    const sign = this.#query.order === 'asc' ? 1 : -1;
    const rank = ({ buffered }: ChainReader) =>
      buffered.length > 0 ? sign * buffered.at(-1)!.version : Infinity;
    const events: VerifiedEvent[] = [];
    while (this.#matches < this.#matchesMax && !this.#readers.some(needsPage) && !this.#isExhausted) {
      const first = this.#readers.reduce((a, b) => (rank(b) < rank(a) ? b : a));
      const event = first.buffered.at(-1)!;
      for (const { buffered } of this.#readers)
        if (buffered.at(-1)?.version === event.version) buffered.pop();
      events.push(event);
      this.#reached = event.version;
      this.#matches++;
    }
    return events;
  }

  /** The versions whose matches were all returned, up to the event `reached`. Can be empty. */
  span(reached = this.#isExhausted ? undefined : this.#reached): {
    readonly from: number;
    readonly to: number;
  } {
    const from = this.#from;
    const to = this.#to;
    if (this.#query.limit === 0) return { from: to + 1, to };
    return this.#query.order === 'asc' ? { from, to: reached ?? to } : { from: reached ?? from, to };
  }

  /** The statement that a finished run has proven. */
  check(): Check {
    const { clauses, tenant, limit } = this.#query;
    const owner = tenant ? `tenant ${JSON.stringify(tenant.name)}` : 'the default tenant';
    const labelled = `labelled ${describeQuery(clauses)}${hasTenant(clauses) ? ` in ${owner}` : ''}`;
    const subject = clauses.length === 0 ? `of ${owner}` : labelled;
    if (limit > 0) return passed('label', `all events ${subject} ${describeInterval(this.span())}`);
    return passed(
      'label',
      `a count of ${this.count!} for events ${subject} ${describeInterval({ from: this.#from, to: this.#to })}`,
    );
  }
}
