// Compares two verified exports: docs/reference/spec.md, section 9, "Comparison of exports".
//
// Either party to a dispute may lie, so two questions are kept apart. `relateFiles` decides whether
// the files are proof, from signed entries alone, and gives the same answer in either order.
// `nameEvents` only decides what each difference is called. It uses the order that the caller has
// stated, and content: a rebuilt log shifts every later event, and one removal must read as one.
import { formatVkey } from '../../../crypto/vkey.ts';
import { type PayloadStatus } from '../../../protocol/proofs/payloads.ts';
import { ONE_KEY, relate } from '../../relate.ts';
import { joinSorted, joinVersions, type Column } from './event-digests.ts';
import { type ReadExport } from './read-export.ts';
import { haveOtherTenants } from './selection.ts';

/** What can become of an event, from harmless to grave, with the verdict that each allows. */
export const OUTCOMES = {
  /** Only the newest file has the event, and no other file should. */
  added: 'verified',
  /** The event is counted in another file. */
  counterpart: 'verified',
  unchanged: 'verified',
  expired: 'partial',
  erased: 'partial',
  /** The event is beyond what the newer file proves. */
  'not-compared': 'incomplete',
  /** The newer file has the same content, but in another entry or at another version. */
  rewritten: 'incomplete',
  /** Like `rewritten`, with an earlier expiry date, which may have passed. */
  shortened: 'incomplete',
  withheld: 'incomplete',
  /** Like `inserted`, without proof. */
  extra: 'incomplete',
  /** Like `removed` or `replaced`, without proof. */
  missing: 'incomplete',
  inserted: 'failed',
  /** Another entry has the event's version, and the newer file cannot show if it has moved. */
  replaced: 'failed',
  removed: 'failed',
} as const;
export type Outcome = keyof typeof OUTCOMES;

/** How two files relate, with the verdict that each case allows. The first that applies counts. */
export const RELATIONS = {
  /** No single, correctly indexed history has both files, and one trusted key has signed both. */
  proof: 'failed',
  /** The files contradict each other, but their keys differ, or are unconfirmed or revoked. */
  conflict: 'incomplete',
  /** The files are for different tenant IDs, so they can share no entry. */
  'other-tenant': 'incomplete',
  /** One history can have both files. Either may still lack events of the other. */
  compatible: 'verified',
} as const;
export type PairRelation = keyof typeof RELATIONS;

/**
 * The outcome of an event that only one file has, by what the two files prove about it.
 * - `absent`: the newer file should have the event.
 * - `displaced`: the newer file need not have it, but has another entry at its version.
 * - `surplus`: the older file should have the event.
 */
const UNPAIRED = {
  /** The files are not proof. */
  nothing: { absent: 'missing', displaced: 'missing', surplus: 'extra' },
  /** The files are proof, but a tenant with another name never had these events. */
  entries: { absent: 'missing', displaced: 'replaced', surplus: 'extra' },
  /** The files are proof about one tenant. */
  events: { absent: 'removed', displaced: 'replaced', surplus: 'inserted' },
} as const satisfies Record<string, Record<string, Outcome>>;

/** Receives the outcome of a row of one file, and the row of the same event in the other, or -1. */
export type OutcomeSink = (file: ReadExport, row: number, outcome: Outcome, partner: number) => void;

const NO_PARTNER = -1;

interface Side {
  readonly file: ReadExport;
  /** For each row, the row of the same event in the other file. */
  readonly partners: Int32Array;
}

const sideOf = (file: ReadExport): Side => ({
  file,
  partners: new Int32Array(file.events.count).fill(NO_PARTNER),
});

const unpairedRows = ({ file, partners }: Side): Uint32Array =>
  file.events.rows().filter((row) => partners[row] === NO_PARTNER);

export function relateFiles(one: ReadExport, other: ReadExport): PairRelation {
  if (areContradictory(one, other))
    return one.signers.some((vkey) => other.signers.includes(vkey)) ? 'proof' : 'conflict';
  return haveOtherTenants(one.selection, other.selection) ? 'other-tenant' : 'compatible';
}

export const haveOneKey = (one: ReadExport, other: ReadExport): boolean =>
  formatVkey(one.head.key) === formatVkey(other.head.key);

function areContradictory(one: ReadExport, other: ReadExport): boolean {
  // Across keys, only events count. `signers` accounts for a revocation.
  if (haveOneKey(one, other) && relate(ONE_KEY, one.head, other.head).kind === 'forked') return true;
  const left = sideOf(one);
  const right = sideOf(other);
  let otherEntries = 0;
  joinVersions(one.events, other.events, (row, partner, isSameEntry) => {
    left.partners[row] = partner;
    right.partners[partner] = row;
    if (!isSameEntry) otherEntries++;
  });
  if (otherEntries > 0) return true;
  if (haveOtherTenants(one.selection, other.selection)) return false;
  return isAnyAbsent(left, other) || isAnyAbsent(right, one);
}

/** Reports the outcome of every event of the two files, except those that were only added. */
export function nameEvents(
  olderFile: ReadExport,
  newerFile: ReadExport,
  relation: PairRelation,
  sink: OutcomeSink,
): void {
  const older = sideOf(olderFile);
  const newer = sideOf(newerFile);
  const isReplaced = new Uint8Array(olderFile.events.count);
  function pair(row: number, partner: number, outcome: 'unchanged' | 'rewritten'): void {
    older.partners[row] = partner;
    newer.partners[partner] = row;
    const before = olderFile.events.statuses[row];
    const after = newerFile.events.statuses[partner];
    const change = lossOf(before, after) ?? outcome;
    // An expiry is routine only by the date in the older entry: the operator chose the newer one.
    const isShortened =
      (change === 'expired' || change === 'rewritten') &&
      newerFile.events.expiries[partner]! < olderFile.events.expiries[row]!;
    sink(olderFile, row, isShortened ? 'shortened' : change, partner);
    // A copy of the log from before an erasure must not hide that erasure.
    sink(newerFile, partner, isGone(before) && after === 'present' ? before : 'counterpart', row);
  }
  joinVersions(olderFile.events, newerFile.events, (row, partner, isSameEntry) => {
    if (isSameEntry) pair(row, partner, 'unchanged');
    else isReplaced[row] = 1;
  });
  // Within one history and tenant, the same content at another version is another event.
  if (relation !== 'compatible')
    for (const column of ['payload', 'digest'] as const)
      joinContent(older, newer, column, (row, partner) => pair(row, partner, 'rewritten'));

  const { absent, displaced, surplus } = UNPAIRED[provenBy(olderFile, newerFile, relation)];
  for (const row of unpairedRows(older)) {
    const uncovered = isReplaced[row] === 1 ? displaced : 'not-compared';
    sink(olderFile, row, isExpected(olderFile, row, newerFile) ? absent : uncovered, NO_PARTNER);
  }
  for (const row of insertedRows(older, newer)) sink(newerFile, row, surplus, NO_PARTNER);
}

function provenBy(older: ReadExport, newer: ReadExport, relation: PairRelation): keyof typeof UNPAIRED {
  if (relation !== 'proof') return 'nothing';
  // A rebuilt log gives a tenant a new ID, so the name counts too.
  const isOneTenant =
    !haveOtherTenants(older.selection, newer.selection) || tenantName(older) === tenantName(newer);
  return isOneTenant ? 'events' : 'entries';
}

/** True if `other` lacks an event of the chains and versions that it proves complete. */
function isAnyAbsent(side: Side, other: ReadExport): boolean {
  return unpairedRows(side).some((row) => isCovered(side.file, row, other, other.complete.to));
}

function isCovered(file: ReadExport, row: number, other: ReadExport, to: number): boolean {
  const version = file.events.versions[row]!;
  return version >= other.complete.from && version <= to && file.isSelectedBy(other.selection, row);
}

/**
 * True if the newer file should have this event. If it reaches the end of its log, it should also
 * have the events with larger versions: a log must not become shorter.
 */
function isExpected(older: ReadExport, row: number, newer: ReadExport): boolean {
  const { from, to } = newer.complete;
  const reachesEnd = from <= to && to === newer.head.size - 1;
  return isCovered(older, row, newer, reachesEnd ? Infinity : to);
}

/**
 * The rows that only the newer file has, within what the older one covers. That ends earlier by as
 * many versions as were removed, or the event after a removal would read as inserted.
 */
function insertedRows(older: Side, newer: Side): Uint32Array {
  const { events, complete } = older.file;
  const last = events.rows().findLast((row) => older.partners[row] !== NO_PARTNER);
  const shift =
    last === undefined ? 0 : newer.file.events.versions[older.partners[last]!]! - events.versions[last]!;
  return unpairedRows(newer).filter((row) => isCovered(newer.file, row, older.file, complete.to + shift));
}

/** Pairs the remaining rows that agree in a column. Duplicates pair one to one, oldest first. */
function joinContent(
  older: Side,
  newer: Side,
  column: Column,
  visit: (row: number, partner: number) => void,
) {
  function sortedRows(side: Side): Uint32Array {
    const { events } = side.file;
    return unpairedRows(side)
      .filter((row) => column !== 'payload' || events.statuses[row] === 'present')
      .sort((row, other) => events.compare(column, row, events, other));
  }
  const compare = (row: number, partner: number) =>
    older.file.events.compare(column, row, newer.file.events, partner);
  joinSorted(sortedRows(older), sortedRows(newer), compare, visit);
}

const isGone = (status: PayloadStatus | undefined) => status === 'erased' || status === 'expired';

/** How an event has lost its payload between two files, if it has. */
function lossOf(before: PayloadStatus | undefined, after: PayloadStatus | undefined): Outcome | undefined {
  if (isGone(after)) return isGone(before) ? undefined : after;
  return after === 'withheld' || (before === 'present' && after !== 'present') ? 'withheld' : undefined;
}

const tenantName = ({ selection }: ReadExport) =>
  selection.kind === 'chains' ? selection.tenant?.name : undefined;
