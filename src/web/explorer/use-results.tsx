// Drives a search. The scan and the window of rows each have at most one step in flight.
import { useEffect, useMemo } from 'preact/hooks';
import { type QedError } from '../../base/errors.ts';
import { type SnapshotFound } from '../../client/proof-requests.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { asQedError, useRetry, useCounter } from '../console/hooks.tsx';
import { defaultColumns } from './columns.ts';
import { type ExplorerQuery } from './query.ts';
import { addPage, addVerdict, pageRequest, type Results, type Step } from './results.ts';
import { type Progress, type RunJob } from './worker/jobs.ts';
import { isUnused } from './summary.ts';

/** A scan first pauses after this many events. */
const BUDGET = 50_000;

interface Run {
  results?: Results | undefined;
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
  readonly read: number;
  readonly total: number;
}

function scanOf({ results, progress, budget }: Run): Scan {
  const read = results?.read ?? 0;
  if (results && !results.scan.next) return { state: 'done', read, total: read };
  const left = progress?.total ?? (results ? results.scan.total - results.scan.read : 0);
  return {
    state: read < budget ? 'running' : 'paused',
    read: read + (progress?.read ?? 0),
    total: read + left,
  };
}

/** A new `query` object cancels the run and starts another. Nothing runs without a `head`. */
export function useResults(
  runJob: RunJob,
  query: ExplorerQuery,
  head: SnapshotFound | undefined,
  isLive: boolean,
) {
  const run = useMemo<Run>(() => ({ inFlight: new Map(), budget: BUDGET, seen: -1 }), [runJob, query]);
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
    // An unused scope is searched afresh, because its first event also changes the verdict.
    const isFirst = !run.results || isUnused(run.results);
    const before = () => (isFirst ? undefined : run.results);
    try {
      const page = await runJob('readPage', pageRequest(query, before(), step), {
        signal: stop.signal,
        onProgress: (progress) => step === 'scan' && update({ progress }),
      });
      // A step that was stopped before its first response has proven nothing.
      if (stop.signal.aborted && page.status.read === 0) return;
      if (step === 'live' || isFirst) run.seen = head.snapshot.version;
      run.results = addPage(before(), page, step, head.snapshot.time);
      if (run.results.rows.length > 0) run.columns ??= defaultColumns(run.results.rows);
    } catch (caught) {
      fail(asQedError(caught));
    } finally {
      run.inFlight.delete(lane);
      update(step === 'scan' ? { progress: undefined } : {});
    }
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
    results: run.results,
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
      if (verdict.status !== 'verified' && run.results) update({ results: addVerdict(run.results, verdict) });
    },
  };
}
