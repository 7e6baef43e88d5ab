// Exports the current query. A file is saved without confirmation only if its verdict is verified.
import { useEffect, useRef, useState } from 'preact/hooks';
import { type QedError } from '../../../base/errors.ts';
import { type ClientVerdict } from '../../../verify/checks.ts';
import { type Client } from '../../../client/client.ts';
import { formatVkey } from '../../../crypto/vkey.ts';
import { ErrorNotice, Note, saveAs } from '../../console/components.tsx';
import { sentence, formatCount } from '../../console/format.ts';
import { asQedError } from '../../console/hooks.tsx';
import { gapsOf, type ExportRequest, type ExportFile } from './exports.ts';
import { type Progress, type RunJob } from '../worker/jobs.ts';

interface Props extends ExportRequest {
  readonly client: Client;
  readonly runJob: RunJob;
  readonly onVerdict: (verdict: ClientVerdict) => void;
}

const FORMATS = [
  ['verifiable', 'Verifiable file', 'All matches with their proofs, for an auditor'],
  ['csv', 'CSV', 'All matches, for a spreadsheet; no proofs'],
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

function Menu({ client, runJob, query, columns, onVerdict }: Props) {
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
    const onProgress = ({ matches }: Progress): void => {
      if (!signal.aborted) setState({ progress: matches });
    };
    const [request, control] = [
      { query, columns },
      { signal, onProgress },
    ];
    setState({ progress: 0 });
    try {
      const result = await runJob(chosen === 'csv' ? 'exportCsv' : 'exportVerifiable', request, control);
      signal.throwIfAborted();
      onVerdict(result.status.verdict);
      if (result.status.verdict.status === 'verified') saveAs(result.name, result.parts);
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
  file: {
    name,
    parts,
    status: { matches, summary, verdict },
  },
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
  return (
    <Note tone="good" title={`Exported ${formatCount(matches, 'event')}`}>
      <p>{sentence(summary)}</p>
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
