// The fields of the scope. Each can become a column, and expands to its top values.
import { useState } from 'preact/hooks';
import { formatNumber } from '../../shared/format.ts';
import { type FieldSummary } from '../../../client/display/columns.ts';
import { useExplorer } from '../context.tsx';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { COLUMNS_MAX } from '../query.ts';
import { type Results } from '../results.ts';
import { TopValues } from './top-values.tsx';

const LISTED_MAX = 40;

interface Props {
  readonly results: Results;
  readonly fields: readonly FieldSummary[];
}

/** The first of the columns that most events have, if any. Many lack `actor.name`, for example. */
function fullestColumn(columns: readonly string[], fields: readonly FieldSummary[]): readonly string[] {
  const eventsWith = (column: string) => fields.find(({ name }) => name === column)?.events ?? 0;
  return columns
    .filter((column) => eventsWith(column) > 0)
    .sort((a, b) => eventsWith(b) - eventsWith(a))
    .slice(0, 1);
}

export function FieldList({ results, fields }: Props) {
  const { columns, navigate } = useExplorer();
  const [typed, setTyped] = useState('');
  const [open, setOpen] = useState(() => fullestColumn(columns, fields));
  const toggled = (names: readonly string[], name: string) =>
    names.includes(name) ? names.filter((one) => one !== name) : [...names, name];
  const isWanted = (name: string): boolean => name.toLowerCase().includes(typed.trim().toLowerCase());
  const chosen = columns.filter(isWanted);
  const others = fields.map(({ name }) => name).filter((name) => isWanted(name) && !columns.includes(name));

  function item(name: string) {
    const field = fields.find((one) => one.name === name) ?? { name, events: 0, values: [] };
    const isColumn = columns.includes(name);
    const title = revealControls(name);
    return (
      <li key={name}>
        <div class="field">
          <button
            type="button"
            title={title}
            aria-expanded={open.includes(name)}
            onClick={() => setOpen(toggled(open, name))}
          >
            <span class="ellipsis">
              <bdi>{title}</bdi>
            </span>
          </button>
          <input
            type="checkbox"
            title="Show as a column"
            aria-label={`Column ${title}`}
            checked={isColumn}
            disabled={!isColumn && columns.length >= COLUMNS_MAX}
            onChange={() => navigate({ columns: toggled(columns, name) })}
          />
        </div>
        {open.includes(name) && <TopValues results={results} field={field} />}
      </li>
    );
  }
  return (
    <section class="panel field-list" aria-label="Fields">
      <input
        type="search"
        aria-label="Find a field"
        placeholder="Find a field"
        value={typed}
        onInput={({ currentTarget }) => setTyped(currentTarget.value)}
      />
      {chosen.length > 0 && <h2>Columns</h2>}
      <ul>{chosen.map(item)}</ul>
      {others.length > 0 && <h2>Fields</h2>}
      <ul>{others.slice(0, LISTED_MAX).map(item)}</ul>
      {others.length > LISTED_MAX && <p>Type to find {formatNumber(others.length - LISTED_MAX)} more.</p>}
      {chosen.length + others.length === 0 && <p>No such field was found.</p>}
    </section>
  );
}
