// The audit log explorer: search, verdict, histogram, field list, table and detail panel.
import { type ComponentChildren } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { QedError } from '../../base/errors.ts';
import { FailureListener, needsKey } from '../console/components.tsx';
import { useCounter, useHead } from '../console/hooks.tsx';
import { useFields } from './fields/use-fields.tsx';
import { ExportMenu } from './export/export-menu.tsx';
import { Histogram } from './histogram/histogram.tsx';
import { TenantMenu, TimeMenu } from './menus.tsx';
import { type View } from './query.ts';
import { InvalidQuery, SearchBar } from './search-bar.tsx';
import { notesOfResults, summarize } from './summary.ts';
import { Table } from './table.tsx';
import { useSearchRun } from './use-search-run.tsx';
import { VerdictLine } from './verdict-line.tsx';
import { FieldList } from './fields/field-list.tsx';
import { NoMatches } from './no-matches.tsx';
import { readQuery } from './query-text.ts';
import { ScanProgress } from './scan-progress.tsx';
import { DetailPanel } from './detail/detail-panel.tsx';
import { ExplorerContext, type ExplorerState } from './context.tsx';
import { type Findings, type LogConnection } from '../console/connect.tsx';
import { type Info } from '../../client/responses.ts';
import { type SnapshotFound } from '../../client/proof-requests.ts';

const CONTRADICTION = new QedError('log-invalid', 'the log has signed conflicting statements');
const EMPTY = new QedError('log-empty', 'the node reports that the log is empty');

interface ExplorerProps {
  readonly log: Pick<LogConnection, 'client' | 'runJob'> & { readonly info?: Info };
  readonly findings: Findings;
  readonly view: View;
  readonly onNavigate: (view: View) => void;
  /** Starts the polling of the head again after an error. */
  readonly onRestart: () => void;
  readonly canSwitchTenant?: boolean;
  /** Replaces the explorer while the log has no events. */
  readonly whenEmpty?: ComponentChildren;
  /** Undefined if a link would not restore the view. */
  readonly linkTo?: (view: View) => string;
  /** Replaces the search bar if the user cannot type a query. */
  readonly fixedFilter?: ComponentChildren;
  /** Explains where the trusted key comes from. */
  readonly renderBasis: (newest: SnapshotFound) => ComponentChildren;
  readonly renderDenied: (error: QedError) => ComponentChildren;
}

export function Explorer(props: ExplorerProps) {
  const { log, view, onNavigate, canSwitchTenant, fixedFilter } = props;
  const head = useHead(log.client, log.info?.version === null);
  const [isLive, setLive] = useState(false);
  const [attempt, retry] = useCounter();
  const query = useMemo(() => ({ ...view.query }), [JSON.stringify(view.query), attempt]);
  const [showsFields, setShowsFields] = useState(
    () => !query.viewerScope && matchMedia('(min-width: 64rem)').matches,
  );
  const { highlight, problem } = useMemo(() => readQuery(query.text), [query]);
  const run = useSearchRun(log.runJob, query, problem ? undefined : head.newest, isLive);
  // A failed verification in any part of the page stays until the user starts again.
  const [earlier, setFailure] = useState<QedError>();
  const errors = [props.findings.evidence && CONTRADICTION, earlier, run.error, head.error];
  const failure = errors.find((one) => one?.kind === 'verification');
  useEffect(() => setFailure((before) => before ?? failure), [failure]);
  const error =
    failure ?? errors.find(needsKey) ?? run.error ?? head.error ?? (head.isEmpty ? EMPTY : undefined);
  const summary = summarize(query, run.results, error, view.utc, Date.now());
  // After a failure, no earlier response is displayed either.
  const results = summary.status === 'failed' || needsKey(error) ? undefined : run.results;
  const notes = results && !error ? notesOfResults(query, results) : [];
  const columns = view.columns ?? run.columns ?? [];
  const askNode: ExplorerState['askNode'] = run.hasNodeAnswer
    ? (request, signal) => log.runJob('readStats', request, { signal })
    : undefined;
  const fields = useFields(query, results, run.scan.kind === 'quick' ? undefined : askNode, attempt);
  const hasRows = results !== undefined && results.rows.length > 0;
  const isEmpty = results !== undefined && !hasRows && (results.quick !== undefined || !results.scan.next);
  const isUnfinished = run.scan.state !== 'done' && !error;

  const state: ExplorerState = {
    ...view,
    client: log.client,
    async runJob(name, input, control): Promise<never> {
      const result = await log.runJob(name, input, control);
      control?.signal?.throwIfAborted();
      run.addVerdict(result.status.verdict);
      return result as never;
    },
    askNode,
    query,
    columns,
    highlight,
    canFilter: fixedFilter === undefined,
    navigate: (change) => onNavigate({ ...view, ...change }),
    search: (change) => onNavigate({ ...view, query: { ...query, ...change }, event: undefined }),
    onVerdict: (verdict) => run.addVerdict(verdict),
  };

  function refresh(): void {
    if (head.error) props.onRestart();
    setFailure(undefined);
    retry();
  }

  if (error?.code === 'unauthorized') return <>{props.renderDenied(error)}</>;
  if (head.isEmpty && props.whenEmpty) return <>{props.whenEmpty}</>;
  const page = (
    <div class="explorer">
      <div class="query">
        {canSwitchTenant && <TenantMenu />}
        {fixedFilter ?? <SearchBar fields={fields} problem={problem} onRefresh={refresh} />}
        <TimeMenu />
      </div>
      {error?.code === 'forbidden' ? (
        props.renderDenied(error)
      ) : problem && !failure ? (
        <InvalidQuery text={query.text} problem={problem} />
      ) : (
        <div class="status">
          <VerdictLine
            summary={summary}
            verdict={results?.verdict}
            notes={notes}
            remark={error ? undefined : run.remark}
            rules={error ? [] : (results?.rules ?? [])}
            error={error}
          >
            {head.newest && props.renderBasis(head.newest)}
          </VerdictLine>
          <div class="actions">
            <button type="button" aria-pressed={isLive} onClick={() => setLive(!isLive)}>
              Live
            </button>
            <button type="button" onClick={refresh}>
              Refresh
            </button>
            <button type="button" aria-pressed={showsFields} onClick={() => setShowsFields(!showsFields)}>
              Fields
            </button>
            {!failure && <ExportMenu key={JSON.stringify(query)} />}
          </div>
        </div>
      )}
      {isUnfinished && !problem && <ScanProgress run={run} />}
      {hasRows && results.times.buckets.length > 0 && <Histogram results={results} />}
      <div class="results">
        {isUnfinished && !problem && !hasRows && !isEmpty && <div class="panel rows" />}
        {failure && (
          <div class="panel rows nothing">
            <h2>Do not trust this result</h2>
            <p>
              The log, or something between it and this browser, sent a response that contradicts the signed
              log. No rows are shown. Report this to the operator and to your auditor.
            </p>
          </div>
        )}
        {isEmpty && <NoMatches results={results} />}
        {hasRows && showsFields && fields.length + columns.length > 0 && (
          <FieldList results={results} fields={fields} />
        )}
        {hasRows && (
          <Table
            key={query}
            results={results}
            onEdge={(move) => head.newest && void run.move(move, head.newest.snapshot)}
          />
        )}
        {results && view.event !== undefined && (
          <DetailPanel
            key={view.event}
            version={view.event}
            rows={results.rows}
            link={props.linkTo?.(view)}
          />
        )}
      </div>
    </div>
  );
  return (
    <FailureListener.Provider value={setFailure}>
      <ExplorerContext.Provider value={state}>{page}</ExplorerContext.Provider>
    </FailureListener.Provider>
  );
}
