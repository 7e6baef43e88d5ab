// How the host's names look: plain text, beside the identifier that the log has.
import { createContext, type ComponentChildren } from 'preact';
import { useContext } from 'preact/hooks';
import { sleep } from '../../../core/base/sleep.ts';
import { useQuery } from '../../shared/hooks.tsx';
import { useExplorer } from '../../explorer/context.tsx';
import { suggestByName, type Suggestion } from './captions.ts';
import { hasWords } from './name-search.ts';
import { type Names } from './names.ts';
import { type Choice } from '../../explorer/search-bar.tsx';
import { t } from '../../shared/texts/texts.ts';

const DEBOUNCE_MS = 200;

export const NamesContext = createContext<Names | undefined>(undefined);

/** The host's unproven names. Undefined unless the viewer is in a frame. */
export const useNames = (): Names | undefined => useContext(NamesContext);

interface NamedProps {
  /** The host's name. */
  readonly caption: string | undefined;
  /** The name that the event itself gives. */
  readonly fallback?: ComponentChildren;
  /** The identifier, which stands alone if there is no name. */
  readonly children: ComponentChildren;
  /** What stands beside a name in place of the whole identifier. False for nothing. */
  readonly brief?: ComponentChildren;
}

export function Named({ caption, fallback, children, brief = children }: NamedProps) {
  const name = caption ?? fallback;
  return (
    <span class="named">
      <bdi
        class={`caption ellipsis ${name ? '' : 'unnamed'}`}
        title={caption && t('{name} (from the application, not verified)', { name: caption })}
      >
        {name || children}
      </bdi>
      {name && brief && (
        <>
          {' '}
          <bdi class="identifier ellipsis">{brief}</bdi>
        </>
      )}
    </span>
  );
}

/** Says, behind the badge, what the check does not cover. */
export function NamesNote() {
  const { query } = useExplorer();
  const names = useNames();
  const isByName = hasWords(query.typedText ?? '') && names?.hasHost();
  if (!isByName && !names?.hasCaptions) return null;
  return (
    <p class="quiet">
      {t('Current names and titles come from the application, and are not verified.')}
      {isByName &&
        ` ${t('The check covers your words, and the people and targets that are listed under the count. It does not show that no one else has such a name.')}`}
    </p>
  );
}

function useSuggestions(text: string): readonly Suggestion[] {
  const names = useNames();
  async function load(signal: AbortSignal) {
    if (!names) return [];
    await sleep(DEBOUNCE_MS, signal);
    return signal.aborted ? [] : suggestByName(names, text);
  }
  return useQuery(load, [names && text]).value ?? [];
}

/** The people and actions that the host knows by this name, as choices of the search bar. */
export function useNamedChoices(typed: string): readonly Choice[] {
  return useSuggestions(typed).map(({ brief, caption, query }) => ({
    label: <Named caption={caption}>{brief}</Named>,
    query,
  }));
}

/** Offers what a search for whole words misses: a part of a name, or an email address. */
export function SearchByName({
  text,
  onSubmit,
}: {
  readonly text: string;
  readonly onSubmit: (text: string) => void;
}) {
  const suggestions = useSuggestions(text);
  if (suggestions.length === 0) return null;
  return (
    <p class="by-name">
      {t('Did you mean')}
      {suggestions.map(({ brief, caption, query }) => (
        <button key={query} type="button" onClick={() => onSubmit(query)}>
          <Named caption={caption}>{brief}</Named>
        </button>
      ))}
    </p>
  );
}
