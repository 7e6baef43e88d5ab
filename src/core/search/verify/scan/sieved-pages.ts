// Reads a range of versions through a sieve. The client runs the sieve on the stored blocks, so
// that the result is as complete as if it had evaluated every event, and then requests the
// candidates that the blocks did not supply. The specification has the rules under "Sieved scan".
import { assert, QedError } from '../../../base/errors.ts';
import { openEvents } from '../../../protocol/proofs/listed-entry.ts';
import { decodePageEvents } from '../../../protocol/proofs/page-events.ts';
import { accountPayloads, type VerifiedEvent } from '../../../protocol/proofs/payloads.ts';
import { RANGE_EVENTS_MAX } from '../../../protocol/blocks/stored-range.ts';
import { ENTRY_BYTES } from '../../../trees/history/entry.ts';
import { type PageProof } from '../../../verify/queries/matches.ts';
import { type QueryContext } from '../../../verify/queries/query.ts';
import { selectionQuery, type InclusiveRange } from '../../../verify/queries/range.ts';
import { queryContext, runQuery } from '../../../verify/live/run-query.ts';
import { deadline, type AcceptedSnapshot } from '../../../verify/live/session.ts';
import { postJson } from '../../../verify/live/caller.ts';
import { createPrefetcher } from '../../../verify/live/prefetch.ts';
import {
  type Exclusion,
  type PageUse,
  type SearchRequest,
  type SourcePage,
  type SearchSession,
} from '../source.ts';
import {
  MARK,
  PART_VERSIONS,
  portableScan,
  type KeptPart,
  type ScanJob,
  type ScanResult,
} from './block-scan.ts';

/**
 * Maximum number of ranges to prefetch, enough to keep the node and three threads busy. A response
 * has at most 4 MiB.
 */
const RANGES_AHEAD = 6;
/** Maximum size of the candidates that wait in memory for each range. Others are requested. */
const KEPT_BYTES_MAX = 6 * 1024 * 1024;
/**
 * The size of the candidates that prefetching aims at. The caller is slower than the scan where
 * there are many, so further ranges would only wait.
 */
const KEPT_BYTES_AHEAD = 8 * 1024 * 1024;
/**
 * The number of events for which the sieve is suspended once most events must be requested anyway,
 * because it then only adds work.
 */
const UNSIEVED_EVENTS = 65_536;
const DENSE_CANDIDATES_MIN = 256;
const SELECTED_MAX = 500;

export type ScanPage = Omit<SourcePage, 'ownerOf'>;
export type Filter = Pick<ScanJob, 'sieve' | 'secret' | 'tenant'>;

export interface Scan extends Pick<SearchRequest, 'order' | 'signal'>, Pick<QueryContext, 'owner'> {
  readonly session: SearchSession;
  readonly pinned: AcceptedSnapshot;
  /** A saved event needs an inclusion proof of its own, so `save` requests all candidates. */
  readonly use: PageUse;
  /** Reads every event of a range, in the order of the search. */
  readonly readAll: (range: InclusiveRange) => AsyncIterable<ScanPage>;
  /**
   * Returns the filter. Called at most once, and only if the first page does not end the search.
   */
  readonly openFilter: () => Promise<Filter | undefined>;
}

const sizeOf = ({ from, to }: InclusiveRange): number => to - from + 1;
const bytesOf = (parts: readonly KeptPart[]): number =>
  parts.reduce((sum, { bytes }) => sum + bytes.length, 0);

/**
 * Yields the pages of a range. The first page is not sieved: it ends most searches, and is the
 * sample for notes on fields.
 */
export async function* sievedPages(scan: Scan, range: InclusiveRange): AsyncGenerator<ScanPage, void> {
  let rest = range;
  const advance = (count: number) =>
    (rest = scan.order === 'asc' ? { ...rest, from: rest.from + count } : { ...rest, to: rest.to - count });

  let eventBytes = 0;

  async function* unsieved(count: number): AsyncGenerator<ScanPage, void> {
    const restAtEnd = sizeOf(rest) - count;
    if (sizeOf(rest) <= 0) return;
    for await (const page of scan.readAll(rest)) {
      advance(page.events.length);
      eventBytes = meanBytesOf(page.events);
      yield page;
      if (sizeOf(rest) <= restAtEnd) return;
    }
  }

  yield* unsieved(1);
  const filter = sizeOf(rest) > 0 && (await scan.openFilter());
  if (!filter || !savesWork(scan, filter, eventBytes)) return yield* unsieved(Infinity);
  const scanner = createScanner(scan, filter);
  try {
    // Prefetching grows with what was read, so a search that ends early wastes little.
    for (let ahead = 0; sizeOf(rest) > 0;) {
      const [next, ...later] = alignedRanges(rest, scan.order, RANGE_EVENTS_MAX, 1 + ahead);
      const result = await scanner.take(next!, later);
      const { marks } = result;
      const requested = marks.reduce((count, mark) => count + Number(mark === MARK.candidate), 0);
      if (requested > Math.max(DENSE_CANDIDATES_MIN, marks.length / 2)) {
        scanner.cancel();
        ahead = 0;
        yield* unsieved(UNSIEVED_EVENTS);
      } else {
        yield* pagesOfRange(scan, next!, result);
        advance(marks.length);
        const fitting = Math.floor(KEPT_BYTES_AHEAD / bytesOf(result.kept));
        ahead = Math.min(2 * ahead + 1, fitting, RANGES_AHEAD);
      }
    }
  } finally {
    scanner.cancel();
  }
}

/** About the size that each of these events would have as a kept candidate. */
function meanBytesOf(events: readonly VerifiedEvent[]): number {
  const total = events.reduce((sum, one) => sum + (one.header?.length ?? 0) + (one.payload?.length ?? 0), 0);
  return ENTRY_BYTES + total / events.length;
}

/** False if the blocks would exclude no event, and could not supply the events either. */
function savesWork({ use }: Scan, { sieve, tenant, secret }: Filter, eventBytes: number): boolean {
  const hasOtherTenants = tenant !== undefined && secret !== undefined;
  if (sieve.length > 0 || hasOtherTenants) return true;
  return use === 'read' && eventBytes * RANGE_EVENTS_MAX <= KEPT_BYTES_MAX;
}

/** Splits a range at the multiples of `width`, and returns the first `countMax` pieces. */
function alignedRanges(
  { from, to }: InclusiveRange,
  order: Scan['order'],
  width: number,
  countMax: number,
): InclusiveRange[] {
  const start = order === 'asc' ? from : to;
  const step = order === 'asc' ? width : -width;
  return Array.from({ length: countMax }, (_, i) => start - (start % width) + i * step)
    .map((first) => ({ from: Math.max(from, first), to: Math.min(to, first + width - 1) }))
    .filter((range) => sizeOf(range) > 0);
}

function createScanner({ session, pinned, signal, use }: Scan, filter: Filter) {
  const { version: at, historyDigest: root } = pinned.signedSnapshot.snapshot;
  const scanBlocks = session.primitives.scanBlocks ?? portableScan(session.primitives.hash);

  async function scanRange(range: InclusiveRange, cancel: AbortSignal | undefined): Promise<ScanResult> {
    const marks = new Uint8Array(sizeOf(range));
    const kept: KeptPart[] = [];
    let keptBytesMax = use === 'save' ? 0 : KEPT_BYTES_MAX;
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
      const some = await scanBlocks({ ...filter, keptBytesMax, bytes, first, end, size: at + 1, root });
      marks.set(some.marks, first - range.from);
      kept.push(...some.kept);
      keptBytesMax -= bytesOf(some.kept);
      first += some.marks.length;
    }
    return { marks, kept };
  }

  // The prefetcher drops errors, and the request is then repeated. That must not hide a forgery.
  const prefetcher = createPrefetcher(
    (range: InclusiveRange, cancel) =>
      scanRange(range, cancel).catch((error: unknown) =>
        error instanceof QedError && error.kind === 'verification' ? error : undefined,
      ),
    signal,
  );
  return {
    async take(range: InclusiveRange, later: readonly InclusiveRange[]): Promise<ScanResult> {
      prefetcher.expect([range, ...later]);
      const result = (await prefetcher.take(range)) ?? (await scanRange(range, signal));
      if (result instanceof QedError) throw result;
      return result;
    },
    cancel: () => prefetcher.expect([]),
  };
}

/** Opens a scanned range part by part, so that few decoded events are in memory at a time. */
async function* pagesOfRange(scan: Scan, range: InclusiveRange, result: ScanResult) {
  const markOf = (version: number) => result.marks[version - range.from]!;
  for (const part of alignedRanges(range, scan.order, PART_VERSIONS, RANGE_EVENTS_MAX / PART_VERSIONS)) {
    // Requests must leave, and responses reach the threads, before this thread is occupied.
    await new Promise<void>((resolve) => scan.session.defer(resolve));
    yield* pagesOf(scan, part, markOf, openKept(scan, part, result));
  }
}

/**
 * Verifies the candidates of a part that came with the blocks, with the functions that verify a
 * listed event. They are client events with a payload, so no erasure or hold concerns them. If one
 * is forged or damaged, none is used, and all are requested.
 */
function openKept({ session, pinned }: Scan, { from }: InclusiveRange, { kept }: ScanResult) {
  const { hash, clock } = queryContext(session);
  try {
    const entries = kept
      .filter(({ part }) => part === Math.floor(from / PART_VERSIONS))
      .flatMap(({ bytes }) => decodePageEvents(bytes, 'the candidates', PART_VERSIONS));
    const { snapshot } = pinned.signedSnapshot;
    const page = { events: openEvents(hash, entries), erasures: null, snapshot, isRequested: () => true };
    return new Map(accountPayloads(page, clock(), hash).map((event) => [event.version, event]));
  } catch (error) {
    if (error instanceof QedError) return new Map<number, VerifiedEvent>();
    throw error;
  }
}

/**
 * Fetches the candidates that are not `opened`. Each page covers the versions up to the first
 * candidate that it lacks.
 */
async function* pagesOf(
  { session, pinned, signal, owner, order, use }: Scan,
  range: InclusiveRange,
  markOf: (version: number) => number,
  opened: ReadonlyMap<number, VerifiedEvent>,
): AsyncGenerator<ScanPage, void> {
  const context = { ...queryContext(session), snapshot: pinned.signedSnapshot.snapshot, owner };
  const versions = Array.from({ length: sizeOf(range) }, (_, i) =>
    order === 'asc' ? range.from + i : range.to - i,
  );
  const isExcluded = (version: number) =>
    markOf(version) === MARK.excluded || markOf(version) === MARK.foreign;
  const lacking = versions.filter((version) => !isExcluded(version) && !opened.has(version));
  for (let covered = 0, done = 0; covered < versions.length;) {
    const wanted = lacking.slice(done, done + SELECTED_MAX);
    const { events, proof }: { events: readonly VerifiedEvent[]; proof?: PageProof } =
      wanted.length === 0
        ? { events: [] }
        : (await runQuery(session, selectionQuery(wanted, context), { pinned, signal })).result;
    done += events.length;
    const end = done < lacking.length ? versions.indexOf(lacking[done]!) : versions.length;
    let next = 0;
    const steps = versions
      .slice(covered, end)
      .map((version): VerifiedEvent | Exclusion =>
        isExcluded(version)
          ? { version, isInScope: markOf(version) === MARK.excluded }
          : (opened.get(version) ?? events[next++]!),
      );
    covered = end;
    const proofs = () => {
      assert(use === 'save', 'only a page that is read for saving has the proofs of all its events');
      return proof ? [proof] : [];
    };
    yield { events: steps.filter((step) => 'kind' in step), steps, proofs };
  }
}
