// The audit log explorer: search, verdict, histogram, table and detail panel.
import { type ComponentChildren } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { QedError } from '../../base/errors.ts';
import { type Client } from '../../client/client.ts';
import { FailureListener, needsKey } from '../console/components.tsx';
import { type LogHeadState } from '../console/hooks.tsx';
import { textOf, titleOf } from './columns.ts';
import { ExportMenu } from './export/export-menu.tsx';
import { Histogram } from './histogram/histogram.tsx';
import { OpenEvent } from './open-event.tsx';
import { ColumnMenu, TenantChoices, TenantMenu, TimeMenu } from './menus.tsx';
import { requireLabel, type ExplorerQuery, type View } from './query.ts';
import { SearchBar } from './search-bar.tsx';
import { SimilarLabels } from './similar-labels.tsx';
import { summarize } from './summary.ts';
import { Table } from './table.tsx';
import { useResults } from './use-results.tsx';
import { VerdictLine } from './verdict-line.tsx';

const CONTRADICTION = new QedError('log-invalid', 'the log has signed conflicting statements');
const EMPTY = new QedError('log-empty', 'the node reports that the log is empty');

interface ExplorerProps {
  readonly client: Client;
  readonly head: LogHeadState;
  readonly hasEvidence: boolean;
  readonly view: View;
  readonly onNavigate: (view: View) => void;
  /** Starts the polling of `head` again after an error. */
  readonly onRestart: () => void;
  readonly canSwitchTenant: boolean;
  /** Undefined if a link would not restore the view. */
  readonly linkTo?: (view: View) => string;
  /** Replaces the search bar if the user cannot choose labels. */
  readonly fixedFilter: ComponentChildren;
  /** Explains where the trusted key comes from. */
  readonly basis: ComponentChildren;
  readonly renderDenied: (error: QedError) => ComponentChildren;
}

export function Explorer(props: ExplorerProps) {
  const { client, head, view, onNavigate, canSwitchTenant, fixedFilter } = props;
  const { utc } = view;
  const [isLive, setLive] = useState(false);
  const [attempt, setAttempt] = useState(0);
  const query = useMemo(() => ({ ...view.query }), [JSON.stringify(view.query), attempt]);
  const loaded = useResults(client, query, head.newest, isLive);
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

  const search = (change: Partial<ExplorerQuery>): void =>
    onNavigate({ ...view, query: { ...query, ...change }, event: undefined });
  const filter = (label: string): void => search({ clauses: requireLabel(query.clauses, label) });
  const switchTenant = (tenant: string | undefined): void => search({ tenant });

  function refresh(): void {
    if (head.error) props.onRestart();
    setFailure(undefined);
    setAttempt(attempt + 1);
  }

  if (error?.code === 'unauthorized') return <>{props.renderDenied(error)}</>;
  return (
    <FailureListener.Provider value={setFailure}>
      <div class="explorer">
        <div class="query">
          {canSwitchTenant && <TenantMenu client={client} tenant={query.tenant} onChange={switchTenant} />}
          {fixedFilter ?? (
            <SearchBar client={client} query={query} onChange={(clauses) => search({ clauses })} />
          )}
          <TimeMenu query={query} utc={utc} onChange={(since, until) => search({ since, until })} />
        </div>
        {error?.code === 'forbidden' ? (
          props.renderDenied(error)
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
              <ColumnMenu
                rows={results?.rows ?? []}
                columns={columns}
                utc={utc}
                onChange={(change) => onNavigate({ ...view, ...change })}
              />
              {!failure && (
                <ExportMenu
                  client={client}
                  query={query}
                  utc={utc}
                  onVerdict={loaded.onVerdict}
                  columns={columns.map((column) => ({
                    title: titleOf(column),
                    valueOf: (event) => textOf(event, column),
                  }))}
                />
              )}
            </div>
          </div>
        )}
        {results && results.rows.length > 0 && (
          <Histogram
            client={client}
            query={query}
            head={isLive ? head.newest?.snapshot.version : loaded.seen}
            utc={utc}
            onZoom={(since, until) => search({ since, until })}
          />
        )}
        <div class="results">
          {summary.status === 'pending' && <div class="rows skeleton" />}
          {failure && (
            <div class="rows nothing">
              <h2>Do not trust this result</h2>
              <p>
                The log, or something between it and this browser, sent a response that does not match the
                log's signatures. No rows are shown. Report this to the operator and to your auditor.
              </p>
            </div>
          )}
          {results?.rows.length === 0 && (
            <div class="rows nothing">
              <h2>{summary.status === 'verified' ? 'No events match' : 'No events to show'}</h2>
              {query.clauses.length > 0 && fixedFilter === undefined && (
                <>
                  <p>The search matches whole labels, such as actor:alice. It does not read payloads.</p>
                  <SimilarLabels client={client} query={query} onChange={(clauses) => search({ clauses })} />
                </>
              )}
              {(query.since ?? query.until) !== undefined && (
                <>
                  <p>
                    The time range applies to when the log received an event, not to a time in its payload.
                  </p>
                  <button type="button" onClick={() => search({ since: undefined, until: undefined })}>
                    Search all time
                  </button>
                </>
              )}
              {canSwitchTenant && query.tenant === undefined && fixedFilter === undefined && (
                <div class="tenants" role="group" aria-label="Other tenants">
                  <TenantChoices client={client} onChange={switchTenant} />
                </div>
              )}
            </div>
          )}
          {results && results.rows.length > 0 && (
            <Table
              key={query}
              results={results}
              columns={columns}
              utc={utc}
              selected={view.event}
              onOpen={(event) => onNavigate({ ...view, event })}
              onFilter={fixedFilter === undefined ? filter : undefined}
              onEdge={loaded.onEdge}
            />
          )}
          {results && view.event !== undefined && (
            <OpenEvent
              key={view.event}
              client={client}
              query={query}
              version={view.event}
              rows={results.rows}
              permalink={props.linkTo?.(view)}
              utc={utc}
              onFilter={fixedFilter === undefined ? filter : undefined}
              onVerdict={loaded.onVerdict}
              onClose={() => onNavigate({ ...view, event: undefined })}
            />
          )}
        </div>
      </div>
    </FailureListener.Provider>
  );
}
