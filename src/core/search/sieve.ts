// A sieve shows from raw bytes that a query is false for an event. It never shows that an event
// matches: whatever passes is verified and evaluated. It is plain data, so a thread can run it
// without the parsed query.
//
// A sieve rests on one fact. Unless a text is doubtful (see `isDoubtful`), each run of needle
// characters in any of its readings is also in its bytes: parsing, unescaping and normalizing can
// only cut such runs.
import { withoutTrailingZeros } from './decimal.ts';
import { type Query, type Term } from './parse.ts';

/**
 * An AND of ORs of needles, none of them empty. A needle may be in the payload or in the name of a
 * label, in any case. The near misses of a query have its needles, so they pass too.
 */
export type Sieve = readonly (readonly string[])[];

const SIEVE_CLAUSES_MAX = 8;
const CLAUSE_NEEDLES_MAX = 128;
const NEEDLE_CHARS_MAX = 64;
/**
 * Matches runs of needle characters. A letter before a combining mark is left out, because the two
 * may be written as one character.
 */
const RUNS = /[\w.-]+(?!\p{M})/gu;
/**
 * Maximum total length of the needles in a clause that a regular expression tests. It is faster
 * than an automaton, but may try each needle at every position.
 */
const REGEXP_CHARS_MAX = 16;
const ALPHABET = 'abcdefghijklmnopqrstuvwxyz0123456789._-';
/**
 * The position of each ASCII character in the alphabet, from 1, in any case. Other characters have
 * 0.
 */
const COLUMNS = Uint8Array.from(
  { length: 128 },
  (_, code) => ALPHABET.indexOf(String.fromCharCode(code).toLowerCase()) + 1,
);
const DATE_PART = /^[\d-]*$/;

/**
 * The hex codes of the needle characters, and of `%` and `\`, which start an escape in the next
 * reading.
 */
const HIDDEN = '(?:2[de]|3[0-9]|[46][1-9a-f]|[57][0-9a]|5f|25|5c)';
const JSON_ESCAPE = new RegExp(String.raw`\\u(?:00${HIDDEN}|212a|017f)`, 'i');
const URL_ESCAPE = new RegExp(`%(?:${HIDDEN}|e2%84%aa|c5%bf)`, 'i');
/** The Kelvin sign and the long s, which equal k and s if case is ignored. */
const FOLDED = ['\u212a', '\xe2\x84\xaa', '\u017f', '\xc5\xbf'];
const PARTIAL = /qed:(?:truncated|invalid)/;

/**
 * The sieve for a query, or undefined if every event must be evaluated. `mayBeDate` may be false
 * only for a field that has never had a date rule: the values of such a rule are UTC days, which a
 * payload need not contain.
 */
export function sieveOf(query: Query, mayBeDate: (field: string) => boolean = () => true): Sieve | undefined {
  const clauses = clausesOf(query, mayBeDate);
  return clauses.length > 0 ? clauses : undefined;
}

/** The clauses of a query's sieve, the most selective first. */
function clausesOf(query: Query, mayBeDate: (field: string) => boolean): Sieve {
  if (query.type === 'not') return [];
  if (!('operands' in query)) return best(needlesOf(query, mayBeDate).map((needle) => [needle]));
  const operands = query.operands.map((operand) => clausesOf(operand, mayBeDate));
  if (query.type === 'and') return best(operands.flat());
  if (operands.some(({ length }) => length === 0)) return [];
  // Any choice of one clause from each operand is a clause of their union. The first clauses alone
  // would reduce a list of email addresses to their common domain.
  const unions = Array.from({ length: Math.max(0, ...operands.map(({ length }) => length)) }, (_, i) => [
    ...new Set(operands.flatMap((clauses) => clauses[i] ?? clauses[0]!)),
  ]);
  return unions.filter(({ length }) => length <= CLAUSE_NEEDLES_MAX);
}

function best(clauses: Sieve): Sieve {
  const shortest = (clause: readonly string[]) => Math.min(...clause.map(({ length }) => length));
  return clauses.toSorted((a, b) => shortest(b) - shortest(a)).slice(0, SIEVE_CLAUSES_MAX);
}

/**
 * The needles of a term. The name of its field is not a needle: it may be a rule's name, or be
 * misspelled, which a note reports.
 */
function needlesOf(term: Term, mayBeDate: (field: string) => boolean): readonly string[] {
  const literals = literalsOf(term);
  // `@name` can stand for the rule `name`.
  if ('field' in term && DATE_PART.test(literals.join('')) && mayBeDate(term.field.replace(/^@/, '')))
    return [];
  const runs = literals.flatMap((literal) => literal.match(RUNS) ?? []);
  return runs.map((run) => run.slice(0, NEEDLE_CHARS_MAX).toLowerCase());
}

/**
 * The literal texts of a term. Numbers, times and addresses have none, because they can be written
 * in many ways.
 */
function literalsOf(term: Term): readonly string[] {
  if ('literals' in term) return term.literals;
  // Drop trailing zeros, so that the near miss 10 passes the sieve for 10.0.
  if ('value' in term) return [withoutTrailingZeros(term.value)];
  return term.type === 'label' ? [term.label] : [];
}

/**
 * True if the text may hide a needle, or is only a part of a record. Such a text passes every
 * sieve.
 */
export function isDoubtful(text: string): boolean {
  return (
    (text.includes('\\u') && JSON_ESCAPE.test(text)) ||
    (text.includes('%') && URL_ESCAPE.test(text)) ||
    FOLDED.some((letter) => text.includes(letter)) ||
    (text.includes('qed:') && PARTIAL.test(text))
  );
}

/**
 * Returns a test for the payload of a client event together with the names of all its labels, plain
 * or as JSON. False means that the query is false. The bytes may be decoded as Latin-1 or as UTF-8.
 * A text passes if any part of it does, so one call can exclude a whole block.
 *
 * The needles may be hostile, yet the time is linear in the text.
 *
 * The caller must let system events pass, and events whose payload or label names it lacks.
 */
export function compileSieve(sieve: Sieve): (text: string) => boolean {
  const isShort = (needles: readonly string[]) => needles.join('').length <= REGEXP_CHARS_MAX;
  const patterns = sieve
    .filter(isShort)
    .map((needles) => new RegExp(needles.join('|').replaceAll('.', '\\.'), 'i'));
  const others = sieve.filter((needles) => !isShort(needles));
  const hasOthers = others.length > 0 ? compileAutomaton(others) : () => true;
  return (text) => (patterns.every((pattern) => pattern.test(text)) && hasOthers(text)) || isDoubtful(text);
}

/**
 * Builds an Aho-Corasick automaton: a state is the longest prefix of a needle that ends at the
 * current character. Each state has a bit for each clause with a needle that ends there.
 */
function compileAutomaton(sieve: Sieve): (text: string) => boolean {
  const columns = COLUMNS;
  const width = ALPHABET.length + 1;
  const statesMax = sieve.flat().join('').length + 1;
  const next = new Int32Array(statesMax * width);
  const clausesAt = new Int32Array(statesMax);
  const all = (1 << sieve.length) - 1;
  let states = 1;
  for (const [clause, needles] of sieve.entries())
    for (const needle of needles) {
      let state = 0;
      for (const character of needle)
        state = next[state * width + columns[character.charCodeAt(0)]!] ||= states++;
      clausesAt[state]! |= 1 << clause;
    }
  // Breadth first, so that the row of a state's longest proper suffix is complete before its own.
  const queue = [{ state: 0, suffix: 0 }];
  for (const { state, suffix } of queue) {
    clausesAt[state]! |= clausesAt[suffix]!;
    for (let column = 1; column < width; column++) {
      const child = next[state * width + column]!;
      const fallback = state === 0 ? 0 : next[suffix * width + column]!;
      if (child === 0) next[state * width + column] = fallback;
      else queue.push({ state: child, suffix: fallback });
    }
  }
  return (text) => {
    for (let i = 0, state = 0, found = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      state = code < 128 ? next[state * width + columns[code]!]! : 0;
      found |= clausesAt[state]!;
      if (found === all) return true;
    }
    return false;
  };
}
