// The administration pages, served at /admin. They are a document of their own, so that viewers do
// not download them and no site can frame them. The URL selects a page and a tenant, nothing more.
import { render } from 'preact';
import { ErrorNotice } from '../shared/components.tsx';
import { type LogConnection } from '../console/connect.tsx';
import { EventsPage } from '../console/events-page.tsx';
import { parseRoute, useQuery } from '../shared/hooks.tsx';
import { Shell, start, type ShellState } from '../console/shell.tsx';
import { SignIn } from '../console/sign-in.tsx';
import { AdminContext, linkTo, openAdmin } from './context.tsx';
import { ErasurePage } from './erasure-page.tsx';
import { KeysPage } from './keys-page.tsx';
import { RetentionPage } from './retention-page.tsx';
import { RulesPage } from './rules-page.tsx';
import { TenantsPage } from './tenants-page.tsx';

const PAGES = [
  ['keys', 'API keys', KeysPage],
  ['tenants', 'Tenants', TenantsPage],
  ['retention', 'Retention', RetentionPage],
  ['rules', 'Label rules', RulesPage],
  ['erasure', 'Erasure', ErasurePage],
  ['activity', 'Activity', undefined],
] as const;

function Administration({ log, ...shell }: ShellState & { readonly log: LogConnection }) {
  const { page, query } = parseRoute(location.hash);
  const { value: connection, error } = useQuery(() => openAdmin(log), [log]);
  const tenant = log.client.tenant ?? (query.get('tenant') || undefined);
  // API keys and tenants belong to the whole log, which a bound credential cannot read.
  const pages = PAGES.filter(([path]) => !connection?.isBound || (path !== 'keys' && path !== 'tenants'));
  const [current, , Page] = pages.find(([path]) => path === page) ?? pages[0]!;
  const isSignedOut = error?.code === 'unauthorized';
  return (
    <>
      <nav class="admin-pages" aria-label="Administration">
        {pages.map(([path, title]) => (
          <a key={path} href={linkTo(path, tenant)} aria-current={path === current ? 'page' : undefined}>
            {title}
          </a>
        ))}
      </nav>
      {error && !isSignedOut && <ErrorNotice error={error} />}
      {Page && isSignedOut && (
        <SignIn problem={log.apiKey && 'This API key was rejected.'} onApiKey={shell.onApiKey} />
      )}
      {!Page && <EventsPage {...shell} log={log} page="activity" fields={query} />}
      {Page && connection && (
        <AdminContext.Provider value={{ ...shell, ...connection, log, tenant }}>
          <div class="admin">
            <Page key={tenant} />
          </div>
        </AdminContext.Provider>
      )}
    </>
  );
}

start(() => {
  // The node forbids frames with a header, which a reverse proxy may drop.
  if (parent !== window) {
    document.body.textContent = 'The administration pages cannot be shown in a frame.';
    return;
  }
  render(
    <Shell isAdmin isWide>
      {({ log, ...shell }) => log && <Administration {...shell} log={log} />}
    </Shell>,
    document.querySelector('#console')!,
  );
});
