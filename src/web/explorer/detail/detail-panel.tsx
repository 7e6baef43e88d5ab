// One event in full: its payload, labels and proof.
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { type Client } from '../../../client/client.ts';
import { lacksLabels } from '../../../protocol/proofs/payloads.ts';
import { encodeHex } from '../../../crypto/encoding.ts';
import { KIND, kindName } from '../../../protocol/entry-kinds.ts';
import { Checks, ErrorNotice, saveAs } from '../../console/components.tsx';
import { formatNumber, INCOMPLETE } from '../../console/format.ts';
import { useQuery } from '../../console/hooks.tsx';
import { formatInstant } from '../instant.ts';
import { proveEvent, type EventProof } from './event-proof.ts';
import { revealControls } from './payload-tokens.ts';
import { Payload } from './payload.tsx';
import { RootPath } from './root-path.tsx';
import { Surrounding, type SurroundingProps } from './surrounding.tsx';
import { payloadFields } from '../columns.ts';
import { Value } from '../fields/value.tsx';

const FIELDS_MAX = 300;

interface Props extends SurroundingProps {
  readonly client: Client;
  /** Omit it where a link would not work, as in a viewer. */
  readonly permalink?: string | undefined;
  readonly onClose: () => void;
}

/** The key ensures that the proof of one event is never shown with another. */
export function DetailPanel(props: Props) {
  return <Panel key={props.event.version} {...props} />;
}

function Panel(props: Props) {
  const { client, query, event: row, permalink, utc, onVerdict, onClose } = props;
  const { value, error } = useQuery(() => proveEvent(client, query, row), [client]);
  const proof = error ? undefined : value;
  useLayoutEffect(() => proof && onVerdict(proof.verdict), [proof]);
  const event = proof?.event ?? row;
  const { version, time, kind, writer, expiresAt = 0, labels = [], text } = event;
  const tenant = query.tenant;
  const isViewer = query.viewerScope !== undefined;
  const fields = useMemo(
    () => payloadFields(event).filter(({ name }) => !isViewer || name !== 'salt'),
    [event],
  );
  const tabs = [
    ...(fields.length > 0 ? ['Fields'] : []),
    ...(isViewer && fields.length > 0 && fields.length <= FIELDS_MAX ? [] : ['Payload']),
    'Surrounding events',
  ];
  const [chosen, setChosen] = useState('');
  const tab = tabs.includes(chosen) ? chosen : tabs[0];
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
        {row.eventTime !== time && <Fact name="Occurred" value={formatInstant(row.eventTime, utc, true)} />}
        <dt>Logged</dt>
        <dd>{formatInstant(time, utc, true)}</dd>
        {kind !== KIND.client && <Fact name="Type" value={`Administrative: ${kindName(kind) ?? kind}`} />}
        <Fact name="Writer" value={writer} />
        {!isViewer && <Fact name="Tenant" value={event.tenant} />}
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
      {labels.length > 0 && !(isViewer && fields.length > 0) && (
        <>
          <h3>Labels</h3>
          <div class="detail-labels">
            {labels.map((label) => (
              <Value key={label} name="label" value={label} />
            ))}
          </div>
        </>
      )}
      <div class="detail-tabs" role="group" aria-label="View">
        {tabs.map((name) => (
          <button key={name} type="button" aria-pressed={name === tab} onClick={() => setChosen(name)}>
            {name}
          </button>
        ))}
      </div>
      {tab === 'Fields' && (
        <dl class="detail-fields">
          {fields.slice(0, FIELDS_MAX).map((field, i) => (
            <div key={i}>
              <dt>{revealControls(field.name)}</dt>
              <dd>
                <Value {...field} />
              </dd>
            </div>
          ))}
        </dl>
      )}
      {tab === 'Fields' && fields.length > FIELDS_MAX && (
        <p class="detail-small">The payload has more fields.</p>
      )}
      {tab === 'Payload' && <Payload client={client} tenant={tenant} event={event} utc={utc} />}
      {tab === 'Surrounding events' && <Surrounding {...props} />}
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
