// Finds the events that an erasure leaves although they nearly match. They may be the same person's
// data. The collector reads nothing itself: it observes the events of one search.
import { unless } from '../../core/base/errors.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { decodePayload, parseDocument, textsOf, valuesAtPath } from '../../core/search/document.ts';
import { evaluate, evaluateStrictly } from '../../core/search/evaluate.ts';
import { aliasOf, type SearchedEvent } from '../../core/search/event.ts';
import { ValueCounter, type ValueCounts } from '../../core/search/folds.ts';
import { linesOf } from '../../core/search/line/line.ts';
import { valuesInLine } from '../../core/search/line/lookup.ts';
import { NearMisses as NoteCounter } from '../../core/search/notes/near-misses.ts';
import { notesOf, type Note, type NoteKind } from '../../core/search/notes/note.ts';
import { mapTerms, parseQuery, termsOf, type Query, type Term } from '../../core/search/parse.ts';
import { longerIdentifiers, readingsOf, type Pattern } from '../../core/search/pattern.ts';
import { formatQuery } from '../../core/search/print.ts';
import { type NodeNote } from '../../core/search/wire.ts';
import { SAMPLES_MAX } from './plan.ts';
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
  readonly identifiers: Identifiers;
  /** Text that only looks like a pattern, and numbers that events have in another spelling. */
  readonly notes: readonly Note[];
}

interface Identifiers extends ValueCounts {
  /** False if there may be more such identifiers, or more events with them. */
  readonly isComplete: boolean;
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

/** Another reading of the query's fields, and the events that it decides differently. */
interface TextReading extends Pick<DecidedByText, 'kind' | 'query'> {
  readonly parsed: Query;
  readonly removed: List;
  readonly added: List;
}

interface List {
  count: number;
  readonly versions: number[];
  readonly samples: Match[];
}

const emptyList = (): List => ({ count: 0, versions: [], samples: [] });

function addTo(list: List, match: Match): void {
  if (++list.count <= SAMPLES_MAX) list.samples.push(match);
  if (list.count <= LISTED_MAX) list.versions.push(match.version);
}

export class NearMissCollector {
  /** The query with its values in any field, if that differs. It can be too long to parse. */
  readonly #widerText: string | undefined;
  /** The parsed `#widerText`. Words have a lower length limit than exact values. */
  readonly #wider: Query | undefined;
  readonly #query: Query;
  /** The words to look for inside longer identifiers. */
  readonly #words: readonly Pattern[];
  readonly #wordTerms: readonly Term[];
  readonly #fields: readonly string[];
  readonly #notes: NoteCounter;
  readonly #readings: readonly TextReading[];
  readonly #spared = emptyList();
  readonly #elsewhere = emptyList();
  readonly #identifiers = new ValueCounter();

  constructor(text: string) {
    const query = (this.#query = parseQuery(text));
    const wider = mapTerms(query, (term, isNegated) => {
      const word = isNegated ? undefined : withoutField(term);
      return word && isSelective(word) ? { type: 'or', operands: [term, word] } : term;
    });
    const isWider = termsOf(wider).length > termsOf(query).length;
    this.#widerText = isWider ? formatQuery(wider) : undefined;
    this.#wider = isWider ? tryParse(formatQuery(wider)) : undefined;
    const terms = termsOf(this.#wider ?? query);
    this.#wordTerms = terms.some(({ type }) => type === 'text')
      ? terms.filter((term) => wordOf(term).length > 0)
      : [];
    this.#words = this.#wordTerms.flatMap(wordOf);
    this.#fields = termsOf(query).flatMap((term) =>
      'field' in term ? (aliasOf(term.field) ?? term.field) : [],
    );
    this.#notes = new NoteCounter({ query, bounds: {}, time: 'event' });
    this.#readings = this.#notes.tally().alternatives.flatMap(({ kind, query: other }) => {
      if ((kind !== 'in-line' && kind !== 'literal') || other === undefined) return [];
      return { kind, query: other, parsed: parseQuery(other), removed: emptyList(), added: emptyList() };
    });
  }

  /**
   * The query whose candidates the collector needs to see: the sieve passes every event that has
   * its words anywhere. Undefined if the terms have only one reading.
   */
  get observed(): Query | undefined {
    if (termsOf(this.#query).every(({ type }) => type === 'label' || type === 'address')) return undefined;
    return { type: 'or', operands: [this.#wider ?? this.#query, ...this.#wordTerms] };
  }

  /** The text of a query that also finds the values of the erasure's query in other fields. */
  get widerQuery(): string | undefined {
    return this.#wider && this.#widerText;
  }

  /** Records that the search has skipped an event, by its sieve or on the node. */
  skip(): void {
    this.#notes.skip();
  }

  /** Counts an event of the scope. `toMatch` is called only for an event that is listed. */
  observe(event: SearchedEvent, toMatch: () => Match): void {
    const isFound = evaluate(this.#query, event) === true;
    this.#notes.observe(event, isFound);
    const { payload, labels = [] } = event.data;
    if (!payload) return;
    const selects = (query: Query) => evaluateStrictly(query, event) === true;
    const isSelected = isFound && selects(this.#query);
    for (const { kind, parsed, removed, added } of this.#readings)
      if (selects(parsed) !== isSelected && (kind === 'literal' || hasOnlyInMessage(payload, this.#fields)))
        addTo(isSelected ? removed : added, toMatch());
    if (isSelected) return;
    if (isFound) addTo(this.#spared, toMatch());
    if (this.#wider && selects(this.#wider)) addTo(this.#elsewhere, toMatch());
    if (this.#words.length === 0) return;
    const source = decodePayload(payload);
    const text = [...labels, ...textsOf(source, parseDocument(source))]
      .map((one) => readingsOf(one).at(-1)!)
      .join('\n');
    this.#identifiers.add(new Set(this.#words.flatMap((word) => longerIdentifiers(word, text))));
  }

  /**
   * `isComplete` is false if the search could not read every event that it should have.
   * `nodeNotes` are given for a quick search. Its node returns only matches, so the collector has
   * not seen the events that have a word only inside a longer identifier.
   */
  result(isComplete: boolean, nodeNotes?: readonly NodeNote[]): NearMisses {
    const notes = notesOf(this.#notes.tally(), { isFinished: true, isBounded: false });
    const { values, overflow } = this.#identifiers.result();
    const query = this.#widerText;
    return {
      spared: this.#spared,
      byText: this.#readings
        .filter((reading) => notes.some((note) => note.kind === reading.kind && note.query === reading.query))
        .flatMap(({ kind, query: other, removed, added }) => [
          { ...removed, kind, query: other, isSelected: true },
          { ...added, kind, query: other, isSelected: false },
        ])
        .filter(({ count }) => count > 0),
      elsewhere:
        query === undefined
          ? undefined
          : { ...this.#elsewhere, query, isComplete: isComplete && this.#wider !== undefined },
      identifiers: {
        values: values.slice(0, LISTED_MAX),
        overflow: values.slice(LISTED_MAX).reduce((sum, { count }) => sum + count, overflow),
        isComplete: this.#words.length === 0 || (isComplete && nodeNotes === undefined),
      },
      notes: [
        ...notes.filter(({ kind }) => MISREADINGS.includes(kind)),
        ...(notes.some(({ kind }) => kind === 'number') ? [] : (nodeNotes ?? []).flatMap(asNumberNote)),
      ],
    };
  }
}

const tryParse = (text: string): Query | undefined => unless('option-malformed', () => parseQuery(text));

function asNumberNote({ kind, message, query }: NodeNote): readonly Note[] {
  if (kind !== 'number' || query === null) return [];
  return [{ kind, message, query, added: 0, removed: 0, isPartial: true }];
}

function withoutField(term: Term): Query | undefined {
  if ('value' in term) return { type: 'text', literals: [term.value] };
  if (term.type === 'pattern') return { type: 'text', literals: term.literals };
  return term.type === 'network' ? { type: 'address', range: term.range } : undefined;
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
