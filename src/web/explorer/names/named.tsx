// How the host's names look: plain text, always beside the identifier that the log has.
import { type ComponentChildren } from 'preact';
import { sleep } from '../../../base/sleep.ts';
import { useQuery } from '../../console/hooks.tsx';
import { useExplorer } from '../context.tsx';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { suggestByName, type Suggestion } from './captions.ts';

const DEBOUNCE_MS = 200;

interface NamedProps {
  readonly caption: string;
  /** The identifier. */
  readonly children: ComponentChildren;
}

export function Named({ caption, children }: NamedProps) {
  return (
    <span class="named">
      <bdi class="caption ellipsis" title={`${caption} (from the application, not verified)`}>
        {caption}
      </bdi>{' '}
      <bdi class="identifier ellipsis">{children}</bdi>
    </span>
  );
}

export function NamesNote() {
  const { names } = useExplorer();
  if (!names?.hasCaptions) return null;
  return (
    <p class="quiet">Names and titles beside identifiers come from the application, and are not verified.</p>
  );
}

export function useSuggestions(text: string): readonly Suggestion[] {
  const { names } = useExplorer();
  async function load(signal: AbortSignal) {
    if (!names) return [];
    await sleep(DEBOUNCE_MS, signal);
    return signal.aborted ? [] : suggestByName(names, text);
  }
  return useQuery(load, [names && text]).value ?? [];
}

/** Without this, a search for a displayed name would seem to prove that it has no events. */
export function SearchByName() {
  const { query, search } = useExplorer();
  const suggestions = useSuggestions(query.text);
  if (suggestions.length === 0) return null;
  return (
    <p class="by-name">
      A text search does not cover names from the application. Search instead for
      {suggestions.map(({ id, caption, query: text }) => (
        <button key={text} type="button" onClick={() => search({ text })}>
          <Named caption={caption}>{revealControls(id)}</Named>
        </button>
      ))}
    </p>
  );
}
