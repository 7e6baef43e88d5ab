// The viewer in Firefox, mounted by the guide's page on another site. Browsers differ most in what
// they allow such a frame to store and download.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { startProxy } from '../../cmd/demo/proxy.ts';
import { type TamperMode } from '../../cmd/demo/tamper.ts';
import { createClient } from '../../src/client/client.ts';
import { runQed } from '../fixtures/run-client.ts';
import { freePort } from '../fixtures/temp.ts';
import { API_KEY, withTestServer, type TestServer } from '../fixtures/test-server.ts';
import { until } from '../fixtures/wait-until.ts';
import { ROOT } from '../project/sources.ts';
import { itWithFirefox, withFirefox, type Firefox } from './harness/firefox.ts';
import { builtConsole } from './pages.ts';

const GUIDE = readFileSync(join(ROOT, 'docs/guides/viewer.md'), 'utf8');
const EVENTS = [
  { action: 'user.login', actor: { id: 'usr_1' } },
  { action: 'invoice.paid', actor: { id: 'usr_1' }, metadata: { note: 'Straße' } },
  { action: 'invoice.paid', actor: { id: 'usr_2' }, metadata: { note: 'Straße İstanbul 山田' } },
];
const SEARCH_FIELD = '[role=combobox]';

interface Viewer {
  readonly firefox: Firefox;
  readonly log: TestServer;
  /** Loads the application's page, with this tampering between the node and the viewer. */
  readonly open: (tampering: TamperMode) => Promise<void>;
}

/** The application's backend, with the routes that the guide's page calls. */
function createApplication(newToken: () => Promise<object>) {
  const routes: Partial<Record<string, () => string | Promise<string>>> = {
    '/': () => `<!doctype html>${/^```html\n(.*?)^```$/ms.exec(GUIDE)![1]!}`,
    '/qed-viewer.js': () => readFileSync(join(ROOT, 'dist/web/viewer.js'), 'utf8'),
    '/audit/link': async () => JSON.stringify(await newToken()),
    '/audit/names': () => JSON.stringify({ usr_1: 'Alice Ng', usr_2: 'Zoë Müller' }),
    '/audit/people': () => '[]',
  };
  return createServer(({ url = '' }, response) => {
    response.setHeader('content-type', url.endsWith('.js') ? 'text/javascript' : 'text/html; charset=utf-8');
    Promise.resolve(routes[url]?.()).then(
      (body) => response.end(body),
      () => response.writeHead(502).end(),
    );
  });
}

async function withViewer(work: (viewer: Viewer) => Promise<void>): Promise<void> {
  const port = await freePort();
  // The log is at 127.0.0.1. Another port of that host would be the same site.
  const pageUrl = `http://localhost:${port}`;
  const options = { console: builtConsole(), embedOrigins: [pageUrl] };
  await withTestServer(async (log) => {
    const connection = ['--endpoint', log.url, '-k', API_KEY, '--trust', log.vkey];
    expect(await runQed(['rules', 'set', '--preset', 'audit', ...connection])).toMatchObject({ exitCode: 0 });
    const client = createClient({ endpoints: [log.url], trust: log.vkey, apiKey: API_KEY, tenant: 'acme' });
    for (const event of EVENTS) await client.record(event);

    const proxy = await startProxy(log.url, {
      address: { host: '127.0.0.1', port: await freePort() },
      flag: '--http-addr',
      allowPortFallback: false,
    });
    const application = createApplication(() =>
      client.createViewerToken({ tenant: 'acme', consoleUrl: proxy.url }),
    );
    try {
      await once(application.listen(port, '127.0.0.1'), 'listening');
      await withFirefox((firefox) => {
        async function open(tampering: TamperMode): Promise<void> {
          const response = await fetch(`${proxy.url}/tamper/${tampering}`, { method: 'POST' });
          expect(await response.text()).toBe(`tampering: ${tampering}\n`);
          await firefox.openFrame(pageUrl);
        }
        return work({ firefox, log, open });
      });
    } finally {
      application.close().closeAllConnections();
      await proxy.close();
    }
  }, options);
}

/** Waits until the elements' texts, joined by commas, match. A timeout quotes the whole frame. */
async function waitForTexts(firefox: Firefox, selector: string, pattern: RegExp): Promise<void> {
  try {
    await until(`${selector} matches ${pattern}`, async () =>
      pattern.test((await firefox.texts(selector)).join()),
    );
  } catch (cause) {
    throw new Error(`the viewer shows: ${(await firefox.texts('body')).join()}`, { cause });
  }
}

const waitForVerdict = (firefox: Firefox, status: string, statement = /./) =>
  waitForTexts(firefox, `.verdict-line[data-status=${status}] .statement`, statement);

describe('the viewer in Firefox, in a frame on another site', () => {
  itWithFirefox('verifies searches by word and by a name from the application', () =>
    withViewer(async ({ firefox, open }) => {
      await open('off');
      await waitForVerdict(firefox, 'verified', /^3 events/);
      await firefox.submit(SEARCH_FIELD, 'straße 山田');
      await waitForVerdict(firefox, 'verified', /^1 event/);
      await waitForTexts(firefox, 'td.who', /^Zoë Müller usr_2$/);

      await firefox.click('button', 'Clear');
      await waitForVerdict(firefox, 'verified', /^3 events/);
      await firefox.submit(SEARCH_FIELD, 'Alice');
      await waitForVerdict(firefox, 'verified', /^2 events/);
      await waitForTexts(firefox, 'td.who', /^Alice Ng usr_1,Alice Ng usr_1$/);
    }),
  );

  itWithFirefox('downloads the matches as CSV, and as a file that qed verify accepts', () =>
    withViewer(async ({ firefox, log, open }) => {
      await open('off');
      await waitForVerdict(firefox, 'verified', /^3 events/);
      await firefox.submit(SEARCH_FIELD, 'action=invoice.paid');
      await waitForVerdict(firefox, 'verified', /^2 events/);
      await firefox.click('button', 'Export');

      const csv = readFileSync(await firefox.download('button.item', 'CSV'), 'utf8');
      expect(csv.trim().split('\n')).toEqual([
        expect.stringContaining('"Time (America/St_Johns)","Person","Person ID"'),
        expect.stringContaining('"Zoë Müller","usr_2"'),
        expect.stringContaining('"Alice Ng","usr_1"'),
      ]);

      await waitForTexts(firefox, 'body', /Exported 2 events/);
      const path = await firefox.download('button.item', 'Verifiable file');
      const { out, err, exitCode } = await runQed(['verify', path, '--trust', log.vkey]);
      expect(out + err).toMatch(/^Verify: OK: 2 /m);
      expect(exitCode).toBe(0);
    }),
  );

  itWithFirefox('fails verification and shows no events if one is altered or hidden', () =>
    withViewer(async ({ firefox, open }) => {
      for (const tampering of ['alter', 'hide'] as const) {
        await open('off');
        await waitForVerdict(firefox, 'verified', /^3 events/);
        expect(await firefox.texts('tr[data-version]')).toHaveLength(3);

        await open(tampering);
        await waitForVerdict(firefox, 'failed');
        expect(await firefox.texts('tr[data-version]')).toEqual([]);
      }
    }),
  );
});
