// What an attacker without any key can do to one exchange.
import { encodeUtf8, equalBytes } from '../../src/core/crypto/encoding.ts';
import { documentEdits, spliceEdits, urlEdits, type Edit } from './edits.ts';
import { routeOf, type Exchange, type Mutation, type Response, type Upstream } from './proxy.ts';

export interface Sources {
  readonly current: Upstream;
  /** What the same logs responded in the past. */
  readonly older: Upstream;
  /** What the logs responded before their first event. */
  readonly empty: Upstream;
}

const respondWith = (status: number, text: string): Response => ({
  status,
  headers: { 'content-type': 'application/json' },
  bytes: encodeUtf8(text),
});

const fixed = (name: string, response: Response): Mutation => ({
  name,
  respond: () => Promise.resolve(response),
});

/** Unsigned errors that a client might take for a statement about the log. */
const ERRORS = { 'not-found': 404, 'log-empty': 404, 'version-unknown': 404 };

const FAILURES: readonly Mutation[] = [
  { name: 'drop the request', respond: () => Promise.reject(new Error('connection reset')) },
  ...['', '{}', '[]', 'null'].map((text) => fixed(`return '${text}'`, respondWith(200, text))),
  ...Object.entries(ERRORS).map(([code, status]) =>
    fixed(`return ${status} ${code}`, respondWith(status, JSON.stringify({ code, message: code }))),
  ),
];

function edited(source: Upstream, { name, apply }: Edit, suffix = ''): Mutation {
  return {
    name: name + suffix,
    async respond(request) {
      const response = await source(request);
      return { ...response, bytes: apply(response.bytes) };
    },
  };
}

/** `recorded` supplies the responses to other requests. */
export async function mutationsOf(
  { request, response }: Exchange,
  { current, older, empty }: Sources,
  recorded: readonly Exchange[],
): Promise<Mutation[]> {
  const isDifferent = ({ bytes }: Response): boolean => !equalBytes(bytes, response.bytes);
  const others = recorded.filter((other) => isDifferent(other.response));
  const donor = others.find((other) => routeOf(other.request) === routeOf(request));
  const old = await older(request);
  const replays: Mutation[] = [
    { name: 'replay an older response', respond: older },
    { name: 'replay older responses from here on', respond: older, scope: 'rest' },
    { name: 'replay the empty log from here on', respond: empty, scope: 'rest' },
    ...(isDifferent(old) && old.status === 200 ? documentEdits(old.bytes) : [])
      .filter(({ name }) => name.startsWith('remove signature'))
      .map((edit) => edited(older, edit, ' in an older response')),
    ...(isDifferent(old) ? spliceEdits(old.bytes) : []).map((edit) =>
      edited(current, edit, ' from an older response'),
    ),
    ...(donor ? spliceEdits(donor.response.bytes) : []).map((edit) =>
      edited(current, edit, ' from another response'),
    ),
    ...others.map((other) => fixed(`substitute the response to ${other.request.url}`, other.response)),
  ];
  // Editing the request yields genuine responses that differ minimally from the correct one.
  const nearMisses = [
    ...urlEdits(request.url).map(({ name, apply }): Mutation => ({
      name: `${name} in the request`,
      respond: (sent) => current({ ...sent, url: apply(sent.url) }),
    })),
    ...(request.body ? documentEdits(request.body) : []).map(({ name, apply }): Mutation => ({
      name: `${name} in the request`,
      respond: (sent) => current({ ...sent, body: sent.body && apply(sent.body) }),
    })),
  ];
  return [
    ...FAILURES,
    ...replays.map((mutation) => ({ ...mutation, isReplay: true })),
    ...nearMisses,
    ...documentEdits(response.bytes).map((edit) => edited(current, edit)),
  ];
}
