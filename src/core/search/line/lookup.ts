// Looks up a field in a log line, and lists the fields that a line has. A field is the name of a
// pair, ignoring case, or a path in the line's JSON. Only the outermost level that has it counts.
import { Lru } from '../../base/lru.ts';
import { scalarsOf, valuesAtPath, type Field } from '../document.ts';
import { type Literal, type SliceTest } from '../literal.ts';
import { compileLiteral, mayHold, needleOf, type Needle } from '../pattern.ts';
import { levelsOf, TEXT_MEMBER, type Line } from './line.ts';
import { type Pair } from './pairs.ts';

const NAMES_CACHED_MAX = 1_024;
const WORD_CHARACTER = /[\p{L}\p{Nd}_]/u;
/**
 * Matches the names that are offered as fields. They must not start with a digit, so that the
 * colons of a time or an address yield no field.
 */
const START_OF_OFFERED_NAME = /^[\p{L}_@]/u;

/** A value of a field in a line. */
export interface LineValue {
  readonly value: string;
  /** The pair that the value comes from, if any. */
  readonly pair?: Pair;
}

/**
 * Finds the values of a field in a line. The line is itself a value of its member, and `user` can
 * also be written `message.user`.
 */
export function findInLine(line: Line, field: string): readonly LineValue[] {
  const found = findByName(line, field);
  if (field === line.member) return [{ value: line.text }, ...found];
  if (found.length > 0) return found;
  const prefix = `${line.member}.`;
  return field.startsWith(prefix) ? findByName(line, field.slice(prefix.length)) : [];
}

export function valuesInLine(line: Line, field: string): string[] {
  return findInLine(line, field).map(({ value }) => value);
}

/** False if no line of this payload can have the field. This test parses nothing. */
export function mayHaveInLines(source: string, field: string): boolean {
  return field === TEXT_MEMBER || mayHold(source, compileName(field).needle);
}

/**
 * The fields to offer for a line. Each value is among the `valuesInLine` of its name, unless an
 * outer level matches a name of several parts that it does not list: `a.b` of `a.b.c`, or `a b`.
 */
export function fieldsOfLine(line: Line): readonly Field[] {
  const fields: Field[] = [];
  /**
   * The names that outer levels hide, in lower case. An outer `user.id` hides an inner `user` too.
   */
  const shadowed = new Set<string>();
  function offer(name: string, value: string): void {
    if (START_OF_OFFERED_NAME.test(name) && !shadowed.has(name.toLowerCase())) fields.push([name, value]);
  }
  for (const { pairs, documents } of levelsOf(line)) {
    for (const [outerName] of fields) {
      shadowed.add(outerName.toLowerCase());
      shadowed.add(outerName.split('.', 1)[0]!.toLowerCase());
    }
    for (const { name, value } of pairs) offer(name, value);
    for (const nodes of documents) for (const [path, value] of scalarsOf(nodes)) offer(path, value);
  }
  return fields;
}

function findByName(line: Line, name: string): readonly LineValue[] {
  const compiled = compileName(name);
  if (name === '' || !mayHold(line.text, compiled.needle)) return [];
  const isName = compiled.literal.sliceTest();
  for (const { pairs, documents } of levelsOf(line)) {
    const found: LineValue[] = [];
    for (const pair of pairs) if (hasName(pair, name.length, isName)) found.push({ value: pair.value, pair });
    for (const nodes of documents) for (const value of valuesAtPath(nodes, name)) found.push({ value });
    if (found.length > 0) return found;
  }
  return [];
}

/**
 * True if the text before the pair's separator ends with the name. The name must cover the pair's
 * own word, and may extend back to the start of an earlier word, as "Account Name" does.
 */
function hasName(pair: Pair, length: number, isName: SliceTest): boolean {
  const start = pair.separator - length;
  if (length < pair.name.length || start < 0) return false;
  if (!isName(pair.text, start, pair.separator)) return false;
  return length === pair.name.length || !WORD_CHARACTER.test(pair.text.charAt(start - 1));
}

interface CompiledName {
  /** Matches the whole name, ignoring case. */
  readonly literal: Literal;
  /**
   * The part of the name after its last dot. A line with the field contains at least this part,
   * even in nested JSON.
   */
  readonly needle: Needle;
}

/** A cache of compiled field names. It holds names from queries, never the content of events. */
const compiledNames = new Lru<string, CompiledName>(NAMES_CACHED_MAX);

function compileName(name: string): CompiledName {
  return compiledNames.peekOrLoad(name, () => ({
    literal: compileLiteral(name),
    needle: needleOf(name.split('.').slice(-1)),
  }));
}
