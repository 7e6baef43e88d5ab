// Finds what an erasure leaves although it nearly matches. It may be the same person's data.
import { type CheckResult } from '../../src/base/verdict.ts';
import { tenantOrAll } from '../../src/client/read-scope.ts';
import { type Match } from '../../src/client/search/api.ts';
import { decodePayload, parseDocument, textsOf } from '../../src/search/document.ts';
import { ValueCounter, type ValueCounts } from '../../src/search/folds.ts';
import { mapTerms, parseQuery, QueryError, termsOf, type Query, type Term } from '../../src/search/parse.ts';
import { longerIdentifiers, readingsOf } from '../../src/search/pattern.ts';
import { formatQuery } from '../../src/search/print.ts';
import { requireComplete } from '../../src/verify/checks.ts';
import { INCOMPLETE_HINT, SAMPLES_MAX, VERSIONS_MAX, type Plan, type Selection } from './erase-query.ts';
import { isSelective, wordOf } from './selection.ts';

const LISTED_MAX = 20;

export interface NearMisses {
  /** The events that a search for the same query returns. */
  readonly spared: Unselected;
  /** Undefined if the query has no value of a field. */
  readonly elsewhere: Elsewhere | undefined;
  /** The longer identifiers that contain a word or value of the query, and their event counts. */
  readonly identifiers: ValueCounts;
}

/** Events with a payload that the erasure does not select. */
export interface Unselected {
  readonly count: number;
  /** The first ones. */
  readonly versions: readonly number[];
  readonly samples: readonly Match[];
}

/** The events that have the value of a field term in another spelling or place. */
interface Elsewhere extends Unselected {
  /** An erasure with this query also selects them. */
  readonly query: string;
  /** False if there may be others. */
  readonly isComplete: boolean;
}

const NONE: Unselected = { count: 0, versions: [], samples: [] };

export async function findNearMisses(selection: Selection, plan: Plan): Promise<NearMisses> {
  const query = parseQuery(selection.query);
  const wider = mapTerms(query, (term, isNegated) => {
    const word = isNegated ? undefined : withoutField(term);
    return word && isSelective(word) ? { type: 'or', operands: [term, word] } : term;
  });
  const isWider = termsOf(wider).length > termsOf(query).length;
  return {
    spared: await findSpared(selection, plan, termsOf(query)),
    elsewhere: isWider ? await findElsewhere(selection, plan, formatQuery(wider)) : undefined,
    identifiers: await findIdentifiers(selection, plan, termsOf(wider)),
  };
}

function withoutField(term: Term): Query | undefined {
  if ('value' in term) return { type: 'text', literals: [term.value] };
  if (term.type === 'pattern') return { type: 'text', literals: term.literals };
  return term.type === 'network' ? { type: 'address', range: term.range } : undefined;
}

async function findSpared(selection: Selection, plan: Plan, terms: readonly Term[]): Promise<Unselected> {
  // Other terms have only one reading.
  if (!terms.some(({ type }) => type === 'text' || type === 'contains')) return NONE;
  const { found, checks } = await findUnselected(selection, plan, false);
  if (checks) requireComplete({ trust: selection.client.trust }, checks, INCOMPLETE_HINT);
  return found;
}

/** This scan may be incomplete where the erasure's own search, by the index, is not. */
async function findElsewhere(selection: Selection, plan: Plan, query: string): Promise<Elsewhere> {
  try {
    parseQuery(query);
  } catch (error) {
    // Words have a lower limit than exact values.
    if (error instanceof QueryError) return { ...NONE, query, isComplete: false };
    throw error;
  }
  const { found, checks = [] } = await findUnselected({ ...selection, query }, plan, true);
  return { ...found, query, isComplete: checks.every(({ status }) => status === 'verified') };
}

async function findUnselected(
  { client, tenant, query }: Selection,
  { matched, status }: Plan,
  strict: boolean,
): Promise<{ readonly found: Unselected; readonly checks?: readonly CheckResult[] }> {
  const found = { count: 0, versions: [] as number[], samples: [] as Match[] };
  const to = matched[VERSIONS_MAX - 1] ?? status.searched.to;
  if (to < 0) return { found };
  const search = client.search(query, { ...tenantOrAll(tenant), to, order: 'asc', system: false, strict });
  let at = 0;
  for await (const match of search) {
    while ((matched[at] ?? Infinity) < match.version) at++;
    if (!match.event || matched[at] === match.version) continue;
    if (++found.count <= SAMPLES_MAX) found.samples.push(match);
    if (found.count <= LISTED_MAX) found.versions.push(match.version);
  }
  return { found, checks: search.status.verdict.checks };
}

async function findIdentifiers(
  { client, tenant }: Selection,
  plan: Plan,
  terms: readonly Term[],
): Promise<ValueCounts> {
  const counter = new ValueCounter();
  if (!terms.some(({ type }) => type === 'text')) return counter.result();
  const words = terms.flatMap(wordOf);
  const planned = new Set([...plan.versions.values()].flat());
  for await (const { version, event, labels = [] } of client.search('', tenantOrAll(tenant))) {
    if (!event || planned.has(version)) continue;
    const source = decodePayload(event);
    const text = [...labels, ...textsOf(source, parseDocument(source))]
      .map((one) => readingsOf(one).at(-1)!)
      .join('\n');
    counter.add(new Set(words.flatMap((word) => longerIdentifiers(word, text))));
  }
  const { values, overflow } = counter.result();
  return {
    values: values.slice(0, LISTED_MAX),
    overflow: values.slice(LISTED_MAX).reduce((sum, { count }) => sum + count, overflow),
  };
}
