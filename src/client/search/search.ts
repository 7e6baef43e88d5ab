// Searches a live log: pins a snapshot, reads a proven superset of the matches and evaluates it.
import { hasCode, QedError } from '../../base/errors.ts';
import { equalBytes, isSize } from '../../crypto/encoding.ts';
import { headerOf } from '../../protocol/proofs/listed-entry.ts';
import { Histogram, ValueCounter } from '../../search/folds.ts';
import { TopByTime } from '../../search/time-order.ts';
import { BUCKETS_MAX } from '../../search/wire.ts';
import { IncompleteError } from '../../verify/checks.ts';
import { asLogged } from '../../verify/logged-event.ts';
import { listPath } from '../../verify/queries/range.ts';
import { proofLines } from '../save.ts';
import { type Session } from '../session.ts';
import { EmptyLogError, latest as latestSnapshot } from '../../verify/live/accept-snapshot.ts';
import { deadline, selectTenant } from '../../verify/live/session.ts';
import { get } from '../../verify/live/caller.ts';
import { type Match, type Search, type SearchOptions } from './api.ts';
import { openSource } from './chain-source.ts';
import { evaluatePages, type Hit } from './evaluate-pages.ts';
import { countMatches, fillHistogram, forEachHit, timeOfHit } from './folds.ts';
import { Progress } from './progress.ts';
import { selectsRange } from './range-source.ts';
import { readRequest } from './request.ts';
import { savedParts } from './saved-parts.ts';
import { isWholeLog } from './scope.ts';
import { type SearchRequest, type Source } from './source.ts';

const BUCKETS_DEFAULT = 60;
const POLL_MS = 1_000;
/** The long-poll timeout. */
const WAIT_S = 20;

export function search(session: Session, text: string, options: SearchOptions): Search {
  const request = readRequest(text, options, session.now());
  // Throws now if the client cannot read that tenant.
  selectTenant(session, options.tenant);
  let latest = new Progress(session, request);
  const start = (changed?: SearchOptions) =>
    (latest = new Progress(
      session,
      changed ? readRequest(text, { ...options, ...changed }, session.now()) : request,
    ));
  return {
    [Symbol.asyncIterator]: () =>
      request.sort === 'time'
        ? sortMatches(start({ limit: Infinity }), request.limit)
        : streamMatches(start()),
    get status() {
      return latest.status;
    },
    count: async () => (await fold(start(), countMatches)).matches,
    async countBy(field) {
      const counter = new ValueCounter();
      const without = { missing: 0, unreadable: 0 };
      const run = await fold(start(), (source, progress) =>
        forEachHit(source, progress, ({ searched }) => {
          const values = searched.values(field);
          counter.add(values);
          if (values.length === 0) without[searched.isWhole() ? 'missing' : 'unreadable']++;
        }),
      );
      run.noteCount(field, without);
      return { ...counter.result(), ...without };
    },
    async histogram(bucketsMax = BUCKETS_DEFAULT) {
      if (!isSize(bucketsMax - 2) || bucketsMax > BUCKETS_MAX)
        throw new QedError('bad-request', `a histogram needs 2 to ${BUCKETS_MAX} buckets`);
      const histogram = new Histogram(bucketsMax);
      await fold(start(), (source, progress) => fillHistogram(source, progress, histogram, bucketsMax));
      return histogram.result();
    },
    save() {
      requireLogOrder(request, 'save');
      // Only a range, with its system events, proves that it has the events of all tenants.
      const isRange = isWholeLog(session, request) && selectsRange(request) && options.system !== false;
      const run = () => start(isRange ? { system: true, order: 'asc' } : undefined);
      return proofLines(
        session,
        savedParts(run(), run, (progress) => open(progress, false)),
      );
    },
    follow(onError) {
      requireLogOrder(request, 'follow');
      // By event time, `since` would let a writer hide an event by backdating it.
      return follow(start({ order: 'asc', notes: false, time: 'log' }), request, onError);
    },
  };
}

function requireLogOrder({ sort }: SearchRequest, operation: string): void {
  if (sort === 'time')
    throw new QedError('bad-request', `cannot ${operation} a search that is sorted by time`);
}

async function open(progress: Progress, wantsEvents: boolean): Promise<Source> {
  const { session, request } = progress;
  const source = await openSource(session, request, wantsEvents);
  progress.begin(source);
  return source;
}

/** Rethrows the error, unless an empty log or cancellation has caused it. */
function rethrow(progress: Progress, error: unknown): void {
  if (error instanceof EmptyLogError && progress.snapshotVersion < 0) {
    progress.finishEmptyLog();
    return;
  }
  const isFinding = error instanceof QedError && error.kind === 'verification';
  if (progress.request.signal?.aborted && !isFinding) return;
  progress.fail(error);
  throw error;
}

async function fold(
  progress: Progress,
  work: (source: Source, progress: Progress) => Promise<void>,
): Promise<Progress> {
  try {
    await work(await open(progress, false), progress);
  } catch (error) {
    rethrow(progress, error);
  }
  return progress;
}

async function* streamMatches(progress: Progress): AsyncGenerator<Match, void> {
  try {
    yield* matchesOf(await open(progress, true), progress);
  } catch (error) {
    rethrow(progress, error);
  }
}

/** Yields nothing once aborted, because the first of some matches would pass for those of all. */
async function* sortMatches(progress: Progress, limit: number): AsyncGenerator<Match, void> {
  const { order, signal } = progress.request;
  const top = new TopByTime<Match>(order, limit);
  for await (const match of streamMatches(progress)) top.add(match);
  if (!signal?.aborted) yield* top.result();
}

/** `shown` selects the `searchTime` of a match. */
async function* matchesOf(
  source: Source,
  progress: Progress,
  shown = progress.request,
): AsyncGenerator<Match, void> {
  for await (const { hits } of evaluatePages(source, progress))
    for (const hit of hits) yield matchOf(progress.session, hit, shown);
}

export function matchOf({ trust }: Session, hit: Hit, request: SearchRequest): Match {
  return Object.assign(asLogged(hit.event, trust !== undefined), {
    eventTime: hit.searched.time(),
    searchTime: timeOfHit(hit, request),
    tenant: tenantOf(hit),
  });
}

/** An erasure removes the name, but the header keeps the ID of a tenant that the caller named. */
function tenantOf({ event, owner: { tenant } }: Hit): string | undefined {
  if (event.tenant) return event.tenant.name;
  return tenant && equalBytes(headerOf(event).tenantId, tenant.id) ? tenant.name : undefined;
}

async function* follow(
  progress: Progress,
  shown: SearchRequest,
  onError: ((error: QedError) => void) | undefined,
): AsyncGenerator<Match, void> {
  const { session, request } = progress;
  const { bounds, signal } = request;
  let isPlaced = (bounds.from ?? bounds.since) !== undefined;
  const isOver = () => progress.mustStop() || progress.searched.to >= (bounds.to ?? Infinity);

  async function* poll(): AsyncGenerator<Match, void> {
    try {
      if (!isPlaced) progress.from = await logSize(session);
      isPlaced = true;
      if (isOver()) return;
      const rest = { ...request, bounds: { ...bounds, from: progress.searched.to + 1 } };
      const source = await openSource(session, rest, true);
      progress.begin(source);
      // Without a confirmed tenant key, nothing counts as searched.
      if (source.checks.length === 0) yield* matchesOf(source, progress, shown);
      if (!isOver()) await waitForEvents(progress);
    } catch (error) {
      reportRetryable(error, signal?.aborted ? undefined : onError);
      await session.sleep(POLL_MS, signal);
    }
  }

  try {
    while (!isOver()) yield* poll();
  } catch (error) {
    rethrow(progress, error);
  }
}

async function logSize(session: Session): Promise<number> {
  try {
    return (await latestSnapshot(session)).signedSnapshot.snapshot.version + 1;
  } catch (error) {
    if (hasCode(error, 'log-empty')) return 0;
    throw error;
  }
}

/** Rethrows an error that must end a stream. */
function reportRetryable(error: unknown, onError: ((error: QedError) => void) | undefined): void {
  if (!(error instanceof QedError) || error instanceof IncompleteError) throw error;
  if (error.code === 'log-empty') return;
  if (error.kind !== 'unavailable') throw error;
  onError?.(error);
}

/** The response is only a signal. For one tenant, it would also come for the events of others. */
async function waitForEvents({ session, request, searched }: Progress): Promise<void> {
  const { signal } = request;
  if (!isWholeLog(session, request)) return session.sleep(POLL_MS, signal);
  const path = `${listPath({ from: searched.to + 1, limit: 1, detail: 'entries' })}&wait=${WAIT_S}`;
  const waitMs = WAIT_S * 1000;
  await session.caller.callJson({ ...get(path), waitMs, signal }, deadline(session) + waitMs);
}
