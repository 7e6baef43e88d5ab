// Connects a search to the page: the page sends it each new head, and renders each new state.
import { useEffect, useMemo } from 'preact/hooks';
import { type SnapshotFound } from '../../client/proof-requests.ts';
import { useCounter, useRetry } from '../shared/hooks.tsx';
import { type ExplorerQuery } from './query.ts';
import { type Limits } from './results.ts';
import { SearchRun } from './search-run.ts';
import { type RunJob } from './worker/jobs.ts';

/** A new `query` object cancels the run and starts another. Nothing runs without a `head`. */
export function useSearchRun(
  runJob: RunJob,
  query: ExplorerQuery,
  head: SnapshotFound | undefined,
  isLive: boolean,
  limits: Limits | undefined,
): SearchRun {
  const [, redraw] = useCounter();
  const run = useMemo(() => new SearchRun(runJob, query, redraw, limits), [runJob, query]);
  useEffect(() => () => run.send({ type: 'cancel' }), [run]);
  useEffect(() => run.send({ type: 'follow', head: head?.snapshot, isLive }), [run, head, isLive]);
  const tries = useRetry(run.state.error);
  useEffect(() => run.send({ type: 'retry' }), [tries]);
  return run;
}
