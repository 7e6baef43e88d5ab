// The most frequent values of one field among all matches. The node counts them first, and the
// complete search replaces its figures. If neither has, the loaded rows are a sample.
import { useMemo, useState } from 'preact/hooks';
import { ErrorNotice } from '../../shared/components.tsx';
import { formatCount, formatNumber } from '../../shared/format.ts';
import { useQuery } from '../../shared/hooks.tsx';
import { lacksField, SAMPLE_ROWS, TOP_VALUES, type FieldSummary } from '../../../client/display/columns.ts';
import { useExplorer } from '../context.tsx';
import { searchOptionsOf } from '../query.ts';
import { LIMITS, type Results } from '../results.ts';
import { formatShare } from '../summary.ts';
import { type Progress } from '../worker/jobs.ts';
import { Value } from './value.tsx';

const VALUE_CHARS = 200;
/** Number of values to show at first. More would push the other fields out of view. */
const SHOWN_FIRST = 5;

interface Props {
  readonly results: Results;
  readonly field: FieldSummary;
}

export function TopValues({ results, field }: Props) {
  const { runJob, askNode, query } = useExplorer();
  const { name } = field;
  const { from, to, listing } = results;
  // `label` stands for whole labels, which no search counts. A field that only a rule gives to
  // older events is not among those of the rows.
  const isInRows = !results.scan.next && sampleOf(results) === results.count && field.events > 0;
  const needsCount = name !== 'label' && !isInRows;
  const [isAsked, setAsked] = useState(false);
  const isShort = !results.scan.next && results.unreadMatches === 0 && results.bytes <= LIMITS.unaskedBytes;
  const wantsProof = needsCount && (isAsked || isShort);

  const [counting, setCounting] = useState<Progress>();
  const [isStopped, setStopped] = useState(false);
  const asksNode = needsCount && !isStopped;
  const node = useQuery(
    async (signal) =>
      asksNode
        ? askNode?.({ query, to, by: [name], top: TOP_VALUES }, { signal, onProgress: setCounting })
        : undefined,
    [asksNode, askNode !== undefined],
  );
  // Counting reads the searched versions again. Collapsing the field cancels the count.
  const [counted, setCounted] = useState(0);
  // With a limit, the count reads what the complete search did: a tenant's chain, and not the whole
  // log.
  const options = { ...searchOptionsOf(query), from, to, limit: to + 1 };
  const request = { text: query.text, options, field: name };
  const onProgress = ({ matches }: Progress): void => setCounted(matches);
  const proven = useQuery(
    async (signal) => (wantsProof ? runJob('countValues', request, { signal, onProgress }) : undefined),
    [wantsProof],
  );

  const error = proven.error ?? (node.error?.kind === 'verification' ? node.error : undefined);
  if (error) return <ErrorNotice error={error} />;
  if (proven.value) {
    const { status, unreadable, overflow } = proven.value;
    return (
      <>
        <p>
          Counted in {formatCount(status.matches, 'event')}.
          {unreadable > 0 && ` ${formatNumber(unreadable)} could not be read.`}
          {overflow > 0 && ` ${formatCount(overflow, 'further value')} did not fit in memory.`}
        </p>
        <Bars name={name} {...proven.value} total={status.matches} />
      </>
    );
  }
  const top = node.value && Object.hasOwn(node.value.by, name) ? node.value.by[name] : undefined;
  if (asksNode && askNode && !node.value && !node.error) {
    if (!counting) return <p>Counting…</p>;
    return (
      <p>
        Counting, {formatShare(counting.read, counting.total)} done.{' '}
        <button type="button" class="link" onClick={() => setStopped(true)}>
          Stop
        </button>
      </p>
    );
  }
  return (
    <>
      {node.value && top ? (
        <>
          <p>
            The node's {top.isApproximate ? 'approximate count' : 'count'} in{' '}
            {formatCount(node.value.count, 'event')}, not verified.
          </p>
          <Bars name={name} {...top} total={node.value.count} />
        </>
      ) : (
        <Sample results={results} field={field} />
      )}
      {node.error?.code === 'search-timeout' && (
        <p>The node could not count all in time. Narrow the time range.</p>
      )}
      {wantsProof && <p>Verifying: {formatCount(counted, 'event')} so far</p>}
      {needsCount && !wantsProof && !listing && (
        <p>
          <button type="button" class="link" onClick={() => setAsked(true)}>
            {top ? 'Verify' : 'Count'} all {formatNumber(results.count)}
          </button>
        </p>
      )}
    </>
  );
}

const sampleOf = ({ rows }: Results): number => Math.min(SAMPLE_ROWS, rows.length);

function Sample({ results, field }: Props) {
  const sample = sampleOf(results);
  const missing = useMemo(
    () => results.rows.slice(0, sample).filter((row) => lacksField(row, field.name)).length,
    [field],
  );
  const isAll = sample === results.count && !results.scan.next;
  return (
    <>
      <p>
        In {formatNumber(field.events)} of {formatCount(sample, isAll ? 'event' : 'sampled event')}.
      </p>
      <Bars {...field} missing={missing} total={sample} isSample={!isAll} />
    </>
  );
}

interface BarsProps extends Omit<FieldSummary, 'events'> {
  /** The number of events without the field. */
  readonly missing: number;
  readonly total: number;
  readonly isSample?: boolean;
}

function Bars({ name, values, missing, total, isSample }: BarsProps) {
  const [shown, setShown] = useState(SHOWN_FIRST);
  const share = (count: number) => ({ '--share': `${(100 * count) / total}%` });
  return (
    <>
      <ol class="top-values" data-sample={isSample || undefined}>
        {values.slice(0, shown).map(({ value, count }) => (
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
      {shown < Math.min(values.length, TOP_VALUES) && (
        <p>
          <button type="button" class="link" onClick={() => setShown(TOP_VALUES)}>
            More values
          </button>
        </p>
      )}
    </>
  );
}
