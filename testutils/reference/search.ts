// Search by its definition, on label names and a parsed tree, without shortcuts.
import type { LabelRule } from '../../src/protocol/label-rules/rule.ts';
import type { Query, Term } from '../../src/search/parse.ts';
import { monthAndDay, parse, select, type Value } from './label-rules.ts';

export interface ReferenceEvent {
  readonly payload: Uint8Array | undefined;
  /** Those in the header. */
  readonly labels: readonly string[];
  readonly hasNames: boolean;
  readonly rules: readonly LabelRule[];
  readonly current: readonly LabelRule[];
}

/** 0 is false, 0.5 unknown and 1 true. */
export function referenceTruth(query: Query, event: ReferenceEvent): number {
  if (query.type === 'not') return 1 - referenceTruth(query.operand, event);
  if (!('operands' in query)) return termTruth(query, event);
  const truths = query.operands.map((operand) => referenceTruth(operand, event));
  return query.type === 'and' ? Math.min(1, ...truths) : Math.max(0, ...truths);
}

function termTruth(term: Term, event: ReferenceEvent): number {
  const { labels, payload } = event;
  if (term.type === 'label') return Number(labels.includes(term.label));
  if (term.type === 'mention') throw new Error('the parser yields no mentions');
  const miss = !payload || isPartial(treeOf(payload)) ? 0.5 : 0;
  if (term.type === 'text') {
    const texts = payload ? scalars(treeOf(payload)) : [];
    return texts.some((text) => fits(term.pattern.literals, text)) ? 1 : miss;
  }
  const values = referenceValues(term.field, event);
  if ('word' in term && values.length === 0 && !isCovered(term.field, event)) {
    const { word, ...asField } = term;
    return Math.max(termTruth(word, event), termTruth(asField, event));
  }
  const usesLabels = !term.field.startsWith('.');
  if (term.type === 'equals') {
    if (values.includes(term.value) || (usesLabels && labels.includes(`${term.field}:${term.value}`)))
      return 1;
    return isCovered(term.field, event) ? 0 : miss;
  }
  const isFound = values.some((value) => {
    if (term.type === 'pattern') return fits(term.pattern.literals, value);
    const sign = /^[\d.eE+-]+$/.test(value) ? Math.sign(Number(value) - Number(term.number)) : NaN;
    return term.operator.includes('<=>'[sign + 1] ?? 'no number');
  });
  if (isFound) return 1;
  return usesLabels && !event.hasNames && labels.length > 0 ? 0.5 : miss;
}

export function referenceValues(field: string, event: ReferenceEvent): string[] {
  const root = event.payload ? treeOf(event.payload) : null;
  if (field.startsWith('.')) return atPath(root, field.slice(1));
  const labels = event.labels.filter((label) => event.hasNames && label.startsWith(`${field}:`));
  return [
    ...labels.map((label) => label.slice(field.length + 1)),
    ...named([...event.rules, ...event.current], field).flatMap(({ pointer, type }) => {
      const values = select(root, pointer.split('/').slice(1));
      return type === 'date' ? values.flatMap(monthAndDay).filter((day) => day !== undefined) : values;
    }),
    ...(named(event.rules, field).length === 0 ? atPath(root, field) : []),
  ];
}

const named = (rules: readonly LabelRule[], field: string) => rules.filter(({ name }) => name === field);

function isCovered(field: string, { rules, current, labels }: ReferenceEvent): boolean {
  const past = named(rules, field).map(({ type, pointer }) => type + pointer);
  if (past.length === 0 || labels.includes('qed:unparsed') || labels.includes(`qed:unindexed:${field}`))
    return false;
  return named(current, field).every(({ type, pointer }) => past.includes(type + pointer));
}

/** A payload that is not JSON is one scalar. */
function treeOf(payload: Uint8Array): Value {
  const text = Buffer.from(payload)
    .toString()
    .replace(/^\ufeff/, '');
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  return parse([...text.match(/"(?:[^"\\]|\\.)*"|[[\]{}]|[\w.+-]+/g)!], -Infinity);
}

const membersOf = (value: Value) => (value === null || typeof value === 'string' ? [] : value.members);

function scalars(value: Value): string[] {
  return typeof value === 'string' ? [value] : membersOf(value).flatMap(([, item]) => scalars(item));
}

function isPartial(value: Value): boolean {
  return membersOf(value).some(
    ([name, item]) => ['qed:truncated', 'qed:invalid'].includes(name) || isPartial(item),
  );
}

function atPath(value: Value, path: string): string[] {
  if (value === null || typeof value === 'string') return [];
  return value.members.flatMap(([name, item]) => {
    if (value.isArray) return atPath(item, path);
    if (name === path) return scalars(item);
    return path.startsWith(`${name}.`) ? atPath(item, path.slice(name.length + 1)) : [];
  });
}

function fits(literals: readonly string[], text: string): boolean {
  const escaped = literals.map((literal) => literal.toLowerCase().replace(/\W/g, '\\$&'));
  return new RegExp(`^${escaped.join('[^]*')}$`).test(text.toLowerCase());
}
