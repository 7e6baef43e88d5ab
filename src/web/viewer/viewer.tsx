// The page behind a viewer link: the audit trail of one tenant or label. It trusts the link's vkey
// unless the user has entered a key or trust file. It never uses the operator's API key.
import { useEffect, useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { fieldsOf } from '../../core/base/json.ts';
import { sleep } from '../../core/base/sleep.ts';
import { parseBoundCredential } from '../../core/verify/live/bound-credential.ts';
import { fetchTransport } from '../../client/transport/transport.ts';
import { parseViewerLink, type ViewerLink } from '../../client/viewer-token.ts';
import { readFilter, type AppearanceFields, type ViewerFilter } from '../../client/viewer/messages.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { Trail } from './trail/trail.tsx';
import { Names } from './names/names.ts';
import { filterOf, formatView, parseView, viewOf, type View } from '../explorer/query.ts';
import { parseAppearance, readAppearance } from './appearance.ts';
import { FindingNotes } from '../shared/components.tsx';
import { parseRoute, useCounter, useQuery } from '../shared/hooks.tsx';
import { openHostChannel, type HostChannel } from './host-channel.tsx';
import { KeyChange, useContinuity } from './key-change/key-change.tsx';
import { parseLocale, useLanguage } from './language.tsx';
import { searchLimitsOf, type DataPreference } from './search-limits.ts';
import { renewalDelay, renewedToken, withToken } from './token-renewal.ts';
import { checkViewerKey, enteredKey, parseLinkKey, viewerHeadName } from '../shared/trust.ts';
import { BASE, storage, type Findings } from '../shared/this-node.tsx';
import { openClients } from '../explorer/open-clients.tsx';
import { NamesContext } from './names/named.tsx';
import { t } from '../shared/texts/texts.ts';

/** How long a rejected request waits for a token from the parent page. */
const RENEWAL_TIMEOUT_MS = 3_000;

type StyledLink = ViewerLink & {
  readonly appearance: AppearanceFields;
  readonly filter: ViewerFilter;
  readonly locale: string | undefined;
};

/** Moves a link from the address bar to the state of its history entry, which survives a reload. */
export function takeViewerLink(): StyledLink | undefined {
  if (parseViewerLink(location.hash)) history.replaceState(location.hash, '', location.href.split('#')[0]);
  const state: unknown = history.state;
  if (typeof state !== 'string') return undefined;
  const link = parseViewerLink(state);
  if (!link) return undefined;
  const fields = new URLSearchParams(state.slice(1));
  const valueOf = (name: string) => fields.get(name);
  return {
    ...link,
    vkey: parseLinkKey(link.vkey),
    appearance: readAppearance(valueOf),
    filter: readFilter(valueOf),
    locale: parseLocale(valueOf('language')),
  };
}

/** Requests tokens from the parent page, if there is one. */
function createRenewal(first: string, host: HostChannel | undefined) {
  let token = first;
  let pending: { readonly done: Promise<void>; readonly stop: AbortController } | undefined;

  async function request(signal: AbortSignal): Promise<void> {
    await host?.send({ type: 'qed:token-request' });
    await sleep(RENEWAL_TIMEOUT_MS, signal);
    pending = undefined;
  }
  function renew(): Promise<void> {
    if (!host) return Promise.resolve();
    const stop = new AbortController();
    return (pending ??= { stop, done: request(stop.signal) }).done;
  }
  async function listen(signal: AbortSignal, onToken: () => void): Promise<void> {
    function receive(message: unknown): void {
      const next = renewedToken(token, message);
      if (next === undefined || next === token) return;
      token = next;
      pending?.stop.abort();
      onToken();
    }
    if (!host) return;
    host.listen(receive, signal);
    for (;;) {
      await sleep(renewalDelay(token, Date.now()), signal);
      if (signal.aborted) return;
      await renew();
    }
  }
  return { transport: withToken(fetchTransport(), () => token, renew), listen };
}

/** Applies the link's appearance, and then the host's changes to it. Returns the title. */
function useAppearance(inLink: AppearanceFields, host: HostChannel | undefined): string | undefined {
  const [changes, setChanges] = useState<AppearanceFields>({});
  const { title, style } = useMemo(() => parseAppearance({ ...inLink, ...changes }), [changes]);
  useLayoutEffect(() => {
    const root = document.documentElement;
    for (const [name, value] of Object.entries(style)) root.style.setProperty(name, value);
    return () => root.removeAttribute('style');
  }, [style]);
  useEffect(() => {
    const stop = new AbortController();
    host?.listen(({ type, appearance }) => {
      if (type === 'qed:appearance') setChanges(readAppearance((name) => fieldsOf(appearance)[name]));
    }, stop.signal);
    void host?.send({ type: 'qed:appearance-request' });
    return () => stop.abort();
  }, []);
  return title;
}

export function Viewer({ link }: { readonly link: StyledLink }) {
  const host = useMemo(openHostChannel, []);
  return useLanguage(link.locale, host) ? <Page link={link} host={host} /> : <main aria-busy="true" />;
}

function Page({ link, host }: { readonly link: StyledLink; readonly host: HostChannel | undefined }) {
  const [findings, setFindings] = useState<Findings>({});
  const [attempt, restart] = useCounter();
  const [tokens, onToken] = useCounter();
  const [view, setView] = useState(() =>
    location.hash ? parseView(parseRoute(location.hash).query) : viewOf(link.filter),
  );
  const [, redraw] = useCounter();

  const { transport, listen } = useMemo(() => createRenewal(link.token, host), []);
  const entered = useMemo(() => enteredKey(storage), []);
  const log = useMemo(() => {
    const headName = entered ? undefined : viewerHeadName(link.vkey);
    const trust = entered?.text ?? link.vkey;
    try {
      return openClients({ apiKey: link.token, transport, trust }, setFindings, headName);
    } catch {
      return undefined;
    }
  }, []);
  // Read before the first request, whose response the store will remember.
  const earlierHead = useMemo(() => log?.options.headStore.load(), []);
  const { value: isFirstVisit = false } = useQuery(async () => (await earlierHead) === undefined, []);
  const visits = useMemo(() => (log && !entered ? checkViewerKey(storage, BASE, link.vkey) : []), []);
  const continuity = useContinuity(log?.options, visits, findings);
  const names = useMemo(() => {
    if (!log || !host) return undefined;
    const { tenant } = parseBoundCredential(link.token);
    return new Names({ ask: host.ask, tenant, onChange: redraw, sleep });
  }, []);
  const title = useAppearance(link.appearance, host);
  const heading = title ?? t('Audit trail');
  useLayoutEffect(() => {
    document.title = heading;
  }, [heading]);
  useEffect(() => {
    const stop = new AbortController();
    if (log) void listen(stop.signal, onToken);
    return () => stop.abort();
  }, []);
  if (!log) return <UnusableLink reason="is incomplete or malformed" />;

  const scopeName = link.label === undefined ? 'this audit trail' : 'this part of the audit trail';
  function navigate(next: View): void {
    // A new history entry would lose the token, and take over the Back button of a parent page.
    history.replaceState(history.state, '', `#/?${formatView(next)}`);
    setView(next);
    const filter = filterOf(next.query, next.event);
    if (JSON.stringify(filter) !== JSON.stringify(filterOf(view.query, view.event)))
      void host?.send({ type: 'qed:filter', filter });
  }
  return (
    <NamesContext.Provider value={names}>
      {/* The page around a frame has a heading of its own. */}
      <header class={host && title === undefined ? 'offscreen' : undefined}>
        <h1 class="name">{heading}</h1>
      </header>
      <main id="content" class="full">
        <KeyChange vkey={link.vkey} visits={visits} continuity={continuity} />
        <FindingNotes findings={findings} tenant={log.client.tenant} />
        <Trail
          key={attempt}
          log={log}
          label={link.label}
          isFirstVisit={isFirstVisit && continuity !== 'proven'}
          findings={findings}
          limits={searchLimitsOf(navigator as DataPreference)}
          view={{
            ...view,
            query: { ...view.query, tenant: log.client.tenant ?? null, scopeName, omitsChart: true },
          }}
          onNavigate={navigate}
          onExport={(file) => void host?.send({ type: 'qed:export', ...file })}
          onRestart={restart}
          renderBasis={() => (
            <p>
              The public key comes from {entered ? 'your Trust settings' : 'the link'}:{' '}
              <code>{formatVkey(log.trust.log)}</code>
            </p>
          )}
          renderDenied={({ code }) =>
            code === 'unauthorized' ? (
              <Expired tokens={tokens} onRenewed={restart} />
            ) : (
              <UnusableLink reason="does not allow this query" />
            )
          }
        />
      </main>
    </NamesContext.Provider>
  );
}

/** Recovers if a token arrives late. `tokens` counts the renewals. */
function Expired({ tokens, onRenewed }: { readonly tokens: number; readonly onRenewed: () => void }) {
  const [atExpiry] = useState(tokens);
  useEffect(() => {
    if (tokens !== atExpiry) onRenewed();
  }, [tokens]);
  return <UnusableLink reason="has expired or was revoked" />;
}

type Reason =
  | 'is incomplete or malformed'
  | 'does not allow this query'
  | 'has expired or was revoked'
  | 'is not a viewer link';

export function UnusableLink({ reason }: { readonly reason: Reason }) {
  return (
    <div class="card narrow" role="alert">
      <h2>{t(`This link ${reason}`)}</h2>
      <p>
        {t(
          'Open the audit trail again from your application. For your security, a link works for an hour at most.',
        )}
      </p>
    </div>
  );
}
