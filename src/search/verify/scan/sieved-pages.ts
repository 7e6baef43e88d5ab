// Reads a range of versions through a sieve. The client runs the sieve on the stored blocks, so
// that the result is as complete as if it had evaluated every event, and then requests the
// candidates.
import { QedError } from '../../../base/errors.ts';
import { type VerifiedEvent } from '../../../protocol/proofs/payloads.ts';
import { RANGE_EVENTS_MAX } from '../../../protocol/blocks/stored-range.ts';
import { type PageProof } from '../../../verify/queries/matches.ts';
import { type QueryContext } from '../../../verify/queries/query.ts';
import { selectionQuery, type InclusiveRange } from '../../../verify/queries/range.ts';
import { queryContext, runQuery } from '../../../verify/live/run-query.ts';
import { deadline, type AcceptedSnapshot } from '../../../verify/live/session.ts';
import { postJson } from '../../../verify/live/caller.ts';
import { createPrefetcher } from '../../../verify/live/prefetch.ts';
import { type Exclusion, type SearchRequest, type SourcePage, type SearchSession } from '../source.ts';
import { MARK, portableScan, type ScanJob } from './block-scan.ts';

/**
 * The number of ranges to prefetch, enough to keep the node and three threads busy. Each is at most
 * 4 MiB.
 */
const RANGES_AHEAD = 6;
/**
 * The number of events for which the sieve is suspended once most events pass it, because it then
 * only adds work.
 */
const UNSIEVED_EVENTS = 65_536;
const DENSE_CANDIDATES_MIN = 256;
const SELECTED_MAX = 500;

export type ScanPage = Omit<SourcePage, 'ownerOf'>;
export type Filter = Pick<ScanJob, 'sieve' | 'secret' | 'tenant'>;

export interface Scan extends Pick<SearchRequest, 'order' | 'signal'>, Pick<QueryContext, 'owner'> {
  readonly session: SearchSession;
  readonly pinned: AcceptedSnapshot;
  /** Reads every event of a range, in the order of the search. */
  readonly readAll: (range: InclusiveRange) => AsyncIterable<ScanPage>;
  /**
   * Returns the filter. Called at most once, and only if the first page does not end the search.
   */
  readonly openFilter: () => Promise<Filter | undefined>;
}

const sizeOf = ({ from, to }: InclusiveRange): number => to - from + 1;

/**
 * Yields the pages of a range. The first page is not sieved: it ends most searches, and is the
 * sample for notes on fields.
 */
export async function* sievedPages(scan: Scan, range: InclusiveRange): AsyncGenerator<ScanPage, void> {
  let rest = range;
  const advance = (count: number) =>
    (rest = scan.order === 'asc' ? { ...rest, from: rest.from + count } : { ...rest, to: rest.to - count });

  async function* unsieved(count: number): AsyncGenerator<ScanPage, void> {
    const restAtEnd = sizeOf(rest) - count;
    if (sizeOf(rest) <= 0) return;
    for await (const page of scan.readAll(rest)) {
      advance(page.events.length);
      yield page;
      if (sizeOf(rest) <= restAtEnd) return;
    }
  }

  yield* unsieved(1);
  const filter = sizeOf(rest) > 0 && (await scan.openFilter());
  if (!filter) return yield* unsieved(Infinity);
  const marker = createMarker(scan, filter);
  try {
    while (sizeOf(rest) > 0) {
      const [next, ...later] = rangesOf(rest, scan.order);
      const marks = await marker.mark(next!, later);
      const versions = Array.from(marks, (_, i) => (scan.order === 'asc' ? next!.from + i : next!.to - i));
      const markOf = (version: number) => marks[version - next!.from]!;
      const candidates = versions.filter((version) => markOf(version) === MARK.candidate);
      if (candidates.length > Math.max(DENSE_CANDIDATES_MIN, marks.length / 2)) {
        marker.cancel();
        yield* unsieved(UNSIEVED_EVENTS);
      } else {
        yield* pagesOf(scan, versions, candidates, markOf);
        advance(marks.length);
      }
    }
  } finally {
    marker.cancel();
  }
}

/** The next ranges to read, which are aligned like the stored blocks. */
function rangesOf({ from, to }: InclusiveRange, order: Scan['order']): InclusiveRange[] {
  const [start, step] = order === 'asc' ? [from, RANGE_EVENTS_MAX] : [to, -RANGE_EVENTS_MAX];
  return Array.from({ length: 1 + RANGES_AHEAD }, (_, i) => start - (start % RANGE_EVENTS_MAX) + i * step)
    .map((first) => ({ from: Math.max(from, first), to: Math.min(to, first + RANGE_EVENTS_MAX - 1) }))
    .filter((range) => sizeOf(range) > 0);
}

function createMarker({ session, pinned, signal }: Scan, filter: Filter) {
  const { version: at, historyDigest: root } = pinned.signedSnapshot.snapshot;
  const scanBlocks = session.primitives.scanBlocks ?? portableScan(session.primitives.hash);

  async function marksOf(range: InclusiveRange, cancel: AbortSignal | undefined): Promise<Uint8Array> {
    const marks = new Uint8Array(sizeOf(range));
    const end = range.to + 1;
    for (let first = range.from; first < end;) {
      const request = postJson('/proofs/blocks', { from: first, limit: end - first, at });
      const { headers, bytes } = await session.caller.call({ ...request, signal: cancel }, deadline(session));
      if (headers['content-type'] !== 'application/octet-stream')
        throw new QedError(
          'server-failed',
          `the response for the blocks from version ${first} is not binary`,
          {
            hint: 'Check that no proxy alters the responses of the node.',
          },
        );
      const some = await scanBlocks({ ...filter, bytes, first, end, size: at + 1, root });
      marks.set(some, first - range.from);
      first += some.length;
    }
    return marks;
  }

  // The prefetcher drops errors, and the request is then repeated. That must not hide a forgery.
  const prefetcher = createPrefetcher(
    (range: InclusiveRange, cancel) =>
      marksOf(range, cancel).catch((error: unknown) =>
        error instanceof QedError && error.kind === 'verification' ? error : undefined,
      ),
    signal,
  );
  return {
    async mark(range: InclusiveRange, later: readonly InclusiveRange[]): Promise<Uint8Array> {
      prefetcher.expect([range, ...later]);
      const marks = (await prefetcher.take(range)) ?? (await marksOf(range, signal));
      if (marks instanceof QedError) throw marks;
      return marks;
    },
    cancel: () => prefetcher.expect([]),
  };
}

/**
 * Fetches the candidates. Each page covers the versions up to the first candidate that it lacks.
 */
async function* pagesOf(
  { session, pinned, signal, owner }: Scan,
  versions: readonly number[],
  candidates: readonly number[],
  markOf: (version: number) => number,
): AsyncGenerator<ScanPage, void> {
  const context = { ...queryContext(session), snapshot: pinned.signedSnapshot.snapshot, owner };
  for (let covered = 0, done = 0; covered < versions.length;) {
    const wanted = candidates.slice(done, done + SELECTED_MAX);
    const { events, proof }: { events: readonly VerifiedEvent[]; proof?: PageProof } =
      wanted.length === 0
        ? { events: [] }
        : (await runQuery(session, selectionQuery(wanted, context), { pinned, signal })).result;
    done += events.length;
    const end = done < candidates.length ? versions.indexOf(candidates[done]!) : versions.length;
    let next = 0;
    const steps = versions
      .slice(covered, end)
      .map((version): VerifiedEvent | Exclusion =>
        markOf(version) === MARK.candidate
          ? events[next++]!
          : { version, isInScope: markOf(version) === MARK.excluded },
      );
    covered = end;
    yield { events, steps, proofs: () => (proof ? [proof] : []) };
  }
}
