// What a dishonest operator would do to a response. Proofs and signatures stay as they are.
import { fieldsOf } from '../../src/core/base/json.ts';
import { encodeBase64 } from '../../src/core/crypto/encoding.ts';
import { KIND } from '../../src/core/protocol/entry-kinds.ts';
import { formatListedEntry, type ListedEntry } from '../../src/core/protocol/proofs/listed-entry.ts';
import { encodePageEvents, readPageEvents } from '../../src/core/protocol/proofs/page-events.ts';
import { parseStats, type MatchJson } from '../../src/core/search/wire.ts';

export const TAMPER_MODES = ['alter', 'hide', 'off'] as const;
export type TamperMode = (typeof TAMPER_MODES)[number];

type Attack = Exclude<TamperMode, 'off'>;

const CULPRIT = 'Mallory';
const ROUTES = [
  [/^(GET \/events(\/\d+)?|POST \/proofs\/label)$/, tamperWithPage],
  [/^(GET|POST) \/search$/, tamperWithMatches],
  [/^(GET|POST) \/search\/stats$/, tamperWithStats],
] as const;

/** Edits the responses of a route, such as `GET /events`. Undefined if they stay as they are. */
export function tamperingOf(route: string, mode: TamperMode): ((body: string) => string) | undefined {
  const tamper = ROUTES.find(([pattern]) => pattern.test(route))?.[1];
  return tamper && mode !== 'off' ? (body) => JSON.stringify(tamper(JSON.parse(body), mode)) : undefined;
}

/** Alters or hides the first client event that has a payload, so that any search is affected. */
function tamperWithPage(json: unknown, mode: Attack): object {
  const page = fieldsOf(json);
  const name = 'entries' in page ? 'entries' : 'events';
  const events = readPageEvents(page[name], name, Infinity);
  const target = events.find(({ kind, payload }) => kind === KIND.client && payload);
  const served =
    mode === 'hide'
      ? events.filter((event) => event !== target)
      : events.map((event) => (event === target ? alter(event) : event));
  const isCompact = typeof page[name] === 'string';
  const encoded = isCompact ? encodeBase64(encodePageEvents(served)) : served.map(formatListedEntry);
  return { ...page, [name]: encoded };
}

/** The first match is both in `events` and, if the client has asked for it, in `proof`. */
function tamperWithMatches(json: unknown, mode: Attack): object {
  const page = json as { readonly events: readonly MatchJson[]; readonly proof?: object | null };
  const first = mode === 'hide' ? [] : page.events.slice(0, 1).map(alterMatch);
  return {
    ...page,
    events: [...first, ...page.events.slice(1)],
    proof: page.proof && tamperWithPage(page.proof, mode),
  };
}

/** Statistics have no proof, so only a complete search reveals this. */
function tamperWithStats(json: unknown, mode: Attack): object {
  const stats = parseStats(json);
  if (mode === 'hide') return { ...stats, count: Math.max(0, stats.count - 1) };
  const by = Object.entries(stats.by).map(([field, top]) => {
    const values = top.values.map((one, i) => (i === 0 ? { ...one, value: CULPRIT } : one));
    return [field, { ...top, values }] as const;
  });
  return { ...stats, by: Object.fromEntries(by) };
}

function alter(event: ListedEntry): ListedEntry {
  return { ...event, payload: Buffer.from(alterText(Buffer.from(event.payload!).toString())) };
}

function alterMatch(match: MatchJson): MatchJson {
  if (match.event === undefined) return match;
  const event = alterText(match.event);
  return { ...match, event, json: match.json === undefined ? undefined : JSON.parse(event) };
}

/** Blames another actor. An event without a name gains a space instead. */
function alterText(text: string): string {
  const altered = text.replace(/"name":"(?:[^"\\]|\\.)*"/, `"name":"${CULPRIT}"`);
  return altered === text ? `${text} ` : altered;
}
