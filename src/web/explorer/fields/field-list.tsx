// The fields of the loaded rows. Each can become a column, and expands to its top values.
import { useMemo, useState } from 'preact/hooks';
import { ErrorNotice } from '../../console/components.tsx';
import { formatCount, formatNumber } from '../../console/format.ts';
import { useQuery } from '../../console/hooks.tsx';
import { lacksField, SAMPLE_ROWS, type FieldSummary } from '../columns.ts';
import { revealControls } from '../detail/payload-tokens.ts';
import { COLUMNS_MAX, searchOptionsOf } from '../query.ts';
import { type Results } from '../results.ts';
import { type Progress } from '../worker/jobs.ts';
import { Value } from './value.tsx';
import { useExplorer } from '../context.tsx';

const LISTED_MAX = 40;
const VALUE_CHARS = 200;

interface Props {
  readonly results: Results;
  readonly fields: readonly FieldSummary[];
}

export function FieldList({ results, fields }: Props) {
  const { columns, navigate } = useExplorer();
  const [typed, setTyped] = useState('');
  const [open, setOpen] = useState(columns.slice(0, 1));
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
      {chosen.length + others.length === 0 && <p>No such field in the loaded rows.</p>}
    </section>
  );
}

type FieldProps = Pick<Props, 'results'> & { readonly field: FieldSummary };

function TopValues(props: FieldProps) {
  const { field, results } = props;
  const [wantsAll, setWantsAll] = useState(false);
  const sample = Math.min(SAMPLE_ROWS, results.rows.length);
  const missing = useMemo(
    () => results.rows.slice(0, sample).filter((row) => lacksField(row, field.name)).length,
    [field],
  );
  if (wantsAll) return <AllValues {...props} />;
  return (
    <>
      <Bars {...field} missing={missing} total={sample} />
      <p>
        In {formatNumber(field.events)} of{' '}
        {formatCount(sample, sample < results.count ? 'sampled event' : 'event')}.{' '}
        {sample < results.count && field.name !== 'label' && (
          <button type="button" class="link" onClick={() => setWantsAll(true)}>
            Count all {formatNumber(results.count)}
          </button>
        )}
      </p>
    </>
  );
}

/** Reads the searched versions again. Collapsing the field cancels that. */
function AllValues({ results: { from, to }, field: { name } }: FieldProps) {
  const { runJob, query } = useExplorer();
  const [counted, setCounted] = useState(0);
  const request = { text: query.text, options: { ...searchOptionsOf(query), from, to }, field: name };
  const onProgress = ({ matches }: Progress): void => setCounted(matches);
  const { value, error } = useQuery((signal) => runJob('countValues', request, { signal, onProgress }), []);
  if (error) return <ErrorNotice error={error} />;
  if (!value) return <p>Counting: {formatCount(counted, 'event')} so far</p>;
  return (
    <>
      <Bars name={name} values={value.values} missing={value.missing} total={value.status.matches} />
      <p>
        Counted in {formatCount(value.status.matches, 'event')}.
        {value.unreadable > 0 && ` ${formatNumber(value.unreadable)} could not be read.`}
        {value.overflow > 0 && ` ${formatCount(value.overflow, 'further value')} did not fit in memory.`}
      </p>
    </>
  );
}

interface BarsProps extends Omit<FieldSummary, 'events'> {
  /** The events without the field. */
  readonly missing: number;
  readonly total: number;
}

function Bars({ name, values, missing, total }: BarsProps) {
  const share = (count: number) => ({ '--share': `${(100 * count) / total}%` });
  return (
    <ol class="top-values">
      {values.map(({ value, count }) => (
        <li key={value} style={share(count)}>
          <Value name={name} value={value} chars={VALUE_CHARS} />
          <span class="quiet">{formatNumber(count)}</span>
        </li>
      ))}
      {missing > 0 && (
        <li class="missing" style={share(missing)}>
          <i class="quiet">(missing)</i>
          <span class="quiet">{formatNumber(missing)}</span>
        </li>
      )}
    </ol>
  );
}
