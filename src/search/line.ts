// Reads the fields of a log line: its pairs, such as `user=ann`, and the JSON in it. Only a text
// payload and the members in which shippers put one are lines, so that a user agent or any other
// value cannot pose as a field. The cost is linear in the line.
import {
  parseDocument,
  scalarsOf,
  selectPointer,
  valuesAtPath,
  type Field,
  type JsonDocument,
} from './document.ts';
import { compilePattern, fits, mayHold, needleOf, type Needle, type Pattern } from './pattern.ts';
import { Lru } from '../base/lru.ts';

/** The top-level members that hold a line. */
export const LINE_MEMBERS: readonly string[] = ['message', 'msg', 'log', 'body'];
/** A line can hold another in the same members, as a container's `log` holds a program's `msg`. */
const LEVELS_MAX = 3;
/** The pairs that may end at one position, as the two of `url=/a?b=c` do. */
const OVERLAPS_MAX = 8;
const NAMES_CACHED_MAX = 1_024;

const SEPARATOR = /(?<=\S)(?:=| = |"?:(?!\/\/|\\)[ \t]{0,8})/g;
const NAME_BEFORE = /(?<=([\p{L}\p{M}\p{Nd}_.@-]*))/uy;
const END_OF_VALUE = /[\s"',;&)\]}]|\|[\w.-]{1,64}=|$/g;
const FINAL_PUNCTUATION = /(?<=[^.:])[.:]$/;
/** Such a name is always the whole word before a separator, and its case is simple to fold. */
const INDEXED_NAME = /^[a-z_@][\w.@-]*$/iu;
const START_OF_JSON = /^\s*\[\s*[{"]|\{\s*"/;

export interface Line {
  /** The member that holds it. For a text payload, this is `message`. */
  readonly member: string;
  readonly text: string;
}

/** A value of a field in a line. */
export interface LineValue {
  readonly value: string;
  /** Set if it comes from a pair. */
  readonly pair?: Pair;
}

export interface Pair {
  /** The word before the separator. Empty after other characters, as in `sshd[1]: x`. */
  readonly name: string;
  readonly value: string;
  readonly isQuoted: boolean;
  /** The text that has the pair, and the positions of its separator and value there. */
  readonly text: string;
  readonly separator: number;
  readonly start: number;
}

/** What the lines at one depth contain. */
interface Level {
  readonly pairs: Pair[];
  readonly documents: JsonDocument[];
}

/** The lines of a payload. `nodes` is empty if it is not JSON. */
export function linesOf(source: string, nodes: JsonDocument): readonly Line[] {
  const text = nodes.length === 0 ? source : nodes[0]!.text;
  if (text !== undefined) return [{ member: 'message', text }];
  let hasLine = false;
  for (let i = 1; i < nodes.length && !hasLine; i = nodes[i]!.end)
    hasLine = LINE_MEMBERS.includes(String(nodes[i]!.key));
  if (!hasLine) return [];
  return LINE_MEMBERS.flatMap((member) =>
    selectPointer(nodes, [member]).map((position) => ({ member, text: nodes[position]!.text! })),
  );
}

/** The fields to offer for a line. Each value is among the `valuesInLine` of its name. */
export function fieldsOfLine(line: Line): readonly Field[] {
  const fields: Field[] = [];
  const outer = new Set<string>();
  for (const { pairs, documents } of levelsOf(line)) {
    for (const [name] of fields) outer.add(name.toLowerCase()).add(name.split('.', 1)[0]!.toLowerCase());
    const add = (name: string, value: string) => {
      // The colons of a time or an address make no field.
      if (/^[\p{L}_@]/u.test(name) && !outer.has(name.toLowerCase())) fields.push([name, value]);
    };
    for (const { name, value } of pairs) add(name, value);
    for (const nodes of documents) for (const [name, value] of scalarsOf(nodes)) add(name, value);
  }
  return fields;
}

/**
 * The values of a line for an index, each under a key for its level, its syntax and its name.
 * Undefined if some cannot be listed.
 */
export function indexLine(line: Line): (readonly [key: string, value: string])[] | undefined {
  const entries: (readonly [string, string])[] = [];
  for (const [level, { pairs, documents }] of levelsOf(line).entries()) {
    for (const { name, value } of pairs)
      if (INDEXED_NAME.test(name)) entries.push([`${level}=${name.toLowerCase().toUpperCase()}`, value]);
    for (const nodes of documents) {
      const expected = entries.length + nodes.filter(({ text }) => text !== undefined).length;
      for (const [path, value] of scalarsOf(nodes)) entries.push([`${level}.${path}`, value]);
      if (entries.length < expected) return undefined;
    }
  }
  return entries;
}

/**
 * Relates the keys of `indexLine` to a field. If a line has one `same` key and otherwise only
 * `unrelated` ones, that key has its `valuesInLine`. If all are `unrelated`, there are none.
 * Undefined for a field that the index does not cover.
 */
export function relateKeys(
  field: string,
  members: readonly string[],
): ((key: string) => 'same' | 'below' | 'unrelated') | undefined {
  if (!INDEXED_NAME.test(field) || members.includes(field.split('.', 1)[0]!)) return undefined;
  const [pair, path] = [`=${field.toLowerCase().toUpperCase()}`, `.${field}`];
  return (key) => {
    const name = key.slice(1);
    if (name === pair || name === path) return 'same';
    return name.startsWith(`${path}.`) ? 'below' : 'unrelated';
  };
}

export function valuesInLine(line: Line, field: string): string[] {
  return findInLine(line, field).map(({ value }) => value);
}

/** The line is itself a value of its member, and `user` can also be written `message.user`. */
export function findInLine(line: Line, field: string): readonly LineValue[] {
  const found = findByName(line, field);
  if (field === line.member) return [{ value: line.text }, ...found];
  const isBelow = found.length === 0 && field.startsWith(`${line.member}.`);
  return isBelow ? findByName(line, field.slice(line.member.length + 1)) : found;
}

/** False if no line of this payload has the field. */
export function mayHaveInLines(source: string, field: string): boolean {
  return field === 'message' || mayHold(source, compileName(field).needle);
}

/** Only the outermost level that has the name counts. */
function findByName(line: Line, name: string): readonly LineValue[] {
  const { needle, pattern } = compileName(name);
  if (name === '' || !mayHold(line.text, needle)) return [];
  for (const { pairs, documents } of levelsOf(line)) {
    const found: LineValue[] = [];
    for (const pair of pairs)
      if (hasName(pair, name.length, pattern)) found.push({ value: pair.value, pair });
    for (const nodes of documents) for (const value of valuesAtPath(nodes, name)) found.push({ value });
    if (found.length > 0) return found;
  }
  return [];
}

/** Holds names from queries, and no content of events. */
const names = new Lru<string, { readonly needle: Needle; readonly pattern: Pattern }>(NAMES_CACHED_MAX);

function compileName(name: string) {
  return names.peekOrLoad(name, () => ({
    needle: needleOf(name.split('.').slice(-1)),
    pattern: compilePattern([name], 'value'),
  }));
}

/** A name can reach back beyond the pair's own word, as "Account Name" does. */
function hasName({ name, text, separator }: Pair, length: number, pattern: Pattern): boolean {
  const start = separator - length;
  if (length < name.length || start < 0 || !fits(pattern, text.slice(start, separator))) return false;
  return length === name.length || !/[\p{L}\p{Nd}_]/u.test(text.charAt(start - 1));
}

const parsed = new WeakMap<Line, readonly Level[]>();

/** Parsed once per line object. */
function levelsOf(line: Line): readonly Level[] {
  const known = parsed.get(line);
  if (known) return known;
  const levels: Level[] = [];
  for (let texts = [line.text]; texts.length > 0 && levels.length < LEVELS_MAX;) {
    const level: Level = { pairs: [], documents: [] };
    for (const text of texts) readLine(text, level);
    levels.push(level);
    texts = [];
    for (const { name, value, isQuoted } of level.pairs)
      if (isQuoted && LINE_MEMBERS.includes(name)) texts.push(value);
    for (const nodes of level.documents) for (const { text } of linesOf('', nodes)) texts.push(text);
  }
  parsed.set(line, levels);
  return levels;
}

/** Looks for JSON in one place only, because each attempt can read the whole line. */
function readLine(text: string, { pairs, documents }: Level): void {
  const start = text.search(START_OF_JSON);
  const resume = readPairs(text, 0, start < 0 ? text.length : start, pairs);
  if (start < 0) return;
  const end = text.lastIndexOf(text[start] === '{' ? '}' : ']') + 1;
  // JSON inside a quoted value is only a part of that value.
  const nodes = resume > start ? [] : parseDocument(text.slice(start, end));
  if (nodes.length > 0) documents.push(nodes);
  readPairs(text, nodes.length > 0 ? end : Math.max(start, resume), text.length, pairs);
}

/** Adds the pairs whose values start before `to`, and returns where the next one could start. */
function readPairs(text: string, from: number, to: number, pairs: Pair[]): number {
  let [at, end, overlaps] = [from, 0, 0];
  for (;;) {
    SEPARATOR.lastIndex = at;
    const separator = SEPARATOR.exec(text)?.index;
    if (separator === undefined || SEPARATOR.lastIndex >= to) return at;
    const hasQuote = text[SEPARATOR.lastIndex] === '"' || text[SEPARATOR.lastIndex] === "'";
    const start = SEPARATOR.lastIndex + Number(hasQuote);
    const close = hasQuote ? closingQuote(text, start) : undefined;
    let value: string;
    if (close === undefined) {
      at = start;
      if (start > end) {
        END_OF_VALUE.lastIndex = start;
        [end, overlaps] = [END_OF_VALUE.exec(text)!.index, 0];
      }
      if (start === end || ++overlaps > OVERLAPS_MAX) continue;
      value = text.slice(start, end).replace(FINAL_PUNCTUATION, '');
    } else {
      at = close + 1;
      value = text.slice(start, close).replace(/\\(["'\\])/g, '$1');
    }
    NAME_BEFORE.lastIndex = separator;
    const name = NAME_BEFORE.exec(text)![1]!.replace(/^[.-]+/, '');
    pairs.push({ name, value, isQuoted: close !== undefined, text, separator, start });
  }
}

/** Fails at most once for each kind of quote, because the next one to open would close this one. */
function closingQuote(text: string, start: number): number | undefined {
  for (let at = start; at < text.length; at += text[at] === '\\' ? 2 : 1)
    if (text[at] === text[start - 1]) return at;
  return undefined;
}
