// The fields that the explorer offers: those of the loaded rows, then the others of the scope.
import { useEffect, useMemo, useState } from 'preact/hooks';
import {
  SAMPLE_ROWS,
  summarizeFields,
  withNames,
  type FieldSummary,
} from '../../../client/display/columns.ts';
import { type ExplorerState } from '../context.tsx';
import { searchOptionsOf, type ExplorerQuery } from '../query.ts';
import { type Results } from '../results.ts';

/** The query's text does not narrow the names, so they load once per scope and `attempt`. */
export function useFields(
  query: ExplorerQuery,
  results: Results | undefined,
  askNode: ExplorerState['askNode'],
  attempt: number,
): readonly FieldSummary[] {
  const scope = JSON.stringify([searchOptionsOf(query), results?.recent?.from, attempt]);
  const [listed, setListed] = useState<{ readonly scope: string; readonly names: readonly string[] }>();
  const names = listed?.scope === scope ? listed.names : undefined;
  useEffect(() => {
    if (names || !askNode) return undefined;
    const stop = new AbortController();
    askNode({ query: { ...query, text: '' }, fields: true }, { signal: stop.signal }).then(
      ({ fields }) =>
        stop.signal.aborted || setListed({ scope, names: fields?.names.map(({ name }) => name) ?? [] }),
      // The names are only suggestions, and the rows have most of them.
      () => undefined,
    );
    return () => stop.abort();
  }, [scope, askNode !== undefined]);
  const rows = results?.rows ?? [];
  const sampled = useMemo(() => summarizeFields(rows), [rows[0], Math.min(SAMPLE_ROWS, rows.length)]);
  return useMemo(() => withNames(sampled, names ?? []), [sampled, names]);
}
