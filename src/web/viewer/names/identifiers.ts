// What stands beside a name where there is little room. Names are not verified, and two people can
// have the same one, so a person's or a program's always comes with the end of the identifier.
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { TARGET_FIELD, type Party } from '../../shared/activity/activity.ts';

/** Maximum length of an identifier that is shown whole. */
const WHOLE_CHARS_MAX = 10;
/** Identifiers often begin with a type and a time, so their ends tell them apart. */
const END_CHARS = 6;

/** A "support agent" is a person, so the whole type must match. */
const PROGRAM_TYPE =
  /^(?:(?:ai[-_ ]?)?(?:agent|assistant)|bot|system|machine|integration|service(?:[-_ ]?account)?|api[-_ ]?(?:key|token))$/i;
const PERSONAL_TYPE = /user|person|member|employee|staff|admin|customer|account|contact|guest|agent/i;

/** The end of an identifier. The end grows until it differs from those of the `namesakes`. */
export function shortId(id: string, namesakes: readonly string[] = []): string {
  for (let chars = END_CHARS; id.length > WHOLE_CHARS_MAX && chars < id.length; chars += END_CHARS) {
    const end = Array.from(id.slice(-2 * chars))
      .slice(-chars)
      .join('');
    if (!namesakes.some((other) => other !== id && other.endsWith(end))) return revealControls(`…${end}`);
  }
  return revealControls(id);
}

/** True for an agent, a service or another program, by the type that its event states. */
export const isProgram = ({ type = '' }: Party): boolean => PROGRAM_TYPE.test(type);

/** True if a row shows `shortId` beside the name. A target without a type may be a person. */
export function keepsId(party: Party): boolean {
  const { name, value, type } = party;
  if (value.length <= WHOLE_CHARS_MAX) return true;
  return name !== TARGET_FIELD || type === undefined || PERSONAL_TYPE.test(type) || isProgram(party);
}
