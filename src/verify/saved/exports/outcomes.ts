// Compares every export with every later one, and keeps the gravest outcome of each event. An event
// that is in several files counts once, so one removal reads as one in a year of monthly exports.
import { comparePair, OUTCOMES, type Outcome, type PairRelation } from './compare-pair.ts';
import { joinVersions } from './event-digests.ts';
import { type ReadExport } from './read-export.ts';

export const BY_GRAVITY = Object.keys(OUTCOMES) as readonly Outcome[];
const COUNTERPART = BY_GRAVITY.indexOf('counterpart');

/** The outcome of each row of a file, and where it was found. */
export interface FileOutcomes {
  readonly file: ReadExport;
  /** Indexes into `BY_GRAVITY`. */
  readonly gravities: Uint8Array;
  /** The index of the file that gave each outcome. */
  readonly others: Uint8Array;
  /** The row of each event in that file, or -1. */
  readonly partners: Int32Array;
}

export interface ComparedPair extends PairRelation {
  /** The indexes of the two files. */
  readonly older: number;
  readonly newer: number;
}

/** `files` are at most 256, and oldest first. */
export function findOutcomes(files: readonly ReadExport[]) {
  const outcomes = files.map((file): FileOutcomes => ({
    file,
    gravities: new Uint8Array(file.events.count),
    others: new Uint8Array(file.events.count),
    partners: new Int32Array(file.events.count).fill(-1),
  }));

  function compare(older: number, newer: number): ComparedPair {
    const relation = comparePair(files[older]!, files[newer]!, (file, row, outcome, partner) => {
      // Only the newest file has to cover all events.
      if (outcome === 'not-compared' && newer < files.length - 1) return;
      const isOlder = file === files[older];
      const { gravities, others, partners } = outcomes[isOlder ? older : newer]!;
      const gravity = BY_GRAVITY.indexOf(outcome);
      if (gravity <= gravities[row]!) return;
      gravities[row] = gravity;
      others[row] = isOlder ? newer : older;
      partners[row] = partner;
    });
    return { older, newer, ...relation };
  }

  const pairs: ComparedPair[] = [];
  for (let newer = 1; newer < files.length; newer++)
    for (let older = 0; older < newer; older++) pairs.push(compare(older, newer));
  for (const { older, newer } of pairs) countOnce(outcomes[older]!, outcomes[newer]!);
  return { outcomes, pairs };
}

/** Keeps the graver outcome of an entry that two files have, or else the one with a payload. */
function countOnce(older: FileOutcomes, newer: FileOutcomes): void {
  const rank = ({ gravities, file }: FileOutcomes, row: number) =>
    2 * gravities[row]! + Number(file.events.statuses[row] === 'present');
  joinVersions(older.file.events, newer.file.events, (row, partner, isSameEntry) => {
    if (!isSameEntry) return;
    if (rank(older, row) >= rank(newer, partner)) newer.gravities[partner] = COUNTERPART;
    else older.gravities[row] = COUNTERPART;
  });
}
