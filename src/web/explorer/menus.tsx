// The explorer's menus: tenant and time range.
import { type ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { type Client } from '../../client/client.ts';
import { fieldOf } from '../console/components.tsx';
import { useQuery } from '../console/hooks.tsx';
import { type ExplorerQuery, type Scope } from './query.ts';
import { describeRange, formatTimestamp, parseTimestamp, zoneName } from './time.ts';

interface MenuProps {
  readonly title: ComponentChildren;
  /** Rendered only while the menu is open. */
  readonly children: (close: () => void) => ComponentChildren;
}

function Menu({ title, children }: MenuProps) {
  const root = useRef<HTMLDivElement>(null);
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    if (!isOpen) return undefined;
    const stop = new AbortController();
    const closeOutside = ({ target }: Event) => setOpen(root.current?.contains(target as Node) === true);
    for (const name of ['pointerdown', 'focusin']) document.addEventListener(name, closeOutside, stop);
    return () => stop.abort();
  }, [isOpen]);
  function close(): void {
    setOpen(false);
    root.current?.querySelector('button')?.focus();
  }
  return (
    <div class="dropdown" ref={root} onKeyDown={({ key }) => key === 'Escape' && close()}>
      <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        <span>{title}</span>
      </button>
      {isOpen && <div class="popover">{children(close)}</div>}
    </div>
  );
}

const onSubmit = (handle: (form: HTMLFormElement) => void) => (submitted: SubmitEvent) => {
  submitted.preventDefault();
  handle(submitted.currentTarget as HTMLFormElement);
};

interface TenantProps {
  readonly client: Client;
  readonly onChange: (tenant: Scope) => void;
}

/** Unverified, like all suggestions. Renders nothing if there is none. */
function TenantChoices({ client, text, onChange }: TenantProps & { readonly text: string }) {
  const { value: tenants = [] } = useQuery(() => client.suggestTenants(text, { limit: 10 }), [client, text]);
  return (
    <>
      {tenants.map((name) => (
        <button key={name} type="button" class="item" onClick={() => onChange(name)}>
          {name}
        </button>
      ))}
    </>
  );
}

export function TenantMenu({ client, tenant, onChange }: TenantProps & { readonly tenant: Scope }) {
  const [text, setText] = useState('');
  return (
    <Menu
      title={
        <>
          <span class="quiet">Tenant</span> {tenant === undefined ? '(all)' : (tenant ?? '(default)')}
        </>
      }
    >
      {(close) => {
        function choose(name: Scope): void {
          setText('');
          close();
          onChange(name);
        }
        return (
          <form onSubmit={onSubmit(() => choose(text || undefined))}>
            <input
              aria-label="Tenant name"
              placeholder="Tenant name"
              value={text}
              onInput={({ currentTarget }) => setText(currentTarget.value)}
            />
            <button type="button" class="item quiet" onClick={() => choose(undefined)}>
              All tenants
            </button>
            <button type="button" class="item quiet" onClick={() => choose(null)}>
              Default tenant
            </button>
            <TenantChoices client={client} text={text} onChange={choose} />
          </form>
        );
      }}
    </Menu>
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

interface TimeProps {
  readonly query: ExplorerQuery;
  readonly utc: boolean;
  readonly onChange: (change: Partial<ExplorerQuery>) => void;
  readonly onZone: (utc: boolean) => void;
}

export function TimeMenu({ query, utc, onChange, onZone }: TimeProps) {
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
  return (
    <Menu title={describeRange(query.since, query.until, utc)}>
      {(close) => {
        function choose(since: number | undefined, until?: number): void {
          close();
          onChange({ since, until });
        }
        function apply(form: HTMLFormElement): void {
          const [since, until] = ['since', 'until'].map((name) => parseTimestamp(fieldOf(form, name), utc));
          // The last second is included in full.
          choose(since, until === undefined ? undefined : until + 999);
        }
        return (
          <form onSubmit={onSubmit(apply)}>
            {PRESETS.map(([title, span]) => (
              <button
                key={title}
                type="button"
                class="item"
                onClick={() => choose(span && Date.now() - span)}
              >
                {title}
              </button>
            ))}
            {bound('since', 'From')}
            {bound('until', 'To')}
            <button type="submit" class="primary">
              Apply
            </button>
            <label class="item">
              <input type="checkbox" checked={!utc} onChange={() => onZone(!utc)} />
              Local time ({zoneName(false)})
            </label>
            <label class="item">
              <input
                type="checkbox"
                checked={query.time === 'log'}
                onChange={() => onChange({ time: query.time === 'log' ? 'event' : 'log' })}
              />
              Use log time
            </label>
            <p class="quiet">
              Event time comes from the label rule <code>date</code>, if there is one. Writers can backdate
              it, but not log time.
            </p>
          </form>
        );
      }}
    </Menu>
  );
}
