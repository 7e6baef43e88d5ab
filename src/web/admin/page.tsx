// The parts of an administration page: its heading, its verified state, tables and the history.
import { type ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { hasCode, type QedError } from '../../core/base/errors.ts';
import { type Verdict } from '../../core/base/verdict.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { type Scope } from '../../core/protocol/system-events/log-view.ts';
import { ErrorNotice, needsKey, Note } from '../shared/components.tsx';
import { formatNumber, sentence, VERDICT_LABELS, VERDICT_TONES } from '../shared/format.ts';
import { useCounter, useQuery } from '../shared/hooks.tsx';
import { formatInstant } from '../shared/time.ts';
import { useAdmin } from './context.tsx';

const HISTORY_ROWS = 20;

interface HeadingProps {
  readonly title: string;
  /** The scope that the changes on this page require. */
  readonly scope?: Scope;
  readonly children: ComponentChildren;
}

export function Heading({ title, scope, children }: HeadingProps) {
  const { caller, log } = useAdmin();
  return (
    <>
      <h1>{title}</h1>
      <p class="quiet introduction">{children}</p>
      {scope && !caller.scopes.includes(scope) && (
        <p>
          <span class="badge">Read-only</span>
          {log.info.role === 'archive' ? (
            'An archive cannot be changed.'
          ) : (
            <>
              To make changes, <a href="#/sign-in">use an API key</a> with the {scope} scope.
            </>
          )}
        </p>
      )}
    </>
  );
}

/** Shows text that others have chosen, so that it can neither hide nor reorder anything. */
export const Untrusted = ({ text }: { readonly text: string }) => <bdi>{revealControls(text)}</bdi>;

export function Time({ time }: { readonly time: number }) {
  return <span class="instant">{formatInstant(time).replace(/:\d\d UTC$/, ' UTC')}</span>;
}

interface Proven {
  readonly verdict: Verdict;
}

interface LoggedState<Value> {
  /**
   * The loaded state, or null while the log is empty. A reload keeps it, so that its buttons keep
   * the focus.
   */
  readonly value: Value | null | undefined;
  readonly error: QedError | undefined;
  readonly isLoading: boolean;
  readonly reload: () => void;
}

export function useLogged<Value>(
  load: (signal: AbortSignal) => Promise<Value | null>,
  keys: readonly unknown[] = [],
): LoggedState<Value> {
  const [attempt, reload] = useCounter();
  const { value, latest, error } = useQuery(
    (signal) =>
      load(signal).catch((caught: unknown) => {
        if (hasCode(caught, 'log-empty')) return null;
        throw caught;
      }),
    [attempt, ...keys],
  );
  return { value: latest, error, isLoading: value === undefined, reload };
}

interface VerifiedProps<Value> {
  readonly state: LoggedState<Value>;
  /** What the verdict is about, such as "the API keys and their history". */
  readonly subject: string;
  readonly children: (value: Value | null) => ComponentChildren;
}

/** Shows the state with its verdict, and none of it after a failed verification. */
export function Verified<Value extends Proven>({ state, subject, children }: VerifiedProps<Value>) {
  const { value, error, isLoading, reload } = state;
  if (useAdmin().findings.evidence) return null;
  if (error)
    return (
      <>
        <ErrorNotice error={error} />
        {!needsKey(error) && (
          <button type="button" onClick={reload}>
            Try again
          </button>
        )}
      </>
    );
  if (value === undefined) return <p class="quiet">Checking…</p>;
  const status = value?.verdict.status;
  return (
    <>
      {value && status !== 'verified' && (
        <Problems verdict={value.verdict} title={VERDICT_LABELS[value.verdict.status]} />
      )}
      {status !== 'failed' && children(value)}
      {isLoading && <p class="quiet">Checking…</p>}
      {!isLoading && status === 'verified' && (
        <details class="basis">
          <summary>Verified</summary>
          <p class="quiet">
            This browser has checked {subject} against the log's signatures. That nothing is missing relies on
            the log's index. See <a href="#/trust">the limits of these checks</a>.
          </p>
        </details>
      )}
    </>
  );
}

/** Lists the checks that did not pass. `title` applies unless one of them failed. */
export function Problems({ verdict, title }: Proven & { readonly title: string }) {
  const hasFailed = verdict.status === 'failed';
  const causes = verdict.checks.filter(({ status }) => status !== 'verified').map(({ message }) => message);
  return (
    <Note
      tone={verdict.status === 'verified' ? 'warn' : VERDICT_TONES[verdict.status]}
      title={hasFailed ? 'Verification failed' : title}
    >
      {[...new Set(causes)].map((cause) => (
        <p key={cause}>
          <Untrusted text={sentence(cause)} />
        </p>
      ))}
    </Note>
  );
}

interface TableProps<Row> {
  readonly label: string;
  readonly rows: readonly Row[];
  /** The content of a cell, by the title of its column. */
  readonly columns: Readonly<Record<string, (row: Row) => ComponentChildren>>;
  readonly actions?: ((row: Row) => ComponentChildren) | undefined;
  readonly whenEmpty?: string;
}

/** On a narrow screen, each row becomes a list of titles and values. */
export function Table<Row>({ label, rows, columns, actions, whenEmpty }: TableProps<Row>) {
  if (rows.length === 0) return <p class="panel vacant">{whenEmpty}</p>;
  const entries = Object.entries(columns);
  return (
    <table class="panel listing" aria-label={label}>
      <thead>
        <tr>
          {entries.map(([title]) => (
            <th key={title}>{title}</th>
          ))}
          {actions && (
            <th>
              <span class="offscreen">Actions</span>
            </th>
          )}
        </tr>
      </thead>
      <tbody>
        {rows.map((row, i) => (
          <tr key={i}>
            {entries.map(([title, cell]) => (
              <td key={title} data-title={title}>
                <div>{cell(row)}</div>
              </td>
            ))}
            {actions && (
              <td>
                <div class="row-actions">{actions(row)}</div>
              </td>
            )}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

interface LoggedChange {
  readonly version: number;
  readonly time: number;
  readonly writer: string | undefined;
}

interface HistoryProps<Row> extends Pick<TableProps<Row>, 'actions' | 'whenEmpty'> {
  readonly changes: readonly Row[];
  readonly describe: (change: Row) => string;
}

export function History<Row extends LoggedChange>({ changes, describe, ...table }: HistoryProps<Row>) {
  const [shown, setShown] = useState(HISTORY_ROWS);
  return (
    <>
      <h2>History</h2>
      <Table
        label="History"
        whenEmpty="No changes yet."
        {...table}
        rows={changes.toSorted((a, b) => b.version - a.version).slice(0, shown)}
        columns={{
          Time: ({ time }) => <Time time={time} />,
          Change: (change) => <Untrusted text={describe(change)} />,
          By: ({ writer }) => (writer ? <Untrusted text={writer} /> : <span class="quiet">No API key</span>),
          Event: ({ version }) => formatNumber(version),
        }}
      />
      {changes.length > shown && (
        <button type="button" onClick={() => setShown(5 * shown)}>
          Show earlier changes
        </button>
      )}
    </>
  );
}
