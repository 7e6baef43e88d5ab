// The other things that a user may have meant by a combination of terms.
import { anyValue, mapTerms, type Query } from '../parse.ts';

export interface Rewrite {
  readonly field: string;
  /** The part of the query that is replaced. */
  readonly part: Query;
  /** The whole query, with the replacement. */
  readonly query: Query;
}

/**
 * Rewrites each `a=1 a=2`, which only an event with several values matches, to `a=1 OR a=2`.
 * Returns at most `limit` rewrites, because each copies the query.
 */
export function eitherValue(query: Query, limit: number): readonly Rewrite[] {
  const conflicts = partsOf(query).flatMap((group) => {
    if (group.type !== 'and') return [];
    const terms = group.operands.filter((one) => 'value' in one);
    const first = new Map<string, string>();
    const second = new Set<string>();
    for (const { field, value } of terms)
      if (!first.has(field)) first.set(field, value);
      else if (first.get(field) !== value) second.add(field);
    const [field] = second;
    return field === undefined ? [] : { group, field };
  });
  return conflicts.slice(0, limit).map(({ group, field }) => {
    const hasField = (one: Query) => 'value' in one && one.field === field;
    const same = group.operands.filter(hasField);
    const either: Query = { type: 'or', operands: same };
    const others = group.operands.filter((one) => !hasField(one));
    const replacement: Query = others.length > 0 ? { type: 'and', operands: [either, ...others] } : either;
    return { field, part: { type: 'and', operands: same }, query: replace(query, group, replacement) };
  });
}

/**
 * Rewrites each `a!=1` or `a NOT IN (1, 2)`, which also match events without the field, to require
 * the field: `a!=1 a:*`.
 */
export function requiringField(query: Query): readonly Rewrite[] {
  const fields = new Set<string>();
  return partsOf(query).flatMap((part) => {
    if (part.type !== 'not') return [];
    const terms = part.operand.type === 'or' ? part.operand.operands : [part.operand];
    const [field, ...others] = terms.map((term) => (term.type === 'equals' ? term.field : undefined));
    if (field === undefined || fields.has(field) || others.some((other) => other !== field)) return [];
    fields.add(field);
    return { field, part, query: replace(query, part, { type: 'and', operands: [part, anyValue(field)] }) };
  });
}

export function renameField(query: Query, field: string, name: string): Query {
  return mapTerms(query, (term) =>
    'field' in term && term.field === field ? { ...term, field: name } : term,
  );
}

/** The query and its operands at any depth, except those under NOT. */
function partsOf(query: Query): readonly Query[] {
  return 'operands' in query ? [query, ...query.operands.flatMap(partsOf)] : [query];
}

function replace(query: Query, part: Query, replacement: Query): Query {
  if (query === part) return replacement;
  if (!('operands' in query)) return query;
  const operands = query.operands.flatMap((one) =>
    one === part && replacement.type === query.type ? replacement.operands : replace(one, part, replacement),
  );
  return { ...query, operands };
}
