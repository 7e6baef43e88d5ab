// Counts, during a search, how other readings of the question would change its result. Each
// alternative is parsed from the text that its note suggests and evaluated by the same matcher, so
// the two agree.
import { KIND } from '../../protocol/entry-kinds.ts';
import { isSameNumber } from '../decimal.ts';
import { evaluate, matcher } from '../evaluate.ts';
import { aliasOf, isPathOnly, type SearchedEvent, type Truth } from '../event.ts';
import { anyValue, mapTerms, parseQuery, termsOf, type Term } from '../parse.ts';
import { needleOf, type Needle } from '../pattern.ts';
import { type PlanRequest } from '../plan.ts';
import { formatQuery } from '../print.ts';
import { lookalikesOf } from './lookalikes.ts';
import { ALTERNATIVES_MAX, keyOf, type Alternative, type NoteKind, type Tally } from './note.ts';
import { type Equality } from './query-notes.ts';
import { eitherValue, renameField, requiringField } from './rewrites.ts';
import { similarFields } from './similar-fields.ts';
import { spelledAs, variantsOf, type Variant, type Variants } from './variants.ts';
import { unless } from '../../base/errors.ts';

// Limits on the alternatives. Each alternative costs up to one more evaluation of the query for an
// event.
const TERMS_MAX = 8;
const SPELLINGS_MAX = 4;
const FIELDS_MAX = 4;
const SIMILAR_MAX = 16;
/**
 * Maximum events to probe. Looking for similar fields parses each payload, which a long scan
 * otherwise avoids.
 */
const PROBED_EVENTS_MAX = 10_000;
/** The kinds of note that count events which the sieve may exclude. */
export const LACK_NEEDLES: readonly NoteKind[] = [
  'unknown-field',
  'two-values',
  'number',
  'pattern',
  'regex',
];

interface Counter {
  readonly alternative: Alternative;
  readonly matches: (event: SearchedEvent) => Truth;
  readonly isWitness: ((event: SearchedEvent) => boolean) | undefined;
  /**
   * True if the alternative might match an event that was read before it was added, such as an
   * erased event by its labels.
   */
  isPartial: boolean;
  added: number;
  removed: number;
  holders: number;
}

interface WatchedTerm extends Omit<Variants, 'fixed'> {
  readonly term: Term;
  readonly isNegated: boolean;
  readonly counters: Counter[];
  readonly spellings: Set<string>;
}

/** A field of the query that no event has had so far. */
interface UnknownField {
  /** An event has the field if one of these terms is true. */
  readonly terms: readonly Term[];
  /** The last part of the field's name. */
  readonly needle: Needle;
  readonly findSimilar: (event: SearchedEvent) => ReadonlySet<string>;
  /**
   * The counters of similar fields, by name. A counter is undefined if the query cannot be written
   * with that name.
   */
  readonly similar: Map<string, Counter | undefined>;
}

export class NearMisses {
  readonly #request: PlanRequest;
  readonly #counters = new Map<string, Counter>();
  readonly #terms: WatchedTerm[] = [];
  readonly #unknown = new Map<string, UnknownField>();
  /** The alternatives that replace more than one term. */
  readonly #rewrites: Counter[] = [];
  readonly #byLogTime: Counter | undefined;
  #readable = 0;
  #unreadable = 0;
  #isNarrowed = false;
  #isCapped = false;
  #isSampled = false;

  constructor(request: PlanRequest) {
    this.#request = request;
    mapTerms(request.query, (term, isNegated) => {
      this.#watch(term, isNegated);
      return term;
    });
    this.#addRewrites();
    const terms = termsOf(request.query).filter((term) => 'field' in term);
    const fields = new Set(terms.map(({ field }) => field));
    for (const field of [...fields].slice(0, FIELDS_MAX))
      this.#unknown.set(field, {
        terms: [anyValue(field), ...terms.filter((term) => term.field === field)],
        needle: needleOf((aliasOf(field) ?? field).split('.').slice(-1)),
        findSimilar: similarFields(pathOf(field)),
        similar: new Map(),
      });
    if (request.time === 'event' && (request.bounds.since ?? request.bounds.until) !== undefined) {
      const subject = 'were logged in this range but dated outside it';
      this.#byLogTime = this.#add({ kind: 'dated-outside', time: 'log', subject });
    }
  }

  /**
   * Records that the index skips events, among them those with other values of the `indexed`
   * fields.
   */
  narrow(indexed: readonly string[]): void {
    this.#isNarrowed = true;
    for (const field of indexed) this.#forget(field);
  }

  /**
   * Records that some event has this spelling of a number in the query, even if the search does not
   * read that event.
   */
  addNumber({ field, value }: Equality): void {
    for (const watched of this.#terms) {
      const { term } = watched;
      if ('value' in term && term.field === field && isSameNumber(term.value, value))
        this.#addSpelling(watched, value);
    }
  }

  /**
   * Records that the sieve excluded an event. That event is not a near miss, but can have any
   * field.
   */
  skip(): void {
    this.#isSampled = true;
  }

  /**
   * Counts an event of the scope that the search has read. `isMatch` is the search's own result for
   * it.
   */
  observe(event: SearchedEvent, isMatch: boolean): void {
    for (const watched of this.#terms)
      if (watched.mayDiffer(event)) this.#countVariants(watched, event, isMatch);
    for (const [field, unknown] of this.#unknown)
      if (this.#hasField(field, unknown, event, isMatch)) this.#forget(field);
    for (const counter of this.#rewrites)
      if (counter.alternative.isNarrower && !isMatch) continue;
      else if (counter.holders < PROBED_EVENTS_MAX) count(counter, event, isMatch);
      else counter.isPartial = true;
    const { since = -Infinity, until = Infinity } = this.#request.bounds;
    const { time, kind, payload } = event.data;
    if (this.#byLogTime && !isMatch && time >= since && time <= until) count(this.#byLogTime, event, false);
    if (payload) this.#readable++;
    else if (kind === KIND.client) this.#unreadable++;
  }

  tally(): Tally {
    return {
      readable: this.#readable,
      unreadable: this.#unreadable,
      isNarrowed: this.#isNarrowed,
      isCapped: this.#isCapped,
      isSampled: this.#isSampled,
      unknownFields: [...this.#unknown.keys()],
      alternatives: Array.from(
        this.#counters.values(),
        ({ alternative, added, removed, holders, isPartial }) => ({
          ...alternative,
          added,
          removed,
          holders,
          isPartial: isPartial || (this.#isSampled && LACK_NEEDLES.includes(alternative.kind)),
        }),
      ),
    };
  }

  #addRewrites(): void {
    const counters = [
      ...lookalikesOf(this.#request.query).map(({ kind, message, query }) =>
        this.#add({ kind, query: formatQuery(query), subject: message }),
      ),
      ...eitherValue(this.#request.query, FIELDS_MAX).map(({ field, part, query }) =>
        this.#add(
          { kind: 'two-values', query: formatQuery(query), field, subject: field, isFallback: true },
          (event) => evaluate(part, event) === true,
        ),
      ),
      ...requiringField(this.#request.query)
        .slice(0, FIELDS_MAX)
        .map(({ field, query }) => {
          const subject = `have no ${JSON.stringify(field)} at all`;
          return this.#add({
            kind: 'missing-field',
            query: formatQuery(query),
            field,
            subject,
            isNarrower: true,
          });
        }),
    ];
    this.#rewrites.push(...counters.filter((counter) => counter !== undefined));
  }

  #watch(term: Term, isNegated: boolean): void {
    const variants = this.#terms.length < TERMS_MAX ? variantsOf(term) : undefined;
    if (!variants) return;
    const watched = { ...variants, term, isNegated, counters: [], spellings: new Set<string>() };
    this.#terms.push(watched);
    for (const variant of variants.fixed) this.#addVariant(watched, variant);
  }

  #addVariant({ term, isNegated, counters }: WatchedTerm, variant: Variant): void {
    const { kind, replacement, isWider, subject, isWitness, isFallback = false } = variant;
    const query = formatQuery(mapTerms(this.#request.query, (one) => (one === term ? replacement : one)));
    const field = 'field' in term ? { field: term.field } : {};
    const counter = this.#add(
      { kind, query, subject, ...field, isNarrower: isWider === isNegated, isFallback },
      isWitness,
    );
    if (counter) counters.push(counter);
  }

  #countVariants(watched: WatchedTerm, event: SearchedEvent, isMatch: boolean): void {
    for (const spelling of watched.spellingsIn(event)) this.#addSpelling(watched, spelling);
    for (const counter of watched.counters) count(counter, event, isMatch);
  }

  #addSpelling(watched: WatchedTerm, spelling: string): void {
    const { term, spellings } = watched;
    if (!('field' in term) || spellings.has(spelling) || !this.#hasRoom(spellings, SPELLINGS_MAX)) return;
    spellings.add(spelling);
    const isAsked = termsOf(this.#request.query).some(
      (one) => 'value' in one && one.field === term.field && one.value === spelling,
    );
    if (!isAsked) this.#addVariant(watched, spelledAs(term, spelling));
  }

  #hasRoom({ size }: { readonly size: number }, sizeMax: number): boolean {
    this.#isCapped ||= size >= sizeMax;
    return size < sizeMax;
  }

  /** True if the event has the field. Otherwise, counts the event's similar fields. */
  #hasField(field: string, unknown: UnknownField, event: SearchedEvent, isMatch: boolean): boolean {
    const { terms, needle, findSimilar, similar } = unknown;
    if (this.#hasRoom({ size: this.#readable }, PROBED_EVENTS_MAX) || mayHaveField(event, field, needle)) {
      if (terms.some((term) => evaluate(term, event) === true)) return true;
      const names = findSimilar(event);
      if (names.has(pathOf(field))) return true;
      // An earlier event without this name cannot have matched the new term.
      for (const name of names)
        if (!similar.has(name) && this.#hasRoom(similar, SIMILAR_MAX))
          similar.set(name, this.#counterForField(field, name));
    }
    for (const counter of similar.values()) if (counter) count(counter, event, isMatch);
    return false;
  }

  #forget(field: string): void {
    for (const counter of this.#unknown.get(field)?.similar.values() ?? [])
      if (counter) this.#counters.delete(keyOf(counter.alternative));
    this.#unknown.delete(field);
  }

  #counterForField(field: string, name: string): Counter | undefined {
    const renamed = renameField(this.#request.query, field, name);
    const presence = anyValue(name);
    return this.#add(
      { kind: 'unknown-field', query: formatQuery(renamed), field, subject: name },
      (event) => evaluate(presence, event) === true,
    );
  }

  /** Adds a counter for the alternative. Undefined if it is counted already, or exceeds a limit. */
  #add(alternative: Alternative, isWitness?: Counter['isWitness']): Counter | undefined {
    const key = keyOf(alternative);
    if (this.#counters.has(key) || !this.#hasRoom(this.#counters, ALTERNATIVES_MAX)) return undefined;
    const { query: text } = alternative;
    const query =
      text === undefined ? this.#request.query : unless('option-malformed', () => parseQuery(text));
    if (!query) return undefined;
    const matches = matcher({ ...this.#request, query, time: alternative.time ?? this.#request.time });
    const counter = {
      alternative,
      matches,
      isWitness,
      isPartial:
        this.#unreadable > 0 || (this.#readable > PROBED_EVENTS_MAX && alternative.kind === 'unknown-field'),
      added: 0,
      removed: 0,
      holders: 0,
    };
    this.#counters.set(key, counter);
    return counter;
  }
}

const pathOf = (field: string): string => (isPathOnly(field) ? field.slice(1) : field);

function mayHaveField(event: SearchedEvent, field: string, needle: Needle): boolean {
  const { payload, labels = [] } = event.data;
  return (
    !payload ||
    field === 'message' ||
    event.hasRule(field) ||
    event.mayContain(needle) ||
    labels.some((label) => label.startsWith(`${field}:`))
  );
}

function count(counter: Counter, event: SearchedEvent, isMatch: boolean): void {
  if ((counter.matches(event) === true) !== isMatch) counter[isMatch ? 'removed' : 'added']++;
  // Notes of these two kinds are only about the events whose result changes.
  else if (counter.alternative.kind === 'in-line' || counter.alternative.kind === 'literal') return;
  if (counter.isWitness?.(event) ?? true) counter.holders++;
}
