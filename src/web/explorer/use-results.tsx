// Drives a search. The scan and the window of rows each have at most one step in flight.
import { useEffect, useMemo } from 'preact/hooks';
import { type QedError } from '../../base/errors.ts';
import { type SnapshotFound } from '../../client/proof-requests.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { asQedError, useRetry, useCounter } from '../console/hooks.tsx';
import { defaultColumns } from './columns.ts';
import { type ExplorerQuery } from './query.ts';
import { quickOf, shownResults, type Quick } from './quick.ts';
import { addPage, LIMITS, pageRequest, type Results, type Step } from './results.ts';
import { type Progress, type RunJob } from './worker/jobs.ts';
import { isUnused } from './summary.ts';

/** A scan first pauses after this many events. After a quick result, a longer one waits. */
const BUDGET = 50_000;
/** For the estimate, until the scan has measured its own rate. */
const EVENTS_PER_MS = 10;

interface Run {
  /** True until the quick search has returned. It precedes the scan, in the same lane. */
  needsQuick: boolean;
  quick?: Quick | undefined;
  /** Of the complete search. */
  results?: Results | undefined;
  /** The first verdict of another read that was not verified. */
  gap?: ClientVerdict;
  /** The time that the finished steps of the scan took. */
  scanMs: number;
  error?: QedError | undefined;
  /** Of the scan's step in flight. */
  progress?: Progress | undefined;
  readonly inFlight: Map<'scan' | 'window', AbortController>;
  /** The scan pauses once it has read this many events. */
  budget: number;
  /** The version of the head before the last request for the newest rows. */
  seen: number;
  /** Chosen once, so that they do not move while the user scrolls. */
  columns?: readonly string[];
}

export interface Scan {
  readonly state: 'running' | 'paused' | 'done';
  /** The search that runs or is paused, if the query has both kinds. */
  readonly kind?: 'quick' | 'complete' | undefined;
  readonly read: number;
  readonly total: number;
  /** An estimate. */
  readonly remainingMs: number;
}

function scanOf({ needsQuick, quick, results, progress, budget, scanMs }: Run): Scan {
  const read = results?.read ?? 0;
  if (results && !results.scan.next) return { state: 'done', read, total: read, remainingMs: 0 };
  const latest = (results ?? quick?.results)?.scan;
  const left = progress?.total ?? (latest ? latest.total - latest.read : 0);
  return {
    state: read < budget ? 'running' : 'paused',
    kind: needsQuick ? 'quick' : quick && 'complete',
    read: read + (progress?.read ?? 0),
    total: read + left,
    // The time of a short step is mostly latency.
    remainingMs: (left - (progress?.read ?? 0)) / (read < LIMITS.step ? EVENTS_PER_MS : read / scanMs),
  };
}

/** A new `query` object cancels the run and starts another. Nothing runs without a `head`. */
export function useResults(
  runJob: RunJob,
  query: ExplorerQuery,
  head: SnapshotFound | undefined,
  isLive: boolean,
) {
  const run = useMemo<Run>(
    () => ({ needsQuick: query.text !== '', inFlight: new Map(), budget: BUDGET, seen: -1, scanMs: 0 }),
    [runJob, query],
  );
  useEffect(() => () => run.inFlight.forEach((stop) => stop.abort()), [run]);
  const [, redraw] = useCounter();
  function update(change: Partial<Run>): void {
    Object.assign(run, change);
    redraw();
  }

  async function load(step: Step): Promise<void> {
    const lane = step === 'scan' ? 'scan' : 'window';
    if (run.inFlight.has(lane) || run.error || !head) return;
    const stop = new AbortController();
    run.inFlight.set(lane, stop);
    try {
      if (run.needsQuick) await loadQuick(head, stop.signal);
      else await loadPage(step, head, stop.signal);
      const rows = shownResults(run.quick, run.results, undefined)?.rows ?? [];
      if (rows.length > 0) run.columns ??= defaultColumns(rows);
    } catch (caught) {
      fail(asQedError(caught));
    } finally {
      run.inFlight.delete(lane);
      update(step === 'scan' ? { progress: undefined } : {});
    }
  }

  async function loadQuick({ snapshot }: SnapshotFound, signal: AbortSignal): Promise<void> {
    const page = await runJob('readQuick', { query }, { signal });
    run.needsQuick = false;
    run.quick = quickOf(query, page, snapshot.time);
    run.seen = snapshot.version;
    if (run.quick && !signal.aborted) run.budget = page.status.total > BUDGET ? 0 : Infinity;
  }

  async function loadPage(step: Step, { snapshot }: SnapshotFound, signal: AbortSignal): Promise<void> {
    // An unused scope is searched afresh, because its first event also changes the verdict.
    const isFirst = !run.results || isUnused(run.results);
    if (isFirst && run.results) run.quick = undefined;
    const before = () => (isFirst ? undefined : run.results);
    const { quick } = run;
    const start = performance.now();
    const page = await runJob('readPage', pageRequest({ ...query, claim: quick?.claim }, before(), step), {
      signal,
      onProgress: (progress) => step === 'scan' && update({ progress }),
    });
    // A step that was stopped before its first response has proven nothing.
    if (signal.aborted && page.status.read === 0) return;
    if (step === 'scan') run.scanMs += performance.now() - start;
    // After a quick result, the scan covers the log as it was then.
    if (step === 'live' || (isFirst && !quick)) run.seen = snapshot.version;
    run.results = addPage(before(), page, step, isFirst && quick ? quick.results.upTo : snapshot.time);
  }

  function fail(error: QedError): void {
    if (run.error?.kind !== 'verification') run.error = error;
  }

  useEffect(() => {
    const { results, seen } = run;
    const hasGrown = head !== undefined && head.snapshot.version > seen;
    const isWaiting = results !== undefined && isUnused(results);
    if (scanOf(run).state === 'running' || (isWaiting && hasGrown)) void load('scan');
    if (isLive && !isWaiting && results?.skipped === 0 && (results.isBehind || hasGrown)) void load('live');
  });
  // Only transient errors are retried. A failed verification stays until the user starts again.
  const tries = useRetry(run.error);
  useEffect(() => {
    if (run.error?.kind === 'unavailable') update({ error: undefined });
  }, [tries]);

  return {
    results: shownResults(run.quick, run.results, run.gap),
    error: run.error,
    columns: run.columns ?? [],
    scan: scanOf(run),
    onEdge: (step: Step): void => void load(step),
    onStop: (): void => {
      run.inFlight.get('scan')?.abort();
      update({ budget: 0 });
    },
    onContinue: (): void => update({ budget: Infinity }),
    onVerdict: (verdict: ClientVerdict): void => {
      if (verdict.status !== 'verified' && (run.results ?? run.quick)) update({ gap: run.gap ?? verdict });
    },
  };
}
