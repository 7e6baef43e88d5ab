// `npm run generate screenshots`: generates the screenshots in docs/pictures from a month of sample
// events.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Browser, type Page } from 'playwright-core';
import { createClient } from '../../src/client/client.ts';
import { singleKey } from '../../src/http/auth.ts';
import { readConsole } from '../../src/server/console-routes.ts';
import { labelledEvents } from '../fixtures/labelled-events.ts';
import { findBrowser, startBrowser } from '../e2e/browser.ts';
import { ROOT } from '../project/sources.ts';
import { seededRandom } from '../fixtures/random.ts';
import { API_KEY, withTestServer } from '../fixtures/test-server.ts';

const DAY = 86_400_000;
const HOURS = 30 * 24;

const browserPath = findBrowser();
const pages = readConsole();
if (browserPath === undefined || !pages) throw new Error('this needs Chromium, and npm run build');

let now = Date.now() - 30 * DAY;

/** Adds sample events: more on weekdays, none at night. */
async function fill(url: string, vkey: string): Promise<void> {
  const random = seededRandom(3);
  const log = createClient({
    endpoints: [url],
    trust: vkey,
    apiKey: API_KEY,
    discover: false,
    tenant: 'acme',
    now: () => now,
  });
  const begin = now;
  const generate = labelledEvents(3);
  for (let hour = 0; hour < HOURS; hour++) {
    now = begin + (hour * 30 * DAY) / HOURS + random.below(DAY / 24);
    const date = new Date(now);
    if (date.getUTCHours() < 7 || date.getUTCHours() > 18) continue;
    const count = date.getUTCDay() % 6 === 0 ? 2 : 5 + random.below(12);
    const events = Array.from({ length: count }, () => generate(now));
    await log.addBulk(
      events.map(({ event }) => event),
      { labels: events.map(({ labels }) => labels) },
    );
  }
  now = Date.now();
}

interface Box {
  readonly y: number;
  readonly height: number;
}

/** WebP is a third the size of PNG, and supported by browsers since 2020. */
async function picture(page: Page, name: string, { y, height }: Box): Promise<void> {
  const session = await page.context().newCDPSession(page);
  const { data } = await session.send('Page.captureScreenshot', {
    format: 'webp',
    quality: 80,
    clip: { x: 0, y, width: page.viewportSize()!.width, height, scale: 1 },
    captureBeyondViewport: true,
  });
  const path = join(ROOT, 'docs', 'pictures', `${name}.webp`);
  const bytes = Buffer.from(data, 'base64');
  await writeFile(path, bytes);
  console.log(`${path}: ${Math.round(bytes.length / 1000)} kB`);
}

/** Captures the partition scenario just after the majority elects a leader. */
async function watchPicture(browser: Browser): Promise<void> {
  const page = await browser.newPage({ viewport: { width: 720, height: 1000 }, deviceScaleFactor: 1.5 });
  await page.goto(`file://${join(ROOT, 'dist/web/watch.html')}`);
  await page.getByRole('button', { name: 'Network partition' }).click();
  await page.getByRole('button', { name: 'Pause', exact: true }).click();
  await page.getByRole('slider', { name: 'Time' }).fill('1780');
  const drawing = (await page.locator('.watch > svg').boundingBox())!;
  await picture(page, 'watch', { y: drawing.y - 8, height: drawing.height + 16 });
  await page.close();
}

await withTestServer(
  async ({ url, vkey }) => {
    await fill(url, vkey);
    const browser = await startBrowser(browserPath);
    const page = await browser.newPage({ viewport: { width: 1360, height: 860 } });
    await page.addInitScript(`sessionStorage.setItem('qed.api-key', '${API_KEY}')`);
    await page.goto(`${url}/#/?tenant=acme&q=actor:benjamin`);
    await page.getByText('Drag to zoom').waitFor();
    await picture(page, 'console', { y: 0, height: 860 });
    await page.locator('.open').nth(2).click();
    await page.locator('.detail-badge').waitFor();
    await picture(page, 'proof', (await page.locator('.results').boundingBox())!);
    await watchPicture(browser);
    await browser.close();
  },
  {
    origin: 'example.org/audit',
    storeEvents: true,
    access: () => ({ keys: [singleKey(API_KEY)] }),
    console: pages,
    now: () => now,
  },
);
