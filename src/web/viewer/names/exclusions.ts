// Reads what a reader has excluded by name. By the query language, `-Deploy bot` finds the events
// with "bot" and without "Deploy", which would be a verified answer to another question.
import { testOf } from '../../../core/search/evaluate.ts';
import { termsOf, type Query, type Term } from '../../../core/search/parse.ts';

type Word = Extract<Term, { type: 'text' }>;

/** Maximum number of words in an excluded name without quotes. */
const NAME_WORDS_MAX = 12;

/** Why an exclusion may hide other events than the reader meant. */
export const DOUBTS = {
  split:
    'Only the first word after the minus sign is excluded. To exclude a whole name, put the name in quotes.',
  nobody: 'An excluded word matches no name, so only events with that text are hidden.',
  several:
    'An excluded name fits several people or targets, and all are hidden. To hide one person, choose “All except…”.',
} as const;

export type Doubt = (typeof DOUBTS)[keyof typeof DOUBTS];

/** A person, target or action that the reader can mean. */
export interface Known {
  readonly value: string;
  readonly caption: string;
  /** True for a person or target with a name from the host. */
  readonly isParty: boolean;
}

/** The words and phrases that a matching event must lack. */
export function excludedWords(query: Query): readonly Word[] {
  if ('operands' in query) return query.operands.flatMap(excludedWords);
  if (query.type !== 'not') return [];
  const twice = excludedWords(query.operand);
  return termsOf(query.operand).filter((term): term is Word => term.type === 'text' && !twice.includes(term));
}

/** A name can have a nickname in quotes, which the query language does not pass on. */
const withoutQuotes = (caption: string): string => caption.replaceAll('"', '');

function namedBy<T extends Pick<Known, 'caption'>>(word: Word, among: readonly T[]): readonly T[] {
  const test = testOf(word);
  return among.filter(({ caption }) => test.accepts(caption) || test.accepts(withoutQuotes(caption)));
}

/** Whom an excluded word hides: all with exactly that name, or else all with the word. */
export function hiddenBy<T extends Pick<Known, 'caption'>>(word: Word, among: readonly T[]): readonly T[] {
  const named = namedBy(word, among);
  const typed = withoutQuotes(word.literals.join('*')).toLowerCase();
  const exact = named.filter(({ caption }) => withoutQuotes(caption).toLowerCase() === typed);
  return exact.length > 0 ? exact : named;
}

/** Joins each excluded word with the following words, as far as they continue a known name. */
export function readExclusions(
  typed: Query,
  known: readonly Known[],
): { readonly query: Query; readonly doubt: Doubt | undefined } {
  const isKnown = (word: Word) =>
    namedBy(word, known).length > 0 || known.some(({ value }) => testOf(word).accepts(value));
  let isSplit = false;

  function join(query: Query): Query {
    if (query.type === 'not') return { ...query, operand: join(query.operand) };
    if (query.type === 'or') return { ...query, operands: query.operands.map(join) };
    if (query.type !== 'and') return query;
    const operands: Query[] = [];
    let joined = 0;
    for (const operand of query.operands) {
      const last = operands.at(-1);
      if (last?.type === 'not' && last.operand.type === 'text' && operand.type === 'text') {
        const named = namedBy(last.operand, known);
        const phrase = phraseOf(last.operand, operand);
        if (++joined < NAME_WORDS_MAX && namedBy(phrase, named).length > 0) {
          operands[operands.length - 1] = { type: 'not', operand: phrase };
          continue;
        }
        // The next word may belong to an unknown name, or to a known one in another order.
        isSplit ||= !isKnown(last.operand) || namedBy(operand, named).length > 0;
      }
      joined = 0;
      operands.push(join(operand));
    }
    return operands.length === 1 ? operands[0]! : { type: 'and', operands };
  }

  function doubtAbout(query: Query): Doubt | undefined {
    if (isSplit) return DOUBTS.split;
    const words = excludedWords(query);
    if (!words.every(isKnown)) return DOUBTS.nobody;
    const partiesOf = (word: Word) =>
      new Set(hiddenBy(word, known).flatMap(({ value, isParty }) => (isParty ? value : [])));
    return words.some((word) => partiesOf(word).size > 1) ? DOUBTS.several : undefined;
  }

  const query = join(typed);
  return { query, doubt: doubtAbout(query) };
}

function phraseOf({ literals: first }: Word, { literals: second }: Word): Word {
  return {
    type: 'text',
    literals: [...first.slice(0, -1), `${first.at(-1)!} ${second[0]!}`, ...second.slice(1)],
  };
}
