// One event in full: its payload, labels and proof.
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { type ComponentChildren } from 'preact';
import { type QedError } from '../../../core/base/errors.ts';
import { lacksLabels } from '../../../core/protocol/proofs/payloads.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { shownTenant } from '../../../core/verify/logged-event.ts';
import { KIND, kindName } from '../../../core/protocol/entry-kinds.ts';
import { Checks, ErrorNotice, saveAs, Facts, Tabs } from '../../shared/components.tsx';
import { formatNumber, INCOMPLETE } from '../../shared/format.ts';
import { useQuery } from '../../shared/hooks.tsx';
import { formatInstant } from '../../shared/time.ts';
import { proveEvent, type EventProof } from './event-proof.ts';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { Payload } from './payload.tsx';
import { RootPath } from './root-path.tsx';
import { Surrounding } from './surrounding.tsx';
import { payloadFields } from '../../../client/display/columns.ts';
import { Value } from '../fields/value.tsx';
import { isGap } from '../results.ts';
import { type Match } from '../../../core/search/verify/match.ts';
import { useExplorer } from '../context.tsx';
import { t } from '../../shared/texts/texts.ts';

export const FIELDS_MAX = 300;

export interface PanelProps {
  /** The version of the open event, which need not be among the rows. */
  readonly version: number;
  readonly rows: readonly Match[];
}

export function DetailPanel({ link, ...props }: PanelProps & { readonly link: string }) {
  const { event, proof, error } = useProof(props);
  return (
    <Panel title={`Event ${formatNumber(props.version)}`} badge={<ProofBadge proof={proof} />} error={error}>
      {proof && isGap(proof.verdict) && <p class="note warn">{INCOMPLETE}</p>}
      <div class="detail-actions">
        <Copy text={link} name="link" />
        {event?.text !== undefined && <Copy text={event.text} name="payload" />}
        <DownloadProof proof={proof} />
        <a href={link}>Permalink</a>
      </div>
      {event && <EventDetails event={event} />}
      <h3>Proof</h3>
      <Proof proof={proof} error={error} />
    </Panel>
  );
}

/**
 * Proves the event by itself, and adds that verdict to the page's. Until then, the event's row is
 * shown.
 */
export function useProof({ version, rows }: PanelProps) {
  const { client, query, onVerdict } = useExplorer();
  const row = rows.find((one) => one.version === version);
  const { value: proof, error } = useQuery(() => proveEvent(client, query, version, row?.kind), [version]);
  useLayoutEffect(() => proof && onVerdict(proof.verdict), [proof]);
  return { event: proof?.event ?? row, proof, error };
}

interface FrameProps {
  readonly title: string;
  readonly badge?: ComponentChildren;
  readonly error: QedError | undefined;
  readonly children: ComponentChildren;
}

/** The frame of an opened event. It takes the focus, and Escape closes it. */
export function Panel({ title, badge, error, children }: FrameProps) {
  const { navigate } = useExplorer();
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => heading.current?.focus({ preventScroll: true }), []);
  const onClose = (): void => navigate({ event: undefined });
  return (
    <section
      class="panel detail"
      aria-labelledby="detail-title"
      onKeyDown={({ key }) => key === 'Escape' && onClose()}
    >
      <div class="detail-head">
        <h2 id="detail-title" class="ellipsis" ref={heading} tabIndex={-1}>
          {title}
        </h2>
        {badge}
        <button type="button" aria-label={t('Close the details')} onClick={onClose}>
          ✕
        </button>
      </div>
      {error && <ErrorNotice error={error} />}
      {children}
    </section>
  );
}

interface ProofProps {
  readonly proof: EventProof | undefined;
}

export function ProofBadge({ proof }: ProofProps) {
  return proof?.verdict.status === 'verified' ? (
    <span class="badge detail-badge">{t('Verified')}</span>
  ) : null;
}

export function Proof({ proof, error }: ProofProps & Pick<FrameProps, 'error'>) {
  if (!proof) return <p class="quiet">{error ? t('No proof is available.') : t('Verifying…')}</p>;
  const { event, snapshot, verdict } = proof;
  return (
    <>
      <Facts facts={{ [t('Digest')]: <code>{encodeHex(event.eventDigest)}</code> }} />
      <div lang="en">
        <RootPath version={event.version} size={snapshot.version + 1} />
      </div>
      <details>
        <summary>{t('What was checked')}</summary>
        <Checks verdict={verdict} />
      </details>
    </>
  );
}

export function DownloadProof({ proof }: ProofProps) {
  const { client, onExport } = useExplorer();
  function save(): void {
    if (!proof) return;
    saveProof(proof, client.tenant);
    onExport?.({ format: 'proof', count: 1, filter: {} });
  }
  return (
    <button type="button" disabled={!proof} onClick={save}>
      {proof && isGap(proof.verdict) ? t('Download incomplete proof') : t('Download proof')}
    </button>
  );
}

function saveProof({ event, verdict, text }: EventProof, tenant: string | undefined): void {
  const mark = isGap(verdict) ? 'INCOMPLETE-' : '';
  saveAs(`${mark}event-${event.version}.qed.json`, text, event.tenant ?? tenant);
}

function EventDetails({ event }: { readonly event: Match }) {
  const { utc } = useExplorer();
  const { time, eventTime, kind, expiresAt = 0, labels = [] } = event;
  const fields = useMemo(() => payloadFields(event, 'all'), [event]);
  // The fields of a text event are only parts of it, so it opens with its payload.
  const isText = useMemo(() => payloadFields(event).length === 0, [event]);
  const tabs = [...(fields.length > 0 ? ['Fields'] : []), 'Payload', 'Surrounding events'];
  const [chosen, setChosen] = useState(isText ? 'Payload' : '');
  const tab = tabs.includes(chosen) ? chosen : tabs[0]!;
  const facts = {
    Occurred: eventTime !== time && formatInstant(eventTime, utc, true),
    Logged: formatInstant(time, utc, true),
    Type: kind !== KIND.client && `Administrative: ${kindName(kind) ?? kind}`,
    Writer: event.writer,
    Tenant: shownTenant(event),
    Expires:
      expiresAt > 0 &&
      event.payloadStatus === 'present' &&
      `${formatInstant(expiresAt, utc)}, unless a later policy keeps it`,
    Labels: lacksLabels(event)
      ? 'It has labels, but their names are missing: the log may omit them for a large event. Searches by label still find it.'
      : labels.length > 0 && labels.map((label) => <Value name="label" value={label} />),
  };
  return (
    <>
      <Facts facts={facts} />
      <Tabs label="View" names={tabs} chosen={tab} onChange={setChosen} />
      {tab === 'Fields' && (
        <dl class="detail-fields">
          {fields.slice(0, FIELDS_MAX).map((field) => [
            <dt>{revealControls(field.name)}</dt>,
            <dd>
              <Value {...field} />
            </dd>,
          ])}
        </dl>
      )}
      {tab === 'Fields' && fields.length > FIELDS_MAX && <p class="quiet">The payload has more fields.</p>}
      {tab === 'Payload' && <Payload event={event} />}
      {tab === 'Surrounding events' && <Surrounding event={event} />}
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
