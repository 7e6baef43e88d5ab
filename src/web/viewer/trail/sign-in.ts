// Leads from an event to its sign-in. An application can log the IP address only in the sign-in,
// and that sign-in's identifier in every event: see docs/guides/what-to-record.md.
import { fieldTerm } from '../../../core/search/print.ts';
import { SIGN_IN_FIELD, type Activity } from '../../shared/activity/activity.ts';
import { formatFilters } from './filters.ts';

const ADDRESS_FIELD = 'context.ip';
/** Maximum length of an identifier that a link searches for. The query ends up in an address. */
const ID_CHARS_MAX = 200;

/**
 * The query for the sign-in of an event. Undefined if the event names none, has its own address, or
 * is seen through a link whose `label` leaves out the actor's other events.
 */
export function signInQuery({ actor, origin }: Activity, label: string | undefined): string | undefined {
  const id = origin.find(({ name }) => name === SIGN_IN_FIELD)?.value ?? '';
  if (actor?.name !== 'actor.id' || /^(?:null)?$/.test(id) || id.length > ID_CHARS_MAX) return undefined;
  if (origin.some(({ name }) => name === ADDRESS_FIELD)) return undefined;
  if (label !== undefined && label !== `actor.id:${actor.value}`) return undefined;
  // The actor is indexed and the sign-in is not, so the search reads only this person's events.
  return formatFilters({ person: actor, text: `${fieldTerm(SIGN_IN_FIELD, id)} ${ADDRESS_FIELD}:*` });
}
