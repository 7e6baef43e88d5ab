// Runs a real headless browser for tests, if there is one, and serves pages to it.
import { existsSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { delimiter, join } from 'node:path';
import { chromium, type Browser, type Page } from 'playwright-core';
import { compact, readable } from '../reference/compact.ts';

const NAMES = ['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable'];
const DISABLED_FEATURES = [
  // Each window would start renderers for a browser UI that no test uses.
  ...['InitialWebUI', 'WebUIReloadButton', 'WebUIOmniboxPopup', 'WebUIOmniboxAimPopup'],
  ...['WebUIOmniboxFullPopup', 'PreloadTopChromeWebUI', 'SpareRendererForSitePerProcess'],
  // This list replaces Playwright's, so it repeats the relevant entries.
  ...['AvoidUnnecessaryBeforeUnloadCheckSync', 'DestroyProfileOnBrowserClose', 'PaintHolding'],
  ...['HttpsUpgrades', 'LensOverlay', 'MediaRouter', 'OptimizationHints', 'AimEnabled'],
  ...['NetworkTimeServiceQuerying', 'PreconnectToSearch'],
];
const ARGS = [
  ...['--headless', '--no-sandbox', '--disable-gpu', '--disable-quic', '--no-first-run'],
  ...['--disable-background-networking', '--disable-component-update', '--disable-sync'],
  `--disable-features=${DISABLED_FEATURES.join()}`,
];

/** UTC would hide mistakes. This zone has daylight saving time, and an offset with half an hour. */
export const TIME_ZONE = 'America/St_Johns';

/** The browser that CHROME_PATH names, or the first one on the PATH. */
export function findBrowser(): string | undefined {
  const named = process.env['CHROME_PATH'];
  if (named !== undefined && named !== '') return named;
  const folders = (process.env['PATH'] ?? '').split(delimiter);
  return NAMES.flatMap((name) => folders.map((folder) => join(folder, name))).find((path) =>
    existsSync(path),
  );
}

export function startBrowser(browserPath: string): Promise<Browser> {
  return chromium.launch({ executablePath: browserPath, args: ARGS, env: { ...process.env, TZ: TIME_ZONE } });
}

/**
 * Serves an empty page and these files (from path to JavaScript), and opens the page. Closes
 * everything afterwards, also when the work fails.
 */
export async function withPage<Result>(
  browserPath: string,
  files: Readonly<Record<string, string>>,
  work: (page: Page) => Promise<Result>,
): Promise<Result> {
  const { server, origin } = await serve(files);
  try {
    return await withPageAt(browserPath, `${origin}/`, work);
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

/** Opens the page at the URL, and closes the browser afterwards. */
export async function withPageAt<Result>(
  browserPath: string,
  url: string,
  work: (page: Page) => Promise<Result>,
): Promise<Result> {
  const browser = await startBrowser(browserPath);
  try {
    const page = await browser.newPage();
    await page.goto(url);
    return await work(page);
  } finally {
    await browser.close();
  }
}

function serve(files: Readonly<Record<string, string>>): Promise<{ server: Server; origin: string }> {
  const server = createServer((request, response) => {
    const file = files[request.url ?? ''];
    const type = request.url === '/' ? 'text/html' : 'text/javascript';
    response.writeHead(file === undefined && request.url !== '/' ? 404 : 200, { 'content-type': type });
    response.end(file ?? '<!doctype html><title>qed</title>');
  });
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(0, '127.0.0.1', () => {
      const address = server.address();
      const port = typeof address === 'object' && address !== null ? address.port : 0;
      resolve({ server, origin: `http://127.0.0.1:${port}` });
    });
  });
}

/** The routes that return events. */
export const EVENT_ROUTES = /\/(?:events[/?]|proofs\/label|search$)/;

export type Row = Record<string, unknown> & { version: number };

/** Replaces each event of each page that the node returns. */
export async function editEvents(page: Page, edit: (row: Row) => Row[]): Promise<void> {
  await page.route(EVENT_ROUTES, async (route) => {
    const response = await route.fetch();
    const json: unknown = JSON.parse(
      JSON.stringify(readable(await response.json())),
      (name, value: unknown) =>
        (name === 'events' || name === 'entries') && Array.isArray(value)
          ? (value as Row[]).flatMap(edit)
          : value,
    );
    await route.fulfill({ status: response.status(), json: compact(json) });
  });
}

/** Removes the payload of a client event, and the names stored with it. */
export function withhold(row: Row): Row[] {
  const { event: _event, labels: _labels, tenant: _tenant, ...rest } = row;
  return [row['kind'] === 0 ? rest : row];
}
