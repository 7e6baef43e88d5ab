// A hold or a longer lifetime requires a payload beyond its expiry. Only all policies together
// show that.
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { type LogView } from '../../core/protocol/system-events/index.ts';
import { retentionEvent } from '../../core/protocol/system-events/retention.ts';
import { type ReplayedEvent } from '../replay/events.ts';

/** Applies a retention policy, and ignores other events. */
export function withPolicy(view: LogView, { version, time, kind, header, payload }: ReplayedEvent): LogView {
  const policy = kind === KIND.retention && payload && retentionEvent.decode(payload);
  if (!policy) return view;
  const after = retentionEvent.apply!(policy, { version, time, tenantId: header.tenantId }, view);
  return typeof after === 'string' ? view : after;
}
