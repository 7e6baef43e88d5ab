// Compares two verified exports: docs/reference/spec.md, "Comparison of exports".
//
// Versions and entries decide whether the files contradict each other. Content only decides what a
// difference is called: a rebuilt log shifts every later event, and one removal must read as one.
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

export interface PairRelation {
  /** True if no single, correctly indexed history has both files. */
  readonly isContradictory: boolean;
  /** The given, unrevoked vkey that has signed both files, if any. Only then is there proof. */
  readonly sharedKey: string | undefined;
  readonly hasOtherKey: boolean;
  readonly hasOtherTenant: boolean;
  /** True if the smaller tree has the later time, under one key or under the earlier of two. */
  readonly hasShrunk: boolean;
}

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

export function comparePair(olderFile: ReadExport, newerFile: ReadExport, sink: OutcomeSink): PairRelation {
  const older = sideOf(olderFile);
  const newer = sideOf(newerFile);
  const isReplaced = new Uint8Array(olderFile.events.count);
  function pair(row: number, partner: number, outcome: 'unchanged' | 'rewritten'): void {
    older.partners[row] = partner;
    newer.partners[partner] = row;
    const before = olderFile.events.statuses[row];
    const after = newerFile.events.statuses[partner];
    sink(olderFile, row, lossOf(before, after) ?? outcome, partner);
    // The log can prove an erasure in an export of an earlier snapshot, which then sorts first.
    sink(newerFile, partner, isGone(before) && after === 'present' ? before : 'counterpart', row);
  }
  joinVersions(olderFile.events, newerFile.events, (row, partner, isSameEntry) => {
    if (isSameEntry) pair(row, partner, 'unchanged');
    else isReplaced[row] = 1;
  });
  const relation = relateFiles(older, newer, isReplaced.includes(1));
  // Within one history and tenant, the same content at another version is another event.
  if (relation.isContradictory || relation.hasOtherTenant)
    for (const column of ['payload', 'digest'] as const)
      joinContent(older, newer, column, (row, partner) => pair(row, partner, 'rewritten'));

  const isProof = relation.isContradictory && relation.sharedKey !== undefined;
  // A rebuilt log gives a tenant a new ID. A tenant with another name never had these events.
  const isAboutTenant =
    isProof && (!relation.hasOtherTenant || tenantName(olderFile) === tenantName(newerFile));
  for (const row of unpairedRows(older)) {
    let outcome: Outcome = 'not-compared';
    if (isReplaced[row] === 1) outcome = isProof ? 'replaced' : 'missing';
    if (isExpected(olderFile, row, newerFile, relation)) outcome = isAboutTenant ? 'removed' : 'missing';
    sink(olderFile, row, outcome, NO_PARTNER);
  }
  for (const row of insertedRows(older, newer))
    sink(newerFile, row, isAboutTenant ? 'inserted' : 'extra', NO_PARTNER);
  return relation;
}

/** Call this while only identical entries are paired. */
function relateFiles(older: Side, newer: Side, hasOtherEntry: boolean): PairRelation {
  const before = older.file.head;
  const after = newer.file.head;
  const hasOtherKey = formatVkey(before.key) !== formatVkey(after.key);
  const hasOtherTenant = haveOtherTenants(older.file.selection, newer.file.selection);
  // Across keys, only events count. `sharedKey` accounts for a revocation.
  const heads = hasOtherKey ? undefined : relate(ONE_KEY, before, after).kind;
  const lacksEvent = !hasOtherTenant && (isAnyAbsent(older, newer.file) || isAnyAbsent(newer, older.file));
  // The operator's trust file can put a shortened log first, by calling its key the earlier one.
  const isMisordered =
    before.size < after.size && older.file.content.snapshot.time > newer.file.content.snapshot.time;
  return {
    isContradictory: hasOtherEntry || heads === 'forked' || lacksEvent,
    sharedKey: older.file.signers.find((vkey) => newer.file.signers.includes(vkey)),
    hasOtherKey,
    hasOtherTenant,
    hasShrunk: heads === 'shorter' || isMisordered,
  };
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
 * True if the newer file should have this event. If it is of another history, and reaches the end
 * of that, it should also have the events with larger versions.
 */
function isExpected(older: ReadExport, row: number, newer: ReadExport, relation: PairRelation): boolean {
  const { from, to } = newer.complete;
  const isOtherHistory = relation.isContradictory || relation.hasOtherKey || relation.hasOtherTenant;
  const reachesEnd = from <= to && to === newer.head.size - 1;
  return isCovered(older, row, newer, isOtherHistory && reachesEnd ? Infinity : to);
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
