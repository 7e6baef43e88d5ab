// Comments fit within 100 columns, so that they can be read without scrolling, and begin with their
// subject, so that a reader need not guess what "it" is.
import { readSources } from './sources.ts';

const COLUMNS_MAX = 100;

const COMMENT = /^\s*(?:\/\/|\/?\*)|\s\/\/ /;

/** A block comment, consecutive line comments, or a comment after code. */
const WHOLE_COMMENT = /^[ \t]*\/\*[^]*?\*\/|^(?:[ \t]*\/\/.*\n)+|(?<=[,;{] )\/\/ .*/gm;

/** Words that are never the noun of a "This", "Each" or "One" before them. */
const NOT_A_NOUN =
  'is|are|was|were|has|have|does|do|may|must|will|would|could|should|cannot|also|only|never|always|' +
  'and|or|that|which|with|without|for|in|on|at|to|from|by|per|if|unless';

/** The openings that certainly lack a subject. Other verbs cannot be told from nouns. */
const NO_SUBJECT = new RegExp(
  `^(?:${[
    String.raw`It|Its|They|Their|Theirs|Of|So (?:many|much)|(?:That|Those) of`,
    String.raw`(?:One|Both|Each|None|All) of (?:them|which)`,
    String.raw`(?:This|That|These|Those|One|Both|Each|None|All) (?:${NOT_A_NOUN})`,
  ].join('|')})(?![\\w-])`,
);

/** The line numbers of the comments that begin with a bare pronoun or "Of". */
function linesWithoutSubject(source: string): number[] {
  return [...source.matchAll(WHOLE_COMMENT)]
    .filter(([comment]) => NO_SUBJECT.test(comment.replace(/[\s/*]+/g, ' ').trim()))
    .map(({ index }) => source.slice(0, index).split('\n').length);
}

it('comments have at most 100 columns', () => {
  const wide = [...readSources()].flatMap(([path, text]) =>
    text
      .split('\n')
      .flatMap((line, at) => (COMMENT.test(line) && line.length > COLUMNS_MAX ? `${path}:${at + 1}` : [])),
  );
  expect(wide).toEqual([]);
});

it('comments begin with their subject, not with a bare pronoun or "Of"', () => {
  const unnamed = [...readSources()].flatMap(([path, text]) =>
    linesWithoutSubject(text).map((line) => `${path}:${line}`),
  );
  expect(unnamed).toEqual([]);
});

it.each([
  '/** Its id in hex. */',
  '/**\n * Of the local segments.\n */',
  '  // That of the last build.',
  '/** So many events are worth a file. */',
  '// Each\n// has a queue.',
  '/** One for each field. */',
])('refuses the comment %j', (comment) => {
  expect(linesWithoutSubject(`start();\n${comment}\n`)).toEqual([2]);
});

it.each([
  '/** Items in hex. */',
  '// Offsets are bytes.',
  '// This node has no leader.',
  '/** Each call is atomic. */',
  '/** One in-memory leaf. */',
  '// The lock is a file.\n// It is removed on exit.',
  '/**\n * The lock.\n *\n * Its owner removes it.\n */',
])('accepts the comment %j', (comment) => {
  expect(linesWithoutSubject(`start();\n${comment}\n`)).toEqual([]);
});
