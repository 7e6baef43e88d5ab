// The payload of an event, or the reason why it is missing.
import { policyTenantId, shownTenant, type LoggedEvent } from '../../core/verify/logged-event.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { KIND, kindName } from '../../core/protocol/entry-kinds.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { formatNumber } from './format.ts';
import { type PlainText } from './texts/texts.ts';

export const MISSING: Partial<Record<LoggedEvent['payloadStatus'], PlainText>> = {
  erased: 'Erased',
  expired: 'Expired',
  withheld: 'Withheld',
};

export function Content({ event, chars }: { readonly event: LoggedEvent; readonly chars: number }) {
  const { text, payloadStatus, kind } = event;
  return (
    <span class={text ? 'event' : 'quiet'}>
      {kind !== KIND.client && <span class="badge system">qed:{kindName(kind) ?? kind}</span>}
      {policyTenantId(event) !== undefined && <bdi>{revealControls(`Tenant ${shownTenant(event)!}: `)}</bdi>}
      {payloadStatus in MISSING && <span class={`badge ${payloadStatus}`}>{MISSING[payloadStatus]}</span>}
      {!text && ' '}
      <bdi>{revealControls(describe(event, chars))}</bdi>
    </span>
  );
}

function describe({ text, payload: bytes, erasure, eventDigest }: LoggedEvent, chars: number): string {
  if (erasure) return `Reason: ${erasure.reason}`;
  if (text) return text.length > chars ? `${text.slice(0, chars)}…` : text;
  if (!bytes) return `Only its digest ${encodeHex(eventDigest).slice(0, 8)}… is proven`;
  return bytes.length === 0 ? 'An empty event' : `${formatNumber(bytes.length)} bytes of binary data`;
}
