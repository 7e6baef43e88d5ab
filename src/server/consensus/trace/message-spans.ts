// Pairs the send event of a message with its receive or loss event. Either may be missing, because
// nodes record only local events.
import { type MessageEvent } from './format.ts';

/** The lifetime of a message, in trace time. */
export interface MessageSpan {
  /** The first event for this message. */
  readonly message: MessageEvent;
  readonly sentAt: number;
  /** Scheduled arrival time, if known. */
  readonly dueAt: number | undefined;
  /** When the message arrived or was lost. Undefined until then. */
  endAt: number | undefined;
  isLost: boolean;
}

/** Maximum open spans per link. The oldest is evicted first. */
const OPEN_MAX = 256;

export class MessageSpans {
  readonly #open = new Map<string, MessageSpan[]>();

  /** Returns the span that this event opens, or undefined if it closes one. */
  take(message: MessageEvent): MessageSpan | undefined {
    const { kind, at, due, from, to } = message;
    const link = `${from} ${to}`;
    const open = this.#open.get(link) ?? [];
    this.#open.set(link, open);
    if (kind === 'sent') {
      const span: MessageSpan = { message, sentAt: at, dueAt: due, endAt: undefined, isLost: false };
      open.push(span);
      if (open.length > OPEN_MAX) open.shift();
      return span;
    }
    const isLost = kind === 'lost';
    const found = open.findLastIndex((span) => isSame(span.message, message));
    const [ended] = found === -1 ? [] : open.splice(found, 1);
    if (!ended) return { message, sentAt: at, dueAt: undefined, endAt: at, isLost };
    ended.endAt = at;
    ended.isLost = isLost;
    return undefined;
  }
}

function isSame(a: MessageEvent, b: MessageEvent): boolean {
  if (a.id !== undefined && b.id !== undefined) return a.id === b.id;
  return a.type === b.type && a.term === b.term && a.index === b.index && a.entries === b.entries;
}
