// Finds the IDs in an audit event, and arranges the names that the application has for them.
// See "Feed names" in the specification.
//
// Customers choose IDs and names. So what exceeds a limit is left out, and is never an error.
import { fieldOf, fieldsOf, isObject, itemsOf } from '../../../core/base/json.ts';
import { decodeJson, isUnicode } from '../../../core/crypto/encoding.ts';

const TARGETS_MAX = 48;
const ID_BYTES_MAX = 256;
const DETAILS_MAX = 8;
const DETAILS_BYTES_MAX = 1024;
const DETAIL_NAME = /^(?!id$)[a-z]\w{0,31}$/i;

/** What the application says about one ID, such as `name` and `email`. */
export type Details = Readonly<Record<string, string>>;

/** The result for one ID: the application does not know it, or a limit or failure left it out. */
export type Finding = Details | 'unknown' | 'omitted';

/** The names of one event. No ID is a member's name, because receivers index each as a field. */
export interface Names {
  readonly actor?: Details;
  readonly onBehalfOf?: Details;
  readonly targets?: readonly Details[];
  readonly incomplete?: true;
}

export interface Parties {
  readonly ids: readonly (readonly [role: 'actor' | 'onBehalfOf' | 'targets', id: string])[];
  /** False if the event has further IDs, which are not looked up. */
  readonly isComplete: boolean;
}

export function partiesOf(text: string | undefined): Parties {
  const event = fieldsOf(text && decodeJson(text));
  const targets = itemsOf(event['targets']);
  const found = (['actor', 'onBehalfOf', 'targets'] as const).flatMap((role) =>
    (role === 'targets' ? targets.slice(0, TARGETS_MAX) : [event[role]]).flatMap((party) => {
      const id = fieldOf(party, 'id');
      return typeof id === 'string' && id !== '' ? [[role, id] as const] : [];
    }),
  );
  // Databases refuse a NUL or a lone surrogate, which would fail the whole lookup.
  const ids = found.filter(
    ([, id]) => Buffer.byteLength(id) <= ID_BYTES_MAX && isUnicode(id) && !/\p{Control}/u.test(id),
  );
  return { ids, isComplete: ids.length === found.length && targets.length <= TARGETS_MAX };
}

/** Reads the route's value for one ID. A string is a name, as in the viewer's route. */
export function readFinding(json: unknown): Finding {
  if (json === undefined || json === null) return 'unknown';
  if (typeof json === 'string') return readFinding({ name: json });
  if (!isObject(json)) return 'omitted';
  const members = Object.entries(json).flatMap(([name, value]) =>
    typeof value === 'string' && DETAIL_NAME.test(name) ? [[name, value] as const] : [],
  );
  if (members.length === 0) return 'unknown';
  if (members.length > DETAILS_MAX || !members.every(([, value]) => isUnicode(value))) return 'omitted';
  const details = Object.fromEntries(members);
  return Buffer.byteLength(JSON.stringify(details)) <= DETAILS_BYTES_MAX ? details : 'omitted';
}

/** Returns undefined if there is nothing to add to the event. */
export function namesOf(
  { ids, isComplete }: Parties,
  findings: ReadonlyMap<string, Finding>,
): Names | undefined {
  const names: { actor?: Details; onBehalfOf?: Details; targets?: Details[]; incomplete?: true } = {};
  for (const [role, id] of ids) {
    const finding = findings.get(id);
    if (typeof finding !== 'object') continue;
    if (role === 'targets') (names.targets ??= []).push({ id, ...finding });
    else names[role] = { id, ...finding };
  }
  if (!isComplete || ids.some(([, id]) => findings.get(id) === 'omitted')) names.incomplete = true;
  return Object.keys(names).length > 0 ? names : undefined;
}
