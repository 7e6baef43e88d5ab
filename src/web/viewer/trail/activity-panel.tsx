// An opened event in the viewer: what happened, its origin and details, and last its proof.
import { type ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { type Match } from '../../../core/search/verify/match.ts';
import { Facts, Note } from '../../shared/components.tsx';
import { INCOMPLETE } from '../../shared/format.ts';
import { payloadFields } from '../../../client/display/columns.ts';
import { useExplorer } from '../../explorer/context.tsx';
import {
  DownloadProof,
  FIELDS_MAX,
  Panel,
  Proof,
  ProofBadge,
  useProof,
  type PanelProps,
} from '../../explorer/detail/detail-panel.tsx';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { ProvenAbsence } from '../../explorer/detail/event-proof.ts';
import { Payload } from '../../explorer/detail/payload.tsx';
import { Surrounding } from '../../explorer/detail/surrounding.tsx';
import { type Field } from '../../../client/display/message.ts';
import { hasRange } from '../../explorer/query.ts';
import { isProgram } from '../names/identifiers.ts';
import { NamesNote, useNames } from '../names/named.tsx';
import { isGap } from '../../explorer/results.ts';
import { ActionName, ActivityLine, fieldLabel, Outcome, PartyLink, useActivity } from './activity-row.tsx';
import { type Party } from '../../shared/activity/activity.ts';
import { formatLocal } from '../../shared/time.ts';
import { ChangeTable } from './change-views.tsx';
import { PivotLink, ValueLink } from './pivot.tsx';
import { signInQuery } from './sign-in.ts';
import { localNumber, t, tCode } from '../../shared/texts/texts.ts';

/** Minimum delay between an event's own time and its recording that the panel points out. */
const LATE_MS = 60_000;

export interface LinkScope {
  /** The label to which the viewer's link is restricted. */
  readonly label: string | undefined;
}

export function ActivityPanel({ label, ...props }: PanelProps & LinkScope) {
  const { utc, query } = useExplorer();
  const { event, proof, error } = useProof(props);
  const isAbsent = error instanceof ProvenAbsence;
  const isUnknown = error?.code === 'version-unknown' || error?.code === 'not-found';
  const isFiltered = query.text !== '' || hasRange(query);
  const isListed = props.rows.some(({ version }) => version === props.version);
  return (
    <Panel
      title={t('Event')}
      badge={<EventBadge proof={proof} error={error} />}
      error={isUnknown ? undefined : error}
    >
      {isUnknown && !isAbsent && (
        <Note tone="warn" title={t('This event could not be checked')}>
          <p>
            {t(
              'The server sent neither the event nor a proof that the event does not exist. Refresh to try again.',
            )}
          </p>
        </Note>
      )}
      {isAbsent && (
        <Note tone="warn" title={t('This event was not found')}>
          <p>{t('The link may belong to another audit trail.')}</p>
        </Note>
      )}
      {event && isFiltered && !isListed && (
        <p class="note outside">{t('This event may be outside the current filter.')}</p>
      )}
      {proof && isGap(proof.verdict) && <p class="note warn">{t(INCOMPLETE)}</p>}
      {event && (
        <>
          <Description event={event} label={label} />
          <Section title={t('Surrounding events')}>
            <Surrounding event={event} Line={ActivityLine} />
          </Section>
          <Section title={t('Proof')}>
            <div class="detail-actions">
              <DownloadProof proof={proof} />
            </div>
            <Facts
              facts={[
                [t('Version'), localNumber(event.version)],
                [t('Recorded'), formatLocal(event.time, 'full', utc)],
                [t('Recorded by'), event.writer],
              ]}
            />
            <Proof proof={proof} error={error} />
            <NamesNote />
            <div lang="en">
              <Payload event={event} />
            </div>
          </Section>
        </>
      )}
    </Panel>
  );
}

/** The verdict on this event alone. The list's badge does not cover a linked event. */
function EventBadge({ proof, error }: Omit<ReturnType<typeof useProof>, 'event'>) {
  if (proof?.verdict.status === 'verified') return <ProofBadge proof={proof} />;
  if (proof?.verdict.status === 'partial') return <span class="badge">{t('Partly verified')}</span>;
  return <span class="badge">{(proof ?? error) ? t('Not verified') : t('Verifying…')}</span>;
}

function Description({ event, label }: { readonly event: Match } & LinkScope) {
  const { utc } = useExplorer();
  const names = useNames();
  const activity = useActivity(event);
  const { actor, onBehalfOf, action, targets, failure, isOutcomeUnknown, origin, changes, details } =
    activity;
  const { time, eventTime } = event;
  const signIn = signInQuery(activity, label);
  function describe(party: Party) {
    const { value, displayName } = party;
    const isRenamed = displayName !== undefined && (names?.nameOf(value) ?? displayName) !== displayName;
    return (
      <div>
        <PartyLink party={party} isWhole />
        {isRenamed && (
          <small class="quiet">{t('Recorded as {name}', { name: revealControls(displayName) })}</small>
        )}
      </div>
    );
  }
  // The facts are a list, because a host can give two of them the same label.
  const facts = [
    [actor && isProgram(actor) ? t('Actor') : t('Person'), actor && describe(actor)],
    [t('On behalf of'), onBehalfOf && describe(onBehalfOf)],
    [
      t('Action'),
      action && (
        <ValueLink field={action}>
          <ActionName action={action} isWhole />
        </ValueLink>
      ),
    ],
    [t('Target'), targets.length > 0 && targets.slice(0, FIELDS_MAX).map(describe)],
    [t('Outcome'), isOutcomeUnknown ? t('Unknown') : failure && <Outcome activity={activity} />],
    [t('Time'), event.payload ? formatLocal(eventTime, 'full', utc) : t('Unknown')],
    [t('Recorded'), (!event.payload || time - eventTime > LATE_MS) && formatLocal(time, 'full', utc)],
  ] as const;
  return (
    <>
      <Facts facts={facts} />
      {event.payload ? (
        payloadFields(event).length === 0 && <Payload event={event} />
      ) : (
        <Note tone="plain" title={t('Details are not available')}>
          <p>{whyMissing(event, utc)}</p>
        </Note>
      )}
      <ChangeTable changes={changes} />
      <Fields title={t('Origin')} fields={origin} />
      {signIn && (
        <PivotLink class="sign-in-link" query={signIn}>
          {t('Show the sign-in')}
        </PivotLink>
      )}
      <Fields title={t('Details')} fields={details} />
      {[targets, origin, changes, details].some(({ length }) => length > FIELDS_MAX) && (
        <p class="quiet">{t('The whole event is under Proof.')}</p>
      )}
    </>
  );
}

function whyMissing({ payloadStatus, erasure, expiresAt = 0 }: Match, utc: boolean): string {
  if (erasure) {
    const reason = erasure.reason && ` ${t('Reason: {reason}', { reason: revealControls(erasure.reason) })}`;
    return t('They were erased on {day}.', { day: formatLocal(erasure.time, 'date', utc) }) + reason;
  }
  if (payloadStatus === 'expired')
    return t('Their retention period ended on {day}.', { day: formatLocal(expiresAt, 'date', utc) });
  return payloadStatus === 'withheld'
    ? t('The server should have them, but did not send them. Report this to your provider.')
    : t('They were never stored.');
}

function Fields({ title, fields }: { readonly title: string; readonly fields: readonly Field[] }) {
  const names = useNames();
  if (fields.length === 0) return null;
  return (
    <>
      <h3>{title}</h3>
      <dl>
        {fields.slice(0, FIELDS_MAX).map((field) => [
          <dt title={revealControls(field.name)}>{fieldLabel(field.name, names)}</dt>,
          <dd class="event">
            <ValueLink field={field}>
              {field.name === 'outcome' ? tCode(`outcome:${field.value}`) : undefined}
            </ValueLink>
          </dd>,
        ])}
      </dl>
    </>
  );
}

/** A section that starts closed, and requests nothing until it is opened. */
function Section({ title, children }: { readonly title: string; readonly children: ComponentChildren }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>{title}</summary>
      {isOpen && children}
    </details>
  );
}
