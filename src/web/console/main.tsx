// The web console, served at /. Connects to the node, keeps the API key in session storage, and
// routes between the explorer and the other pages.
import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { type Evidence } from '../../verify/evidence/evidence.ts';
import { type QedError } from '../../base/errors.ts';
import { connect, type LogConnection } from './connect.ts';
import { asQedError, useRoute } from './hooks.tsx';
import { EventsPage } from './events-page.tsx';
import { LookUp } from './lookup.tsx';
import { SignIn } from './sign-in.tsx';
import { Contradiction, LostHistory, Note, ErrorNotice } from './components.tsx';
import { formatOnDate } from './format.ts';
import { pinKey, type PinnedKey } from './trust.ts';
import { TrustPage } from './trust-page.tsx';
import { takeViewerLink, UnusableLink, Viewer } from './viewer.tsx';
import { serveJobs } from '../explorer/worker/worker.tsx';

const API_KEY = 'qed.api-key';
const RETRY_MS = 2_000;
/** A reverse proxy may serve the page under a path prefix. */
const BASE = new URL('.', location.href.split('#')[0]).href.replace(/\/$/, '');

const PAGES = [
  ['', 'Events'],
  ['admin', 'Administration'],
  ['lookup', 'Exact lookup'],
  ['trust', 'Trust'],
] as const;

function Console() {
  const { page, query } = useRoute();
  const [apiKey, setApiKey] = useState(() => sessionStorage.getItem(API_KEY) ?? '');
  const [tries, setTries] = useState(0);
  const [log, setLog] = useState<LogConnection>();
  const [error, setError] = useState<QedError>();
  const [evidence, setEvidence] = useState<Evidence>();
  const [lost, setLost] = useState<unknown>();

  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    let isCurrent = true;
    const options = { base: BASE, apiKey, storage: localStorage, now: Date.now, onEvidence: setEvidence };
    connect({ ...options, onLost: setLost }).then(
      (connected) => {
        if (!isCurrent) return;
        setLog(connected);
        setError(undefined);
      },
      (caught: unknown) => {
        if (!isCurrent) return;
        setError(asQedError(caught));
        timer = setTimeout(() => setTries((count) => count + 1), RETRY_MS);
      },
    );
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [apiKey, tries]);

  const origin = log?.info.origin;
  useEffect(() => {
    if (origin !== undefined) document.title = `${origin}: qed`;
  }, [origin]);

  function updateApiKey(key: string): void {
    if (key === '') sessionStorage.removeItem(API_KEY);
    else sessionStorage.setItem(API_KEY, key);
    setApiKey(key);
    restart();
    if (page === 'sign-in') location.replace('#/');
  }
  function updatePinnedKey(pinnedKey: PinnedKey): void {
    pinKey(localStorage, pinnedKey);
    reconnect();
  }
  function reconnect(): void {
    setEvidence(undefined);
    restart();
  }
  function restart(): void {
    setLog(undefined);
    setTries((count) => count + 1);
  }

  const isArchive = log?.info.role === 'archive';
  const isExplorer = page === '' || page === 'admin';
  const tenant = query.get('tenant') || undefined;
  // The selected tenant stays when the user changes pages.
  const suffix = tenant === undefined ? '' : `?${new URLSearchParams({ tenant }).toString()}`;

  return (
    <>
      <header>
        <a class="name" href="#/">
          <img src="console.svg" alt="" width="22" height="22" /> {origin ?? 'qed'}
          {isArchive && ' (archive)'}
        </a>
        <nav aria-label="Pages">
          {PAGES.map(([path, title]) => (
            <a key={path} href={`#/${path}${suffix}`} aria-current={page === path ? 'page' : undefined}>
              {title}
            </a>
          ))}
          <a href="verifier.html">Verify a file</a>
        </nav>
        {apiKey === '' ? (
          <a class="session" href="#/sign-in">
            Sign in
          </a>
        ) : (
          <button type="button" class="session link" onClick={() => updateApiKey('')}>
            Sign out
          </button>
        )}
      </header>
      <main id="content" class={isExplorer ? 'full' : undefined}>
        {error && <ErrorNotice error={error} />}
        {evidence && <Contradiction evidence={evidence} />}
        {lost !== undefined && <LostHistory head={lost} />}
        {log && <KeyMismatchWarning log={log} onAccept={updatePinnedKey} />}
        {!log && !error && <p class="quiet">Connecting…</p>}
        {log && isExplorer && (
          <EventsPage
            log={log}
            page={page}
            fields={query}
            evidence={evidence}
            hasKey={apiKey !== ''}
            onApiKey={updateApiKey}
            onRestart={restart}
          />
        )}
        {log && page === 'lookup' && <LookUp key={tenant} log={log} tenant={tenant} />}
        {page === 'sign-in' && <SignIn onApiKey={updateApiKey} />}
        {log && page === 'trust' && <TrustPage log={log} onChoice={updatePinnedKey} onForget={reconnect} />}
      </main>
      <footer>
        {log?.info.software} ·{' '}
        {isArchive ? (
          `archive up to version ${log.info.version}`
        ) : (
          <>
            node {log?.info.nodeId} · <a href="docs">HTTP API</a>
          </>
        )}
      </footer>
    </>
  );
}

/** Warns when the node reports a key other than the pinned one. */
function KeyMismatchWarning({
  log: { info, pinnedKey, isKeyMismatch },
  onAccept,
}: {
  readonly log: LogConnection;
  readonly onAccept: (pinnedKey: PinnedKey) => void;
}) {
  if (!isKeyMismatch) return null;
  // One click must not discard the user's trust file because of an unsigned response.
  if (pinnedKey.by === 'person') {
    return (
      <Note tone="warn" title="The log key has changed">
        <p>
          The node reports a different key from the one you entered. If the log was recovered, get its new
          trust file from the operator and enter it under <a href="#/trust">Trust</a>.
        </p>
      </Note>
    );
  }
  return (
    <Note tone="warn" title="The log key has changed">
      <p>
        The node reports a different key from the one pinned {formatOnDate(pinnedKey.since, Date.now())}. If
        you created a new log, accept its key. Otherwise get the trust file from the operator and enter it
        under <a href="#/trust">Trust</a>.
      </p>
      <button type="button" onClick={() => onAccept({ text: info.vkey, by: 'node', since: Date.now() })}>
        Accept the new key
      </button>
    </Note>
  );
}

let linkedKey: string | undefined;

function renderPage(): void {
  const link = takeViewerLink();
  const root = document.querySelector('#console')!;
  if (link) render(<Viewer key={JSON.stringify(link)} base={BASE} link={link} />, root);
  // A parent chooses the frame's URL and can cover it, so it must not get the operator's pages.
  else if (parent !== window) render(<UnusableLink reason="is not a viewer link" />, root);
  else {
    takeApiKey();
    render(<Console key={linkedKey} />, root);
  }
}

/** Signs in with the link that `qed archive serve` prints. */
function takeApiKey(): void {
  const key = /^#api-key=([\w-]+)$/.exec(location.hash)?.[1];
  if (key === undefined) return;
  sessionStorage.setItem(API_KEY, key);
  history.replaceState(null, '', '#/');
  linkedKey = key;
}

if (typeof document === 'undefined') serveJobs();
else {
  // Opening a link in the same tab changes only the fragment.
  addEventListener('popstate', renderPage);
  renderPage();
}
