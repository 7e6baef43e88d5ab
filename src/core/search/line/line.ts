// Finds the log lines of a payload, and parses them in linear time. Only a text payload and the
// members in which shippers put a line count as lines, so that a user agent or any other value
// cannot pose as a field.
//
//   line = text with pairs, then optionally one JSON object or array, then more text with pairs
//
// A line can hold another in the same members, as a container's `log` holds a program's `msg`.
// Each depth is a level:
//
//   level 0   pod=web {"msg":"login user=ann"}   the pair `pod`, and a JSON document
//   level 1   login user=ann                     the pair `user`
import { parseDocument, selectPointer, type JsonDocument } from '../document.ts';
import { readPairs, type Pair } from './pairs.ts';

/** The top-level members that hold a line. */
export const LINE_MEMBERS: readonly string[] = ['message', 'msg', 'log', 'body'];
/** The member name under which a text payload counts as a line. */
export const TEXT_MEMBER = 'message';
const LEVELS_MAX = 3;

/**
 * Matches the start of an array of objects or strings at the start of the line, or of an object
 * anywhere.
 */
const START_OF_JSON = /^\s*\[\s*[{"]|\{\s*"/;

export interface Line {
  /** The member that holds the line. */
  readonly member: string;
  readonly text: string;
}

/** The pairs and JSON documents of the lines at one depth. */
export interface Level {
  readonly pairs: Pair[];
  readonly documents: JsonDocument[];
}

/** The lines of a payload. `nodes` is empty if it is not JSON. A lone JSON scalar is text too. */
export function linesOf(source: string, nodes: JsonDocument): readonly Line[] {
  const text = nodes.length === 0 ? source : nodes[0]!.text;
  return text === undefined ? linesInMembers(nodes) : [{ member: TEXT_MEMBER, text }];
}

function linesInMembers(nodes: JsonDocument): readonly Line[] {
  if (!hasLineMember(nodes)) return [];
  return LINE_MEMBERS.flatMap((member) =>
    selectPointer(nodes, [member]).map((position) => ({ member, text: nodes[position]!.text! })),
  );
}

/**
 * True if a top-level member can hold a line. Most JSON events have none, and one pass over the top
 * level shows that.
 */
function hasLineMember(nodes: JsonDocument): boolean {
  for (let i = 1; i < nodes.length; i = nodes[i]!.end)
    if (LINE_MEMBERS.includes(String(nodes[i]!.key))) return true;
  return false;
}

const parsedLines = new WeakMap<Line, readonly Level[]>();

/**
 * The levels of a line, outermost first. A line object is parsed once, however many fields a query
 * reads from it.
 */
export function levelsOf(line: Line): readonly Level[] {
  let levels = parsedLines.get(line);
  if (!levels) {
    levels = parseLevels(line.text);
    parsedLines.set(line, levels);
  }
  return levels;
}

function parseLevels(outermost: string): Level[] {
  const levels: Level[] = [];
  let texts = [outermost];
  while (texts.length > 0 && levels.length < LEVELS_MAX) {
    const level: Level = { pairs: [], documents: [] };
    for (const text of texts) readLine(text, level);
    levels.push(level);
    texts = innerLines(level);
  }
  return levels;
}

/**
 * Adds a line's pairs and JSON to the level. JSON is tried at only one position, because each
 * attempt can read the whole line.
 */
function readLine(text: string, { pairs, documents }: Level): void {
  const jsonStart = text.search(START_OF_JSON);
  if (jsonStart === -1) {
    readPairs(text, 0, text.length, pairs);
    return;
  }

  const afterPairs = readPairs(text, 0, jsonStart, pairs);
  if (afterPairs > jsonStart) {
    // The JSON starts inside a quoted value, and so is only a part of that value.
    readPairs(text, afterPairs, text.length, pairs);
    return;
  }

  const jsonEnd = text.lastIndexOf(text[jsonStart] === '{' ? '}' : ']') + 1;
  const nodes = parseDocument(text.slice(jsonStart, jsonEnd));
  const isValid = nodes.length > 0;
  if (isValid) documents.push(nodes);
  // Invalid JSON, which may have been truncated, still has pairs such as `"user":"ann"`.
  readPairs(text, isValid ? jsonEnd : jsonStart, text.length, pairs);
}

/** The texts of the next level. The pairs in an unquoted value are already in the current level. */
function innerLines({ pairs, documents }: Level): string[] {
  const texts: string[] = [];
  for (const { name, value, isQuoted } of pairs)
    if (isQuoted && LINE_MEMBERS.includes(name)) texts.push(value);
  for (const nodes of documents) for (const { text } of linesInMembers(nodes)) texts.push(text);
  return texts;
}
