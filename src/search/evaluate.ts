// The meaning of a query, in three-valued logic. Only true matches.
import { compareDecimals, isDecimal } from './decimal.ts';
import { DATE_RULE, isPathOnly, type SearchedEvent, type Truth } from './event.ts';
import { type Comparison, type Query } from './parse.ts';
import { fits } from './pattern.ts';
import { dateLabels, type TimeRange } from './time.ts';

const COMPARE: Readonly<Record<Comparison, (a: number, b: number) => boolean>> = {
  '>': (a, b) => a > b,
  '>=': (a, b) => a >= b,
  '<': (a, b) => a < b,
  '<=': (a, b) => a <= b,
};

export function evaluate(query: Query, event: SearchedEvent): Truth {
  if ('word' in query && lacksField(event, query.field)) {
    const { word, ...term } = query;
    return combine([term, word], true, event);
  }
  switch (query.type) {
    case 'and':
    case 'or':
      return combine(query.operands, query.type === 'or', event);
    case 'not': {
      const truth = evaluate(query.operand, event);
      return truth === undefined ? undefined : !truth;
    }
    case 'label':
      return event.carries(query.label);
    case 'text':
      return event.hasText(query.pattern) || falseIf(event.isWhole());
    case 'mention':
      return event.mentions(query.pattern) || falseIf(event.isWhole());
    case 'equals':
      return equals(event, query.field, query.value);
    case 'pattern':
    case 'compare':
      return someValue(event, query);
  }
}

/** One `decisive` operand decides the result: true for OR, and false for AND. */
function combine(operands: readonly Query[], decisive: boolean, event: SearchedEvent): Truth {
  let result: Truth = !decisive;
  for (const operand of operands) {
    const truth = evaluate(operand, event);
    if (truth === decisive) return decisive;
    if (truth === undefined) result = undefined;
  }
  return result;
}

/** Never true of a covered event, which the planner may skip. */
function lacksField(event: SearchedEvent, field: string): boolean {
  return !event.isCovered(field) && event.values(field).length === 0;
}

function equals(event: SearchedEvent, field: string, value: string): Truth {
  const isLabelled = !isPathOnly(field) && event.carries(`${field}:${value}`);
  if (isLabelled === true || (!isPathOnly(field) && event.isCovered(field))) return isLabelled;
  return event.hasPayloadValue(field, value) || falseIf(isLabelled === false && event.isWhole());
}

type ValueTest = Extract<Query, { type: 'pattern' | 'compare' }>;

function someValue(event: SearchedEvent, term: ValueTest): Truth {
  if (event.values(term.field).some((value) => accepts(term, value))) return true;
  return falseIf(event.isWhole() && (isPathOnly(term.field) || event.hasLabelNames()));
}

export function accepts(term: ValueTest, value: string): boolean {
  return term.type === 'pattern'
    ? fits(term.pattern, value)
    : isDecimal(value) && COMPARE[term.operator](compareDecimals(value, term.number), 0);
}

function falseIf(isCertain: boolean): Truth {
  return isCertain ? false : undefined;
}

/** Evaluates the conjunction of a query and a time range. */
export function matcher(request: TimeRange & { readonly query: Query }): (event: SearchedEvent) => Truth {
  const { since = -Infinity, until = Infinity } = request.bounds;
  const usesEventTime = request.time === 'event' && (since > -Infinity || until < Infinity);
  const dates = dateLabels(request);

  function isInRange(event: SearchedEvent): Truth {
    const isDated = usesEventTime && event.isDated();
    const time = isDated ? event.time() : event.data.time;
    if (time < since || since > until) return false;
    if (time <= until) return true;
    if (!isDated || event.data.payload) return false;
    return falseIf(
      dates !== undefined && event.isCovered(DATE_RULE) && !dates.some((date) => event.carries(date)),
    );
  }

  return (event) => {
    const truth = evaluate(request.query, event);
    return truth !== false && isInRange(event) && truth;
  };
}
