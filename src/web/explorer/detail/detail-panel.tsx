// One event in full: its payload, labels and proof.
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type ClientVerdict } from '../../../verify/checks.ts';
import { type Client } from '../../../client/client.ts';
import { type LoggedEvent } from '../../../verify/logged-event.ts';
import { lacksLabels } from '../../../protocol/proofs/payloads.ts';
import { encodeHex } from '../../../crypto/encoding.ts';
import { KIND, kindName } from '../../../protocol/entry-kinds.ts';
import { Checks, ErrorNotice, saveAs } from '../../console/components.tsx';
import { formatNumber, INCOMPLETE } from '../../console/format.ts';
import { useQuery } from '../../console/hooks.tsx';
import { formatInstant } from '../instant.ts';
import { type ExplorerQuery } from '../query.ts';
import { proveEvent, type EventProof } from './event-proof.ts';
import { revealControls } from './payload-tokens.ts';
import { Payload } from './payload.tsx';
import { RootPath } from './root-path.tsx';

interface Props {
  readonly client: Client;
  readonly query: ExplorerQuery;
  readonly event: LoggedEvent;
  /** Omit it where a link would not work, as in a viewer. */
  readonly permalink?: string | undefined;
  readonly utc?: boolean | undefined;
  /** Undefined if the user cannot change the query. */
  readonly onFilter: ((label: string) => void) | undefined;
  readonly onVerdict: (verdict: ClientVerdict) => void;
  readonly onClose: () => void;
}

/** The key ensures that the proof of one event is never shown with another. */
export function DetailPanel(props: Props) {
  return <Panel key={props.event.version} {...props} />;
}

function Panel({ client, query, event: row, permalink, utc = true, onFilter, onVerdict, onClose }: Props) {
  const { value, error } = useQuery(() => proveEvent(client, query, row), [client]);
  const proof = error ? undefined : value;
  useLayoutEffect(() => proof && onVerdict(proof.verdict), [proof]);
  const event = proof?.event ?? row;
  const { version, time, kind, writer, expiresAt = 0, labels = [], text } = event;
  const tenant = query.tenant ?? client.tenant;
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => heading.current?.focus({ preventScroll: true }), []);
  return (
    <section
      class="detail"
      aria-labelledby="detail-title"
      onKeyDown={({ key }) => key === 'Escape' && onClose()}
    >
      <div class="detail-head">
        <h2 id="detail-title" ref={heading} tabIndex={-1}>
          Event {formatNumber(version)}
        </h2>
        {proof?.verdict.status === 'verified' && <span class="detail-badge">Verified</span>}
        <button type="button" aria-label="Close the details" onClick={onClose}>
          ✕
        </button>
      </div>
      {error && <ErrorNotice error={error} />}
      <dl class="detail-facts">
        <dt>Logged</dt>
        <dd>{formatInstant(time, utc, true)}</dd>
        {kind !== KIND.client && <Fact name="Type" value={`Administrative: ${kindName(kind) ?? kind}`} />}
        <Fact name="Writer" value={writer} />
        <Fact name="Tenant" value={event.tenant} />
        {expiresAt > 0 && event.payload === 'present' && (
          <Fact name="Expires" value={formatInstant(expiresAt, utc)} />
        )}
        <dt>Digest</dt>
        <dd>
          <code>{encodeHex(event.eventDigest)}</code>
        </dd>
      </dl>
      <div class="detail-actions">
        {permalink !== undefined && <Copy text={permalink} name="link" />}
        {text !== undefined && <Copy text={text} name="payload" />}
        <button type="button" disabled={!proof} onClick={() => proof && saveProof(proof)}>
          {proof && proof.verdict.status !== 'verified' ? 'Download incomplete proof' : 'Download proof'}
        </button>
        {permalink !== undefined && <a href={permalink}>Permalink</a>}
      </div>
      {lacksLabels(event) && (
        <>
          <h3>Labels</h3>
          <p class="quiet">
            This event has labels, but their names are missing: the log may omit them for a large event.
            Searches by label still find it.
          </p>
        </>
      )}
      {labels.length > 0 && (
        <>
          <h3>Labels</h3>
          <div class="detail-labels">
            {labels.map((label) => (
              <button
                key={label}
                type="button"
                disabled={!onFilter}
                title={onFilter && 'Filter by this label'}
                onClick={() => onFilter?.(label)}
              >
                {revealControls(label)}
              </button>
            ))}
          </div>
        </>
      )}
      <h3>Payload</h3>
      <Payload client={client} tenant={tenant} event={event} utc={utc} />
      <h3>Proof</h3>
      {proof ? (
        <>
          {proof.verdict.status !== 'verified' && <p class="detail-incomplete">{INCOMPLETE}</p>}
          <RootPath version={version} size={proof.snapshot.version + 1} />
          <details>
            <summary>What was checked</summary>
            <Checks verdict={proof.verdict} />
          </details>
        </>
      ) : (
        <p class="detail-small">{error ? 'No proof is available.' : 'Verifying…'}</p>
      )}
    </section>
  );
}

function saveProof({ event, verdict, text }: EventProof): void {
  const mark = verdict.status === 'verified' ? '' : 'INCOMPLETE-';
  saveAs(`${mark}event-${event.version}.qed.json`, text);
}

function Fact({ name, value = '' }: { readonly name: string; readonly value: string | undefined }) {
  if (value === '') return null;
  return (
    <>
      <dt>{name}</dt>
      <dd>{value}</dd>
    </>
  );
}

function Copy({ text, name }: { readonly text: string; readonly name: string }) {
  const [result, setResult] = useState<string>();
  async function copy(): Promise<void> {
    try {
      await navigator.clipboard.writeText(text);
      setResult('Copied');
    } catch {
      // The clipboard needs a secure context, and in a frame also a permission.
      setResult('Cannot copy here');
    }
  }
  return (
    <button type="button" aria-live="polite" onClick={() => void copy()} onBlur={() => setResult(undefined)}>
      {result ?? `Copy ${name}`}
    </button>
  );
}
