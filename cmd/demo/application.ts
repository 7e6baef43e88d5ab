// The page at /app, which stands in for an application: it embeds the viewer, and knows the names.
import { ACTORS, NAMES, USERS } from './directory.ts';
import { ACTION_TITLES } from './events.ts';

export const APPLICATION_PATH = '/app';

/** This user has asked to be forgotten, so the application neither names nor lists him. */
export const FORGOTTEN = USERS.noah;

const STAFF = ACTORS.filter((actor) => actor !== FORGOTTEN);

const HTML = `<!doctype html>
<html lang="en">
  <meta charset="utf-8" />
  <meta name="viewport" content="width=device-width" />
  <title>qed demo</title>
  <link rel="icon" href="console.svg" />
  <body style="margin: 0">
    <main style="height: 100dvh"></main>
    <script type="module">
      import { mountViewer } from './app-viewer.js';
      const staff = ${JSON.stringify(STAFF)};
      const names = ${JSON.stringify({ ...NAMES, [FORGOTTEN.id]: undefined })};
      mountViewer(document.querySelector('main'), {
        link: () => location.origin + '/' + location.hash,
        names: () => names,
        people: (text) => staff.filter(({ name }) => name.toLowerCase().includes(text.toLowerCase())),
        actors: () => staff.map(({ id }) => id),
        actions: ${JSON.stringify(ACTION_TITLES)},
        title: 'Audit trail',
        filter: new URLSearchParams(location.search),
        onFilter: (filter) => history.replaceState(null, '', '?' + new URLSearchParams(filter) + location.hash),
      });
    </script>
  </body>
</html>`;

/** The application's files, by their paths. `viewerScript` is the built viewer.js. */
export function applicationFiles(viewerScript: string) {
  return new Map([
    [APPLICATION_PATH, { type: 'text/html; charset=utf-8', text: HTML }],
    ['/app-viewer.js', { type: 'text/javascript; charset=utf-8', text: viewerScript }],
  ]);
}
