// The frame of the console and of its administration pages. It connects to the node, keeps the API
// key in session storage, and has the pages for signing in and for trust.
import { type ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { storage, type Findings } from '../shared/this-node.tsx';
import { connect, type LogConnection } from './connect.tsx';
import { parseRoute, useCounter, useQuery } from '../shared/hooks.tsx';
import { SessionNotice, type ProxySession } from './proxy-session.tsx';
import { SignIn } from './sign-in.tsx';
import { Note, ErrorNotice, FindingNotes } from '../shared/components.tsx';
import { pinKey, type PinnedKey, clearTrust } from '../shared/trust.ts';
import { TrustPage } from './trust-page.tsx';
import { serveJobs } from '../explorer/worker/worker.tsx';
import { formatInstant } from '../shared/time.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';

const API_KEY = 'qed.api-key';

const PAGES = [
  ['', 'Events'],
  ['admin', 'Administration'],
  ['lookup', 'Exact lookup'],
  ['cluster', 'Cluster'],
  ['trust', 'Trust'],
] as const;

export interface ShellState {
  /** The connection to the log. Undefined until the node has responded. */
  readonly log: LogConnection | undefined;
  readonly apiKey: string | undefined;
  readonly findings: Findings;
  /** Signs in, or with an empty text signs out. */
  readonly onApiKey: (key: string) => void;
  /** Connects again. */
  readonly onRestart: () => void;
}

interface ShellProps {
  /** Administration is a document of its own, with its own script. */
  readonly isAdmin?: boolean;
  /** Whether the page takes the width of the window. */
  readonly isWide: boolean;
  readonly children: (state: ShellState) => ComponentChildren;
}

export function Shell({ isAdmin = false, isWide, children }: ShellProps) {
  const { page, query } = parseRoute(location.hash);
  const apiKey = sessionStorage.getItem(API_KEY) ?? undefined;
  const [attempt, restart] = useCounter();
  const [findings, setFindings] = useState<Findings>({});
  const [proxySession, setSession] = useState<ProxySession>();
  const { value: connected, error } = useQuery(
    () => connect(apiKey, setFindings, setSession),
    [apiKey, attempt],
  );
  const session = apiKey === undefined ? proxySession : undefined;
  const lost = session?.state === 'active' ? undefined : session;
  // No events stay on the screen after the session.
  const log = lost ? undefined : connected;

  const beforeSignIn = useRef('#/');
  if (page !== 'sign-in') beforeSignIn.current = location.hash || '#/';

  const origin = connected?.info.origin;
  useEffect(() => {
    if (origin !== undefined) document.title = `${origin}: qed`;
  }, [origin]);

  function updateApiKey(key: string): void {
    if (key === '') sessionStorage.removeItem(API_KEY);
    else sessionStorage.setItem(API_KEY, key);
    restart();
    if (page === 'sign-in') location.replace(beforeSignIn.current);
  }
  function updatePinnedKey(pinnedKey: PinnedKey | undefined): void {
    if (pinnedKey) pinKey(storage, pinnedKey);
    else clearTrust(storage);
    setFindings(({ evidence: _evidence, ...rest }) => rest);
    restart();
  }

  const isArchive = log?.info.role === 'archive';
  const isOwnPage = page === 'sign-in' || page === 'trust';
  const current = isAdmin && !isOwnPage ? 'admin' : page;
  const tenant = query.get('tenant') || undefined;
  // The selected tenant stays when the user changes pages.
  const suffix = tenant === undefined ? '' : `?${new URLSearchParams({ tenant }).toString()}`;
  const linkTo = (path: string) => (path === 'admin' ? 'admin#/' : `${isAdmin ? './' : ''}#/${path}`);

  return (
    <>
      <header>
        <a class="name" href={linkTo('')}>
          <img src="console.svg" alt="" width="22" height="22" /> {origin ?? 'qed'}
          {isArchive && ' (archive)'}
        </a>
        <nav aria-label="Pages">
          {PAGES.filter(([path]) => path !== 'cluster' || !isArchive).map(([path, title]) => (
            <a key={path} href={linkTo(path) + suffix} aria-current={current === path ? 'page' : undefined}>
              {title}
            </a>
          ))}
          <a href="verifier.html">Verify a file</a>
        </nav>
        {session?.state === 'active' ? (
          <span class="quiet" title="Your name in the access log">
            Signed in as {session.name}
          </span>
        ) : apiKey === undefined ? (
          <a href="#/sign-in">Sign in</a>
        ) : (
          <button type="button" class="link" onClick={() => updateApiKey('')}>
            Sign out
          </button>
        )}
      </header>
      <main id="content" class={isWide && !isOwnPage ? 'full' : undefined}>
        {error && !lost && <ErrorNotice error={error} />}
        {lost && page !== 'sign-in' && <SessionNotice session={lost} />}
        <FindingNotes findings={findings} />
        {log && <KeyMismatchWarning log={log} onAccept={updatePinnedKey} />}
        {!log && !error && !lost && <p class="quiet">Connecting…</p>}
        {!lost &&
          !isOwnPage &&
          children({ log, apiKey, findings, onApiKey: updateApiKey, onRestart: restart })}
        {page === 'sign-in' && <SignIn onApiKey={updateApiKey} />}
        {log && page === 'trust' && <TrustPage log={log} onChoice={updatePinnedKey} />}
      </main>
      {/* The public address neither describes the node nor serves the API's documentation. */}
      <footer hidden={connected?.info.software === ''}>
        {connected?.info.software} ·{' '}
        {isArchive ? (
          `archive up to version ${log.info.version}`
        ) : (
          <>
            node {connected?.info.nodeId} · <a href="docs">HTTP API</a>
          </>
        )}
      </footer>
    </>
  );
}

interface KeyMismatchProps {
  readonly log: LogConnection;
  readonly onAccept: (pinnedKey: PinnedKey) => void;
}

function KeyMismatchWarning({ log: { info, pinnedKey, trust }, onAccept }: KeyMismatchProps) {
  if ([trust.log, trust.next].some((key) => key && formatVkey(key) === info.vkey)) return null;
  // One click must not discard the user's trust file because of an unsigned response.
  const isEntered = pinnedKey.by === 'person';
  return (
    <Note tone="warn" title="The log's public key has changed">
      <p>
        The node reports a different public key from the one {isEntered ? 'you entered' : 'pinned'} at{' '}
        {formatInstant(pinnedKey.since)}. Unless you created a new log, get the trust file from the operator
        and enter it under <a href="#/trust">Trust</a>.
      </p>
      {!isEntered && (
        <button type="button" onClick={() => onAccept({ text: info.vkey, by: 'node', since: Date.now() })}>
          Accept the new public key
        </button>
      )}
    </Note>
  );
}

/** Signs in with the link that `qed archive serve` or `qed demo` prints. */
export function takeApiKey(): void {
  const key = /^#api-key=([\w-]+)$/.exec(location.hash)?.[1];
  if (key === undefined) return;
  sessionStorage.setItem(API_KEY, key);
  history.replaceState(null, '', '#/');
}

/** The entry point of a script, which runs both as the page and as its search worker. */
export function start(renderPage: () => void): void {
  if (typeof document === 'undefined') {
    serveJobs();
    return;
  }
  // Links within a document change only the fragment.
  addEventListener('popstate', renderPage);
  // The Back button can restore a document after the user has signed out in the other one.
  addEventListener('pageshow', ({ persisted }) => persisted && renderPage());
  renderPage();
}
