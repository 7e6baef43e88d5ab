// Reads who did what to what from an event: the standard one, or another common audit format.
import { fieldOf, fieldsOf } from '../../../core/base/json.ts';
import { decodeJson } from '../../../core/crypto/encoding.ts';
import { type LoggedEvent } from '../../../core/verify/logged-event.ts';
import { labelField, payloadFields, ROLES } from '../../../client/display/columns.ts';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { type Field } from '../../../client/display/message.ts';
import { changesOf, withoutChanges, type Change } from './changes.ts';
import { isFailure } from './failures.ts';

export const [ACTOR_FIELDS = [], ACTION_FIELDS = [], OUTCOME_FIELDS = []] = ROLES;
export const TARGET_FIELD = 'targets.id';
export const ON_BEHALF_FIELD = 'onBehalfOf.id';
/** The field that identifies the sign-in under which an actor worked. */
export const SIGN_IN_FIELD = 'context.signInId';
/** The fields in which the standard event can name a person. */
export const PERSON_FIELDS = ['actor.id', TARGET_FIELD, ON_BEHALF_FIELD];

const PERSON_TYPE = /^(?:user|person|member|employee)$/i;
const STANDARD_OUTCOME = /^outcome(?:\.|$)/;
const SUCCESS = /^(?:success|succeeded|ok|true|null|)$/i;
const ORIGIN = /^(?:context\.|(?:ip|sourceIPs|sourceIPAddress|userAgent)$)/;
/** Fields that are left out of the details, because an activity shows them elsewhere. */
const SUMMARIZED = /^(?:salt|occurredAt|(?:actor|targets)\.(?:id|name|type))$/;
const REPRESENTED = /^onBehalfOf\.(?:id|name|type)$/;
const LABELS = new Map([
  ['ip', 'IP address'],
  ['userAgent', 'Device'],
  ['signInId', 'Sign-in'],
]);

/** A person or target: the field that identifies it, and what else the event says about it. */
export interface Party extends Field {
  readonly displayName?: string | undefined;
  readonly type?: string | undefined;
}

export interface Activity {
  readonly actor: Party | undefined;
  /** The person whom the actor impersonated, or for whom an agent worked. */
  readonly onBehalfOf: Party | undefined;
  readonly action: Field | undefined;
  readonly targets: readonly Party[];
  readonly outcome: Field | undefined;
  /** The outcome, if it says that the action did not succeed. */
  readonly failure: string | undefined;
  /** An outcome that is neither a known failure nor a success, such as `false` or an object. */
  readonly otherOutcome: Field | undefined;
  /** True without a payload, where a denied attempt looks like an action that succeeded. */
  readonly isOutcomeUnknown: boolean;
  /** Where the request came from. The user agent is last, because a row has little room. */
  readonly origin: readonly Field[];
  readonly changes: readonly Change[];
  /** All other fields. */
  readonly details: readonly Field[];
}

export function activityOf(event: LoggedEvent): Activity {
  const fields = payloadFields(event, 'all');
  const known = [...fields, ...(event.labels ?? []).map(labelField)];
  const first = (names: readonly string[]) =>
    names.flatMap((name) => known.filter((one) => one.name === name && !/^(?:null)?$/.test(one.value))).at(0);
  const json = decodeJson(event.text ?? '');
  const [standardActor] = partiesOf(json, 'actor');
  const actor = standardActor ?? first(ACTOR_FIELDS);
  const represented = partiesOf(json, 'onBehalfOf');
  // Another format may list several, which stay among the details.
  const onBehalfOf = represented.length === 1 ? represented[0] : undefined;
  const action = first(ACTION_FIELDS);
  const outcome = first(OUTCOME_FIELDS);
  const failure = outcome && isFailure(outcome) ? outcome : undefined;
  const changes = changesOf(event.text);
  const rest = withoutChanges(fields, changes).filter(
    (one) =>
      ![actor, action, failure].includes(one) &&
      !(standardActor && SUMMARIZED.test(one.name)) &&
      !(onBehalfOf && REPRESENTED.test(one.name)),
  );
  return {
    actor,
    onBehalfOf,
    action,
    targets: partiesOf(json, 'targets'),
    outcome,
    failure: failure?.value,
    otherOutcome: failure ? undefined : otherOutcomeOf(fields),
    isOutcomeUnknown: !event.payload && !failure,
    origin: rest
      .filter(({ name }) => ORIGIN.test(name))
      .sort((a, b) => Number(isUserAgent(a)) - Number(isUserAgent(b))),
    changes,
    details: rest.filter(({ name }) => !ORIGIN.test(name)),
  };
}

function otherOutcomeOf(fields: readonly Field[]): Field | undefined {
  const stated = fields.filter(({ name }) => STANDARD_OUTCOME.test(name));
  return stated.find(isFailure) ?? (stated.some(({ value }) => SUCCESS.test(value)) ? undefined : stated[0]);
}

export const isUserAgent = ({ name }: Field): boolean => /user_?agent$/i.test(name);

/** The field in which these events state their outcome. The standard event's field is preferred. */
export function outcomeFieldOf(events: readonly LoggedEvent[]): string {
  const used = new Set(events.map((event) => activityOf(event).outcome?.name));
  return OUTCOME_FIELDS.find((name) => used.has(name)) ?? 'outcome';
}

/** Returns an actor unchanged, and a person in any other role as an actor with the same ID. */
export function asPerson(party: Party): Party | undefined {
  if (party.name === ON_BEHALF_FIELD) return { ...party, name: 'actor.id' };
  if (party.name !== TARGET_FIELD) return party;
  return PERSON_TYPE.test(party.type ?? '') ? { ...party, name: 'actor.id' } : undefined;
}

function partiesOf(json: unknown, role: 'actor' | 'onBehalfOf' | 'targets'): readonly Party[] {
  const textOf = (value: unknown) => (typeof value === 'string' && value !== '' ? value : undefined);
  return [fieldOf(json, role)].flat().flatMap((party) => {
    const { id, name, type } = fieldsOf(party);
    const value = textOf(id);
    return value === undefined
      ? []
      : { name: `${role}.id`, value, displayName: textOf(name), type: textOf(type) };
  });
}

/** Writes a name from code as words: `role.grant` is "Role grant". */
export function inWords(name: string): string {
  const words = name
    .replace(/(?<=[a-z])[A-Z](?=[a-z])/g, (letter) => ` ${letter.toLowerCase()}`)
    .replace(/(?<=.)[._](?=.)/g, ' ');
  return revealControls(words.slice(0, 1).toUpperCase() + words.slice(1));
}

/** What the viewer calls a field. */
export function labelOf(field: string): string {
  const name = field.replace(/^(?:context|metadata|actor)\./, '').replace(/^targets\./, 'target.');
  return LABELS.get(name) ?? inWords(name);
}
