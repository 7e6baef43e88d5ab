// The payload of an event, or the reason why it is missing.
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { KIND, kindName } from '../../protocol/entry-kinds.ts';
import { revealControls } from '../explorer/detail/payload-tokens.ts';
import { Digest } from './components.tsx';
import { formatNumber } from './format.ts';

const SHOWN_CHARS = 300;

export function Content({
  event,
  isWhole = false,
}: {
  readonly event: LoggedEvent;
  readonly isWhole?: boolean;
}) {
  const { text, event: bytes, payload, erasure, kind, eventDigest } = event;
  const digest = <Digest hex={encodeHex(eventDigest)} />;
  if (erasure) {
    return (
      <span class="quiet">
        <span class="badge">Erased</span> Reason: <bdi>{revealControls(erasure.reason)}</bdi>
      </span>
    );
  }
  if (payload === 'withheld')
    return (
      <span>
        <span class="badge withheld">Withheld</span> Only its digest {digest} is proven
      </span>
    );
  if (payload === 'expired')
    return (
      <span class="quiet">
        <span class="badge">Expired</span> Its digest {digest} remains
      </span>
    );
  // Styled differently from a payload, so that a client event cannot imitate a system event.
  const type = kind !== KIND.client && <span class="badge system">qed:{kindName(kind) ?? kind}</span>;
  if (text === '') return <span class="quiet">An empty event</span>;
  if (text !== undefined) {
    const isCut = !isWhole && text.length > SHOWN_CHARS;
    return (
      <span class="event">
        {type}
        {revealControls(isCut ? `${text.slice(0, SHOWN_CHARS)}…` : text)}
      </span>
    );
  }
  if (bytes) return <span class="quiet">{formatNumber(bytes.length)} bytes of binary data</span>;
  return (
    <span class="event">
      {type}
      {digest}
    </span>
  );
}
