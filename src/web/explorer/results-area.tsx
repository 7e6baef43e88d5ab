// Everything below the verdict: progress, histogram, field list, table and detail panel.
import { type FieldSummary } from '../../client/display/columns.ts';
import { useExplorer } from './context.tsx';
import { Histogram } from './histogram/histogram.tsx';
import { Table } from './table.tsx';
import { FieldList } from './fields/field-list.tsx';
import { NoMatches } from './no-matches.tsx';
import { ScanProgress } from './scan-progress.tsx';
import { DetailPanel } from './detail/detail-panel.tsx';
import { type Move, type Results } from './results.ts';
import { type SearchRun } from './search-run.ts';

interface Props {
  readonly results: Results | undefined;
  /** The search, while it runs or is paused. */
  readonly unfinished: SearchRun | undefined;
  /** True after a failed verification. */
  readonly hasFailed: boolean;
  /** Undefined hides the field list. */
  readonly fields: readonly FieldSummary[] | undefined;
  /** Restores the view. Undefined where a link would not work, as in a viewer. */
  readonly link: string | undefined;
  readonly onEdge: (move: Move) => void;
}

export function ResultsArea({ results, unfinished, hasFailed, fields, link, onEdge }: Props) {
  const { query, columns, event } = useExplorer();
  const hasRows = results !== undefined && results.rows.length > 0;
  const isEmpty = results !== undefined && !hasRows && (results.quick !== undefined || !results.scan.next);
  return (
    <>
      {unfinished && <ScanProgress run={unfinished} />}
      {hasRows && results.times.buckets.length > 0 && <Histogram results={results} />}
      <div class="results">
        {unfinished && !hasRows && !isEmpty && <div class="panel rows" />}
        {hasFailed && (
          <div class="panel rows nothing">
            <h2>Do not trust this result</h2>
            <p>
              The log, or something between it and this browser, sent a response that contradicts the signed
              log. No rows are shown. Report this to the operator and to your auditor.
            </p>
          </div>
        )}
        {isEmpty && <NoMatches results={results} />}
        {hasRows && fields && fields.length + columns.length > 0 && (
          <FieldList results={results} fields={fields} />
        )}
        {hasRows && <Table key={query} results={results} onEdge={onEdge} />}
        {results && event !== undefined && (
          <DetailPanel key={event} version={event} rows={results.rows} link={link} />
        )}
      </div>
    </>
  );
}
