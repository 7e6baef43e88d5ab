// Replaces the table if the node's answer or the finished complete search has no rows.
import { type VerdictStatus } from '../../base/verdict.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { hasRange } from './query.ts';
import { type Results } from './results.ts';
import { isUnused } from './summary.ts';
import { sentence } from '../console/format.ts';
import { useExplorer } from './context.tsx';

const TITLES: Partial<Record<VerdictStatus, string>> = {
  verified: 'No events match',
  partial: 'The node found no matches',
};

export function NoMatches({ results }: { readonly results: Results }) {
  const { query, search } = useExplorer();
  if (isUnused(results)) {
    return (
      <div class="panel rows nothing">
        <h2>No events yet</h2>
        <p>Events appear here as soon as they are logged.</p>
      </div>
    );
  }
  return (
    <div class="panel rows nothing">
      <h2>{TITLES[results.verdict.status] ?? 'No events to show'}</h2>
      {!query.viewerScope &&
        results.scan.hints.map((hint) => <p key={hint}>{revealControls(sentence(hint))}</p>)}
      {hasRange(query) && (
        <button type="button" onClick={() => search({ since: undefined, until: undefined })}>
          Search all time
        </button>
      )}
    </div>
  );
}
