// Parses a subset of the Lucene query syntax. The rest of that syntax is an error, because reading
// it as text would give a verified answer to a different question.
import { QedError } from '../base/errors.ts';
import { isDecimal } from './decimal.ts';
import { compilePattern, compileWords, type Pattern } from './pattern.ts';

export const QUERY_CHARS_MAX = 8_192;
export const NESTING_MAX = 32;
/** For all text and wildcard terms together: matching costs at most this per character searched. */
export const PATTERN_CHARS_MAX = 1_024;

const COMPARISONS = ['>=', '<=', '>', '<'] as const;
export type Comparison = (typeof COMPARISONS)[number];

type Word =
  | { readonly type: 'text'; readonly pattern: Pattern }
  | { readonly type: 'mention'; readonly pattern: Pattern };

/** A field that starts with a dot is only a path. `word` applies to events that lack the field. */
export type Term =
  | Word
  | { readonly type: 'label'; readonly label: string }
  | { readonly type: 'equals'; readonly field: string; readonly value: string; readonly word?: Word }
  | { readonly type: 'pattern'; readonly field: string; readonly pattern: Pattern; readonly word?: Word }
  | {
      readonly type: 'compare';
      readonly field: string;
      readonly operator: Comparison;
      readonly number: string;
    };

/** The empty query is an AND without operands. */
export type Query =
  | Term
  | { readonly type: 'and'; readonly operands: readonly Query[] }
  | { readonly type: 'or'; readonly operands: readonly Query[] }
  | { readonly type: 'not'; readonly operand: Query };

export class QueryError extends QedError {
  /** An index into the query. The message counts from 1. */
  readonly position: number;

  constructor(position: number, cause: string, hint: string) {
    super('option-malformed', `invalid query at position ${position + 1}: ${cause}`, { hint });
    this.position = position;
  }
}

const EVERYTHING: Query = { type: 'and', operands: [] };
const [AND, OR, NOT] = [/and(?![^\s()])/iy, /or(?![^\s()])/iy, /not(?![^\s()])|-(?![\s-])/iy];
const [END_OF_GROUP, END_OF_TERM] = [/\)|$/y, /[\s)]|$/y];
const QUOTED = /"(?:[^"\\]|\\.)*"/sy;
const NAME = /(?:[^\s()"\\:]|\\.)+/sy;
const VALUE = /(?:[^\s()"\\]|\\.)+/sy;
/** A `name:value` that may be an address, a time, a URL or a name of several parts instead. */
const AMBIGUOUS = /^\d|:\/\/|:.*:/s;
const QUOTE_HINT = 'To search for the text itself, put it in double quotes.';
const UNSUPPORTED: readonly (readonly [RegExp, string])[] = [
  [/[[\]{}]/, 'Write a range as size:>=1 size:<=9, and a path without array indexes.'],
  [/[?~^]|^\/(?=[^/]+\/$)/, 'The only wildcard is *.'],
  [/&&|\|\||^[!&|]|!=/, 'The operators are AND, OR and NOT.'],
  [/[<>]|^=/, 'Compare as in status:404 or status:>=400.'],
  [/^'/, 'Single quotes do not form a phrase.'],
];

export function parseQuery(text: string): Query {
  if (text.length > QUERY_CHARS_MAX)
    throw new QueryError(
      QUERY_CHARS_MAX,
      `it exceeds ${QUERY_CHARS_MAX} characters`,
      'Split it into several searches.',
    );
  const surrogate = text.search(/\p{Cs}/u);
  if (surrogate >= 0) throw new QueryError(surrogate, 'it is not valid Unicode', 'Remove this character.');
  return text.trim() === '' ? EVERYTHING : new Parser(text).query();
}

class Parser {
  readonly #text: string;
  #at = 0;
  #patternChars = 0;

  constructor(text: string) {
    this.#text = text;
  }

  query(): Query {
    const query = this.#or(0);
    if (this.#at < this.#text.length) throw new QueryError(this.#at, 'unmatched ")"', QUOTE_HINT);
    return query;
  }

  #or(depth: number): Query {
    const operands = [this.#and(depth)];
    while (this.#take(OR)) operands.push(this.#and(depth));
    return operands.length === 1 ? operands[0]! : { type: 'or', operands };
  }

  #and(depth: number): Query {
    const operands: Query[] = [];
    do {
      operands.push(this.#operand(depth));
      this.#take(/\s+/y);
    } while (this.#take(AND) || !(this.#sees(OR) || this.#sees(END_OF_GROUP)));
    return operands.length === 1 ? operands[0]! : { type: 'and', operands };
  }

  #operand(depth: number): Query {
    this.#take(/\s+/y);
    const start = this.#at;
    if (depth > NESTING_MAX)
      throw new QueryError(
        start,
        `it is nested more than ${NESTING_MAX} levels deep`,
        'Remove parentheses or negations.',
      );
    if (this.#take(NOT)) return { type: 'not', operand: this.#operand(depth + 1) };
    if (this.#take(/\(/y)) {
      const group = this.#or(depth + 1);
      if (!this.#take(/\)/y)) throw new QueryError(start, 'unmatched "("', 'Add the closing parenthesis.');
      return group;
    }
    if ([AND, OR, END_OF_GROUP, /[+:-]/y].some((token) => this.#sees(token)))
      throw new QueryError(start, 'expected a word, a phrase or name:value', QUOTE_HINT);
    const term = this.#term();
    if (!this.#sees(END_OF_TERM))
      throw new QueryError(this.#at, `unexpected ${this.#text[this.#at]!}`, QUOTE_HINT);
    return term;
  }

  #term(): Query {
    const start = this.#at;
    if (this.#take(/\*(?![^\s)])/y)) return EVERYTHING;
    if (this.#sees(/_exists_:/y))
      throw new QueryError(start, '_exists_ is not supported', 'Write name:* instead.');
    const isLabel = this.#take(/label:/y);
    const literals = this.#literals(isLabel ? VALUE : NAME);
    if (!isLabel && !this.#take(/:/y))
      return { type: 'text', pattern: this.#pattern(['', ...literals, ''], start) };
    const [name] = literals;
    if (!name || literals.length > 1)
      throw new QueryError(
        start,
        `a ${isLabel ? 'label' : 'field name'} cannot be empty or contain a wildcard`,
        'Wildcards apply to the value of a field, as in actor:al*.',
      );
    return isLabel ? { type: 'label', label: name } : this.#fieldTerm(name);
  }

  #fieldTerm(field: string): Term {
    const start = this.#at;
    const operator = COMPARISONS.find((symbol) => this.#text.startsWith(symbol, start));
    if (operator) {
      const number = this.#take(VALUE).slice(operator.length);
      if (isDecimal(number)) return { type: 'compare', field, operator, number };
      throw new QueryError(
        start + operator.length,
        `expected a number after ${operator}`,
        'Compare as in status:>=400. For times, use since and until.',
      );
    }
    const isQuoted = this.#sees(QUOTED);
    const literals = this.#literals(VALUE);
    const term: Term =
      literals.length === 1
        ? { type: 'equals', field, value: literals[0]! }
        : { type: 'pattern', field, pattern: this.#pattern(literals, start) };
    if (isQuoted || field.startsWith('.') || !AMBIGUOUS.test(`${field}:${literals.join('')}`)) return term;
    // Only an event can tell whether system:node:a names a field, as user:system:node does.
    const pattern = compilePattern(['', `${field}:${literals[0]!}`, ...literals.slice(1), '']);
    return { ...term, word: { type: 'text', pattern } };
  }

  /** Reads a phrase, or a word split at its wildcards. */
  #literals(token: RegExp): readonly string[] {
    const start = this.#at;
    const phrase = this.#take(QUOTED);
    if (phrase) return [unescapePhrase(phrase.slice(1, -1))];
    if (this.#sees(/"/y)) throw new QueryError(start, 'unmatched quote', 'Add the closing quote.');
    const word = this.#take(token);
    if (word) return splitWord(word, start);
    throw new QueryError(
      start,
      'expected a value',
      `Write name:value without a space, and alternatives as name:a OR name:b. ${QUOTE_HINT}`,
    );
  }

  #pattern(literals: readonly string[], start: number): Pattern {
    this.#patternChars += literals.join('*').length;
    if (this.#patternChars <= PATTERN_CHARS_MAX) return compilePattern(literals);
    throw new QueryError(
      start,
      `its words, phrases and wildcards exceed ${PATTERN_CHARS_MAX} characters`,
      'Shorten them, or use name:value.',
    );
  }

  #sees(token: RegExp): boolean {
    token.lastIndex = this.#at;
    return token.test(this.#text);
  }

  /** Returns the empty string if the token is not next. */
  #take(token: RegExp): string {
    const start = this.#at;
    if (this.#sees(token)) this.#at = token.lastIndex;
    return this.#text.slice(start, this.#at);
  }
}

/** Other backslashes are literal, as in "C:\temp". */
function unescapePhrase(text: string): string {
  return text.replace(/\\(["\\])/g, '$1');
}

/** A backslash escapes punctuation, and is literal before a letter or digit, as in CORP\alice. */
function splitWord(word: string, start: number): readonly string[] {
  const masked = word.replace(/\\./gs, '__');
  for (const [syntax, hint] of UNSUPPORTED) {
    const found = syntax.exec(masked);
    if (found)
      throw new QueryError(start + found.index, `${found[0]} is not supported here`, `${hint} ${QUOTE_HINT}`);
  }
  let at = 0;
  return masked.split('*').map(({ length }) => {
    const literal = word.slice(at, at + length);
    at += length + 1;
    return literal.replace(/\\([^\p{L}\d])/gu, '$1');
  });
}

export function termsOf(query: Query): readonly Term[] {
  if (query.type === 'and' || query.type === 'or') return query.operands.flatMap(termsOf);
  return query.type === 'not' ? termsOf(query.operand) : [query];
}

/** The words and phrases, as patterns that match anywhere in a text in NFC. */
export function wordsOf(query: Query): readonly Pattern[] {
  return termsOf(query)
    .map((term) => ('word' in term ? term.word : term))
    .filter((term) => term.type === 'text')
    .map(({ pattern }) => compilePattern(pattern.literals.map((literal) => literal.normalize())));
}

/** Makes words and phrases match only whole identifiers, but also in member names and labels. */
export function withMentions(query: Query): Query {
  if (query.type === 'and' || query.type === 'or')
    return { ...query, operands: query.operands.map(withMentions) };
  if (query.type === 'not') return { ...query, operand: withMentions(query.operand) };
  if ('word' in query) return { ...query, word: asMention(query.word) };
  return query.type === 'text' ? asMention(query) : query;
}

function asMention({ pattern }: Word): Word {
  return { type: 'mention', pattern: compileWords(pattern.literals.slice(1, -1)) };
}

/** Writes a value or label so that it is parsed as exactly this text. */
export function quote(text: string): string {
  return /^[\p{L}\w.@][\p{L}\w.@:/-]*$/u.test(text) ? text : phraseOf(text);
}

function phraseOf(text: string): string {
  return `"${text.replace(/["\\]/g, '\\$&')}"`;
}

/** Without a field, the value is a whole label. */
export function fieldTerm(field: string | undefined, value: string): string {
  if (field === undefined) return `label:${quote(value)}`;
  const name = /:|^(?:label|_exists_)$/.test(field) ? phraseOf(field) : quote(field);
  return `${name}:${AMBIGUOUS.test(`${field}:${value}`) ? phraseOf(value) : quote(value)}`;
}

/** Narrows a valid query to the events with this value, or to those without it. */
export function addFilter(
  text: string,
  field: string | undefined,
  value: string,
  isExcluded = false,
): string {
  const operand = parseQuery(text).type === 'or' ? `(${text})` : text;
  return `${operand} ${isExcluded ? '-' : ''}${fieldTerm(field, value)}`.trimStart();
}
