// Exports the current query. A file is saved without confirmation only if its verdict is verified.
import { useEffect, useRef, useState } from 'preact/hooks';
import { type QedError } from '../../../base/errors.ts';
import { type ClientVerdict } from '../../../verify/checks.ts';
import { type Client } from '../../../client/client.ts';
import { formatVkey } from '../../../crypto/vkey.ts';
import { ErrorNotice, Note, saveAs } from '../../console/components.tsx';
import { formatCount, formatNumber } from '../../console/format.ts';
import { asQedError } from '../../console/hooks.tsx';
import { type ExplorerQuery } from '../query.ts';
import { limitsOf } from '../summary.ts';
import {
  exportCsv,
  exportVerifiable,
  gapsOf,
  loadReport,
  REPORT_EVENTS_MAX,
  type ExportColumn,
  type ExportFile,
} from './exports.ts';
import { showReport } from './report.tsx';

interface Props {
  readonly client: Client;
  readonly query: ExplorerQuery;
  /** Added to the CSV file and the report. */
  readonly columns?: readonly ExportColumn[] | undefined;
  readonly utc: boolean;
  readonly onVerdict: (verdict: ClientVerdict) => void;
}

const FORMATS = [
  ['verifiable', 'Verifiable file', 'All matches with their proofs, for an auditor'],
  ['csv', 'CSV', 'All matches, for a spreadsheet; no proofs'],
  ['report', 'Printable report', `Up to ${formatNumber(REPORT_EVENTS_MAX)} matches, with the checks`],
] as const;
type Format = (typeof FORMATS)[number][0];

interface State {
  readonly format?: Format;
  /** The events so far, while an export runs. */
  readonly progress?: number;
  readonly file?: ExportFile;
  readonly error?: QedError;
}

/** The key cancels a running export, and discards its result, when the query changes. */
export function ExportMenu(props: Props) {
  return <Menu key={JSON.stringify(props.query)} {...props} />;
}

function Menu({ client, query, columns = [], utc, onVerdict }: Props) {
  const [isOpen, setOpen] = useState(false);
  const [{ format, progress, file, error }, setState] = useState<State>({});
  const running = useRef<AbortController | undefined>(undefined);
  const root = useRef<HTMLDivElement>(null);
  const focus = (): void => root.current?.querySelector('button')?.focus();
  useEffect(() => {
    const dismiss = ({ target }: Event): void => {
      if (!root.current?.contains(target as Node)) setOpen(false);
    };
    addEventListener('pointerdown', dismiss);
    return () => {
      removeEventListener('pointerdown', dismiss);
      running.current?.abort();
    };
  }, []);

  async function start(chosen: Format): Promise<void> {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    const onProgress = (events: number): void => {
      if (!signal.aborted) setState({ progress: events });
    };
    const job = { client, query, columns, signal, onProgress };
    onProgress(0);
    try {
      if (chosen === 'report') {
        const report = await loadReport(job);
        signal.throwIfAborted();
        onVerdict(report.verdict);
        setState({});
        setOpen(false);
        showReport({ ...job, ...report, utc }, focus);
        return;
      }
      const result = await (chosen === 'csv' ? exportCsv : exportVerifiable)(job);
      signal.throwIfAborted();
      onVerdict(result.verdict);
      if (result.verdict.status === 'verified') saveAs(result.name, result.parts);
      setState({ format: chosen, file: result });
    } catch (caught) {
      if (signal.aborted) return;
      setState({ error: asQedError(caught) });
    }
    setOpen(true);
  }
  function cancel(): void {
    running.current?.abort();
    setState({});
    focus();
  }

  return (
    <div
      class="export"
      ref={root}
      onKeyDown={({ key }) => {
        if (key !== 'Escape') return;
        setOpen(false);
        focus();
      }}
    >
      <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {progress === undefined ? 'Export' : 'Exporting…'}
      </button>
      {isOpen && (
        <div class="export-menu" role="group" aria-label="Export formats">
          {FORMATS.map(([name, title, description]) => (
            <button key={name} type="button" class="export-format" onClick={() => void start(name)}>
              <strong>{title}</strong> <span>{description}</span>
            </button>
          ))}
          {progress !== undefined && (
            <p class="export-progress">
              Verifying: {formatCount(progress, 'event')} so far
              <button type="button" onClick={cancel}>
                Cancel
              </button>
            </p>
          )}
          {error && (
            <>
              <ErrorNotice error={error} />
              <p class="export-progress">Nothing was exported.</p>
            </>
          )}
          {file && <Result file={file} client={client} isVerifiable={format === 'verifiable'} />}
        </div>
      )}
    </div>
  );
}

function Result({
  file: { name, parts, events, verdict },
  client: { trust },
  isVerifiable,
}: {
  readonly file: ExportFile;
  readonly client: Client;
  readonly isVerifiable: boolean;
}) {
  if (verdict.status !== 'verified') {
    return (
      <Note tone="warn" title="This export is incomplete">
        <p>{gapsOf(verdict)}</p>
        <button type="button" onClick={() => saveAs(name, parts)}>
          Save it, marked as incomplete
        </button>
      </Note>
    );
  }
  const title = [`Exported ${formatCount(events, 'event')}, none missing`, ...limitsOf(verdict)].join(', ');
  return (
    <Note tone="good" title={title}>
      <p>{name}</p>
      {isVerifiable && trust && (
        <>
          <p>
            Check it with <code>qed verify</code> or the{' '}
            <a href="verifier.html" target="_blank" rel="noreferrer">
              offline verifier
            </a>
            . An auditor should get the log key from an independent source. This page uses:
          </p>
          <code class="export-key">{formatVkey(trust.log)}</code>
        </>
      )}
    </Note>
  );
}
