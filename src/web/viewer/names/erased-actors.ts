// Who acted in an erased event. Its verified header still has the digests of its labels, which are
// compared with the people whom the host lists. Nobody is guessed from other events: one late event
// would name an erased person on all their rows.
import { itemsOf } from '../../../core/base/json.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { type LoggedEvent } from '../../../core/verify/logged-event.ts';
import { ACTORS_MAX } from '../../../client/viewer/messages.ts';
import { isAskable } from './askable.ts';
import { ON_BEHALF_FIELD, type Activity, type Party } from '../../shared/activity/activity.ts';

const ACTOR_FIELD = 'actor.id';

export type Remains = Pick<LoggedEvent, 'payloadStatus' | 'labelDigests' | 'givenLabelCount' | 'expiresAt'>;

/** The listed people in both roles, by the hex digest of their label. */
export type ListedActors = ReadonlyMap<string, Party>;

/** An erasure outranks an expiry in the status, but must not make an event reveal more. */
export function mayNameActors({ payloadStatus, expiresAt = 0 }: Remains, now: number): boolean {
  return payloadStatus === 'erased' && (expiresAt === 0 || expiresAt > now);
}

/** Validates the host's answer. Targets get no digest, so no target can be named. */
export function readActors(answer: unknown, digestOf: (label: string) => string): ListedActors {
  const ids = itemsOf(answer)
    .slice(0, ACTORS_MAX)
    .map((caption) => itemsOf(caption)[0])
    .filter(isAskable);
  return new Map(
    ids.flatMap((value) =>
      [ACTOR_FIELD, ON_BEHALF_FIELD].map((name) => [digestOf(`${name}:${value}`), { name, value }] as const),
    ),
  );
}

/** The listed people who acted in an event. Empty for an event that may not name them. */
export function findActors(
  event: Remains,
  listed: ListedActors | undefined,
  now: number,
): Partial<Pick<Activity, 'actor' | 'onBehalfOf'>> {
  if (!mayNameActors(event, now)) return {};
  const { labelDigests = [], givenLabelCount = Infinity } = event;
  // The labels that the writer gave need not agree with the payload.
  const found = labelDigests.slice(givenLabelCount).flatMap((digest) => listed?.get(encodeHex(digest)) ?? []);
  function onlyOne(role: string): Party | undefined {
    const parties = found.filter(({ name }) => name === role);
    return parties.length === 1 ? parties[0] : undefined;
  }
  return { actor: onlyOne(ACTOR_FIELD), onBehalfOf: onlyOne(ON_BEHALF_FIELD) };
}
