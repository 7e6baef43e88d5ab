// Shows which people, targets and actions a search has taken the reader's words for. The badge
// covers the query with exactly these, and never that no one else has such a name.
import { useState } from 'preact/hooks';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { formatNumber } from '../../console/format.ts';
import { useExplorer } from '../context.tsx';
import { type Meaning } from './name-search.ts';
import { Named } from './named.tsx';

/** Maximum number of meanings to show until the reader asks for all. */
const SHOWN_MAX = 5;

export function Meanings({ meanings }: { readonly meanings: readonly Meaning[] }) {
  const { names } = useExplorer();
  const [showsAll, setShowsAll] = useState(false);
  if (meanings.length === 0) {
    // Without the host's names, rows show only the names in the events, which the words find.
    if (!names?.hasHost()) return null;
    return <p class="meanings">Searched only the recorded text, and for no person or target by name.</p>;
  }
  const shown = showsAll ? meanings : meanings.slice(0, SHOWN_MAX);
  const hidden = meanings.length - shown.length;
  return (
    <p class="meanings">
      {[...new Set(shown.map(({ words }) => words))].map((typed) => (
        <>
          <span>
            Took “<bdi>{revealControls(typed)}</bdi>” to include
          </span>{' '}
          {shown
            .filter(({ words }) => words === typed)
            .map(({ value, caption }) => (
              <>
                <Named caption={caption}>{revealControls(value)}</Named>{' '}
              </>
            ))}
        </>
      ))}
      {hidden > 0 && (
        <button type="button" class="link" onClick={() => setShowsAll(true)}>
          and {formatNumber(hidden)} more
        </button>
      )}{' '}
      {meanings.some(({ isParty }) => isParty) && <span>Others may have the same name.</span>}
    </p>
  );
}
