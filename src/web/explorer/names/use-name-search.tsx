// Looks up names before each search of the viewer that has words.
import { useMemo } from 'preact/hooks';
import { asQedError, useQuery } from '../../console/hooks.tsx';
import { type ExplorerQuery } from '../query.ts';
import { isGap } from '../results.ts';
import { type RunJob } from '../worker/jobs.ts';
import { gapOfUnlisted, GAPS, hasWords, NAMED_FIELDS, searchNames, VALUES_MAX } from './name-search.ts';
import { type Names } from './names.ts';
import { type UnlistedRequest } from './unlisted.ts';

/** Returns the query to run once `isPending` is false. A new `typed` object repeats the lookup. */
export function useNameSearch(runJob: RunJob, typed: ExplorerQuery, names: Names | undefined) {
  const isNeeded = useMemo(() => typed.viewerScope !== undefined && hasWords(typed.text), [typed]);
  // A search does not wait for a page that may never answer. It runs again after the first answer.
  const host = isNeeded && names?.hasHost() ? names : undefined;
  async function load(signal: AbortSignal) {
    if (!isNeeded) return undefined;
    const request = { query: { ...typed, text: '' }, by: NAMED_FIELDS, top: VALUES_MAX };
    const stats = await runJob('readStats', request, { signal }).catch((error: unknown) => {
      // After any other error, the search runs without the list, and says so.
      if (signal.aborted || asQedError(error).kind === 'verification') throw error;
      return undefined;
    });
    return { ...(await searchNames(typed.text, stats?.by, host)), listed: stats?.by ?? {} };
  }
  const { value, error } = useQuery(load, [typed, host]);
  const query = useMemo(
    (): ExplorerQuery =>
      value ? { ...typed, text: value.text, typedText: typed.text, nameGap: value.gap } : typed,
    [typed, value],
  );

  /** Returns the query's gap in these versions. This costs as much as a complete search of them. */
  async function checkNames(versions: UnlistedRequest['versions'], signal: AbortSignal) {
    if (!value || value.gap !== undefined) return value?.gap;
    const request = { query, versions, listed: value.listed };
    const { unlisted, status } = await runJob('readUnlisted', request, { signal });
    if (isGap(status.verdict)) return GAPS.unavailable;
    const gap = await gapOfUnlisted(typed.text, query.text, unlisted, host);
    // The node could not have listed what was logged after the search began.
    return gap === GAPS.omitted && versions.from > 0 ? GAPS.added : gap;
  }
  return { query, isPending: isNeeded && !value, error, checkNames: value && checkNames };
}
