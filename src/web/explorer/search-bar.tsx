// The search bar: label chips and a combobox. Suggestions are unverified hints from the server.
import { useEffect, useRef, useState } from 'preact/hooks';
import { type Client } from '../../client/client.ts';
import { type Clauses } from '../../verify/queries/label-run.ts';
import { revealControls } from './detail/payload-tokens.ts';
import { addLabel, nameOf, removeLabel, type ExplorerQuery } from './query.ts';

const SUGGESTIONS = 10;
const DEBOUNCE_MS = 120;

/** Text in the form name:value is taken literally. A bare word is first taken as a search. */
function choicesOf(text: string, suggested: readonly string[]): readonly string[] {
  if (text === '') return suggested;
  const isLiteral = (nameOf(text) !== '' && !text.endsWith(':')) || suggested.includes(text);
  return [...new Set(isLiteral ? [text, ...suggested] : [...suggested, text])];
}

interface SearchBarProps {
  readonly client: Client;
  readonly query: ExplorerQuery;
  readonly onChange: (clauses: Clauses) => void;
}

export function SearchBar({ client, query: { clauses, tenant }, onChange }: SearchBarProps) {
  const input = useRef<HTMLInputElement>(null);
  const [typed, setTyped] = useState('');
  const [isOpen, setOpen] = useState(false);
  const [loaded, setLoaded] = useState<{ text: string; labels: readonly string[] }>();
  const [moved, setMoved] = useState<number>();
  const text = typed.trim();

  // The search works without suggestions, so their errors are not reported.
  const suggest = (part: string): Promise<readonly string[]> =>
    client.suggestLabels(part, { tenant, limit: SUGGESTIONS }).then(
      (labels) => labels.filter((label) => !clauses.flat().includes(label)),
      () => [],
    );

  useEffect(() => {
    if (!isOpen) return undefined;
    let isCurrent = true;
    const timer = setTimeout(() => {
      void suggest(text).then((labels) => isCurrent && setLoaded({ text, labels }));
    }, DEBOUNCE_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [text, isOpen, tenant]);

  useEffect(() => {
    function focusOnSlash(key: KeyboardEvent): void {
      if (key.key !== '/' || (key.target as Element).matches('input, textarea')) return;
      key.preventDefault();
      input.current?.focus();
    }
    addEventListener('keydown', focusOnSlash);
    return () => removeEventListener('keydown', focusOnSlash);
  }, []);

  const choices = isOpen && loaded ? choicesOf(loaded.text, loaded.labels) : [];
  const active = moved ?? (text !== '' && loaded?.text === text ? 0 : -1);

  function close(): void {
    setOpen(false);
    setLoaded(undefined);
    setMoved(undefined);
  }
  function choose(label: string | undefined): void {
    if (label === undefined) return;
    setTyped('');
    close();
    onChange(addLabel(clauses, label));
  }
  async function submit(): Promise<void> {
    const current = input.current!.value.trim();
    if (moved !== undefined) choose(choices[moved]);
    else if (current !== '')
      choose(choicesOf(current, loaded?.text === current ? loaded.labels : await suggest(current))[0]);
  }
  function onKeyDown(key: KeyboardEvent): void {
    const last = clauses.at(-1)?.at(-1);
    if (key.isComposing) return;
    if (key.key === 'Enter') void submit();
    else if (key.key === 'Escape') close();
    else if (key.key === 'Backspace' && typed === '' && last !== undefined && !key.repeat)
      onChange(removeLabel(clauses, last));
    else if (key.key === 'ArrowDown' || key.key === 'ArrowUp') {
      key.preventDefault();
      setOpen(true);
      const next = key.key === 'ArrowDown' ? active + 1 : Math.max(active, 0) - 1 + choices.length;
      if (choices.length > 0) setMoved(next % choices.length);
    }
  }

  return (
    <div class="search" role="search">
      {clauses.map((labels) => (
        <span class="clause" key={labels.join('\n')}>
          {labels.map((label, i) => (
            <>
              {i > 0 && <span class="quiet">or</span>}
              <span class="chip">
                <bdi title={label}>{revealControls(label)}</bdi>
                <button
                  type="button"
                  aria-label={`Remove ${label}`}
                  onClick={() => {
                    onChange(removeLabel(clauses, label));
                    input.current?.focus();
                  }}
                >
                  ×
                </button>
              </span>
            </>
          ))}
        </span>
      ))}
      <input
        ref={input}
        role="combobox"
        aria-label="Search labels"
        aria-autocomplete="list"
        aria-expanded={choices.length > 0}
        aria-controls="suggestions"
        aria-activedescendant={choices[active] === undefined ? undefined : `suggestion-${active}`}
        placeholder={
          clauses.length === 0 ? 'Search by actor, action, resource or other label' : 'Add a filter'
        }
        autoComplete="off"
        autoCapitalize="off"
        spellcheck={false}
        value={typed}
        onInput={({ currentTarget }) => {
          setTyped(currentTarget.value);
          setMoved(undefined);
          setOpen(true);
        }}
        onClick={() => setOpen(true)}
        onBlur={close}
        onKeyDown={onKeyDown}
      />
      {/* Preventing the default keeps the focus in the input until the click arrives. */}
      <div class="popover" hidden={choices.length === 0} onMouseDown={(press) => press.preventDefault()}>
        <ul id="suggestions" role="listbox" aria-label="Suggestions">
          {choices.map((label, i) => (
            <li
              key={label}
              id={`suggestion-${i}`}
              role="option"
              aria-selected={i === active}
              onClick={() => choose(label)}
            >
              <bdi>{revealControls(label)}</bdi>
              {!loaded?.labels.includes(label) && <span class="quiet">exact label</span>}
            </li>
          ))}
        </ul>
        <p class="quiet">Suggestions are not verified and may be incomplete. Results are verified.</p>
      </div>
    </div>
  );
}
