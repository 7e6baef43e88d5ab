// The events of a file in the columns of the viewer, for the offline verifier and the HTML report.
import { KIND, kindName } from '../../core/protocol/entry-kinds.ts';
import { erasureEvent } from '../../core/protocol/system-events/erasure.ts';
import { SearchedEvent } from '../../core/search/event.ts';
import { shownTenant, type LoggedEvent } from '../../core/verify/logged-event.ts';
import { formatNumber } from '../shared/format.ts';
import { defaultColumns, payloadFields, textOf, titleOf } from '../../client/display/columns.ts';
import { formatJson } from '../explorer/detail/payload-tokens.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { messageOf } from '../../client/display/message.ts';
import { formatInstant } from '../shared/time.ts';

const CELL_CHARS = 300;
const PAYLOAD_CHARS = 2_000;

/** All text is free of control characters, but not escaped for HTML. */
export interface EventRow {
  readonly version: number;
  /** One cell for each column title. */
  readonly cells: readonly string[];
  /** What the log states about the event. Shown apart, so that a payload cannot imitate it. */
  readonly heading: string;
  /** The payload as text. Empty if it is missing or binary. */
  readonly payload: string;
}

export interface EventTable {
  readonly titles: readonly string[];
  readonly rows: readonly EventRow[];
}

export function eventTable(events: readonly LoggedEvent[]): EventTable {
  const columns = defaultColumns(events.filter(({ kind }) => kind === KIND.client));
  const rows = events.map((event) => ({
    version: event.version,
    cells: [
      formatInstant(eventTime(event)),
      ...columns.map((column) => (event.kind === KIND.client ? textOf(event, column) : '')),
      summaryOf(event, columns),
    ].map((cell) => shown(cell, CELL_CHARS)),
    heading: revealControls(headingOf(event)),
    payload: shown(formatJson(event.text ?? '') ?? event.text ?? '', PAYLOAD_CHARS),
  }));
  return { titles: ['Time', ...columns.map(titleOf), 'Message'], rows };
}

const shown = (text: string, chars: number): string =>
  revealControls(text.length > chars ? `${text.slice(0, chars)}…` : text);

/** An event's time as a search finds it without label rules, because a file has none. */
function eventTime({ kind, time, payload, labels }: LoggedEvent): number {
  const context = { rules: [], current: [], digestOf: undefined };
  return new SearchedEvent({ kind, time, payload, labels, decodedHeader: undefined }, context).time();
}

function summaryOf(event: LoggedEvent, columns: readonly string[]): string {
  const { kind, payload, text = '' } = event;
  const erasure = kind === KIND.erasure && payload && erasureEvent.decode(payload);
  if (erasure) {
    const ranges = erasure.ranges.map(([from, to]) => (from === to ? from : `${from} to ${to}`));
    return `Reason: ${JSON.stringify(erasure.reason)}. Erased versions: ${ranges.join(', ')}`;
  }
  const fields = payloadFields(event);
  if (fields.length === 0) return text;
  return messageOf(fields, columns, () => [])
    .map(({ name, value }) => `${name}=${value}`)
    .join(' ');
}

function headingOf(event: LoggedEvent): string {
  const { version, time, kind, writer } = event;
  const tenant = shownTenant(event);
  const parts = [
    `Version ${formatNumber(version)}`,
    `logged at ${formatInstant(time)}`,
    kind !== KIND.client && `system event ${kindName(kind) ?? kind}`,
    tenant && `tenant ${tenant}`,
    writer && `credential ${writer}`,
    absenceOf(event),
  ];
  return parts.filter(Boolean).join(', ');
}

function absenceOf({ text, payloadStatus, erasure }: LoggedEvent): string | undefined {
  if (erasure) return `erased at version ${formatNumber(erasure.version)}: ${erasure.reason}`;
  if (payloadStatus !== 'present') return `payload ${payloadStatus}`;
  return text === undefined ? 'binary payload' : undefined;
}
