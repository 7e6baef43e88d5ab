// Popovers, and the explorer's menus: tenant and time range.
import { type ComponentChildren } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { fieldOf, onSubmit } from '../shared/components.tsx';
import { useQuery } from '../shared/hooks.tsx';
import { type Scope } from './query.ts';
import { describeRange, formatTimestamp, parseRangeEnd, parseTimestamp, zoneName } from '../shared/time.ts';
import { useExplorer } from './context.tsx';
import { tParts } from '../shared/texts/texts.ts';

const ARROW_STEPS: Partial<Record<string, number>> = { ArrowDown: 1, ArrowUp: -1 };

interface MenuProps {
  readonly title: ComponentChildren;
  /** The current choice, if there is one. */
  readonly value?: string | undefined;
  /** A result to announce. Each new value opens the menu. */
  readonly news?: object | undefined;
  /** The menu's content, which is rendered only while the menu is open. */
  readonly children: (close: () => void) => ComponentChildren;
}

/** Returns the props of a button, and of the `root` element around it and its popover. */
export function usePopover(news?: object) {
  const root = useRef<HTMLDivElement>(null);
  const [isOpen, setOpen] = useState(false);
  // A later effect could open the menu again after the reader has closed it.
  useLayoutEffect(() => news && setOpen(true), [news]);
  useEffect(() => {
    if (!isOpen) return undefined;
    const stop = new AbortController();
    const closeOutside = ({ target }: Event) => {
      if (!root.current?.contains(target as Node)) setOpen(false);
    };
    for (const name of ['pointerdown', 'focusin']) document.addEventListener(name, closeOutside, stop);
    return () => stop.abort();
  }, [isOpen]);
  function close(): void {
    setOpen(false);
    root.current?.querySelector('button')?.focus();
  }
  function onKeyDown(pressed: KeyboardEvent): void {
    if (pressed.key === 'Escape') close();
    const step = ARROW_STEPS[pressed.key];
    const stops = [...root.current!.querySelectorAll<HTMLElement>('button, input:not([type])')];
    const at = stops.indexOf(pressed.target as HTMLElement);
    if (!isOpen || step === undefined || at < 0) return;
    pressed.preventDefault();
    stops[at + step]?.focus();
  }
  const button = { type: 'button', 'aria-expanded': isOpen, onClick: () => setOpen(!isOpen) } as const;
  return { isOpen, close, root: { ref: root, onKeyDown }, button };
}

export function Menu({ title, value, news, children }: MenuProps) {
  const { isOpen, close, root, button } = usePopover(news);
  return (
    <div class="dropdown" {...root}>
      <button {...button} class={value === undefined ? undefined : 'chosen'}>
        <span class="ellipsis">
          {value === undefined
            ? title
            : tParts('{name}: {value}', { name: <>{title}</>, value: <bdi>{value}</bdi> })}
        </span>
      </button>
      {isOpen && <div class="panel popover">{children(close)}</div>}
    </div>
  );
}

interface FormProps {
  readonly close: () => void;
}

const item = (title: string, onClick: () => void, look = '') => (
  <button type="button" class={`item ${look}`} onClick={onClick}>
    {title}
  </button>
);

export function TenantMenu() {
  const { tenant } = useExplorer().query;
  const name = tenant === undefined ? '(all)' : (tenant ?? '(default)');
  return <Menu title={`Tenant ${name}`}>{(close) => <TenantForm close={close} />}</Menu>;
}

function TenantForm({ close }: FormProps) {
  const { client, search } = useExplorer();
  const [text, setText] = useState('');
  // The tenant names are unverified, like all suggestions.
  const { latest: names } = useQuery(async () => (await client.suggestTenants(text)).slice(0, 10), [text]);
  function choose(tenant: Scope): void {
    close();
    search({ tenant });
  }
  return (
    <form onSubmit={onSubmit(() => choose(text || undefined))}>
      <input
        aria-label="Tenant name"
        placeholder="Tenant name"
        onInput={({ currentTarget }) => setText(currentTarget.value)}
      />
      {item('All tenants', () => choose(undefined), 'quiet')}
      {item('Default tenant', () => choose(null), 'quiet')}
      {names?.map((name) => item(name, () => choose(name)))}
    </form>
  );
}

const HOUR_MS = 3_600_000;
const PRESETS = [
  ['All time', undefined],
  ['Last 15 minutes', HOUR_MS / 4],
  ['Last hour', HOUR_MS],
  ['Last 24 hours', 24 * HOUR_MS],
  ['Last 7 days', 7 * 24 * HOUR_MS],
  ['Last 30 days', 30 * 24 * HOUR_MS],
] as const;

export function TimeMenu() {
  const { query, utc } = useExplorer();
  return (
    <Menu title={describeRange(query.since, query.until, utc)}>{(close) => <TimeForm close={close} />}</Menu>
  );
}

function TimeForm({ close }: FormProps) {
  const { query, utc, search, navigate } = useExplorer();
  const bound = (name: 'since' | 'until', title: string) => {
    const time = query[name];
    const value = time === undefined ? '' : formatTimestamp(time, utc).replace(' ', 'T');
    return (
      <label>
        {title} ({zoneName(utc)})
        <input
          key={value}
          type="datetime-local"
          name={name}
          step={1}
          min="1970-01-02T00:00"
          defaultValue={value}
        />
      </label>
    );
  };
  function choose(since: number | undefined, until?: number): void {
    close();
    search({ since, until, isWhole: (since ?? until) === undefined });
  }
  function apply(form: HTMLFormElement): void {
    choose(parseTimestamp(fieldOf(form, 'since'), utc), parseRangeEnd(fieldOf(form, 'until'), utc));
  }
  return (
    <form onSubmit={onSubmit(apply)}>
      {PRESETS.map(([title, span]) => item(title, () => choose(span && Date.now() - span)))}
      {bound('since', 'From')}
      {bound('until', 'To')}
      <button type="submit" class="primary">
        Apply
      </button>
      <label class="item">
        <input type="checkbox" checked={!utc} onChange={() => navigate({ utc: !utc })} />
        Local time ({zoneName(false)})
      </label>
      <label class="item">
        <input
          type="checkbox"
          checked={query.time === 'log'}
          onChange={() => search({ time: query.time === 'log' ? 'event' : 'log' })}
        />
        Use log time
      </label>
      <p class="quiet">
        Event time is the timestamp in each event. Writers can backdate it, but not log time.
      </p>
    </form>
  );
}
