// Shows which people, targets and actions a search has taken the reader's words for. The badge
// covers the query with exactly these, and never that no one else has such a name.
import { useState } from 'preact/hooks';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { type Meaning } from './name-search.ts';
import { Named, useNames } from './named.tsx';
import { t, tParts } from '../../shared/texts/texts.ts';

/** Maximum number of meanings to show for the same words, until the reader asks for all. */
const SHOWN_MAX = 3;

/** Says that the words were taken for no name. */
export function NoMeanings() {
  // Without the host's names, rows show only the names in the events, which the words find.
  if (!useNames()?.hasHost()) return null;
  return <p class="meanings">{t('Searched only the recorded text, not for a person or target by name.')}</p>;
}

export function Meanings({ meanings }: { readonly meanings: readonly Meaning[] }) {
  if (meanings.length === 0) return null;
  return (
    <div class="meanings">
      {/* The list is focusable, so that the keyboard can scroll a long one. */}
      <ul aria-label={t('What the search includes')} tabIndex={0}>
        {[...new Set(meanings.map(({ words }) => words))].map((typed) => (
          <MeaningsOfWords
            key={typed}
            typed={typed}
            meanings={meanings.filter(({ words }) => words === typed)}
          />
        ))}
      </ul>{' '}
      {meanings.some(({ isParty }) => isParty) && <span>{t('Others may have the same name.')}</span>}
    </div>
  );
}

function MeaningsOfWords({
  typed,
  meanings,
}: {
  readonly typed: string;
  readonly meanings: readonly Meaning[];
}) {
  const names = useNames();
  const [showsAll, setShowsAll] = useState(false);
  const shown = showsAll ? meanings : meanings.slice(0, SHOWN_MAX);
  const words = <bdi>{revealControls(typed)}</bdi>;
  const isExcluded = meanings.every((one) => one.isExcluded);
  const hidden = meanings.length - shown.length;
  return (
    <li>
      <span>{tParts(isExcluded ? 'Took “{words}” to exclude' : 'Took “{words}” to include', { words })}</span>
      {shown.map(({ value, caption, isParty }) => (
        <>
          {' '}
          <Named caption={caption} brief={isParty ? names?.shortIdOf(value) : undefined}>
            {revealControls(value)}
          </Named>
        </>
      ))}{' '}
      {hidden > 0 && (
        <button type="button" class="link" onClick={() => setShowsAll(true)}>
          {t('and {count} more', { count: hidden })}
        </button>
      )}
    </li>
  );
}
