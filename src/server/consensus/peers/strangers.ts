// Remembers strangers for the operator: peers that hold the signing key, but never joined. No I/O.
//
// A member whose join this node has missed looks the same at first. So an unknown peer is only a
// suspect until the leader's member table, read after the peer has connected, lacks it too.
import { isSameMember, MEMBERS_MAX, type MemberRecord, type MemberTable } from './members.ts';

export interface Stranger {
  /** The IP address from which the stranger last connected. */
  readonly address: string;
  /** True if the stranger was a guest (peer-directory.ts), and so could pose as a leader. */
  readonly wasAdmitted: boolean;
}

interface Sighting extends Stranger {
  readonly record: MemberRecord;
  readonly seenAt: number;
  readonly isConfirmed: boolean;
}

/** How long a stranger is reported after its last connection. */
export const REPORTED_MS = 60 * 60_000;

export class Strangers {
  readonly #now: () => number;
  #sightings: readonly Sighting[] = [];

  constructor(now: () => number) {
    this.#now = now;
  }

  addSuspect(record: MemberRecord, { address, wasAdmitted }: Stranger): void {
    const current = this.#current();
    const before = current.find((one) => isSameMember(one.record, record));
    const sighting = {
      record,
      address,
      wasAdmitted: wasAdmitted || before?.wasAdmitted === true,
      seenAt: this.#now(),
      isConfirmed: before?.isConfirmed === true,
    };
    // A flood of new certificates must not displace an admission or a confirmed stranger.
    const weight = (one: Sighting): number => 2 * Number(one.wasAdmitted) + Number(one.isConfirmed);
    this.#sightings = [...current.filter((one) => one !== before), sighting]
      .sort((a, b) => weight(b) - weight(a))
      .slice(0, MEMBERS_MAX);
  }

  suspects(): readonly MemberRecord[] {
    return this.#current().flatMap(({ record, isConfirmed }) => (isConfirmed ? [] : [record]));
  }

  /** Judges `suspects` by a table that the leader had later. Returns the strangers among them. */
  judge(suspects: readonly MemberRecord[], table: MemberTable): readonly Stranger[] {
    const isJudged = ({ record }: Sighting): boolean => suspects.some((one) => isSameMember(one, record));
    this.#sightings = this.#unknownTo(table).map((one) =>
      isJudged(one) ? { ...one, isConfirmed: true } : one,
    );
    return this.#sightings.filter(isJudged);
  }

  /** The strangers, without those that the local table has named since: a new leader can lag. */
  list(table: MemberTable): readonly Stranger[] {
    return this.#unknownTo(table)
      .filter(({ isConfirmed }) => isConfirmed)
      .map(({ address, wasAdmitted }) => ({ address, wasAdmitted }));
  }

  #unknownTo({ members, removed }: MemberTable): readonly Sighting[] {
    const joined = [...members, ...removed];
    return this.#current().filter(({ record }) => !joined.some((one) => isSameMember(one, record)));
  }

  #current(): readonly Sighting[] {
    return this.#sightings.filter(({ seenAt }) => this.#now() - seenAt < REPORTED_MS);
  }
}
