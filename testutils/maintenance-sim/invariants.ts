// What must hold after every step. The expectations come only from what clients were told, never
// from the retention rule under test.
import { parseObjectName } from '../../src/server/archive/object-names.ts';
import { type Bucket } from './bucket.ts';
import { type Member } from './member.ts';
import { type Place } from './place.ts';

/** An acknowledged client event. */
export interface Event {
  readonly serial: number;
  readonly version: number;
  readonly tenant: string | undefined;
  readonly time: number;
  readonly expiresAt: number;
  /** An erasure that names it may have been logged. */
  mayBeErased: boolean;
  /** True if the event was past its expiry at a time when nothing was certain to keep it. */
  mayBeExpired: boolean;
  /** When the event's erasure was first requested. */
  erasedAt?: number;
  /** The version of its acknowledged erasure. */
  erasedBy?: number;
  /** The places that have reported its erasure as complete. */
  readonly purgedFrom: Set<Place>;
}

export interface World {
  readonly members: readonly Member[];
  readonly bucket: Bucket;
  readonly events: readonly Event[];
}

export const isRequired = (event: Event): boolean => !event.mayBeErased && !event.mayBeExpired;

/** No required payload has lost its last copy. */
export function findLoss({ members, bucket, events }: World): string | undefined {
  const places = [...members, bucket].map(({ place }) => place);
  // Some node will still take the later ones from the replicated log.
  const applied = Math.min(...members.map(({ durableSize }) => durableSize));
  const lost = events.find(
    (event) =>
      event.version < applied && isRequired(event) && !places.some((place) => place.hasIntact(event.serial)),
  );
  return lost && `version ${lost.version} has lost its last copy`;
}

/** No erased payload is in a place that has reported it as purged. */
export function findReturn({ members, bucket, events }: World): string | undefined {
  const erased = events.filter(({ erasedBy }) => erasedBy !== undefined);
  const published = erased.length > 0 ? bucket.published() : undefined;
  for (const { serial, version, erasedAt, erasedBy, purgedFrom } of erased) {
    for (const { running, place } of members)
      if (running?.state.maintenance.needsPurge === false && running.state.payloads.erasedBy(version))
        purgedFrom.add(place);
    for (const place of purgedFrom) {
      const name = place.find(serial) ?? place.findInColumns(serial);
      if (name) return `version ${version} was purged from ${place.name}, but is in ${name}`;
    }
    if (!published || published.purged <= erasedBy!) continue;
    // No writer can stop an upload of its predecessor that is still under way. A later sweep must
    // delete it, which the end of the run checks.
    const isLate = (name: string): boolean =>
      bucket.storedAt.get(name)! >= erasedAt! &&
      parseObjectName(name)!.epoch < published.epoch &&
      !published.names.includes(name);
    for (const [name, serials] of bucket.place.files)
      if (serials.has(serial) && !isLate(name))
        return `version ${version} was purged from the archive, but is in ${name}`;
  }
  return undefined;
}

/**
 * A node that lacks a required payload knows that it does. Otherwise it would never fetch it, and
 * would let the archive's copy be deleted. This check flushes, so it runs only after the faults.
 */
export async function findForgotten({ members, events }: World): Promise<string | undefined> {
  for (const { running, place } of members) {
    const { payloads, sealed, balloon } = running!.state;
    const absent = (): Event[] =>
      events.filter(
        (event) =>
          isRequired(event) &&
          event.version >= sealed.evictedEnd &&
          event.version < balloon.size &&
          !place.find(event.serial),
      );
    const before = absent();
    const missing = await payloads.missing(0, Infinity);
    await running!.state.flush();
    const forgotten = absent().find((event) => before.includes(event) && !missing.includes(event.version));
    if (forgotten) return `${place.name} has forgotten that it lacks version ${forgotten.version}`;
  }
  return undefined;
}

/** No node has taken decay, a crash, a purge or an expiry for an edit. */
export function findFalseAlarm({ members }: World): string | undefined {
  const accuser = members.find(({ allegedEdits }) => allegedEdits.length > 0);
  return accuser && `${accuser.place.name} has alleged an edit: ${accuser.allegedEdits[0]}`;
}
