// Looks up names before each search of the viewer that has words.
import { useMemo } from 'preact/hooks';
import { asQedError, useQuery } from '../../console/hooks.tsx';
import { type ExplorerQuery } from '../query.ts';
import { type RunJob } from '../worker/jobs.ts';
import { hasWords, NAMED_FIELDS, searchNames, VALUES_MAX } from './name-search.ts';
import { type Names } from './names.ts';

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
    return searchNames(typed.text, stats?.by, host);
  }
  const { value, error } = useQuery(load, [typed, host]);
  const query = useMemo(
    (): ExplorerQuery =>
      value ? { ...typed, text: value.text, typedText: typed.text, nameGap: value.gap } : typed,
    [typed, value],
  );
  return { query, meanings: value?.meanings, isPending: isNeeded && !value, error };
}
