// The search bar. It completes the last word with unverified suggestions, and explains the syntax.
import { type ComponentChildren, type RefObject } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { omitUndefined } from '../../core/base/options.ts';
import { type FieldSummary } from '../../client/display/columns.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { completions, lastWord } from './query-text.ts';
import { type QueryError } from '../../core/search/parse.ts';
import { sentence } from '../shared/format.ts';
import { Facts } from '../shared/components.tsx';
import { sleep } from '../../core/base/sleep.ts';
import { useExplorer } from './context.tsx';
import { useQuery } from '../shared/hooks.tsx';
import { t, tCode } from '../shared/texts/texts.ts';

const DEBOUNCE_MS = 120;
const SYNTAX = {
  'denied  "not authorized"': 'Whole words anywhere in the event',
  'user.name=alice': 'A field with exactly this value',
  'message:denied': 'A field with this word',
  'action:*delete*  error:*': 'A pattern, or any value',
  'status>=400  ip:10.0.0.0/8': 'A number, or an address range',
  '(a OR b) -c': 'Either term, and not another',
} as const;

const Syntax = () => (
  <Facts facts={Object.entries(SYNTAX).map(([example, use]) => [example, t(use)] as const)} />
);

interface SearchBarProps {
  readonly text: string;
  /**
   * The fields to complete. Undefined for a reader who needs no syntax, which is then neither
   * completed nor explained.
   */
  readonly fields?: readonly FieldSummary[];
  /** A hook that replaces the completions with other suggestions. */
  readonly useChoices?: typeof useCompletions;
  readonly problem: QueryError | undefined;
  readonly onSubmit: (text: string) => void;
}

export interface Choice {
  readonly label: ComponentChildren;
  /** The whole text of the search box after this choice. */
  readonly query: string;
}

/** Completions of the last word. */
function useCompletions(typed: string, fields: SearchBarProps['fields']): readonly Choice[] {
  const {
    client,
    query: { tenant },
  } = useExplorer();
  const word = fields ? lastWord(typed) : '';
  // The search works without suggestions, so their errors are not reported.
  const { latest: labels = [] } = useQuery(suggest, [word, tenant]);
  async function suggest(signal: AbortSignal) {
    await sleep(DEBOUNCE_MS, signal);
    return word === '' || signal.aborted
      ? []
      : client.suggestLabels(word, omitUndefined({ tenant: tenant ?? undefined }));
  }
  return completions(word, fields ?? [], labels).map((term) => ({
    label: <bdi>{revealControls(term)}</bdi>,
    query: typed.slice(0, -word.length) + term,
  }));
}

function useFocusOnSlash(input: RefObject<HTMLInputElement | null>): void {
  useEffect(() => {
    function focusOnSlash(key: KeyboardEvent): void {
      if (key.key !== '/' || (key.target as Element).matches('input, textarea')) return;
      key.preventDefault();
      input.current?.focus();
    }
    addEventListener('keydown', focusOnSlash);
    return () => removeEventListener('keydown', focusOnSlash);
  }, []);
}

export function SearchBar({ text, fields, useChoices = useCompletions, problem, onSubmit }: SearchBarProps) {
  const { query } = useExplorer();
  const input = useRef<HTMLInputElement>(null);
  const [typed, setTyped] = useState(text);
  const [isOpen, setOpen] = useState(false);
  const [active, setActive] = useState<string>();
  useLayoutEffect(() => setTyped(text), [text, query.text]);
  useLayoutEffect(
    () => problem && input.current?.setSelectionRange(problem.position, problem.position),
    [problem],
  );
  const choices = useChoices(isOpen ? typed : '', fields);
  const index = choices.findIndex((choice) => choice.query === active);
  useFocusOnSlash(input);

  function edit(next: string): void {
    setTyped(next);
    setActive(undefined);
    setOpen(true);
  }
  function submit(next = input.current!.value): void {
    setOpen(false);
    onSubmit(next.trim());
  }
  function choose({ query: next }: Choice): void {
    // The viewer shows a chosen person or action in its menu instead.
    edit(fields ? next : text);
    if (!next.endsWith(':')) submit(next);
  }
  function onKeyDown(key: KeyboardEvent): void {
    if (key.isComposing) return;
    if (key.key === 'Enter' && index >= 0) choose(choices[index]!);
    else if (key.key === 'Enter') submit();
    else if (key.key === 'Escape') setOpen(false);
    else if (key.key === 'ArrowDown' || key.key === 'ArrowUp') {
      key.preventDefault();
      setOpen(true);
      setActive(choices.at(key.key === 'ArrowDown' ? index + 1 : Math.max(index, 0) - 1)?.query);
    }
  }

  return (
    <div class="panel search" role="search">
      <input
        ref={input}
        role="combobox"
        aria-label={t('Search events')}
        aria-autocomplete="list"
        aria-expanded={choices.length > 0}
        aria-controls="suggestions"
        aria-activedescendant={index < 0 ? undefined : `suggestion-${index}`}
        aria-invalid={problem !== undefined && typed === text}
        placeholder={fields ? 'Search any text, or field=value' : t('Search events')}
        autoComplete="off"
        autoCapitalize="off"
        spellcheck={false}
        value={typed}
        onInput={({ currentTarget }) => edit(currentTarget.value)}
        onClick={() => setOpen(true)}
        onBlur={() => setOpen(false)}
        onKeyDown={onKeyDown}
      />
      <button type="button" class="primary" onClick={() => submit()}>
        {t('Search')}
      </button>
      {fields && isOpen && typed === '' && (
        <div class="panel popover">
          <Syntax />
        </div>
      )}
      {/* Preventing the default keeps the focus in the input until the click arrives. */}
      <div
        class="panel popover"
        hidden={choices.length === 0}
        onMouseDown={(press) => press.preventDefault()}
      >
        <ul id="suggestions" role="listbox" aria-label={t('Suggestions')}>
          {choices.map((choice, i) => (
            <li
              key={choice.query}
              id={`suggestion-${i}`}
              class="item ellipsis"
              role="option"
              aria-selected={i === index}
              onClick={() => choose(choice)}
            >
              {choice.label}
            </li>
          ))}
        </ul>
        {fields && (
          <p class="quiet">Suggestions are not verified and may be incomplete. Results are verified.</p>
        )}
      </div>
    </div>
  );
}

export function InvalidQuery({ text, problem, onSubmit }: SearchBarProps & { readonly problem: QueryError }) {
  const { position, message, corrected } = problem;
  const [char = ' '] = text.slice(position);
  return (
    <div class="note invalid-query">
      <div role="alert">
        <strong>{tCode('error:query') ?? sentence(message)}</strong>
        <pre>
          {revealControls(text.slice(0, position))}
          <mark>{revealControls(char)}</mark>
          {revealControls(text.slice(position + char.length))}
        </pre>
        <p lang="en">{revealControls(problem.hintFor('explorer'))}</p>
        {corrected !== undefined && (
          <button type="button" onClick={() => onSubmit(corrected)}>
            {t('Run the corrected query')}
          </button>
        )}
      </div>
      <Syntax />
    </div>
  );
}
