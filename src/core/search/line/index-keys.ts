// The keys under which columns store the values of a log line, so that most searches need not parse
// it again. Column files contain these keys.
//
//   key   = level `=` name of a pair, with its case folded     0=USER
//         | level `.` path in JSON                             1.user.id
//   level = one digit
import { scalarsOf, type JsonDocument } from '../document.ts';
import { levelsOf, type Line } from './line.ts';

/**
 * The names that are indexed. Such a name is always the whole word before a separator, and its case
 * is simple to fold.
 */
const INDEXED_NAME = /^[a-z_@][\w.@-]*$/iu;
const LEVEL_CHARS = 1;

type IndexEntry = readonly [key: string, value: string];

/**
 * How a key relates to a field. For the field `user`, `0=USER` and `1.user` are `same`, and
 * `0.user.id` is `below`.
 */
type Relation = 'same' | 'below' | 'unrelated';

/**
 * The part of a pair's key after its level. Lower case comes first, because the Kelvin sign matches
 * `k` but is its own upper case.
 */
const pairSuffix = (name: string): string => `=${name.toLowerCase().toUpperCase()}`;
const pathSuffix = (path: string): string => `.${path}`;

/**
 * The keys and values of a line. Undefined if a value in the line's JSON has no key, because its
 * path is empty or too long.
 */
export function indexLine(line: Line): IndexEntry[] | undefined {
  const entries: IndexEntry[] = [];
  for (const [level, { pairs, documents }] of levelsOf(line).entries()) {
    for (const { name, value } of pairs)
      if (INDEXED_NAME.test(name)) entries.push([`${level}${pairSuffix(name)}`, value]);
    for (const nodes of documents) {
      const before = entries.length;
      for (const [path, value] of scalarsOf(nodes)) entries.push([`${level}${pathSuffix(path)}`, value]);
      if (entries.length - before < countScalars(nodes)) return undefined;
    }
  }
  return entries;
}

/**
 * Relates keys to a field, for the lines in these members. The keys of a line then tell its
 * `valuesInLine`:
 *
 * - All keys are `unrelated`: the line has no value.
 * - One key is `same`, and the others are `unrelated`: the line has that key's values.
 * - Otherwise, the line must be parsed.
 *
 * Undefined if the index does not cover the field: it has an unusual name, or starts with a member.
 */
export function relateKeys(
  field: string,
  members: readonly string[],
): ((key: string) => Relation) | undefined {
  if (!INDEXED_NAME.test(field) || members.includes(field.split('.', 1)[0]!)) return undefined;
  const asPair = pairSuffix(field);
  const asPath = pathSuffix(field);
  return (key) => {
    const suffix = key.slice(LEVEL_CHARS);
    if (suffix === asPair || suffix === asPath) return 'same';
    return suffix.startsWith(`${asPath}.`) ? 'below' : 'unrelated';
  };
}

function countScalars(nodes: JsonDocument): number {
  return nodes.filter(({ text }) => text !== undefined).length;
}
