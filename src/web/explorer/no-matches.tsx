// Replaces the table if a finished search has no rows.
import { revealControls } from './detail/payload-tokens.ts';
import { hasRange, type ExplorerQuery } from './query.ts';
import { type Results } from './results.ts';
import { isUnused } from './summary.ts';
import { sentence } from '../console/format.ts';

interface Props {
  readonly query: ExplorerQuery;
  readonly results: Results;
  readonly onChange: (change: Partial<ExplorerQuery>) => void;
}

export function NoMatches({ query, results, onChange }: Props) {
  if (isUnused(results)) {
    return (
      <div class="rows nothing">
        <h2>No events yet</h2>
        <p>Events appear here as soon as they are logged.</p>
      </div>
    );
  }
  return (
    <div class="rows nothing">
      <h2>{results.verdict.status === 'verified' ? 'No events match' : 'No events to show'}</h2>
      {!query.viewerScope &&
        results.scan.hints.map((hint) => <p key={hint}>{revealControls(sentence(hint))}</p>)}
      {hasRange(query) && (
        <button type="button" onClick={() => onChange({ since: undefined, until: undefined })}>
          Search all time
        </button>
      )}
    </div>
  );
}
