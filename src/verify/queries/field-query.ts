// Queries by field. A label `name:value` stands for a payload field only where a rule of that name
// was in force and could index the event. This module proves whether that holds. It does no I/O.
import { QedError } from '../../base/errors.ts';
import { type Hash } from '../../crypto/hash.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { labelsOfValue, unindexedLabel, UNPARSED_LABEL } from '../../protocol/label-rules/derive.ts';
import { isRuleName, type LabelRule } from '../../protocol/label-rules/rule.ts';
import { compilePointers, scanJson } from '../../protocol/label-rules/scanner.ts';
import { createMatcher, type ChainSelector } from '../../protocol/proofs/chain-query.ts';
import { pinnedQuery, type ChainQuery, type VerifiedChain } from '../../protocol/proofs/chain-verify.ts';
import { headerOf } from '../../protocol/proofs/listed-entry.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { rulesEvent } from '../../protocol/system-events/label-rules.ts';
import { type Check } from '../checks.ts';

/** An event matches if it has a label of every clause. */
export type Clauses = readonly (readonly string[])[];

/** Yields queries, and receives their verified pages. */
export type Reads<Result> = Generator<ChainQuery, Result, VerifiedChain>;

/** Applies to the events after `version`. */
interface RuleChange {
  readonly version: number;
  readonly rules: readonly LabelRule[];
}

const [OWN_RULES, DEFAULT_RULES, ALL_EVENTS, UNPARSED, UNINDEXED] = [0, 1, 2, 3, 4];

const prefixOf = (label: string): string => label.slice(0, Math.max(0, label.indexOf(':')));

/** The distinct prefixes that a rule could have. */
export function fieldNames(labels: readonly string[]): readonly string[] {
  return [...new Set(labels.map(prefixOf))].filter(isRuleName);
}

function unparsedNote(count: number): string {
  return `events not searched because they are not stored as JSON (${UNPARSED_LABEL}): ${count}`;
}

export class FieldQuery {
  /** The first request proves the heads of these chains, after those of the labels. */
  readonly chains: readonly ChainSelector[];
  readonly #hash: Hash;
  readonly #clauses: Clauses;
  readonly #labels: readonly string[];
  readonly #names: readonly string[];
  readonly #dateRules: readonly string[];
  readonly #notes: string[] = [];
  readonly #gaps: string[] = [];
  #changes: readonly RuleChange[] = [];
  #matchers: readonly ReturnType<typeof createMatcher>[] = [];
  #unparsed: number | undefined;
  #undecided = 0;
  #undecidedErased = 0;
  #withheldAt: number | undefined;

  constructor(hash: Hash, clauses: Clauses, dateRules: readonly string[]) {
    this.#hash = hash;
    this.#dateRules = dateRules;
    this.#clauses = clauses;
    this.#labels = clauses.flat();
    this.#names = fieldNames(this.#labels);
    this.chains = [
      { kind: KIND.rules },
      { kind: KIND.rules, inherited: true },
      {},
      { label: UNPARSED_LABEL },
      ...this.#names.map((name) => ({ label: unindexedLabel(name) })),
    ];
  }

  /**
   * If some events are unindexed, returns wider clauses, whose results must pass `matches`.
   * `narrow` receives the page whose bounds enclose the events for which the rules are checked.
   */
  *prepare(
    first: ChainQuery,
    page: VerifiedChain,
    narrow: (page: VerifiedChain) => void,
  ): Reads<Clauses | undefined> {
    const counting = { ...first, match: undefined, payloads: false, limit: 0 };
    const chain = (offset: number) => pinnedQuery(counting, page, this.#labels.length + offset);
    const own = yield* readRules(chain(OWN_RULES));
    const inherited = yield* readRules(first.tenant && chain(DEFAULT_RULES));
    this.#changes = [...inherited.filter(({ version }) => version < (own[0]?.version ?? Infinity)), ...own];
    const fields = this.#names.filter((name) =>
      this.#changes.some(({ rules }) => describeRules(rules, name) !== ''),
    );
    this.#noteUnused(page, fields);
    for (const name of this.#dateRules)
      if (!fields.includes(name)) this.#gaps.push(`there is no date rule "${name}"`);
    if (fields.length === 0) return undefined;

    const [all, unparsed] = [chain(ALL_EVENTS), chain(UNPARSED)];
    const covered = all && (yield all);
    if (covered) narrow(covered);
    const bounds = covered?.bounds;
    if (bounds?.first && bounds.last)
      for (const name of fields) this.#checkInterval(name, bounds.first.version, bounds.last.version);
    this.#unparsed = unparsed ? (yield unparsed).count : 0;
    if (this.#unparsed > 0) this.#notes.push(unparsedNote(this.#unparsed));

    const unindexed = new Set(fields.filter((name) => chain(UNINDEXED + this.#names.indexOf(name))));
    if (unindexed.size === 0) return undefined;
    this.#matchers = this.#clauses.map((labels) => createMatcher(this.#hash, [labels], first.tenant));
    return this.#clauses.map((labels) =>
      labels.concat(
        fieldNames(labels)
          .filter((name) => unindexed.has(name))
          .map(unindexedLabel),
      ),
    );
  }

  /** Decides by the payload where the header cannot. */
  matches(event: VerifiedEvent): boolean {
    const open = this.#matchers.flatMap((matcher, i) =>
      matcher(headerOf(event)) ? [] : [this.#clauses[i]!],
    );
    if (open.length === 0) return true;
    if (!event.payload) {
      this.#undecided++;
      if (event.status === 'erased') this.#undecidedErased++;
      if (event.status === 'withheld') this.#withheldAt ??= event.version;
      return false;
    }
    const labels = uncappedLabels(this.#rulesAt(event.version), event.payload);
    return open.every((clause) => clause.some((label) => labels.has(label)));
  }

  /** Extends the statement about labels to one about fields. */
  qualify(check: Check): Check {
    const gaps = [...this.#gaps];
    if (this.#undecided > 0)
      gaps.push(`unindexed events that may match but have no payload: ${this.#undecided}`);
    const lacksOnlyErased = this.#gaps.length === 0 && this.#undecided === this.#undecidedErased;
    return {
      ...check,
      ...(gaps.length > 0 && { status: 'incomplete' }),
      ...(gaps.length > 0 && lacksOnlyErased && { lacksOnlyErased }),
      ...(this.#unparsed !== undefined && { unparsed: this.#unparsed }),
      ...(this.#withheldAt !== undefined && { withheldAt: this.#withheldAt }),
      message: [check.message, ...gaps, ...this.#notes].join('; '),
    };
  }

  #rulesAt(version: number): readonly LabelRule[] {
    return this.#changes.findLast((change) => change.version < version)?.rules ?? [];
  }

  #noteUnused({ heads }: VerifiedChain, fields: readonly string[]): void {
    const empty = this.#labels.filter((_, i) => !heads[i]);
    for (const name of fieldNames(empty).filter((one) => !fields.includes(one))) {
      const label = JSON.stringify(empty.find((one) => prefixOf(one) === name));
      this.#notes.push(`no event has the label ${label}, and no rule is named "${name}"`);
    }
  }

  /** `first` and `last` are the tenant's outermost events in the requested interval. */
  #checkInterval(name: string, first: number, last: number): void {
    const at = (version: number) => describeRules(this.#rulesAt(version), name);
    const change = this.#changes.findLast(({ version }) => version < last && at(version) !== at(version + 1));
    const start = change ? change.version + 1 : 0;
    if (at(last) === '')
      this.#gaps.push(`no rule "${name}" was in force from version ${Math.max(start, first)} to ${last}`);
    else if (start > first)
      this.#gaps.push(`rule "${name}" applies only from version ${start}, so earlier matches may be missing`);
    else if (
      this.#dateRules.includes(name) &&
      this.#rulesAt(last).some((rule) => rule.name === name && rule.type !== 'date')
    )
      this.#gaps.push(`rule "${name}" is not a date rule, but ${at(last)}`);
    else this.#notes.push(`rule "${name}" is ${at(last)}`);
  }
}

function* readRules(chain: ChainQuery | undefined): Reads<readonly RuleChange[]> {
  const changes: RuleChange[] = [];
  let query: ChainQuery | undefined = chain && {
    kind: chain.kind,
    tenant: chain.tenant,
    pin: chain.pin,
    order: 'asc',
  };
  while (query) {
    const page: VerifiedChain = yield query;
    for (const { version, payload } of page.events) {
      if (!payload)
        throw new QedError('payload-withheld', `the log withheld the rules of version ${version}`);
      const value = rulesEvent.decode(payload);
      if (!value) throw new QedError('log-invalid', `the rules of version ${version} are malformed`);
      changes.push({ version, rules: value.rules });
    }
    query = page.next;
  }
  return changes;
}

/** Equal sets of rules have equal descriptions. Empty if no rule has the name. */
function describeRules(rules: readonly LabelRule[], name: string): string {
  const texts = rules
    .filter((rule) => rule.name === name)
    .map(({ type, pointer }) => `the ${type} at ${JSON.stringify(pointer)}`);
  return [...new Set(texts)].sort().join(' or ');
}

function uncappedLabels(rules: readonly LabelRule[], payload: Uint8Array): ReadonlySet<string> {
  const labels = new Set<string>();
  const isJson = scanJson(payload, compilePointers(rules.map(({ pointer }) => pointer)), (mask, text) => {
    for (const [i, rule] of rules.entries())
      if ((mask & (1 << i)) !== 0) for (const label of labelsOfValue(rule, text) ?? []) labels.add(label);
  });
  return isJson ? labels : new Set();
}
