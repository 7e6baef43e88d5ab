// The web console, served at /: the explorer and the other pages that only read, or the viewer.
import { render } from 'preact';
import { ClusterPage } from './cluster-page.tsx';
import { parseRoute } from '../shared/hooks.tsx';
import { EventsPage } from './events-page.tsx';
import { LookUp } from './lookup.tsx';
import { Shell, start, takeApiKey } from './shell.tsx';
import { takeViewerLink, UnusableLink, Viewer } from '../viewer/viewer.tsx';

function Console() {
  const { page, query } = parseRoute(location.hash);
  const tenant = query.get('tenant') || undefined;
  return (
    <Shell isWide={page === ''}>
      {({ log, apiKey, ...shell }) => (
        <>
          {log && page === '' && <EventsPage {...shell} log={log} page={page} fields={query} />}
          {log && page === 'lookup' && <LookUp key={tenant} client={log.client} tenant={tenant} />}
          {page === 'cluster' && log?.info.role !== 'archive' && <ClusterPage key={apiKey} apiKey={apiKey} />}
        </>
      )}
    </Shell>
  );
}

function renderPage(): void {
  const link = takeViewerLink();
  const root = document.querySelector('#console')!;
  if (link) render(<Viewer key={JSON.stringify(link)} link={link} />, root);
  // A parent chooses the frame's URL and can cover it, so it must not get the operator's pages.
  else if (parent !== window) render(<UnusableLink reason="is not a viewer link" />, root);
  else {
    takeApiKey();
    render(<Console />, root);
  }
}

start(renderPage);
