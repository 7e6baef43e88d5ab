// The audit log explorer: search, verdict, histogram, field list, table and detail panel.
import { type ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { DetailPanel } from './detail/detail-panel.tsx';
import {
  Actions,
  canExport,
  ExplorationProvider,
  useExploration,
  useQuestion,
  type ExplorationProps,
} from './exploration.tsx';
import { ExportMenu } from './export/export-menu.tsx';
import { FieldList } from './fields/field-list.tsx';
import { FieldTable } from './fields/field-table.tsx';
import { useFields } from './fields/use-fields.tsx';
import { Histogram } from './histogram/histogram.tsx';
import { TenantMenu, TimeMenu } from './menus.tsx';
import { type View } from './query.ts';
import { NoRows, ResultsArea } from './results-area.tsx';
import { ScanProgress } from './scan-progress.tsx';
import { InvalidQuery, SearchBar } from './search-bar.tsx';
import { VerdictLine } from './verdict-line.tsx';

interface ExplorerProps extends ExplorationProps {
  readonly canSwitchTenant: boolean;
  /** Content that replaces the explorer while the log has no events. */
  readonly whenEmpty: ComponentChildren;
  /** Returns a link that restores the view. */
  readonly linkTo: (view: View) => string;
  /** Content that replaces the search bar if the user cannot type a query. */
  readonly fixedFilter?: ComponentChildren;
}

export function Explorer(props: ExplorerProps) {
  const { view, canSwitchTenant, fixedFilter } = props;
  const exploration = useExploration(props, useQuestion(view.query), fixedFilter === undefined);
  const { state, scan, results, problem, error, failure, unfinished, attempt, submit, onEdge } = exploration;
  const { query, columns, event, askNode } = state;
  const [showsFields, setShowsFields] = useState(() => matchMedia('(min-width: 64rem)').matches);
  const fields = useFields(query, results, scan.kind === 'quick' ? undefined : askNode, attempt);

  if (error?.code === 'unauthorized') return <>{props.renderDenied(error)}</>;
  if (exploration.isLogEmpty) return <>{props.whenEmpty}</>;
  const hasRows = results !== undefined && results.rows.length > 0;
  return (
    <ExplorationProvider {...exploration}>
      <div class="explorer">
        <div class="query">
          {canSwitchTenant && <TenantMenu />}
          {fixedFilter ?? <SearchBar text={query.text} fields={fields} problem={problem} onSubmit={submit} />}
          <TimeMenu />
        </div>
        {error?.code === 'forbidden' ? (
          props.renderDenied(error)
        ) : problem && !failure ? (
          <InvalidQuery text={query.text} problem={problem} onSubmit={submit} />
        ) : (
          <>
            <VerdictLine {...exploration} isTechnical>
              <Actions {...exploration}>
                <button type="button" aria-pressed={showsFields} onClick={() => setShowsFields(!showsFields)}>
                  Fields
                </button>
                {canExport(exploration) && <ExportMenu key={JSON.stringify(query)} isTechnical />}
              </Actions>
            </VerdictLine>
            {unfinished && <ScanProgress scan={unfinished} setPaused={exploration.setPaused} />}
            {hasRows && results.times.buckets.length > 0 && <Histogram results={results} />}
            <ResultsArea {...exploration} NoRows={NoRows}>
              {hasRows && showsFields && fields.length + columns.length > 0 && (
                <FieldList results={results} fields={fields} />
              )}
              {hasRows && <FieldTable key={query} results={results} onEdge={onEdge} />}
              {results && event !== undefined && (
                <DetailPanel key={event} version={event} rows={results.rows} link={props.linkTo(view)} />
              )}
            </ResultsArea>
          </>
        )}
      </div>
    </ExplorationProvider>
  );
}
