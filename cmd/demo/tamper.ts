// What a dishonest operator would do to a page of events. Proofs and signatures stay as they are.
import { fieldsOf } from '../../src/base/json.ts';
import { encodeBase64 } from '../../src/crypto/encoding.ts';
import { KIND } from '../../src/protocol/entry-kinds.ts';
import { formatListedEntry, type ListedEntry } from '../../src/protocol/proofs/listed-entry.ts';
import { encodePageEvents, readPageEvents } from '../../src/protocol/proofs/page-events.ts';

export const TAMPER_MODES = ['alter', 'hide', 'off'] as const;
export type TamperMode = (typeof TAMPER_MODES)[number];

/** Alters or hides the first client event that has a payload, so that any search is affected. */
export function tamperWithPage(body: string, mode: Exclude<TamperMode, 'off'>): string {
  const page = fieldsOf(JSON.parse(body));
  const name = 'entries' in page ? 'entries' : 'events';
  const events = readPageEvents(page[name], name, Infinity);
  const target = events.find(({ kind, payload }) => kind === KIND.client && payload);
  const served =
    mode === 'hide'
      ? events.filter((event) => event !== target)
      : events.map((event) => (event === target ? alter(event) : event));
  const isCompact = typeof page[name] === 'string';
  const encoded = isCompact ? encodeBase64(encodePageEvents(served)) : served.map(formatListedEntry);
  return JSON.stringify({ ...page, [name]: encoded });
}

/** Blames another actor. An event without a name gains a space instead. */
function alter(event: ListedEntry): ListedEntry {
  const text = Buffer.from(event.payload!).toString();
  const altered = text.replace(/"name":"[^"]*"/, '"name":"Mallory"');
  return { ...event, payload: Buffer.from(altered === text ? `${text} ` : altered) };
}
