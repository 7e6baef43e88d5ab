// Search by its definition, on label names and a parsed tree, without shortcuts.
import { BlockList, isIP } from 'node:net';
import type { LabelRule } from '../../src/core/protocol/label-rules/rule.ts';
import type { Query, Term } from '../../src/core/search/parse.ts';
import { monthAndDay, parse, select, type Value } from './label-rules.ts';

export interface ReferenceEvent {
  readonly payload: Uint8Array | undefined;
  /** The labels in the header. */
  readonly labels: readonly string[];
  /** The labels that the writer gave. */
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
  const truth = truthAsNamed(term, event);
  if (!('field' in term) || !usesAlias(term.field, event)) return truth;
  return Math.max(truth, truthAsNamed({ ...term, field: term.field.slice(1) }, event));
}

const usesAlias = (field: string, event: ReferenceEvent) =>
  /^@[^@.]/.test(field) && valuesAsNamed(field, event).length === 0;

function truthAsNamed(term: Term, event: ReferenceEvent): number {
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
    return truthAsNamed({ ...term, type: 'equals' }, event);
  const values = valuesAsNamed(field, event);
  const usesLabels = !field.startsWith('.');
  if (values.some((value) => accepts(term, value))) return 1;
  if (usesLabels && 'value' in term && labels.includes(`${field}:${term.value}`)) return 1;
  if ('value' in term && inLines(field, event).some((found) => isOtherFormOfPair(term, found))) return 1;
  if (term.type === 'equals') return isCovered(field, event) ? 0 : miss;
  return usesLabels && !hasNames && labels.length > 0 ? 0.5 : miss;
}

function accepts(term: Exclude<Term, { type: 'label' }>, value: string): boolean {
  if (term.type === 'equals') return value === term.value;
  if (term.type === 'time') {
    // A day is compared with the day of the value.
    const [time, bound] = [value, term.time].map((one) =>
      isoTime(one)?.slice(0, term.time.length === 10 ? 10 : 24),
    );
    return (
      time !== undefined && term.operator.includes('<=>'[Number(time >= bound!) + Number(time > bound!)]!)
    );
  }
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

/** Omits the formats that name a weekday or lack a year, which have their own test. */
function isoTime(text: string): string | undefined {
  if (/^[1-9]\d{9}(?:\d{3})?$/.test(text)) return new Date(Number(text.padEnd(13, '0'))).toISOString();
  if (/^\d\d\/\w{3}\/\d{4}:[\d:]{8} [+-]\d{4}$/.test(text))
    return new Date(text.replace(':', ' ')).toISOString();
  const [, day, clock = '00:00:00', zone = 'Z'] =
    /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d:\d\d(?:[.,]\d+)?)(Z|[+-]\d\d:\d\d)?)?$/.exec(text) ?? [];
  const full = `${day}T${clock.replace(',', '.')}${zone}`;
  return monthAndDay(full)[0] && new Date(full).toISOString();
}

interface Found {
  readonly value: string;
  /** For a pair: the text before its separator. */
  readonly before?: string;
  /** For a pair without quotes: the text from its value on. */
  readonly rest?: string;
}

const LINE_MEMBERS = ['message', 'msg', 'log', 'body'];

function linesOf(root: Value): (readonly [member: string, text: string])[] {
  if (typeof root === 'string') return [['message', root]];
  return LINE_MEMBERS.flatMap((member) => select(root, [member]).map((text) => [member, text] as const));
}

function inLines(field: string, event: ReferenceEvent): Found[] {
  if (
    !event.payload ||
    field.startsWith('.') ||
    isCovered(field, event) ||
    ownValues(field, event).length > 0
  )
    return [];
  return linesOf(treeOf(event.payload)).flatMap(([member, text]) => {
    const found = byName([text], field);
    if (field === member) return [{ value: text }, ...found];
    return found.length === 0 && field.startsWith(`${member}.`)
      ? byName([text], field.slice(member.length + 1))
      : found;
  });
}

function byName(lines: readonly string[], name: string, levels = 3): Found[] {
  const parts = lines.map(splitLine);
  const pairs = parts.flatMap((part) => part.pairs);
  const nameOf = ({ before }: Found) => /[\p{L}\p{M}\p{Nd}_.@-]*$/u.exec(before!)![0].replace(/^[.-]+/, '');
  const found = [
    ...pairs.filter((pair) => fold(nameOf(pair)) === fold(name)),
    ...parts.flatMap(({ json }) => atPath(json, name)).map((value) => ({ value })),
  ];
  if (found.length > 0 || levels === 1) return found;
  const inner = [
    ...pairs
      .filter((pair) => pair.rest === undefined && LINE_MEMBERS.includes(nameOf(pair)))
      .map(({ value }) => value),
    ...parts.flatMap(({ json }) => linesOf(json)).map(([, text]) => text),
  ];
  return byName(inner, name, levels - 1);
}

/** Omits the limit on overlapping pairs. */
function splitLine(text: string): { readonly pairs: Found[]; readonly json: Value } {
  const start = text.search(/^\s*\[\s*[{"]|\{\s*"/);
  const end = text.lastIndexOf(text[start] === '{' ? '}' : ']') + 1;
  const pairs: Found[] = [];
  let json: Value = null;
  for (let at = 0; at < text.length;) {
    const tree = at === start ? treeOf(Buffer.from(text.slice(start, end))) : '';
    if (typeof tree !== 'string') {
      json = tree;
      at = end;
    }
    const before = text.slice(0, at);
    const separator = /\S$/.test(before) ? /^(?:=| = |"?:(?!\/\/|\\)[ \t]{0,8})/.exec(text.slice(at)) : null;
    at += separator?.[0].length ?? 1;
    if (!separator || at === start) continue;
    const quoted = /^(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')/s.exec(text.slice(at))?.[0];
    at += quoted?.length ?? Number(/["']/.test(text.charAt(at)));
    const rest = text.slice(at);
    const [word] = rest.split(/[\s"',;&)\]}]|\|[\w.-]+=/);
    if (quoted) pairs.push({ before, value: quoted.slice(1, -1).replace(/\\(["'\\])/g, '$1') });
    else if (word) pairs.push({ before, value: word.replace(/([^.:])[.:]$/, '$1'), rest });
  }
  return { pairs, json };
}

/** True if the term has the value of a pair decoded, or with more of its line. */
function isOtherFormOfPair(
  term: Extract<Term, { value: string }>,
  { value, before, rest = '' }: Found,
): boolean {
  const { length } = term.value;
  if (term.type === 'contains')
    return (
      length > value.length && rest.toLowerCase().startsWith(fold(term.value)) && !splitsWord(rest, length)
    );
  const decoded = [value, decode(value), decode(decode(value))].map((one) => one.normalize());
  if (before !== undefined && decoded.includes(term.value)) return true;
  return length > value.length && rest.startsWith(term.value) && !splitsIdentifier(rest, length);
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
  return valuesAsNamed(usesAlias(field, event) ? field.slice(1) : field, event);
}

function valuesAsNamed(field: string, event: ReferenceEvent): string[] {
  return [...ownValues(field, event), ...inLines(field, event).map(({ value }) => value)];
}

function ownValues(field: string, event: ReferenceEvent): string[] {
  const root = event.payload ? treeOf(event.payload) : null;
  if (field.startsWith('.')) return atPath(root, field.slice(1));
  const labels = event.labels.filter((label) => event.hasNames && label.startsWith(`${field}:`));
  return [
    ...labels.map((label) => label.slice(field.length + 1)),
    ...named([...event.rules, ...event.current], field).flatMap(({ pointer, type }) => {
      const values = select(root, pointer.split('/').slice(1));
      if (type === 'value') return values;
      const times = values
        .filter((value) => !/^\d+-\d+-\d+$/.test(value))
        .map((value) => isoTime(value) ?? value);
      return times.flatMap(monthAndDay).filter((day) => day !== undefined);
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
  const named = (parents: Value[], wanted: string): Value[] =>
    parents.flatMap((parent) => membersOf(parent).flatMap(([name, item]) => (name === wanted ? [item] : [])));
  if (named(named([value], 'qed:truncated'), 'sha256').length > 0) return true;
  const messages = [value, ...named([value], 'resource'), ...named([value], 'scope')];
  return (
    named(named(messages, 'qed:invalid'), 'error').length > 0 && named([value], 'qed:unparsed').length > 0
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
