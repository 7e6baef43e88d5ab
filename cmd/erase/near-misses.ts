// Finds what an erasure leaves although it nearly matches. It may be the same person's data.
import { tenantOrAll } from '../../src/client/read-scope.ts';
import { type Match } from '../../src/client/search/api.ts';
import { decodePayload, parseDocument, textsOf } from '../../src/search/document.ts';
import { ValueCounter, type ValueCounts } from '../../src/search/folds.ts';
import { parseQuery, termsOf, type Term } from '../../src/search/parse.ts';
import { longerIdentifiers, readingsOf } from '../../src/search/pattern.ts';
import { requireComplete } from '../../src/verify/checks.ts';
import { INCOMPLETE_HINT, SAMPLES_MAX, VERSIONS_MAX, type Plan, type Selection } from './erase-query.ts';
import { wordOf } from './selection.ts';

const LISTED_MAX = 20;

export interface NearMisses {
  readonly spared: Spared;
  /** The longer identifiers that contain a word of the query, with their numbers of events. */
  readonly identifiers: ValueCounts;
}

/** The events that a search for the same query returns, but that the erasure does not select. */
interface Spared {
  readonly count: number;
  /** The first ones. */
  readonly versions: readonly number[];
  readonly samples: readonly Match[];
}

export async function findNearMisses(selection: Selection, plan: Plan): Promise<NearMisses> {
  const terms = termsOf(parseQuery(selection.query));
  return {
    spared: await findSpared(selection, plan, terms),
    identifiers: await findIdentifiers(selection, plan, terms),
  };
}

async function findSpared(
  { client, tenant, query }: Selection,
  { matched, status }: Plan,
  terms: readonly Term[],
): Promise<Spared> {
  const spared = { count: 0, versions: [] as number[], samples: [] as Match[] };
  const to = matched[VERSIONS_MAX - 1] ?? status.searched.to;
  // Other terms have only one reading.
  if (to < 0 || !terms.some(({ type }) => type === 'text' || type === 'contains')) return spared;
  const search = client.search(query, { ...tenantOrAll(tenant), to, order: 'asc', system: false });
  let at = 0;
  for await (const match of search) {
    while ((matched[at] ?? Infinity) < match.version) at++;
    if (!match.event || matched[at] === match.version) continue;
    if (++spared.count <= SAMPLES_MAX) spared.samples.push(match);
    if (spared.count <= LISTED_MAX) spared.versions.push(match.version);
  }
  requireComplete({ trust: client.trust }, search.status.verdict.checks, INCOMPLETE_HINT);
  return spared;
}

async function findIdentifiers(
  { client, tenant }: Selection,
  plan: Plan,
  terms: readonly Term[],
): Promise<ValueCounts> {
  const counter = new ValueCounter();
  // Without a word, the erasure may be indexed, and is not worth a scan.
  if (!terms.some(({ type }) => type === 'text')) return counter.result();
  const words = terms.flatMap(wordOf);
  const planned = new Set([...plan.versions.values()].flat());
  for await (const { version, event, labels = [] } of client.search('', tenantOrAll(tenant))) {
    if (!event || planned.has(version)) continue;
    const source = decodePayload(event);
    const text = readingsOf([...labels, ...textsOf(source, parseDocument(source))].join('\n')).at(-1)!;
    counter.add(new Set(words.flatMap((word) => longerIdentifiers(word, text))));
  }
  const { values, overflow } = counter.result();
  return {
    values: values.slice(0, LISTED_MAX),
    overflow: values.slice(LISTED_MAX).reduce((sum, { count }) => sum + count, overflow),
  };
}
