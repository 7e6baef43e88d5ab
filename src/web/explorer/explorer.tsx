// The audit log explorer: search, verdict, histogram, field list, table and detail panel.
import { type ComponentChildren } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { QedError } from '../../base/errors.ts';
import { type Client } from '../../client/client.ts';
import { FailureListener, needsKey } from '../console/components.tsx';
import { type LogHeadState } from '../console/hooks.tsx';
import { SAMPLE_ROWS, summarizeFields } from './columns.ts';
import { ExportMenu } from './export/export-menu.tsx';
import { Histogram } from './histogram/histogram.tsx';
import { OpenEvent } from './open-event.tsx';
import { TenantMenu, TimeMenu } from './menus.tsx';
import { type ExplorerQuery, type View } from './query.ts';
import { InvalidQuery, SearchBar } from './search-bar.tsx';
import { summarize } from './summary.ts';
import { Table } from './table.tsx';
import { useResults } from './use-results.tsx';
import { VerdictLine } from './verdict-line.tsx';
import { FieldList } from './fields/field-list.tsx';
import { type Field } from './fields/message.ts';
import { QueryContext } from './fields/value.tsx';
import { NoMatches } from './no-matches.tsx';
import { readQuery, withFilter } from './query-text.ts';
import { ScanProgress } from './scan-progress.tsx';
import { type RunJob } from './worker/jobs.ts';

const CONTRADICTION = new QedError('log-invalid', 'the log has signed conflicting statements');
const EMPTY = new QedError('log-empty', 'the node reports that the log is empty');

interface ExplorerProps {
  readonly client: Client;
  readonly runJob: RunJob;
  readonly head: LogHeadState;
  readonly hasEvidence: boolean;
  readonly view: View;
  readonly onNavigate: (view: View) => void;
  /** Starts the polling of `head` again after an error. */
  readonly onRestart: () => void;
  readonly canSwitchTenant: boolean;
  /** Undefined if a link would not restore the view. */
  readonly linkTo?: (view: View) => string;
  /** Replaces the search bar if the user cannot type a query. */
  readonly fixedFilter?: ComponentChildren;
  /** Explains where the trusted key comes from. */
  readonly basis: ComponentChildren;
  readonly renderDenied: (error: QedError) => ComponentChildren;
}

export function Explorer(props: ExplorerProps) {
  const { client, runJob, head, view, onNavigate, canSwitchTenant, fixedFilter } = props;
  const { utc } = view;
  const [isLive, setLive] = useState(false);
  const [attempt, setAttempt] = useState(0);
  const query = useMemo(() => ({ ...view.query }), [JSON.stringify(view.query), attempt]);
  const [showsFields, setShowsFields] = useState(
    () => !query.viewerScope && matchMedia('(min-width: 64rem)').matches,
  );
  const { highlight, problem } = useMemo(() => readQuery(query.text), [query]);
  const loaded = useResults(runJob, query, problem ? undefined : head.newest, isLive);
  // A failed verification in any part of the page stays until the user starts again.
  const [earlier, setFailure] = useState<QedError>();
  const errors = [props.hasEvidence ? CONTRADICTION : undefined, earlier, loaded.error, head.error];
  const failure = errors.find((one) => one?.kind === 'verification');
  useEffect(() => setFailure((before) => before ?? failure), [failure]);
  const error =
    failure ?? errors.find(needsKey) ?? loaded.error ?? head.error ?? (head.isEmpty ? EMPTY : undefined);
  const summary = summarize(query, loaded.results, error, utc, Date.now());
  // After a failure, no earlier response is displayed either.
  const results = summary.status === 'failed' || needsKey(error) ? undefined : loaded.results;
  const columns = view.columns ?? loaded.columns;
  const fields = useMemo(
    () => summarizeFields(results?.rows ?? []),
    [results?.rows[0], Math.min(SAMPLE_ROWS, results?.rows.length ?? 0)],
  );
  const hasRows = results !== undefined && results.rows.length > 0;
  const isUnfinished = loaded.scan.state !== 'done' && !error;

  const search = (change: Partial<ExplorerQuery>): void =>
    onNavigate({ ...view, query: { ...query, ...change }, event: undefined });
  const filter = (field: Field, isExcluded: boolean): void =>
    search({ text: withFilter(query.text, field, isExcluded) });
  const open = (event: number | undefined): void => onNavigate({ ...view, event });
  const shared = { runJob, query, columns, onVerdict: loaded.onVerdict };

  function refresh(): void {
    if (head.error) props.onRestart();
    setFailure(undefined);
    setAttempt(attempt + 1);
  }

  if (error?.code === 'unauthorized') return <>{props.renderDenied(error)}</>;
  const queryBar = (
    <div class="query">
      {canSwitchTenant && (
        <TenantMenu client={client} tenant={query.tenant} onChange={(tenant) => search({ tenant })} />
      )}
      {fixedFilter ?? (
        <SearchBar
          client={client}
          query={query}
          fields={fields}
          problem={problem}
          onSubmit={(text) => (text === query.text ? refresh() : search({ text }))}
        />
      )}
      <TimeMenu
        query={query}
        utc={utc}
        onChange={search}
        onZone={(isUtc) => onNavigate({ ...view, utc: isUtc })}
      />
    </div>
  );
  return (
    <FailureListener.Provider value={setFailure}>
      <div class="explorer">
        {queryBar}
        {error?.code === 'forbidden' ? (
          props.renderDenied(error)
        ) : problem && !failure ? (
          <InvalidQuery text={query.text} problem={problem} />
        ) : (
          <div class="status">
            <VerdictLine summary={summary} verdict={results?.verdict} error={error}>
              {props.basis}
            </VerdictLine>
            <div class="actions">
              <button type="button" class="live" aria-pressed={isLive} onClick={() => setLive(!isLive)}>
                Live
              </button>
              <button type="button" onClick={refresh}>
                Refresh
              </button>
              <button type="button" aria-pressed={showsFields} onClick={() => setShowsFields(!showsFields)}>
                Fields
              </button>
              {!failure && <ExportMenu {...shared} client={client} />}
            </div>
          </div>
        )}
        {isUnfinished && !problem && <ScanProgress {...loaded} />}
        {hasRows && (
          <Histogram
            results={results}
            query={query}
            utc={utc}
            onZoom={(since, until) => search({ since, until })}
          />
        )}
        <QueryContext.Provider
          value={{ highlight, onFilter: fixedFilter === undefined ? filter : undefined }}
        >
          <div class="results">
            {isUnfinished && !problem && !hasRows && <div class="rows skeleton" />}
            {failure && (
              <div class="rows nothing">
                <h2>Do not trust this result</h2>
                <p>
                  The log, or something between it and this browser, sent a response that does not match the
                  log's signatures. No rows are shown. Report this to the operator and to your auditor.
                </p>
              </div>
            )}
            {results && !hasRows && !results.scan.next && (
              <NoMatches query={query} results={results} onChange={search} />
            )}
            {hasRows && showsFields && fields.length + columns.length > 0 && (
              <FieldList
                {...shared}
                results={results}
                fields={fields}
                onColumns={(chosen) => onNavigate({ ...view, columns: chosen })}
              />
            )}
            {hasRows && (
              <Table
                key={query}
                results={results}
                columns={columns}
                utc={utc}
                selected={view.event}
                onOpen={open}
                onEdge={loaded.onEdge}
              />
            )}
            {results && view.event !== undefined && (
              <OpenEvent
                key={view.event}
                {...shared}
                client={client}
                version={view.event}
                rows={results.rows}
                permalink={props.linkTo?.(view)}
                utc={utc}
                onOpen={open}
                onClose={() => open(undefined)}
              />
            )}
          </div>
        </QueryContext.Provider>
      </div>
    </FailureListener.Provider>
  );
}
