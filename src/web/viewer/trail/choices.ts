// What the person and action menus offer. A choice only starts a search, so none needs a proof.
import { type LoggedEvent } from '../../../core/verify/logged-event.ts';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { type Names } from '../names/names.ts';
import { activityOf, asPerson, inWords, type Party } from '../../shared/activity/activity.ts';
import { dateLocale } from '../../shared/texts/texts.ts';

export type Subject = 'person' | 'action';

export const STANDARD_FIELDS = { person: 'actor.id', action: 'action' };

export interface Choice extends Party {
  readonly title: string;
}

/** The people (in any role) or the actions that occur in these events. */
export function choicesIn(events: readonly LoggedEvent[], subject: Subject): readonly Party[] {
  return events.map(activityOf).flatMap(({ actor, onBehalfOf, action, targets }) => {
    if (subject === 'action') return action ?? [];
    return [actor, onBehalfOf, ...targets].flatMap((party) => (party && asPerson(party)) ?? []);
  });
}

/** The host's name or title, or else the event's. */
export function titleOf({ value, displayName }: Party, subject: Subject, names: Names | undefined): string {
  return subject === 'person'
    ? (names?.nameOf(value) ?? revealControls(displayName ?? value))
    : (names?.titles().get(value) ?? inWords(value));
}

/**
 * Lists distinct choices in alphabetical order. Among equal candidates, the first with a name is
 * kept.
 */
export function listChoices(
  candidates: readonly Party[],
  subject: Subject,
  names: Names | undefined,
): readonly Choice[] {
  const distinct = new Map<string, Party>();
  for (const one of candidates) {
    const key = `${one.name}=${one.value}`;
    if (distinct.get(key)?.displayName === undefined) distinct.set(key, one);
  }
  return [...distinct.values()]
    .map((one) => ({ ...one, title: titleOf(one, subject, names) }))
    .sort((a, b) => a.title.localeCompare(b.title, dateLocale()));
}
