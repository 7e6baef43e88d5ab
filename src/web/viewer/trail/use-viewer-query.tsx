// Turns what a viewer's reader has asked into the query that runs: it fits the chosen person to the
// index, and looks up the names that words may mean.
import { useMemo } from 'preact/hooks';
import { openSession } from '../../../client/client.ts';
import { useQuestion, type Question } from '../../explorer/exploration.tsx';
import { type LogClients } from '../../explorer/open-clients.tsx';
import { asQedError, useQuery } from '../../shared/hooks.tsx';
import {
  hasWords,
  LOGGED_NAME_FIELD,
  NAMED_FIELDS,
  searchNames,
  VALUES_MAX,
  type Meaning,
} from '../names/name-search.ts';
import { parseQuery } from '../../../core/search/parse.ts';
import { excludedWords, type Doubt } from '../names/exclusions.ts';
import { type Names } from '../names/names.ts';
import { type ExplorerQuery } from '../../explorer/query.ts';
import { hasPerson, narrowPerson } from './person-search.ts';

export interface ViewerQuestion extends Question {
  /** What the query has taken its words for. Undefined unless names were looked up. */
  readonly meanings: readonly Meaning[] | undefined;
  readonly doubt: Doubt | undefined;
}

/** A retry repeats the lookup, and asks the host for its names again. */
export function useViewerQuery(
  { runJob, options }: Pick<LogClients, 'runJob' | 'options'>,
  asked: ExplorerQuery,
  names: Names | undefined,
): ViewerQuestion {
  const { typed, attempt, retry } = useQuestion(asked);
  const needsNames = useMemo(() => hasWords(typed.text), [typed]);
  const isNeeded = useMemo(() => needsNames || hasPerson(typed.text), [typed]);
  // A search does not wait for a page that may never answer. It runs again after the first answer.
  const host = needsNames && names?.hasHost() ? names : undefined;
  async function load(signal: AbortSignal) {
    if (!isNeeded) return undefined;
    /** After other errors, the search covers every role, or says that it lacks names. */
    function unlessFailed(error: unknown): undefined {
      if (signal.aborted || asQedError(error).kind === 'verification') throw error;
      return undefined;
    }
    const request = { query: { ...typed, text: '' }, by: NAMED_FIELDS, top: VALUES_MAX };
    const excludes = needsNames && excludedWords(parseQuery(typed.text)).length > 0;
    const [narrowed, stats, logged] = await Promise.all([
      narrowPerson(openSession(options), typed, signal).catch(unlessFailed),
      needsNames ? runJob('readStats', request, { signal }).catch(unlessFailed) : undefined,
      excludes
        ? runJob('readStats', { ...request, by: [LOGGED_NAME_FIELD] }, { signal }).catch(unlessFailed)
        : undefined,
    ]);
    const text = narrowed ?? typed.text;
    const named = needsNames
      ? await searchNames(text, stats && { ...logged?.by, ...stats.by }, host)
      : undefined;
    const query: ExplorerQuery = {
      ...typed,
      text: named?.text ?? text,
      typedText: typed.text,
      nameGap: named?.gap,
      matchesNoName: named?.matchesNoName,
      omitsUnindexedRole: narrowed !== undefined,
    };
    return { query, meanings: named?.meanings, doubt: named?.doubt };
  }
  const { value, error } = useQuery(load, [typed, host]);
  return {
    typed,
    query: value?.query ?? typed,
    meanings: value?.meanings,
    doubt: value?.doubt,
    isPending: isNeeded && !value,
    error,
    attempt,
    retry() {
      names?.forget();
      retry();
    },
  };
}
