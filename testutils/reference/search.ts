// Search by its definition, on label names and a parsed tree, without shortcuts.
import { BlockList, isIP } from 'node:net';
import type { LabelRule } from '../../src/protocol/label-rules/rule.ts';
import type { Query, Term } from '../../src/search/parse.ts';
import { monthAndDay, parse, select, type Value } from './label-rules.ts';

export interface ReferenceEvent {
  readonly payload: Uint8Array | undefined;
  /** Those in the header. */
  readonly labels: readonly string[];
  /** Those of them that the writer gave. */
  readonly given: readonly string[];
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
  const { labels, given, payload, hasNames } = event;
  if (term.type === 'label') return Number(labels.includes(term.label));
  const miss = !payload || isPartial(treeOf(payload)) ? 0.5 : 0;
  const texts = payload ? namesAndScalars(treeOf(payload)) : [];
  if (!('field' in term)) {
    if ([...texts, ...(hasNames ? given : [])].some((text) => accepts(term, text))) return 1;
    return !hasNames && given.length > 0 ? 0.5 : miss;
  }
  const { field } = term;
  if (term.type === 'contains' && named(event.current, field).length > 0)
    return termTruth({ ...term, type: 'equals' }, event);
  const values = referenceValues(field, event);
  const usesLabels = !field.startsWith('.');
  if (values.some((value) => accepts(term, value))) return 1;
  if (usesLabels && 'value' in term && labels.includes(`${field}:${term.value}`)) return 1;
  const mayBeText = usesLabels && values.length === 0 && !isCovered(field, event);
  if (mayBeText && texts.flatMap(readings).some((text) => hasPair(term, text))) return 1;
  if (term.type === 'equals') return isCovered(field, event) ? 0 : miss;
  return usesLabels && !hasNames && labels.length > 0 ? 0.5 : miss;
}

function accepts(term: Exclude<Term, { type: 'label' }>, value: string): boolean {
  if (term.type === 'equals') return value === term.value;
  if (term.type === 'compare') {
    const sign = /^[\d.eE+-]+$/.test(value) ? Math.sign(Number(value) - Number(term.number)) : NaN;
    return term.operator.includes('<=>'[sign + 1] ?? 'no number');
  }
  return readings(value).some((text) => {
    if ('range' in term) return hasAddress(term.range, text);
    const literals = term.type === 'contains' ? [term.value] : term.literals;
    const whole = expressionOf(literals);
    if (term.type === 'pattern') return whole.test(text);
    return text.includes(fold(literals[0]!)) && wordRuns(text).some((run) => whole.test(run));
  });
}

/** In lower case and NFC, as it is and after each step of undoing its escapes. */
function readings(text: string): string[] {
  const isJson = /^[ \t\r\n]*[[{]/.test(text) && typeof treeOf(Buffer.from(text)) === 'object';
  const unescaped = isJson
    ? text.replace(/"(?:[^"\\]|\\.)*"/g, (string) => `"${JSON.parse(string) as string}"`)
    : text;
  return [...new Set([text, unescaped, decode(unescaped), decode(decode(unescaped))])].map(fold);
}

function decode(text: string): string {
  return text.replace(/(%[\da-fA-F]{2})+|\\u[\da-fA-F]{4}/g, (escape) =>
    escape.startsWith('%')
      ? Buffer.from(escape.replaceAll('%', ''), 'hex').toString()
      : (JSON.parse(`"${escape}"`) as string),
  );
}

const fold = (text: string) => text.normalize().toLowerCase();
const isLetter = (char = '') => /[\p{L}\p{M}\p{Nd}]/u.test(char) && !/\p{sc=Han}/u.test(char);
const splitsWord = (text: string, at: number) => isLetter(text[at - 1]) && isLetter(text[at]);
const positions = (text: string) => Array.from({ length: text.length + 1 }, (_, at) => at);

/** Every part of the text that splits no word. */
function wordRuns(text: string): string[] {
  const cuts = positions(text).filter((at) => !splitsWord(text, at));
  return cuts.flatMap((start) => cuts.filter((end) => end >= start).map((end) => text.slice(start, end)));
}

/** Omits the rules for apostrophes and for the colons of addresses, which have their own test. */
function splitsIdentifier(text: string, at: number): boolean {
  const before = text.slice(0, at).replace(/[-.+@%]{1,3}$/, '');
  const after = text.slice(at).replace(/^(?:[-.+@%]|\\(?=u[\da-f]{4})){1,3}/, '');
  return [before.at(-1), after[0]].every((char) => char === '_' || isLetter(char));
}

function hasPair(term: Extract<Term, { field: string }>, text: string): boolean {
  const splits = term.type === 'equals' ? splitsIdentifier : splitsWord;
  const name = fold(term.field);
  let valueEnd = 0;
  return positions(text).some((start) => {
    if (start < valueEnd || splits(text, start) || !text.startsWith(name, start)) return false;
    const separator = /^(?:=| = |"?:[ \t]{0,8})/.exec(text.slice(start + name.length));
    if (!separator) return false;
    const at = start + name.length + separator[0].length;
    if (!('value' in term)) {
      const [whole = '', ...forms] = /^(?:"([^"]*)|'([^']*)|([^\s"',;&)\]}]+))/.exec(text.slice(at)) ?? [];
      valueEnd = at + whole.length;
      return forms.some((value?: string) => value !== undefined && accepts(term, value));
    }
    const value = fold(term.value);
    const quoted = ['"', "'"].map((mark) => mark + value + (term.type === 'equals' ? mark : ''));
    return [...quoted, value].some(
      (form) => form !== '' && text.startsWith(form, at) && !splits(text, at + form.length),
    );
  });
}

/** Omits addresses that are joined to other text, which have their own test. */
function hasAddress(range: string, text: string): boolean {
  const familyOf = (address: string) => (isIP(address) === 4 ? 'ipv4' : 'ipv6');
  const [base = '', bits] = range.split('/');
  const list = new BlockList();
  list.addSubnet(base, Number(bits), familyOf(base));
  return text
    .split(/[^\w.:/]/)
    .some((word) => word === range || (isIP(word) && list.check(word, familyOf(word))));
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

function namesAndScalars(value: Value): string[] {
  if (value === null || typeof value === 'string') return scalars(value);
  return value.members.flatMap(([name, item]) => [
    ...(value.isArray ? [] : [name]),
    ...namesAndScalars(item),
  ]);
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

function expressionOf(literals: readonly string[]): RegExp {
  const escaped = literals.map((literal) => fold(literal).replace(/\W/g, '\\$&'));
  return new RegExp(`^${escaped.join('[^]*')}$`);
}
