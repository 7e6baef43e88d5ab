// The payload of an event, or who removed it, when and why.
import { useMemo } from 'preact/hooks';
import { type Client } from '../../../client/client.ts';
import { type LoggedEvent } from '../../../verify/logged-event.ts';
import { encodeHex } from '../../../crypto/encoding.ts';
import { ErrorNotice } from '../../console/components.tsx';
import { formatCount, formatNumber } from '../../console/format.ts';
import { useQuery } from '../../console/hooks.tsx';
import { formatInstant } from '../instant.ts';
import { findRetention } from './event-proof.ts';
import { formatJson, revealControls } from './payload-tokens.ts';
import { Marked } from '../fields/value.tsx';
import { type Scope } from '../query.ts';

interface Props {
  readonly client: Client;
  readonly tenant: Scope;
  readonly event: LoggedEvent;
  readonly utc: boolean;
}

const HEX_BYTES_MAX = 1_024;

export function Payload(props: Props) {
  const { event, utc } = props;
  const { text, event: bytes, erasure, payload } = event;
  const tokens = useMemo(() => (text === undefined ? undefined : formatJson(text)), [text]);
  const checkedAt = useMemo(Date.now, [event]);
  if (payload === 'erased' && erasure) {
    return (
      <Missing
        status={payload}
        title="Payload erased"
        who={erasure.writer === '' ? 'An unnamed credential' : erasure.writer}
        when={`${formatInstant(erasure.time, utc)}, at version ${formatNumber(erasure.version)}`}
        why={erasure.reason === '' ? 'No reason was given' : erasure.reason}
        note="The erasure is itself logged and proven. The digest remains."
      />
    );
  }
  if (payload === 'expired') return <Expired {...props} />;
  if (payload === 'withheld') {
    return (
      <Missing
        status={payload}
        title="Payload withheld"
        who="The server, or a proxy in front of it"
        when={`Observed ${formatInstant(checkedAt, utc)}`}
        why="Unexplained: it was stored, has not expired, and no erasure was shown"
        note="The log must serve this payload. Report this to its operator or auditor."
      />
    );
  }
  if (!bytes) return <p class="detail-small">The payload was not stored. The log has only its digest.</p>;
  if (text === '') return <p class="detail-small">The payload is empty.</p>;
  return (
    <>
      {text === undefined && <p class="detail-small">{formatCount(bytes.length, 'byte')} of binary data</p>}
      <pre class="detail-payload">
        {tokens?.map((token, i) => (
          <span key={i} class={`json-${token.kind}`}>
            {token.kind === 'string' || token.kind === 'literal' ? (
              <Marked value={token.text} />
            ) : (
              revealControls(token.text)
            )}
          </span>
        )) ??
          (text === undefined ? (
            encodeHex(bytes.subarray(0, HEX_BYTES_MAX)) + (bytes.length > HEX_BYTES_MAX ? '…' : '')
          ) : (
            <Marked value={text} />
          ))}
      </pre>
    </>
  );
}

function Expired({ client, tenant, event, utc }: Props) {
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
      title="Payload expired"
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

function Missing({
  status,
  title,
  who,
  when,
  why,
  note,
}: Readonly<Record<'status' | 'title' | 'who' | 'when' | 'why' | 'note', string>>) {
  return (
    <div class={`detail-missing detail-${status}`} role={status === 'withheld' ? 'alert' : undefined}>
      <strong>{title}</strong>
      <dl class="detail-facts">
        <dt>Who</dt>
        <dd>{who}</dd>
        <dt>When</dt>
        <dd>{when}</dd>
        <dt>Why</dt>
        <dd>{revealControls(why)}</dd>
      </dl>
      <p>{note}</p>
    </div>
  );
}
