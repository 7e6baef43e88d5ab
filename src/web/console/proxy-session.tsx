// Single sign-on. A reverse proxy owns the session, and adds the user's token to every request, so
// the page only learns who the user is, and notices when the session ends.
import { decodeJson } from '../../core/crypto/encoding.ts';
import { fieldsOf } from '../../core/base/json.ts';
import { fetchTransport, type Transport } from '../../client/transport/transport.ts';
import { sentence } from '../shared/format.ts';

export type ProxySession =
  | { readonly state: 'active'; readonly name: string }
  | { readonly state: 'ended' | 'denied' | 'unknown'; readonly explanation: readonly string[] };

const TIMEOUT_MS = 15_000;
/** A browser reports a redirect, here to the login page, as status 0. */
const REFUSALS = [0, 401, 403];

/** Asks the node for the state of the proxy's session. Never rejects. */
export async function fetchProxySession(base: string): Promise<ProxySession> {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const response = await fetchTransport()('GET', `${base}whoami`, {}, undefined, signal).catch(
    () => undefined,
  );
  if (!response) return { state: 'unknown', explanation: ['The node could not be reached.'] };
  const { name, code, message, hint } = fieldsOf(decodeJson(response.bytes));
  if (response.status === 200 && typeof name === 'string') return { state: 'active', name };
  // Only the node's errors have a code.
  const texts = code === undefined ? [] : [message, code === 'unauthorized' ? undefined : hint];
  const explanation = texts.filter((text) => typeof text === 'string');
  if (code === 'forbidden') return { state: 'denied', explanation };
  return { state: REFUSALS.includes(response.status) ? 'ended' : 'unknown', explanation };
}

/** A refusal may concern only one request, so each refusal triggers a check of the session. */
export function watchProxySession(base: string, onLost: (session: ProxySession) => void): Transport {
  const transport = fetchTransport();
  let check: Promise<void> | undefined;
  return async (...request) => {
    const response = await transport(...request);
    if (REFUSALS.includes(response.status)) {
      // The check is awaited, so that the page shows a lost session instead of the failed request.
      await (check ??= fetchProxySession(base).then((session) => {
        check = undefined;
        if (session.state === 'ended' || session.state === 'denied') onLost(session);
      }));
    }
    return response;
  };
}

const TEXTS = {
  ended: ['Your session has ended', 'Sign in again'],
  denied: ['You may not read this log', 'Try again'],
  unknown: ['Your sign-in could not be checked', 'Try again'],
} as const;

/** Reloading lets the proxy redirect to the login page. */
export function SessionNotice({ session }: { readonly session: Exclude<ProxySession, { state: 'active' }> }) {
  const [title, action] = TEXTS[session.state];
  const [reason, ...hints] = session.explanation;
  return (
    <section class="card narrow" role="alert">
      <h1>{title}</h1>
      {reason !== undefined && <p>{[sentence(reason), ...hints].join(' ')}</p>}
      <button type="button" class="primary" onClick={() => location.reload()}>
        {action}
      </button>
      <p class="quiet">
        Or <a href="#/sign-in">use an API key</a>.
      </p>
    </section>
  );
}
