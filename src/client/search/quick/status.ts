// Describes the status of a quick search. Its verdict comes from src/core/search/verify/quick.
import { describeRules } from '../../../core/search/explain.ts';
import { EMPTY_LOG } from '../../../core/search/verify/empty-log.ts';
import { type NodeResult } from '../../../core/search/verify/quick/node-progress.ts';
import { type ProvenScope } from '../../../core/search/verify/source.ts';
import { type QuickStatus } from '../api.ts';
import { describeUnsearched } from '../unsearched.ts';

const OTHER_LANGUAGE_HINT =
  'The node has another version of the query language, so a complete search can give another result.';

/** The status of a quick search. `isTrusted` is false if the client verifies nothing. */
export function quickStatusOf(result: NodeResult, isTrusted: boolean): QuickStatus {
  const { request, scope, matches, isSameLanguage, unsearched } = result;
  const withoutScope = result.isLogEmpty ? EMPTY_LOG : 'nothing was searched';
  const headline = scope && request.limit > 0 ? describeAnswer(result, scope, isTrusted) : withoutScope;
  const caveats = [...(scope?.checks ?? []).map(({ message }) => message), ...describeUnsearched(unsearched)];
  const summary = [headline, ...caveats].join('; ');
  return {
    ...result.conclude(summary),
    strategy: 'node',
    matches,
    counting: result.counting,
    cursor: result.cursor,
    searched: result.searched,
    snapshotVersion: result.at,
    isSameLanguage,
    unsearched: { ...unsearched },
    headline,
    caveats,
    summary,
    rules: scope?.owner ? describeRules(request.query, scope.owner.history) : [],
    notes: result.notes ?? [],
    hints: [
      ...(scope?.isScopeEmpty ? [`The log's index has no events in ${scope.scope}.`] : []),
      ...(isSameLanguage ? [] : [OTHER_LANGUAGE_HINT]),
    ],
  };
}

function describeAnswer(
  { matches, isCount, counting, request }: NodeResult,
  { scope }: ProvenScope,
  isTrusted: boolean,
): string {
  if (counting) return `the ${request.sort === 'time' ? 'sort' : 'count'} in ${scope} is unfinished`;
  const found = `${matches} ${matches === 1 ? 'match' : 'matches'} in ${scope}`;
  if (isCount || matches === 0 || !isTrusted) return `the node reports ${found}, without proof`;
  return `${found} ${matches === 1 ? 'is' : 'are'} authentic; others may be missing`;
}
