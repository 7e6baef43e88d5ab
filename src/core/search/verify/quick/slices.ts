// Divides a question that the node cannot answer within its timeout into slices of versions. That
// is common on a new node, which scans payloads until it has built its columns.
import { hasCode } from '../../../base/errors.ts';
import { type InclusiveRange } from '../../../verify/queries/range.ts';
import { LANGUAGE_VERSION, type SearchParameters, type SearchResponse } from '../../wire.ts';
import { CAUSES } from '../unsearched.ts';

/** The timeout of the attempt to cover everything in one request. */
const WHOLE_TIMEOUT_MS = 2_000;
/** A slice that is faster than this is followed by a larger one. */
const FAST_SLICE_MS = 500;
/** The first slice is this part of the range, but no more than a node scans in a few seconds. */
const FIRST_SLICE = { share: 1 / 32, max: 65_536 };
/** The number of versions that are not worth dividing. Their timeout is an error. */
const SLICE_MIN = 256;

export interface SliceControl {
  /** Receives the number of versions covered so far. Not called if one request suffices. */
  readonly onProgress: (covered: number) => void;
  readonly now: () => number;
}

/** What every response of the node says besides its result. */
export type NodeReport = Pick<SearchResponse, 'language' | 'unsearched' | 'notes'>;

/** Resolves with undefined at a timeout that slices can avoid. */
async function attempt<Result>(versions: number, reading: Promise<Result>): Promise<Result | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (hasCode(error, 'search-timeout') && versions > SLICE_MIN) return undefined;
    throw error;
  }
}

/** Tries one short request for the whole range. Undefined if the range needs slices. */
export function readWhole<Result>(
  { from, to }: InclusiveRange,
  read: (parameters: Pick<SearchParameters, 'timeoutMs'>) => Promise<Result>,
): Promise<Result | undefined> {
  const total = to - from + 1;
  return attempt(total, read(total > SLICE_MIN ? { timeoutMs: WHOLE_TIMEOUT_MS } : {}));
}

/** Yields the results of adjacent slices that cover the range. The next is read only on demand. */
export async function* readSlices<Result extends object>(
  { from, to }: InclusiveRange,
  order: 'asc' | 'desc',
  read: (slice: InclusiveRange) => Promise<Result>,
  { onProgress, now }: SliceControl,
): AsyncGenerator<Result> {
  const total = to - from + 1;
  let size = Math.min(Math.ceil(total * FIRST_SLICE.share), FIRST_SLICE.max);
  for (let covered = 0; covered < total;) {
    onProgress(covered);
    size = Math.min(Math.max(size, SLICE_MIN), total - covered);
    const first = order === 'asc' ? from + covered : to - covered - size + 1;
    const startedAt = now();
    const result = await attempt(size, read({ from: first, to: first + size - 1 }));
    if (result) {
      covered += size;
      if (now() - startedAt < FAST_SLICE_MS) size *= 2;
      yield result;
    } else size = Math.ceil(size / 4);
  }
}

/** Combines the reports on two slices. */
export function addReports(one: NodeReport, other: NodeReport): NodeReport {
  const unsearched = { ...one.unsearched };
  for (const cause of CAUSES) unsearched[cause] += other.unsearched[cause];
  return {
    language: one.language === LANGUAGE_VERSION ? other.language : one.language,
    unsearched,
    // A note on one slice, such as that no event has a field, can be false of the whole range.
    notes: one.notes.filter(({ message }) => other.notes.some((note) => note.message === message)),
  };
}
