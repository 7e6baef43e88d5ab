// Quick results and the complete search after them, in the explorer and the viewer.
import { type Browser, type Page, type Route } from 'playwright-core';
import { sleep } from '../../src/base/sleep.ts';
import { createClient, type Client } from '../../src/client/client.ts';
import { singleKey } from '../../src/http/auth.ts';
import { SIEVE_PATH } from '../../src/protocol/proofs/sieve-page.ts';
import { API_KEY, withTestServer, type TestServer } from '../fixtures/test-server.ts';
import { startBrowser } from './browser.ts';
import {
  builtConsole,
  collectPageErrors,
  describeInBrowser,
  findA11yViolations,
  waitForText,
  waitForVerdict,
} from './pages.ts';

const EVENTS = ['denied for ann', 'allowed for ann', 'denied for bob', 'allowed for bob'];
/** More than the explorer searches without being asked. */
const LARGE = 51_000;

const press = (page: Page, name: string | RegExp) => page.getByRole('button', { name }).first().click();
const rowCount = (page: Page) => page.locator('[data-version]').count();

/** The node selects other events than it was asked to, and proves them correctly. */
const omitBob = (route: Route) =>
  route.continue({ postData: { ...(route.request().postDataJSON() as object), sieve: [['ann']] } });

describeInBrowser((browserPath) => {
  const stop = new AbortController();
  let browser: Browser;
  let log: TestServer;
  let client: Client;
  let stopped: Promise<void>;
  let page: Page;

  beforeAll(async () => {
    const access = () => ({ keys: [singleKey(API_KEY)], readsNeedKey: true });
    log = await new Promise((resolve, reject) => {
      stopped = withTestServer(
        (started) => {
          resolve(started);
          return sleep(3_600_000, stop.signal);
        },
        { storeEvents: true, console: builtConsole(), now: Date.now, access },
      ).catch(reject);
    });
    client = createClient({ endpoints: [log.url], trust: log.vkey, apiKey: API_KEY, discover: false });
    await client.addBulk(EVENTS, { tenant: 'acme' });
    for (let from = 0; from < LARGE; from += 3_000)
      await client.addBulk(Array.from({ length: 3_000 }, (_, i) => `${from + i}`));
    browser = await startBrowser(browserPath);
  });
  afterAll(async () => {
    await browser.close();
    stop.abort();
    await stopped;
  });
  beforeEach(async () => {
    page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
  });
  afterEach(async () => {
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.close();
  });

  /** An unbound key scans all versions, so its scope is large. */
  async function searchConsole(): Promise<void> {
    await page.addInitScript(`sessionStorage.setItem('qed.api-key', '${API_KEY}')`);
    await page.goto(`${log.url}/#/?tenant=acme&q=denied`);
  }

  async function searchViewer(): Promise<void> {
    await page.goto((await client.createViewerToken({ tenant: 'acme' })).link);
    await waitForVerdict(page, 'verified', /^\d+ events/);
    await page.getByRole('combobox').fill('denied');
    await page.keyboard.press('Enter');
  }

  /** Delays the requests for events that follow a quick search, until the result is called. */
  async function holdCompleteSearch(): Promise<() => void> {
    const release = new AbortController();
    let isHeld = false;
    await page.route(/\/events|\/proofs\/label/, async (route) => {
      if (route.request().url().endsWith(SIEVE_PATH)) isHeld = true;
      else if (isHeld) await sleep(60_000, release.signal);
      await route.fallback();
    });
    return () => release.abort();
  }

  it('searches a small scope completely without being asked, and is green only then', async () => {
    const errors = collectPageErrors(page, log.url);
    const release = await holdCompleteSearch();
    await searchViewer();
    await waitForVerdict(page, 'pending', /^At least 2 events for denied: .* completeness not checked$/);
    await waitForText(page, 'Complete search');
    expect(await rowCount(page)).toBe(2);
    release();
    await waitForVerdict(page, 'verified', /^2 events for denied, all verified, none missing/);
    expect(errors).toEqual([]);
  });

  it('fails in the viewer if the node omits a match', async () => {
    await page.route(`**${SIEVE_PATH}`, omitBob);
    await searchViewer();
    await waitForVerdict(page, 'failed', /the node omitted version 3 from its quick result/);
    expect(await rowCount(page)).toBe(0);
  });

  it('exports every match beside a quick result that lacks one, and fails on request', async () => {
    await page.route(`**${SIEVE_PATH}`, omitBob);
    await searchConsole();
    await waitForVerdict(page, 'pending', /^At least 1 event for denied/);
    await press(page, 'Export');
    await press(page, /^CSV/);
    await waitForText(page, 'Exported 2 events');
    await press(page, 'Export');
    await waitForVerdict(page, 'pending', /completeness not checked$/);
    await press(page, 'Run complete search');
    await waitForVerdict(page, 'failed', /the node omitted version 3 /);
    expect(await rowCount(page)).toBe(0);
  });

  it('searches a large scope on request, can stop, and accepts a later match', async () => {
    await searchConsole();
    await waitForVerdict(page, 'pending', /^At least 2 events for denied/);
    await waitForText(page, /reads up to 51,\d+ events in about \d+ seconds/);
    expect(await findA11yViolations(page)).toEqual([]);
    await client.add('denied later', { tenant: 'acme' });
    const release = new AbortController();
    await page.route(/\/events/, (route) => sleep(60_000, release.signal).then(() => route.continue()));
    await press(page, 'Run complete search');
    await press(page, 'Stop');
    release.abort();
    await waitForVerdict(page, 'pending', /completeness not checked$/);
    expect(await rowCount(page)).toBe(2);
    await press(page, /^(Run complete search|Continue)$/);
    await waitForVerdict(page, 'verified', /^2 events for denied, all verified/);
    await press(page, 'Live');
    await waitForVerdict(page, 'verified', /^3 events for denied/);
  });
});
