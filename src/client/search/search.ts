// `client.search`: each iteration or method call starts a run of src/core/search/verify.
import { QedError } from '../../core/base/errors.ts';
import { isSize } from '../../core/crypto/encoding.ts';
import { Histogram, ValueCounter } from '../../core/search/folds.ts';
import { explainDifference } from '../../core/search/label-form.ts';
import { TopByTime } from '../../core/search/time-order.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { selectsRange } from '../../core/search/verify/range-source.ts';
import { type SearchRun } from '../../core/search/verify/run.ts';
import { isWholeLog } from '../../core/search/verify/scope.ts';
import { type SearchRequest } from '../../core/search/verify/source.ts';
import { BUCKETS_MAX } from '../../core/search/wire.ts';
import { IncompleteError } from '../../core/verify/checks.ts';
import { get } from '../../core/verify/live/caller.ts';
import { type SavedPart } from '../../core/verify/live/run-query.ts';
import { deadline, selectTenant } from '../../core/verify/live/session.ts';
import { listPath } from '../../core/verify/queries/range.ts';
import { proofLines } from '../save.ts';
import { type Session } from '../session.ts';
import { type Search, type SearchOptions } from './api.ts';
import { readRequest } from './request.ts';
import { DescribedRun } from './status.ts';

const BUCKETS_DEFAULT = 60;
const POLL_MS = 1_000;
/** The long-poll timeout. */
const WAIT_S = 20;

export function search(session: Session, text: string, options: SearchOptions): Search {
  const request = readRequest(text, options, session.now());
  // Throws now if the client cannot read that tenant.
  selectTenant(session, options.tenant);
  let latest = new DescribedRun(session, request, options.onProgress);
  function start(changed?: SearchOptions): DescribedRun {
    const current = changed ? readRequest(text, { ...options, ...changed }, session.now()) : request;
    return (latest = new DescribedRun(session, current, options.onProgress));
  }
  return {
    [Symbol.asyncIterator]: () =>
      request.sort === 'time'
        ? sortMatches(start({ limit: Infinity }).run, request.limit)
        : start().run.matches(),
    get status() {
      return latest.status;
    },
    async count() {
      const { run } = start();
      await run.count();
      return run.result.matches;
    },
    async countBy(field) {
      const counter = new ValueCounter();
      const without = { missing: 0, unreadable: 0 };
      const described = start();
      await described.run.forEachHit(({ searched }) => {
        const values = searched.values(field);
        counter.add(values);
        if (values.length === 0) without[searched.isWhole() ? 'missing' : 'unreadable']++;
      });
      described.noteCount(field, without);
      return { ...counter.result(), ...without };
    },
    async histogram(bucketsMax = BUCKETS_DEFAULT) {
      if (!isSize(bucketsMax - 2) || bucketsMax > BUCKETS_MAX)
        throw new QedError('bad-request', `a histogram needs 2 to ${BUCKETS_MAX} buckets`);
      const histogram = new Histogram(bucketsMax);
      await start().run.fillHistogram(histogram, bucketsMax);
      return histogram.result();
    },
    save() {
      requireLogOrder(request, 'save');
      // Only a range, with its system events, proves that it has the events of all tenants.
      const isRange = isWholeLog(session, request) && selectsRange(request) && options.system !== false;
      const restart = () => start(isRange ? { system: true, order: 'asc' } : undefined);
      return proofLines(session, savedParts(restart().run, restart));
    },
    follow(onError) {
      requireLogOrder(request, 'follow');
      // By event time, `since` would let a writer hide an event by backdating it. A stream scans,
      // because it never returns to an event that the index has omitted.
      const { run } = start({ order: 'asc', notes: false, time: 'log', scan: true });
      return follow(session, run, request, onError);
    },
  };
}

function requireLogOrder({ sort }: SearchRequest, operation: string): void {
  if (sort === 'time')
    throw new QedError('bad-request', `cannot ${operation} a search that is sorted by time`);
}

/**
 * Yields the first `limit` matches by time. After an abort it yields nothing, because the first of
 * the matches read so far would pass for the first of all.
 */
async function* sortMatches(run: SearchRun, limit: number): AsyncGenerator<Match, void> {
  const { order, signal } = run.result.request;
  const top = new TopByTime<Match>(order, limit);
  for await (const match of run.matches()) top.add(match);
  if (!signal?.aborted) yield* top.result();
}

async function* savedParts(run: SearchRun, restart: () => DescribedRun): AsyncGenerator<SavedPart, void> {
  const difference = yield* run.save();
  if (!difference) return;
  const { request, source } = run.result;
  const second = restart();
  second.exportAdvice = explainDifference(difference, request, source?.owner?.history ?? []);
  yield* second.run.saveMatches();
}

async function* follow(
  session: Session,
  run: SearchRun,
  shown: SearchRequest,
  onError: ((error: QedError) => void) | undefined,
): AsyncGenerator<Match, void> {
  const { result } = run;
  const { bounds, signal } = result.request;
  let isPlaced = (bounds.from ?? bounds.since) !== undefined;
  const isOver = () => result.mustStop() || result.searched.to >= (bounds.to ?? Infinity);

  async function* poll(): AsyncGenerator<Match, void> {
    try {
      if (!isPlaced) await run.skipToEnd();
      isPlaced = true;
      if (isOver()) return;
      yield* run.poll(shown);
      if (!isOver()) await waitForEvents(session, result.request, result.searched.to + 1);
    } catch (error) {
      reportRetryable(error, signal?.aborted ? undefined : onError);
      await session.sleep(POLL_MS, signal);
    }
  }

  try {
    while (!isOver()) yield* poll();
  } catch (error) {
    run.end(error);
  }
}

/** Rethrows an error that must end a stream. */
function reportRetryable(error: unknown, onError: ((error: QedError) => void) | undefined): void {
  if (!(error instanceof QedError) || error instanceof IncompleteError) throw error;
  if (error.code === 'log-empty') return;
  if (error.kind !== 'unavailable') throw error;
  onError?.(error);
}

/**
 * Waits until there may be new events. The long poll's response is only a signal. A search of one
 * tenant sleeps instead, because the events of other tenants would end the poll too.
 */
async function waitForEvents(session: Session, request: SearchRequest, from: number): Promise<void> {
  const { signal } = request;
  if (!isWholeLog(session, request)) return session.sleep(POLL_MS, signal);
  const path = `${listPath({ from, limit: 1, detail: 'entries' })}&wait=${WAIT_S}`;
  const waitMs = WAIT_S * 1000;
  await session.caller.callJson({ ...get(path), waitMs, signal }, deadline(session) + waitMs);
}
