// Compares every earlier export with the newest, and keeps the gravest outcome of each event. An
// event that is in several files counts once, so one removal reads as one in a year of monthly
// exports. Two earlier files are only related to each other, so their order does not matter.
import { nameEvents, OUTCOMES, relateFiles, type Outcome, type PairRelation } from './compare-pair.ts';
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
  /** The index of the first file that has each entry. */
  readonly firstFiles: Uint8Array;
}

export interface ComparedPair {
  readonly relation: PairRelation;
  /** The indexes of the two files. */
  readonly older: number;
  readonly newer: number;
}

/** `files` are at most 256, with the newest last. */
export function findOutcomes(files: readonly ReadExport[]) {
  const outcomes = files.map((file, at): FileOutcomes => ({
    file,
    gravities: new Uint8Array(file.events.count),
    others: new Uint8Array(file.events.count),
    partners: new Int32Array(file.events.count).fill(-1),
    firstFiles: new Uint8Array(file.events.count).fill(at),
  }));

  function keepOutcomes({ older, newer, relation }: ComparedPair): void {
    nameEvents(files[older]!, files[newer]!, relation, (file, row, outcome, partner) => {
      const isOlder = file === files[older];
      const { gravities, others, partners } = outcomes[isOlder ? older : newer]!;
      const gravity = BY_GRAVITY.indexOf(outcome);
      if (gravity <= gravities[row]!) return;
      gravities[row] = gravity;
      others[row] = isOlder ? newer : older;
      partners[row] = partner;
    });
  }

  const pairs: ComparedPair[] = [];
  for (let newer = 1; newer < files.length; newer++)
    for (let older = 0; older < newer; older++)
      pairs.push({ older, newer, relation: relateFiles(files[older]!, files[newer]!) });
  for (const pair of pairs) if (pair.newer === files.length - 1) keepOutcomes(pair);
  for (const { older, newer } of pairs) countOnce(outcomes[older]!, outcomes[newer]!);
  return { outcomes, pairs };
}

/** Keeps the graver outcome of an entry that two files have, or else the one with a payload. */
function countOnce(older: FileOutcomes, newer: FileOutcomes): void {
  const rank = ({ gravities, file }: FileOutcomes, row: number) =>
    2 * gravities[row]! + Number(file.events.statuses[row] === 'present');
  joinVersions(older.file.events, newer.file.events, (row, partner, isSameEntry) => {
    if (!isSameEntry) return;
    newer.firstFiles[partner] = older.firstFiles[row]!;
    if (rank(older, row) >= rank(newer, partner)) newer.gravities[partner] = COUNTERPART;
    else older.gravities[row] = COUNTERPART;
  });
}
