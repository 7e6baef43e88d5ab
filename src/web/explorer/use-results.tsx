// Loads the pages of a query, one request at a time.
import { useEffect, useMemo, useState } from 'preact/hooks';
import { type QedError } from '../../base/errors.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { type Client } from '../../client/client.ts';
import { type SnapshotFound } from '../../client/proof-requests.ts';
import { asQedError, useRetry } from '../console/hooks.tsx';
import { defaultColumns } from './columns.ts';
import { type ExplorerQuery } from './query.ts';
import { addPage, pageOptions, readPage, type Direction, type Results } from './results.ts';

interface Run {
  results?: Results | undefined;
  error?: QedError | undefined;
  /** The direction of the request that is in flight or that failed. */
  direction: Direction;
  isBusy: boolean;
  /** The version of the head before the last request for the newest rows. */
  seen: number;
  /** Chosen once, so that they do not move while the user scrolls. */
  columns: readonly string[];
}

/** A new `query` object starts a new run. A late response only changes the run that sent it. */
export function useResults(
  client: Client,
  query: ExplorerQuery,
  head: SnapshotFound | undefined,
  isLive: boolean,
) {
  const run = useMemo<Run>(
    () => ({ direction: 'older', isBusy: false, seen: -1, columns: [] }),
    [client, query],
  );
  const [, setRenders] = useState(0);
  const tries = useRetry(run.error);

  async function load(direction: Direction): Promise<void> {
    if (run.isBusy || !head) return;
    const rows = run.results?.rows ?? [];
    run.isBusy = true;
    run.direction = direction;
    try {
      const page = await readPage(client, query, pageOptions(query, rows, direction), head.snapshot.time);
      run.results = addPage(run.results, page, direction);
      run.error = undefined;
      if (direction === 'newer' || rows.length === 0) run.seen = head.snapshot.version;
      if (run.columns.length === 0) run.columns = defaultColumns(run.results.rows);
    } catch (caught) {
      run.error = asQedError(caught);
    }
    run.isBusy = false;
    setRenders((count) => count + 1);
  }

  useEffect(() => {
    const { results, error, seen } = run;
    if (error || !head) return;
    if (!results) void load('older');
    else if (isLive && results.skipped === 0 && (results.isBehind || head.snapshot.version > seen))
      void load('newer');
  });
  // Only transient errors are retried. A failed verification stays until the user starts again.
  useEffect(() => {
    if (run.error?.kind === 'unavailable') void load(run.direction);
  }, [tries]);

  return {
    results: run.results,
    error: run.error,
    columns: run.columns,
    seen: run.seen,
    /** For the verdicts of other reads of this query, so that no success stays beside a gap. */
    onVerdict: (verdict: ClientVerdict): void => {
      if (verdict.status === 'verified' || run.results?.verdict.status !== 'verified') return;
      run.results = { ...run.results, verdict };
      setRenders((count) => count + 1);
    },
    onEdge: (direction: Direction): void => {
      if (!run.error) void load(direction);
    },
  };
}
