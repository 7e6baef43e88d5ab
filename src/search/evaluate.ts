// The meaning of a query, in three-valued logic. Only true matches.
import { compareDecimals, isDecimal } from './decimal.ts';
import { isPathOnly, needleOf, type Needle, type SearchedEvent, type Truth } from './event.ts';
import { locateAddresses, parseNetwork } from './network.ts';
import { termsOf, type Comparison, type FieldTerm, type Query, type Term } from './parse.ts';
import {
  compilePair,
  compilePairValues,
  compilePattern,
  fits,
  locate,
  readingsOf,
  type Literals,
  type Pattern,
  type Range,
} from './pattern.ts';
import { rangeMatcher, type TimeRange } from './time.ts';

const COMPARE: Readonly<Record<Comparison, (a: number, b: number) => boolean>> = {
  '>': (a, b) => a > b,
  '>=': (a, b) => a >= b,
  '<': (a, b) => a < b,
  '<=': (a, b) => a <= b,
};

/** A term as tests on text. Search, erasure, feeds and highlighting all use these. */
export interface TermTest {
  /** Tests a value of the term's field or, if it has none, any text. */
  readonly accepts: (value: string) => boolean;
  /** Where a value matches as it is written. Empty if the term applies only to whole values. */
  readonly locate: (value: string, matchesMax: number) => readonly Range[];
  /** Every accepted value, and every text with such a pair, contains this. */
  readonly needle: Needle;
  /** Set for a field term: finds it as `name=value` in a text. */
  readonly pair?: Pick<TermTest, 'accepts' | 'locate' | 'needle'>;
}

type TextTerm = Exclude<Term, { type: 'label' }>;

const [tests, strictTests] = [new WeakMap<Term, TermTest>(), new WeakMap<Term, TermTest>()];
const exactTerms = new WeakMap<Term, FieldTerm>();

/** Compiled once per term object. */
export function testOf(term: TextTerm, isStrict = false): TermTest {
  const cache = isStrict ? strictTests : tests;
  let test = cache.get(term);
  if (!test) {
    test = compileValue(term, isStrict);
    if ('field' in term && !isPathOnly(term.field)) test = { ...test, pair: pairOf(term, test, isStrict) };
    cache.set(term, test);
  }
  return test;
}

function compileValue(term: TextTerm, isStrict: boolean): TermTest {
  switch (term.type) {
    case 'text':
      return patternTest(compilePattern(term.literals, isStrict ? 'identifier' : 'word'), term.literals);
    case 'contains':
      return patternTest(compilePattern([term.value], isStrict ? 'value' : 'word'), [term.value]);
    case 'pattern':
      return patternTest(compilePattern(term.literals, 'value'), term.literals);
    case 'equals':
      return wholeTest((value) => value === term.value, [term.value]);
    case 'compare':
      return wholeTest(
        (value) => isDecimal(value) && COMPARE[term.operator](compareDecimals(value, term.number), 0),
        [],
      );
    case 'address':
    case 'network': {
      const network = parseNetwork(term.range)!;
      return {
        ...wholeTest(
          (value) => readingsOf(value).some((text) => locateAddresses(network, text, 1).length > 0),
          [],
        ),
        locate: (value, matchesMax) => locateAddresses(network, value, matchesMax),
      };
    }
  }
}

function pairOf(term: FieldTerm, { accepts }: TermTest, isStrict: boolean): TermTest {
  const { field } = term;
  if ('value' in term) {
    const unit = isStrict || term.type === 'equals' ? 'identifier' : 'word';
    return patternTest(compilePair(field, term.value, unit), [field, term.value]);
  }
  const valuesIn = compilePairValues(field);
  return wholeTest((text) => readingsOf(text).some((reading) => valuesIn(reading).some(accepts)), [field]);
}

function wholeTest(accepts: TermTest['accepts'], literals: Literals): TermTest {
  return { accepts, locate: () => [], needle: needleOf(literals) };
}

function patternTest(pattern: Pattern, literals: Literals): TermTest {
  return {
    accepts: (value) => readingsOf(value).some((text) => fits(pattern, text)),
    locate: (value, matchesMax) => locate(pattern, value, matchesMax),
    needle: needleOf(literals),
  };
}

export function evaluate(query: Query, event: SearchedEvent): Truth {
  return truthOf(query, event, false);
}

/**
 * What an erasure selects: the events that also match if each word must be a whole identifier, and
 * each `name:text` a whole value. That reading alone would select more than a search under NOT.
 */
export function evaluateStrictly(query: Query, event: SearchedEvent): Truth {
  const truth = truthOf(query, event, false);
  return truth !== false && truthOf(query, event, true) && truth;
}

function truthOf(query: Query, event: SearchedEvent, isStrict: boolean): Truth {
  if (query.type === 'not') {
    const truth = truthOf(query.operand, event, isStrict);
    return truth === undefined ? undefined : !truth;
  }
  if (query.type === 'label') return event.carries(query.label);
  if ('field' in query) return fieldTruth(query, event, isStrict);
  if (!('operands' in query)) {
    const { accepts, needle } = testOf(query, isStrict);
    const labels = event.givenLabels();
    if (event.texts(needle).some(accepts) || labels?.some(accepts)) return true;
    return falseIf(labels !== undefined && event.isWhole());
  }
  // One such operand decides the result.
  const decisive = query.type === 'or';
  let result: Truth = !decisive;
  for (const operand of query.operands) {
    const truth = truthOf(operand, event, isStrict);
    if (truth === decisive) return decisive;
    if (truth === undefined) result = undefined;
  }
  return result;
}

/** A rule makes `name:text` exact, like a keyword field, so that it can use the index. */
function resolve(term: FieldTerm, event: SearchedEvent): FieldTerm {
  if (term.type !== 'contains' || !event.hasCurrentRule(term.field)) return term;
  if (!exactTerms.has(term)) exactTerms.set(term, { ...term, type: 'equals' });
  return exactTerms.get(term)!;
}

function fieldTruth(written: FieldTerm, event: SearchedEvent, isStrict: boolean): Truth {
  const term = resolve(written, event);
  const { field } = term;
  const usesLabels = !isPathOnly(field);
  const isLabelled = usesLabels && 'value' in term && event.carries(`${field}:${term.value}`);
  const isCovered = usesLabels && event.isCovered(field);
  // The planner relies on this: only its labels decide an exact term on a covered event.
  if (isLabelled === true || (isCovered && term.type === 'equals')) return isLabelled;
  const { accepts, needle, pair } = testOf(term, isStrict);
  if (event.values(field, needle).some(accepts)) return true;
  if (pair && !isCovered && event.mayContain(pair.needle) && event.values(field).length === 0)
    if (event.texts().some(pair.accepts)) return true;
  const knowsLabels = term.type === 'equals' ? isLabelled === false : !usesLabels || event.hasLabelNames();
  return falseIf(knowsLabels && event.isWhole());
}

/** The labels by which an event without a payload can match. */
export function decisiveLabels(query: Query): string[] {
  const labels = termsOf(query).flatMap((term) => {
    if (term.type === 'label') return [term.label];
    return 'value' in term && !isPathOnly(term.field) ? [`${term.field}:${term.value}`] : [];
  });
  return [...new Set(labels)];
}

function falseIf(isCertain: boolean): Truth {
  return isCertain ? false : undefined;
}

/**
 * Evaluates the conjunction of a query and a time range. `onDecided` receives each event that
 * satisfies the query, and that the range either includes or excludes.
 */
export function matcher(
  request: TimeRange & { readonly query: Query; readonly strict?: boolean },
  onDecided?: (event: SearchedEvent) => void,
): (event: SearchedEvent) => Truth {
  const inRange = rangeMatcher(request);
  return (event) => {
    const truth = (request.strict ? evaluateStrictly : evaluate)(request.query, event);
    if (truth === false) return false;
    const isInRange = inRange(event);
    if (truth && isInRange !== undefined) onDecided?.(event);
    return isInRange && truth;
  };
}
