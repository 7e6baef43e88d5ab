// Which outcomes are failures. A row's red mark and the Outcome menu's query use the same words.
import { type Field } from '../../../client/display/message.ts';

const WORDS = ['fail', 'deny', 'denied', 'error', 'reject', 'refus', 'forbid', 'unauthori', 'unsuccess'];
/** The field that only a failure has, whatever its value. */
const ERROR_FIELD = 'errorCode';

export function isFailure({ name, value }: Field): boolean {
  const has = (word: string) => value.toLowerCase().includes(word);
  return (
    name === ERROR_FIELD ||
    WORDS.some(has) ||
    (has('blocked') && !has('unblocked')) ||
    /^[45]\d\d$/.test(value)
  );
}

/** The query term for the failures in an outcome field, in the form that `formatQuery` writes. */
export function failureTerm(name: string): string {
  if (name === ERROR_FIELD) return `${name}:*`;
  const has = (word: string) => `${name}:*${word}*`;
  const terms = [
    ...WORDS.map(has),
    `(${has('blocked')} NOT ${has('unblocked')})`,
    `(${name}>=400 ${name}<=599)`,
  ];
  return `(${terms.join(' OR ')})`;
}
