// Where the host's names and titles apply: to fields of the standard event, and to typed text.
import { fieldOf } from '../../../base/json.ts';
import { decodeJson } from '../../../crypto/encoding.ts';
import { fieldTerm } from '../../../search/print.ts';
import { type LoggedEvent } from '../../../verify/logged-event.ts';
import { type Field } from '../../../client/display/message.ts';
import { type Names } from './names.ts';

const [PEOPLE_MAX, ACTIONS_MAX] = [5, 3];
const TYPED_CHARS_MIN = 2;
const SYNTAX = /^-|[:=<>()"*]|^(?:and|or|not)$/i;

/** The name or title to show beside the value. */
export function captionOf(names: Names, { name, value }: Field): string | undefined {
  if (name === 'action') return names.titles().get(value);
  return name === 'actor.id' || name === 'targets.id' ? names.nameOf(value) : undefined;
}

/** Replaces a name in the event with its identifier, if the host has a current name for that. */
export function preferHostName(names: Names, { text = '' }: Pick<LoggedEvent, 'text'>, field: Field): Field {
  const [, role] = /^(actor|targets)\.name$/.exec(field.name) ?? [];
  if (role === undefined) return field;
  const parties = [fieldOf(decodeJson(text), role)].flat();
  const [party, namesake] = parties.filter((one) => fieldOf(one, 'name') === field.value);
  const id = fieldOf(party, 'id');
  const isNamed = namesake === undefined && typeof id === 'string' && names.nameOf(id) !== undefined;
  return isNamed ? { name: `${role}.id`, value: id } : field;
}

/** A person or action that the last words of a query may mean. */
export interface Suggestion {
  readonly id: string;
  readonly caption: string;
  /** The query, with a search for the identifier in place of those words. */
  readonly query: string;
}

export async function suggestByName(names: Names, query: string): Promise<readonly Suggestion[]> {
  const { before, words } = splitLastWords(query);
  if (words.length < TYPED_CHARS_MIN) return [];
  const people = (await names.findPeople(words)).slice(0, PEOPLE_MAX).map(([id, caption]) => ({
    id,
    caption,
    query: `${before}(${fieldTerm('actor.id', id)} OR ${fieldTerm('targets.id', id)})`,
  }));
  const actions = [...names.titles()]
    .filter(([, title]) => title.toLowerCase().includes(words.toLowerCase()))
    .slice(0, ACTIONS_MAX)
    .map(([id, caption]) => ({ id, caption, query: before + fieldTerm('action', id) }));
  return [...people, ...actions];
}

/** Splits off the phrase at the end of a query, or else the words after its last syntax. */
function splitLastWords(query: string): { readonly before: string; readonly words: string } {
  if (query.split('"').length % 2 === 0) return { before: query, words: '' };
  const phrase = /(?<=^|\s)"([^"\\]*)"\s*$/.exec(query);
  if (phrase) return { before: query.slice(0, phrase.index), words: phrase[1]! };
  const tokens = [...query.matchAll(/\S+/g)];
  const start = tokens[tokens.findLastIndex(([token]) => SYNTAX.test(token)) + 1]?.index ?? query.length;
  return { before: query.slice(0, start), words: query.slice(start).trim() };
}
