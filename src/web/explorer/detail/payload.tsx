// The payload of an event, or who removed it, when and why.
import { useMemo } from 'preact/hooks';
import { type LoggedEvent } from '../../../core/verify/logged-event.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { ErrorNotice, Facts } from '../../shared/components.tsx';
import { formatCount, formatNumber } from '../../shared/format.ts';
import { useQuery } from '../../shared/hooks.tsx';
import { formatInstant } from '../../shared/time.ts';
import { findRetention } from './event-proof.ts';
import { formatJson } from './payload-tokens.ts';
import { Marked } from '../fields/value.tsx';
import { useExplorer } from '../context.tsx';

const HEX_BYTES_MAX = 1_024;

export function Payload({ event }: { readonly event: LoggedEvent }) {
  const { utc } = useExplorer();
  const { text, payload: bytes, erasure, payloadStatus } = event;
  const checkedAt = useMemo(Date.now, [event]);
  if (payloadStatus === 'erased' && erasure) {
    return (
      <Missing
        status={payloadStatus}
        who={erasure.writer === '' ? 'An unnamed credential' : erasure.writer}
        when={`${formatInstant(erasure.time, utc)}, at version ${formatNumber(erasure.version)}`}
        why={erasure.reason === '' ? 'No reason was given' : erasure.reason}
        note="The erasure is itself logged and proven. The digest remains."
      />
    );
  }
  if (payloadStatus === 'expired') return <Expired event={event} />;
  if (payloadStatus === 'withheld') {
    return (
      <Missing
        status={payloadStatus}
        who="The server, or a proxy in front of it"
        when={`Observed ${formatInstant(checkedAt, utc)}`}
        why="Unexplained: it was stored, has not expired, and no erasure was shown"
        note="The log must serve this payload. Report this to its operator or auditor."
      />
    );
  }
  if (!bytes) return <p class="quiet">The payload was not stored. The log has only its digest.</p>;
  if (text === '') return <p class="quiet">The payload is empty.</p>;
  const hex = encodeHex(bytes.subarray(0, HEX_BYTES_MAX)) + (bytes.length > HEX_BYTES_MAX ? '…' : '');
  return (
    <>
      {text === undefined && <p class="quiet">{formatCount(bytes.length, 'byte')} of binary data</p>}
      <pre>{text === undefined ? hex : <Marked value={formatJson(text) ?? text} />}</pre>
    </>
  );
}

function Expired({ event }: { readonly event: LoggedEvent }) {
  const { client, query, utc } = useExplorer();
  const { tenant } = query;
  const { value, error } = useQuery(
    // The name of an event's tenant expires with its payload.
    async () =>
      tenant === undefined
        ? undefined
        : { policy: await findRetention(client, tenant ?? undefined, event.version) },
    [client, event.version],
  );
  if (error?.kind === 'verification') return <ErrorNotice error={error} />;
  const policy = value?.policy;
  const unknown = error
    ? `The retention policy, which could not be read: ${error.message}`
    : value
      ? 'The default retention policy of the log'
      : 'The retention policy of its tenant';
  return (
    <Missing
      status="expired"
      who={
        policy
          ? `${policy.writer}, who set the retention policy on ${formatInstant(policy.time, utc)}, at version ${formatNumber(policy.version)}`
          : unknown
      }
      when={formatInstant(event.expiresAt!, utc)}
      why="Its retention period ended"
      note="The expiry was fixed when the event was logged, and is proven. The digest remains."
    />
  );
}

type MissingProps = Readonly<Record<'status' | 'who' | 'when' | 'why' | 'note', string>>;

function Missing({ status, who, when, why, note }: MissingProps) {
  return (
    <div class={`note ${status}`} role={status === 'withheld' ? 'alert' : undefined}>
      <strong>Payload {status}</strong>
      <Facts facts={{ Who: who, When: when, Why: why }} />
      <p>{note}</p>
    </div>
  );
}
