// Finds the events that an erasure leaves although they nearly match. They may be the same person's
// data.
import { type CheckResult } from '../../base/verdict.ts';
import { tenantOrAll } from '../read-scope.ts';
import { type Match } from '../../search/verify/match.ts';
import { decodePayload, parseDocument, textsOf, valuesAtPath } from '../../search/document.ts';
import { aliasOf } from '../../search/event.ts';
import { ValueCounter, type ValueCounts } from '../../search/folds.ts';
import { linesOf } from '../../search/line/line.ts';
import { valuesInLine } from '../../search/line/lookup.ts';
import { type Note, type NoteKind } from '../../search/notes/note.ts';
import { mapTerms, parseQuery, QueryError, termsOf, type Query, type Term } from '../../search/parse.ts';
import { longerIdentifiers, readingsOf } from '../../search/pattern.ts';
import { formatQuery } from '../../search/print.ts';
import { requireComplete } from '../../verify/checks.ts';
import { INCOMPLETE_HINT, SAMPLES_MAX, VERSIONS_MAX, type Plan, type Selection } from './plan.ts';
import { isSelective, wordOf } from './selection.ts';

const LISTED_MAX = 20;
/** The notes on a term that may not mean what it seems to. */
const MISREADINGS: readonly NoteKind[] = ['pattern', 'regex', 'number'];

export interface NearMisses {
  /** The events that an ordinary search for the same query returns, but that the erasure spares. */
  readonly spared: Listed;
  /** Events that have a value of the query outside its field. Undefined if the query has none. */
  readonly elsewhere: Elsewhere | undefined;
  readonly byText: readonly DecidedByText[];
  /** The longer identifiers that contain a word or value of the query, and their event counts. */
  readonly identifiers: ValueCounts;
  /** Text that only looks like a pattern, and numbers that events have in another spelling. */
  readonly notes: readonly Note[];
}

/** Events with a payload that the preview lists. */
export interface Listed {
  readonly count: number;
  /** The versions of the first few events. */
  readonly versions: readonly number[];
  readonly samples: readonly Match[];
}

/** The events that have the value of a field term in another spelling or place. */
interface Elsewhere extends Listed {
  /** The query with which an erasure also selects these events. */
  readonly query: string;
  /** False if there may be more such events. */
  readonly isComplete: boolean;
}

/** Events whose selection depends on whether text such as `user=ann` counts as a field. */
export interface DecidedByText extends Listed {
  /**
   * How the text was read: `in-line` if it counted, in the message of a JSON event; `literal` if it
   * did not.
   */
  readonly kind: 'in-line' | 'literal';
  readonly isSelected: boolean;
  /** The query with which an erasure decides these events the other way. */
  readonly query: string;
}

const NONE: Listed = { count: 0, versions: [], samples: [] };

export async function findNearMisses(selection: Selection, plan: Plan): Promise<NearMisses> {
  const query = parseQuery(selection.query);
  const wider = mapTerms(query, (term, isNegated) => {
    const word = isNegated ? undefined : withoutField(term);
    return word && isSelective(word) ? { type: 'or', operands: [term, word] } : term;
  });
  const isWider = termsOf(wider).length > termsOf(query).length;
  const { spared, notes } = await findSpared(selection, plan, termsOf(query));
  const byText: DecidedByText[] = [];
  for (const note of notes) byText.push(...(await findDecidedByText(selection, plan, note)));
  return {
    spared,
    byText,
    elsewhere: isWider ? await findElsewhere(selection, plan, formatQuery(wider)) : undefined,
    identifiers: await findIdentifiers(selection, plan, termsOf(wider)),
    notes: notes.filter(({ kind }) => MISREADINGS.includes(kind)),
  };
}

function withoutField(term: Term): Query | undefined {
  if ('value' in term) return { type: 'text', literals: [term.value] };
  if (term.type === 'pattern') return { type: 'text', literals: term.literals };
  return term.type === 'network' ? { type: 'address', range: term.range } : undefined;
}

/** Runs the query as an ordinary search, to find the matches that the erasure spares. */
async function findSpared(selection: Selection, plan: Plan, terms: readonly Term[]) {
  // These terms have only one reading, and no notes.
  if (terms.every(({ type }) => type === 'label' || type === 'address')) return { spared: NONE, notes: [] };
  const { found, checks, notes = [] } = await listMatches(selection, plan, false, isUnselected);
  if (checks && terms.some(({ type }) => type === 'text' || type === 'contains'))
    requireComplete({ trust: selection.client.trust }, checks, INCOMPLETE_HINT);
  return { spared: found, notes };
}

/** Compares the erasure with an erasure for the query of a note. */
async function findDecidedByText(
  selection: Selection,
  plan: Plan,
  { kind, query }: Note,
): Promise<DecidedByText[]> {
  if ((kind !== 'in-line' && kind !== 'literal') || query === undefined) return [];
  const fields = termsOf(parseQuery(selection.query)).flatMap((term) =>
    'field' in term ? (aliasOf(term.field) ?? term.field) : [],
  );
  const isListed = (match: Match) => kind === 'literal' || hasOnlyInMessage(match.event!, fields);
  const inBoth = new Set<number>();
  const added = await listMatches({ ...selection, query }, plan, true, (match, isSelected) => {
    if (isSelected) inBoth.add(match.version);
    return !isSelected && isListed(match);
  });
  const removed = await listMatches(
    selection,
    plan,
    true,
    (match) => !inBoth.has(match.version) && isListed(match),
  );
  return [removed, added]
    .filter(({ found }) => found.count > 0)
    .map((one) => ({ ...one.found, kind, query, isSelected: one === removed }));
}

function hasOnlyInMessage(payload: Uint8Array, fields: readonly string[]): boolean {
  const source = decodePayload(payload);
  const nodes = parseDocument(source);
  const lines = nodes.length > 1 ? linesOf(source, nodes) : [];
  return fields.some(
    (field) =>
      valuesAtPath(nodes, field).length === 0 && lines.some((line) => valuesInLine(line, field).length > 0),
  );
}

/**
 * Finds the events that match the wider query. This scan may be incomplete even if the erasure's
 * own search, which can use the index, is complete.
 */
async function findElsewhere(selection: Selection, plan: Plan, query: string): Promise<Elsewhere> {
  try {
    parseQuery(query);
  } catch (error) {
    // The wider query may be too long, because words have a lower length limit than exact values.
    if (error instanceof QueryError) return { ...NONE, query, isComplete: false };
    throw error;
  }
  const { found, checks = [] } = await listMatches({ ...selection, query }, plan, true, isUnselected);
  return { ...found, query, isComplete: checks.every(({ status }) => status === 'verified') };
}

const isUnselected = (_: Match, isSelected: boolean): boolean => !isSelected;

/**
 * Lists the matches that `keep` accepts. `keep` receives each match that has a payload, and whether
 * the erasure selects it.
 */
async function listMatches(
  { client, tenant, query }: Selection,
  { matched, status }: Plan,
  strict: boolean,
  keep: (match: Match, isSelected: boolean) => boolean,
): Promise<{
  readonly found: Listed;
  readonly checks?: readonly CheckResult[];
  readonly notes?: readonly Note[];
}> {
  const found = { count: 0, versions: [] as number[], samples: [] as Match[] };
  const to = matched[VERSIONS_MAX - 1] ?? status.searched.to;
  if (to < 0) return { found };
  const search = client.search(query, { ...tenantOrAll(tenant), to, order: 'asc', system: false, strict });
  let at = 0;
  for await (const match of search) {
    while ((matched[at] ?? Infinity) < match.version) at++;
    if (!match.event || !keep(match, matched[at] === match.version)) continue;
    if (++found.count <= SAMPLES_MAX) found.samples.push(match);
    if (found.count <= LISTED_MAX) found.versions.push(match.version);
  }
  return { found, checks: search.status.verdict.checks, notes: search.status.notes };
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
