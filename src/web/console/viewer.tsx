// The page behind a viewer link: the audit trail of one tenant or label. It trusts the link's vkey
// unless the user has entered a key or trust file. It never uses the operator's API key.
import { useEffect, useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { sleep } from '../../base/sleep.ts';
import { createClient, type Client } from '../../client/client.ts';
import { fetchTransport } from '../../client/transport/transport.ts';
import { parseViewerLink, type ViewerLink } from '../../client/viewer-token.ts';
import { type Evidence } from '../../verify/evidence/evidence.ts';
import { formatVkey } from '../../crypto/vkey.ts';
import { parseTrust } from '../../verify/trust.ts';
import { Explorer } from '../explorer/explorer.tsx';
import { formatView, parseView, type View } from '../explorer/query.ts';
import { parseAppearance, type Appearance } from './appearance.ts';
import { Contradiction, LostHistory } from './components.tsx';
import { parseRoute, useHead } from './hooks.tsx';
import { renewalDelay, renewedToken, withToken } from './token-renewal.ts';
import { createHeadStore, enteredKey, type BrowserStorage } from './trust.ts';
import { type RunJob } from '../explorer/worker/jobs.ts';
import { createJobRunner } from '../explorer/worker/worker.tsx';

/** How long a rejected request waits for a token from the parent page. */
const RENEWAL_TIMEOUT_MS = 3_000;

type StyledLink = ViewerLink & Appearance;

/** Moves a link from the address bar to the state of its history entry, which survives a reload. */
export function takeViewerLink(): StyledLink | undefined {
  if (parseViewerLink(location.hash)) history.replaceState(location.hash, '', location.href.split('#')[0]);
  const state: unknown = history.state;
  if (typeof state !== 'string') return undefined;
  const link = parseViewerLink(state);
  return link && { ...link, ...parseAppearance(state) };
}

/** In a cross-site iframe, even naming `localStorage` can throw. The head store handles that. */
const storage: BrowserStorage = {
  getItem: (name) => localStorage.getItem(name),
  setItem: (name, value) => localStorage.setItem(name, value),
  removeItem: (name) => localStorage.removeItem(name),
};

/** Requests tokens from the parent page, if the node lists its origin. */
function createRenewal(base: string, first: string) {
  let token = first;
  let pending: { readonly done: Promise<void>; readonly stop: AbortController } | undefined;
  let origins: Promise<readonly string[]> | undefined;
  const isEmbedded = parent !== window;
  const allowedOrigins = () =>
    (origins ??= createClient({ endpoints: [base], discover: false, trust: 'none' })
      .info()
      .then(
        ({ embedOrigins }) => embedOrigins,
        () => {
          origins = undefined;
          return [];
        },
      ));

  async function request(signal: AbortSignal): Promise<void> {
    // The browser delivers only the message whose target is the parent's origin.
    for (const origin of await allowedOrigins()) parent.postMessage({ type: 'qed:token-request' }, origin);
    await sleep(RENEWAL_TIMEOUT_MS, signal);
    pending = undefined;
  }
  function renew(): Promise<void> {
    if (!isEmbedded) return Promise.resolve();
    const stop = new AbortController();
    return (pending ??= { stop, done: request(stop.signal) }).done;
  }
  async function listen(signal: AbortSignal, onToken: () => void): Promise<void> {
    async function receive({ source, origin, data }: MessageEvent<unknown>): Promise<void> {
      if (source !== parent || !(await allowedOrigins()).includes(origin)) return;
      const next = renewedToken(token, data);
      if (next === undefined || next === token) return;
      token = next;
      pending?.stop.abort();
      onToken();
    }
    if (!isEmbedded) return;
    addEventListener('message', (message) => void receive(message), { signal });
    for (;;) {
      await sleep(renewalDelay(token, Date.now()), signal);
      if (signal.aborted) return;
      await renew();
    }
  }
  return { transport: withToken(fetchTransport(), () => token, renew), listen };
}

export function Viewer({ base, link }: { readonly base: string; readonly link: StyledLink }) {
  const [evidence, setEvidence] = useState<Evidence>();
  const [lost, setLost] = useState<unknown>();
  const [attempt, setAttempt] = useState(0);
  const [tokens, setTokens] = useState(0);
  const renewal = useMemo(() => createRenewal(base, link.token), []);
  const entered = useMemo(() => enteredKey(storage), []);
  const connection = useMemo(() => {
    try {
      const trust = entered?.text ?? link.vkey;
      const options = {
        endpoints: [base],
        discover: false,
        apiKey: link.token,
        transport: renewal.transport,
        trust,
        allowIncomplete: true,
        // The key of a link must not replace the console's head.
        headStore: createHeadStore(
          storage,
          parseTrust(trust),
          setLost,
          entered ? undefined : `qed.viewer-head ${link.vkey}`,
        ),
        onEvidence: setEvidence,
      };
      return { client: createClient(options), runJob: createJobRunner(options) };
    } catch {
      return undefined;
    }
  }, []);
  const client = connection?.client;
  useLayoutEffect(() => {
    document.title = link.title;
    const root = document.documentElement;
    for (const [name, value] of Object.entries(link.style)) root.style.setProperty(name, value);
    return () => root.removeAttribute('style');
  }, []);
  useEffect(() => {
    const stop = new AbortController();
    if (client) void renewal.listen(stop.signal, () => setTokens((count) => count + 1));
    return () => stop.abort();
  }, []);
  return (
    <>
      <header>
        <h1 class="name long">{link.title}</h1>
      </header>
      <main id="content" class="full">
        {evidence && <Contradiction evidence={evidence} />}
        {lost !== undefined && <LostHistory head={lost} />}
        {connection ? (
          <Trail
            key={attempt}
            {...connection}
            label={link.label}
            keySource={entered ? 'your Trust settings' : 'the link'}
            tokens={tokens}
            hasEvidence={evidence !== undefined}
            onRestart={() => setAttempt((count) => count + 1)}
          />
        ) : (
          <UnusableLink reason="is incomplete or malformed" />
        )}
      </main>
    </>
  );
}

interface TrailProps {
  readonly client: Client;
  readonly runJob: RunJob;
  readonly label: string | undefined;
  readonly keySource: string;
  /** The number of renewals. */
  readonly tokens: number;
  readonly hasEvidence: boolean;
  readonly onRestart: () => void;
}

function Trail({ client, runJob, label, keySource, tokens, hasEvidence, onRestart }: TrailProps) {
  const head = useHead(client);
  const [view, setView] = useState(() => parseView(parseRoute(location.hash || '#/?zone=local').query));
  const viewerScope = label === undefined ? 'this audit trail' : 'this part of the audit trail';
  function navigate(next: View): void {
    // A new history entry would lose the token, and take over the Back button of a parent page.
    history.replaceState(history.state, '', `#/?${formatView(next)}`);
    setView(next);
  }
  return (
    <Explorer
      client={client}
      head={head}
      hasEvidence={hasEvidence}
      view={{ ...view, query: { ...view.query, tenant: client.tenant ?? null, viewerScope } }}
      runJob={runJob}
      onNavigate={navigate}
      onRestart={onRestart}
      canSwitchTenant={false}
      basis={
        <p class="long">
          The log key comes from {keySource}: <code>{client.trust && formatVkey(client.trust.log)}</code>
        </p>
      }
      renderDenied={({ code }) =>
        code === 'unauthorized' ? (
          <Expired tokens={tokens} onRenewed={onRestart} />
        ) : (
          <UnusableLink reason="does not allow this query" />
        )
      }
    />
  );
}

/** Recovers if a token arrives late. */
function Expired({ tokens, onRenewed }: { readonly tokens: number; readonly onRenewed: () => void }) {
  const [atExpiry] = useState(tokens);
  useEffect(() => {
    if (tokens !== atExpiry) onRenewed();
  }, [tokens]);
  return <UnusableLink reason="has expired or was revoked" />;
}

export function UnusableLink({ reason }: { readonly reason: string }) {
  return (
    <div class="card narrow" role="alert">
      <h2>This link {reason}</h2>
      <p>Links are valid for at most an hour. Request a new one from the application that issued it.</p>
    </div>
  );
}
