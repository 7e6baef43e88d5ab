// Rewrites a refused query into what it probably meant. The result is only shown, never run. Where
// the language has no equivalent, there is no correction.
import { type Correction, type QueryOption } from './query-error.ts';

/**
 * Maximum length of a query to correct. The expressions below backtrack, and nobody reads a longer
 * suggestion.
 */
const CHARS_MAX = 512;
const STEPS_MAX = 12;

/** Records an option, and returns the empty text that replaces it in the query. */
type SetOption = (option: QueryOption, value?: string) => string;
/** Returns the replacement of a match, given its groups, or undefined if it does not apply. */
type Rewrite = (groups: readonly string[], set: SetOption) => string | undefined;

const quote = (text: string): string => `"${text.replace(/["\\]/g, '\\$&')}"`;
const list = (name = '', operator = '', items = ''): string =>
  `${name} ${operator === '!=' ? 'NOT ' : ''}IN (${items.trim().replace(/("[^"]*"|'[^']*')|[\s,]+/g, (_, phrase?: string) => phrase ?? ', ')})`;

const NAME = String.raw`(?<![\w.@-])([\w.@][\w.@-]*|-[\w.@-]+)`;
const AGE = String.raw`(\d+[smhd])(?![^\s)])`;
const END = String.raw`(?![^\s)])`;
const END_OF_STAGE = String.raw`(?=\s*(?:\||$))`;
const rewrite = (source: string, to: Rewrite) => ({ syntax: new RegExp(source, 'gi'), to });

/** The rewrite rules. The first rule whose match covers the position of the error applies. */
const REWRITES = [
  // Times.
  rewrite(String.raw`(?:AND )?(?:earliest=-|_time:)${AGE}`, ([age], set) => set('since', age)),
  rewrite(String.raw`(?:AND )?latest=(?:-${AGE}|now${END})`, ([age], set) => (age ? set('until', age) : '')),
  rewrite(String.raw`(?:AND )?${NAME}:? ?([<>])=? ?now-${AGE}`, ([, side, age], set) =>
    set(side === '>' ? 'since' : 'until', age),
  ),
  rewrite(String.raw`(?:AND )?${NAME}:\[now-(\d+[smhd]) TO (?:now|\*)\]`, ([, age], set) =>
    set('since', age),
  ),
  // Pipes.
  rewrite(
    String.raw`\| ?(?:(?:stats |summarize )?count(?:\(\*?\))? by|stats by|top(?: (?:limit=)?(\d+))?(?: by)?) \(?${NAME}\)?(?: count\(\))?${END_OF_STAGE}`,
    ([limit, name], set) => set('countBy', name) + (limit ? set('limit', limit) : ''),
  ),
  rewrite(String.raw`\| ?(?:stats )?count(?:\(\*?\))?${END_OF_STAGE}`, (_, set) => set('count')),
  rewrite(String.raw`\| ?(?:head|limit|take) (\d+)${END_OF_STAGE}`, ([limit], set) => set('limit', limit)),
  rewrite(String.raw`\| ?(?:json|logfmt|spath|sort -\s?count)${END_OF_STAGE}`, () => ''),
  rewrite(
    String.raw`\|= ?("[^"]*")((?: != ?"[^"]*")*)`,
    ([phrase, others]) => phrase! + others!.replace(/!= ?/g, 'NOT '),
  ),
  rewrite(
    String.raw`(?<=\s)\| ?(?:(?:where|search|filter|grep) |(?=[\w.]+ ?[!=<>]))([^|]*[^|\s])`,
    ([filter]) => (/\bor\b/i.test(filter!) ? `(${filter})` : filter),
  ),
  rewrite(String.raw`\{([\w.]+ ?[!=][^{}]*)\}`, ([selector]) => selector!.replace(/" ?, ?/g, '" ')),
  // Regular expressions.
  rewrite(String.raw`${NAME} ?(=~|:~|!~) ?"([^"]*)"`, ([name, operator, source]) =>
    wildcards(source!, `${operator === '!~' ? 'NOT ' : ''}${name}:`),
  ),
  rewrite(String.raw`\|~ ?"([^"]*)"`, ([source]) => wildcards(source!, '')),
  rewrite(String.raw`(?:${NAME}[:=]|(?<![^\s(]))/([^/]+)/${END}`, ([name, source]) =>
    wildcards(source!, name ? `${name}:` : ''),
  ),
  // Lists and ranges.
  rewrite(
    String.raw`${NAME}[:=](-?\d+(?:\.\d+)?)?\.{2,3}(-?\d+(?:\.\d+)?)?${END}`,
    ([name, low = '*', high = '*']) => `${name}:[${low} TO ${high}]`,
  ),
  rewrite(String.raw`'([^']*)'`, ([phrase]) => quote(phrase!)),
  rewrite(String.raw`${NAME}(:|!?=)(?:any|contains_any)?[[(]([^\]),]*,[^\])]*)[\])]`, (groups) =>
    list(...groups),
  ),
  rewrite(String.raw`${NAME}(:|!?=)([\d.]+(?:, ?[\d.]+)+)`, (groups) => list(...groups)),
  rewrite(String.raw`${NAME}( )IN ?[[(]([^\])]*)[\])]`, (groups) => list(...groups)),
  rewrite(
    String.raw`${NAME}([:=])([\w.*-]+(?:\|[\w.*-]+)+)`,
    ([name, operator, values]) => `${name}${operator}(${values!.replaceAll('|', ' OR ')})`,
  ),
  rewrite(
    String.raw`(?<![^\s(])([\w.*-]+(?:\|[\w.*-]+)+)`,
    ([words]) => `(${words!.replaceAll('|', ' OR ')})`,
  ),
  rewrite(String.raw`(?<=\w)\[(?:\d*|\*)\]`, () => ''),
  // Nulls.
  rewrite(String.raw`${NAME}(?: ?:?!= ?| IS NOT )null${END}`, ([name]) => `${name}:*`),
  rewrite(String.raw`${NAME}(?: ?[:=]=? ?| IS )null${END}`, ([name]) => `NOT ${name}:*`),
  // Functions and operators.
  rewrite(
    String.raw`(exists|isnotnull|isnull)\(${NAME}\)`,
    ([test, name]) => `${/isnull/i.test(test!) ? 'NOT ' : ''}${name}:*`,
  ),
  rewrite(String.raw`cidrmatch\("([^"]*)", ?${NAME}\)`, ([range, name]) => `${name}:${range}`),
  rewrite(String.raw`\b(?:i|term)\(([^()]*)\)`, ([text]) => text),
  rewrite('<>', () => '!='),
  rewrite(String.raw`(?<=\s)&(?=\s)`, () => 'AND'),
  rewrite(String.raw`(?<![^\s(])\+(?=[a-z"(])`, () => ''),
  rewrite(String.raw`(?<=[\w*])\?+`, () => '*'),
  rewrite(String.raw`(?<=[\w"])[~^][\d.]*${END}`, () => ''),
  rewrite(String.raw`= +(?=[^\s=:]+${END})`, () => '='),
  // Unfinished queries, and pasted text.
  rewrite(String.raw`^\s*(?:AND|OR)\s|\s(?:AND|OR|NOT)\s*$`, () => ''),
  rewrite(String.raw`("[^"]+)$`, ([rest]) => `${rest}"`),
  rewrite(String.raw`(\([^()]+)$`, ([rest]) => `${rest})`),
  rewrite(String.raw`(?<![^\s(=:])((?:--|\+\d|<[a-z/]|~/|\$\{)[^\s()"]*)`, ([text]) => quote(text!)),
];

/**
 * Rewrites the query until it parses. `errorIn` returns the position of the first error of a query,
 * if it has one.
 */
export function correct(
  text: string,
  errorIn: (query: string) => number | undefined,
): Correction | undefined {
  const options: [QueryOption, string][] = [];
  const set: SetOption = (option, value = '') => {
    options.push([option, value]);
    return '';
  };
  let query: string | undefined = text;
  for (let step = 0; step <= STEPS_MAX && query !== undefined && query.length <= CHARS_MAX; step++) {
    const position = errorIn(query);
    // On the command line, a leading minus would be taken for a flag.
    if (position === undefined) return { query: query.replace(/^-/, 'NOT ') || '*', options };
    query = rewriteAt(query, position, set);
  }
  return undefined;
}

function rewriteAt(query: string, position: number, set: SetOption): string | undefined {
  for (const { syntax, to } of REWRITES)
    for (const found of query.matchAll(syntax)) {
      const end = found.index + found[0].length;
      const text = found.index <= position && position <= end ? to(found.slice(1), set) : undefined;
      if (text === undefined || text === found[0]) continue;
      let before = query.slice(0, found.index);
      // A pipe filters all that precedes it, whereas AND binds more tightly than OR.
      if (text !== '' && found[0].startsWith('|') && /\bor\b/i.test(before)) before = `(${before.trim()}) `;
      return (text === '' && query[end] === ' ' ? before.trimEnd() : before)
        .concat(text, query.slice(end))
        .trim();
    }
  return undefined;
}

/** Translates a regular expression of only text, `.*`, anchors and one set of alternatives. */
function wildcards(source: string, subject: string): string | undefined {
  const plain = source.replace(/^\(\?i\)/, '');
  const [, head = '', choices = plain, tail = ''] = /^([^()|]*)\(([^()]*)\)([^()|]*)$/.exec(plain) ?? [];
  const values: string[] = [];
  for (const choice of choices.split('|')) {
    const expression = head + choice + tail;
    if (!/^\^?(?:[\p{L}\w @:/=-]|\\\.|\.[*+]?)+\$?$/u.test(expression)) return undefined;
    const value = `*${expression}*`
      .replace(/^\*\^|\$\*$/g, '')
      .replace(/(?<!\\)\.[*+]?(?!$)|(?<!\\)\.[*+]$/g, '*')
      .replaceAll('\\', '')
      .replace(/\*+/g, '*');
    values.push(/^[\w*][\w.*@-]*$/.test(value) ? value : quote(value));
  }
  return subject + (values.length > 1 ? `(${values.join(' OR ')})` : values[0]!);
}
