// Finds the people and actions that typed text may mean, by the host's names and titles.
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { fieldTerm } from '../../../core/search/print.ts';
import { personTerm } from '../trail/filters.ts';
import { shortId } from './identifiers.ts';
import { type Names } from './names.ts';

const PEOPLE_MAX = 5;
const ACTIONS_MAX = 3;
const TYPED_CHARS_MIN = 2;
const SYNTAX = /^-|[:=<>()"*]|^(?:and|or|not)$/i;

/** A person or action that the last words of a query may mean. */
export interface Suggestion {
  /** What stands beside the caption: the end of a person's identifier, or the whole action. */
  readonly brief: string;
  readonly caption: string;
  /** The query, with a search for the identifier in place of those words. */
  readonly query: string;
}

export async function suggestByName(names: Names, query: string): Promise<readonly Suggestion[]> {
  const { before, words } = splitLastWords(query);
  if (words.length < TYPED_CHARS_MIN) return [];
  const found = ((await names.findPeople(words)) ?? []).slice(0, PEOPLE_MAX);
  const namesakesOf = (name: string) => found.flatMap(([id, caption]) => (caption === name ? id : []));
  const people = found.map(([id, caption]) => ({
    brief: shortId(id, namesakesOf(caption)),
    caption,
    query: before + personTerm({ name: 'actor.id', value: id }),
  }));
  const actions = [...names.titles()]
    .filter(([, title]) => title.toLowerCase().includes(words.toLowerCase()))
    .slice(0, ACTIONS_MAX)
    .map(([id, caption]) => ({
      brief: revealControls(id),
      caption,
      query: before + fieldTerm('action', id),
    }));
  return [...people, ...actions];
}

/**
 * Splits off the phrase at the end of a query, or else the words after its last syntax. A minus
 * sign before the words applies to them all, because they may be one name.
 */
function splitLastWords(query: string): { readonly before: string; readonly words: string } {
  if (query.split('"').length % 2 === 0) return { before: query, words: '' };
  const phrase = /(?<=(?:^|\s)-?)"([^"\\]*)"\s*$/.exec(query);
  if (phrase) return { before: query.slice(0, phrase.index), words: phrase[1]! };
  const tokens = [...query.matchAll(/\S+/g)];
  const last = tokens.findLastIndex(([token]) => SYNTAX.test(token));
  const syntax = tokens[last];
  const isExcludedWord = syntax?.[0].startsWith('-') && !SYNTAX.test(syntax[0].slice(1));
  const start = syntax && isExcludedWord ? syntax.index + 1 : (tokens[last + 1]?.index ?? query.length);
  return { before: query.slice(0, start), words: query.slice(start).trim() };
}
