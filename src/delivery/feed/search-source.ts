// The source of a single feed: a complete search, which works with any credential and scope, and
// can skip what the query excludes.
import { QedError } from '../../core/base/errors.ts';
import { type Search, type SearchOptions, type SearchStatus } from '../../client/search/api.ts';
import { search } from '../../client/search/search.ts';
import { type Session } from '../../client/session.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { UNCONFIRMED_KEY } from '../../core/verify/checks.ts';
import { BATCH_BYTES_MAX, BATCH_ITEMS_MAX } from './batches.ts';
import { type Slice } from './schedule.ts';
import { CANDIDATE_BYTES, readingSession, watchLog, type Candidate, type Source } from './source.ts';

/** A search ends after this many events, so that a rare match does not wait for a long scan. */
const READ_EVENTS_MAX = 100_000;
/**
 * A search reads ahead, so its matches count as read when it began. It ends at this age, which
 * leaves time to send them while they are fresh.
 */
const SEARCH_MS = 5_000;

interface OpenSearch {
  readonly run: Search;
  readonly matches: AsyncIterator<Match>;
  readonly startedAt: number;
  readonly stop: AbortController;
}

export interface Selection {
  readonly query: string;
  readonly scope: SearchOptions;
  /** Called with the status of each search that has ended. */
  readonly onSearched: (status: SearchStatus) => void;
}

export function searchSource(session: Session, selection: Selection, signal: AbortSignal): Source<unknown> {
  // Without `scan`, the feed would pass for good an event that the tenant's chain omits.
  const options = { ...selection.scope, order: 'asc', notes: false, scan: true, signal } as const;
  const reading = readingSession(session);
  let size = 0;
  /** The search that the previous read has left unfinished. */
  let open: OpenSearch | undefined;
  signal.addEventListener('abort', () => open?.stop.abort());

  function begin(from: number, end: number): OpenSearch {
    signal.throwIfAborted();
    const startedAt = Date.now();
    const stop = new AbortController();
    const run = search(reading, selection.query, {
      ...options,
      from,
      to: end - 1,
      budget: READ_EVENTS_MAX,
      signal: stop.signal,
      onProgress({ searched }) {
        if (searched.to >= from && Date.now() - startedAt > SEARCH_MS) stop.abort();
      },
    });
    return { run, matches: run[Symbol.asyncIterator](), startedAt, stop };
  }

  async function readSlice(from: number, end: number): Promise<Slice<Candidate>> {
    if (open && (open.run.status.searched.to !== from - 1 || Date.now() - open.startedAt > SEARCH_MS)) {
      await open.matches.return?.();
      selection.onSearched(open.run.status);
      open = undefined;
    }
    const { run, matches, startedAt } = (open ??= begin(from, end));
    const found: Match[] = [];
    let error: QedError | undefined;
    try {
      if (await take(matches, found)) open = undefined;
    } catch (caught) {
      open = undefined;
      if (!(caught instanceof QedError) || caught.kind === 'verification') throw caught;
      error = caught;
    }
    const { status } = run;
    if (!open) selection.onSearched(status);
    // The feed stays where it is, because the right key could find events here.
    if (status.verdict.notChecked.includes('tenant-key'))
      return { items: [], end: from, error: new QedError('tenant-unproven', UNCONFIRMED_KEY.message) };
    const items = found.map((match) => candidateOf(match, status.checkpoint));
    return { items, end: status.searched.to + 1, readAt: startedAt, error };
  }

  return {
    pageVersions: Number.MAX_SAFE_INTEGER,
    async watch(beyond) {
      const watched = await watchLog(session, beyond, signal);
      ({ size } = watched);
      return watched;
    },
    async locate(since) {
      const end = size;
      if (end === 0) return 0;
      // Only log time decides, which no writer chooses.
      const logged = search(reading, '', { ...options, since, to: end - 1, time: 'log', system: true });
      for await (const { version } of logged) return version;
      // An aborted search ends as if it had found nothing.
      signal.throwIfAborted();
      return end;
    },
    async read(from, end, feeds) {
      const slice = feeds.length === 0 ? { items: [], end } : await readSlice(from, end);
      return { end, time: slice.items.at(-1)?.time, sliceOf: () => slice };
    },
  };
}

/** Adds about one batch of matches to `found`. Returns true if the search has ended. */
async function take(matches: AsyncIterator<Match>, found: Match[]): Promise<boolean> {
  for (let bytes = 0; found.length < BATCH_ITEMS_MAX && bytes < BATCH_BYTES_MAX;) {
    const next = await matches.next();
    if (next.done) return true;
    found.push(next.value);
    bytes += next.value.payload?.length ?? 0;
  }
  return false;
}

function candidateOf(match: Match, checkpoint: string | undefined): Candidate {
  const { version, time, payload } = match;
  return {
    version,
    time,
    bytes: CANDIDATE_BYTES + (payload?.length ?? 0),
    checkpoint,
    match: () => ({ next: () => ({ done: true, value: match }) }),
  };
}
