// The audit log explorer: search, verdict, histogram, field list, table and detail panel.
import { type ComponentChildren } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { QedError } from '../../base/errors.ts';
import { FailureListener, needsKey } from '../console/components.tsx';
import { useCounter, useHead, type LogHeadState } from '../console/hooks.tsx';
import { useFields } from './fields/use-fields.tsx';
import { ExportMenu } from './export/export-menu.tsx';
import { TenantMenu, TimeMenu } from './menus.tsx';
import { NamesNote, SearchByName } from './names/named.tsx';
import { type View } from './query.ts';
import { InvalidQuery, SearchBar } from './search-bar.tsx';
import { notesOfResults, summarize } from './summary.ts';
import { ResultsArea } from './results-area.tsx';
import { useSearchRun } from './use-search-run.tsx';
import { VerdictLine } from './verdict-line.tsx';
import { readQuery } from './query-text.ts';
import { ExplorerContext, type ExplorerState } from './context.tsx';
import { type Findings, type LogConnection } from '../console/connect.tsx';
import { type Info } from '../../client/responses.ts';
import { type SnapshotFound } from '../../client/proof-requests.ts';

const CONTRADICTION = new QedError('log-invalid', 'the log has signed conflicting statements');
const EMPTY = new QedError('log-empty', 'the node reports that the log is empty');

interface ExplorerProps {
  readonly log: Pick<LogConnection, 'client' | 'runJob'> & { readonly info?: Info };
  readonly findings: Findings;
  readonly names?: ExplorerState['names'];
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

/** A failed verification in any part of the page stays until the user starts again. */
function useErrors({ evidence }: Findings, searchError: QedError | undefined, head: LogHeadState) {
  const [earlier, setFailure] = useState<QedError>();
  const errors = [evidence && CONTRADICTION, earlier, searchError, head.error];
  const failure = errors.find((one) => one?.kind === 'verification');
  useEffect(() => setFailure((before) => before ?? failure), [failure]);
  const error =
    failure ?? errors.find(needsKey) ?? searchError ?? head.error ?? (head.isEmpty ? EMPTY : undefined);
  return { failure, error, setFailure };
}

function statsReader({ runJob }: ExplorerProps['log']): ExplorerState['askNode'] {
  return (request, signal) => runJob('readStats', request, { signal });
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
  const { failure, error, setFailure } = useErrors(props.findings, run.error, head);
  const summary = summarize(query, run.results, error, view.utc, Date.now());
  // After a failure, no earlier response is displayed either.
  const results = summary.status === 'failed' || needsKey(error) ? undefined : run.results;
  const askNode = run.hasNodeAnswer ? statsReader(log) : undefined;
  const fields = useFields(query, results, run.scan.kind === 'quick' ? undefined : askNode, attempt);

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
    names: props.names,
    query,
    columns: view.columns ?? run.columns ?? [],
    highlight,
    canFilter: fixedFilter === undefined,
    navigate: (change) => onNavigate({ ...view, ...change }),
    search: (change) => onNavigate({ ...view, query: { ...query, ...change }, event: undefined }),
    onVerdict: (verdict) => run.addVerdict(verdict),
  };

  function refresh(): void {
    if (head.error) props.onRestart();
    props.names?.forget();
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
            notes={results && !error ? notesOfResults(query, results) : []}
            remark={error ? undefined : run.remark}
            rules={error ? [] : (results?.rules ?? [])}
            error={error}
          >
            {head.newest && props.renderBasis(head.newest)}
            <NamesNote />
          </VerdictLine>
          <div class="actions">
            <Toggle name="Live" isOn={isLive} onChange={setLive} />
            <button type="button" onClick={refresh}>
              Refresh
            </button>
            <Toggle name="Fields" isOn={showsFields} onChange={setShowsFields} />
            {!failure && <ExportMenu key={JSON.stringify(query)} />}
          </div>
        </div>
      )}
      {results && <SearchByName />}
      <ResultsArea
        results={results}
        unfinished={run.scan.state === 'done' || error || problem ? undefined : run}
        hasFailed={failure !== undefined}
        fields={showsFields ? fields : undefined}
        link={props.linkTo?.(view)}
        onEdge={(move) => head.newest && void run.move(move, head.newest.snapshot)}
      />
    </div>
  );
  return (
    <FailureListener.Provider value={setFailure}>
      <ExplorerContext.Provider value={state}>{page}</ExplorerContext.Provider>
    </FailureListener.Provider>
  );
}

interface ToggleProps {
  readonly name: string;
  readonly isOn: boolean;
  readonly onChange: (isOn: boolean) => void;
}

function Toggle({ name, isOn, onChange }: ToggleProps) {
  return (
    <button type="button" aria-pressed={isOn} onClick={() => onChange(!isOn)}>
      {name}
    </button>
  );
}
