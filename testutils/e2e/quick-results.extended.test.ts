// Quick results and the complete search after them, in the explorer and the viewer.
import { type Browser, type Page, type Route } from 'playwright-core';
import { errorTable, QedError, type ErrorCode } from '../../src/core/base/errors.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { createClient, type Client } from '../../src/client/client.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { errorBody } from '../../src/server/http-toolkit/create-server.ts';
import { SEARCH_PATH, STATS_PATH } from '../../src/core/search/wire.ts';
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
const NODE_ROUTES = /\/search(?:\/stats)?$/;

const press = (page: Page, name: string | RegExp) => page.getByRole('button', { name }).first().click();
const rowCount = (page: Page) => page.locator('[data-version]').count();

/** The node selects other events than it was asked to, and proves them correctly. */
function omitBob(route: Route): Promise<void> {
  const body = route.request().postDataJSON() as { q: string };
  return route.continue({ postData: { ...body, q: body.q && `${body.q} -bob` } });
}

const refuse = (code: ErrorCode) => (route: Route) =>
  route.fulfill({ status: errorTable[code].status, json: errorBody(new QedError(code, 'refused')) });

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
        { console: builtConsole(), now: Date.now, access },
      ).catch(reject);
    });
    client = createClient({ endpoints: [log.url], trust: log.vkey, apiKey: API_KEY, discover: false });
    await client.addBulk(EVENTS, { tenant: 'acme' });
    await client.add({ log: JSON.stringify({ pod: { name: 'oldest' } }) });
    for (let from = 0; from < LARGE; from += 3_000)
      await client.addBulk(
        Array.from({ length: 3_000 }, (_, i) => `${from + i} level=${i % 3 ? 'info' : 'error'}`),
      );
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

  /** A search of all tenants scans all versions, so its scope is large. */
  async function searchConsole(view = 'q=denied'): Promise<void> {
    await page.addInitScript(`sessionStorage.setItem('qed.api-key', '${API_KEY}')`);
    await page.goto(`${log.url}/#/?${view}`);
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
    await page.route(/\/events|\/proofs\/label|\/search/, async (route) => {
      if (route.request().url().endsWith(STATS_PATH) && route.request().postData()!.includes('denied'))
        isHeld = true;
      else if (isHeld) await sleep(60_000, release.signal);
      await route.fallback();
    });
    return () => release.abort();
  }

  it('searches a small scope completely without being asked, and is green only then', async () => {
    const errors = collectPageErrors(page, log.url);
    const release = await holdCompleteSearch();
    await searchViewer();
    await waitForVerdict(page, 'partial', /^2 events for denied: .* others may be missing$/);
    await waitForText(page, 'Checking…');
    expect(await rowCount(page)).toBe(2);
    release();
    await waitForVerdict(page, 'verified', /^2 events for denied, all verified, none missing/);
    expect(errors).toEqual([]);
  });

  it('verifies a small tenant of a large log by its chain, without being asked', async () => {
    await searchConsole('tenant=acme&q=denied');
    await waitForVerdict(page, 'verified', /^2 events for denied, .* relies on the log's index$/);
  });

  it('fails in the viewer if the node omits a match', async () => {
    await page.route(NODE_ROUTES, omitBob);
    await searchViewer();
    await waitForVerdict(page, 'failed', /the node omitted version 3 from its quick result/);
    expect(await rowCount(page)).toBe(0);
  });

  it('exports every match beside a quick result that lacks one, and fails on request', async () => {
    await page.route(NODE_ROUTES, omitBob);
    await searchConsole();
    await waitForVerdict(page, 'partial', /^1 event for denied/);
    await press(page, 'Export');
    await press(page, /^CSV/);
    await waitForText(page, 'Exported 2 events');
    await press(page, 'Export');
    await waitForVerdict(page, 'partial', /others may be missing$/);
    await press(page, 'Run complete search');
    await waitForVerdict(page, 'failed', /the node omitted version 3 /);
    expect(await rowCount(page)).toBe(0);
  });

  it('takes the histogram, fields and top values of a large scope from the node', async () => {
    const errors = collectPageErrors(page, log.url);
    await searchConsole('tenant=');
    await waitForVerdict(page, 'verified', /^51,001 events, the newest 100 verified/);
    await waitForText(page, /^Events per .* as counted by the node$/);
    await waitForText(page, "The node's count in 51,001 events, not verified");
    expect(await page.locator('.top-values span.quiet').allInnerTexts()).toEqual(['34,000', '17,000', '1']);
    expect(await page.locator('.message').first().innerText()).toBe('50999 level=info');
    await press(page, 'pod.name');
    await page.locator('.top-values').getByText('oldest').waitFor();
    await press(page, 'Include level:error');
    await waitForVerdict(page, 'verified', /^17,000 events for level=error, .* the count is the node's/);
    await page.evaluate(`(async () => {
      while (!document.querySelector('[aria-rowindex="1101"]')) {
        document.querySelector('.rows').scrollTop += 500;
        await new Promise(requestAnimationFrame);
      }
    })()`);
    await waitForText(page, 'Run complete search');
    expect(errors).toEqual([]);
  });

  it('cancels the request of a query that is replaced', async () => {
    await page.route(`**${SEARCH_PATH}`, () => undefined, { times: 1 });
    const [held] = await Promise.all([page.waitForRequest(`**${SEARCH_PATH}`), searchConsole()]);
    await page.getByRole('combobox').fill('ann');
    await Promise.all([
      page.waitForEvent('requestfailed', (one) => one === held),
      page.keyboard.press('Enter'),
    ]);
    await waitForVerdict(page, 'partial', /^2 events for ann/);
  });

  it('keeps the rows at the deadline of the statistics', async () => {
    await page.route(`**${STATS_PATH}`, refuse('search-timeout'));
    await searchConsole();
    await waitForText(page, 'Narrow the time range');
    await waitForVerdict(page, 'partial', /^At least 2 events for denied/);
  });

  it('runs only the complete search if the quick search is declined', async () => {
    await page.route(NODE_ROUTES, refuse('not-found'));
    await searchViewer();
    await waitForVerdict(page, 'verified', /^2 events for denied, all verified/);
    expect(await page.locator('.notes li').allInnerTexts()).toEqual([
      expect.stringMatching(/^Not all names could be looked up/),
    ]);
  });

  it('shows a false count beside the proven one', async () => {
    await page.route(`**${STATS_PATH}`, omitBob);
    await searchViewer();
    await waitForVerdict(page, 'verified', /^2 events for denied/);
    await page
      .getByRole('alert')
      .getByText('The node counted 1 event, but the complete search proves 2')
      .waitFor();
  });

  it('runs the correction of a refused query', async () => {
    await searchConsole('q=denied | stats count by user');
    await waitForText(page, 'the top values of user in the field list');
    await page.getByRole('combobox').fill('/denied.*bob/');
    await page.keyboard.press('Enter');
    await press(page, 'Run the corrected query');
    await waitForVerdict(page, 'partial', /^1 event for \*denied\*bob\*:/);
  });

  it('searches a large scope on request, can stop, and accepts a later match', async () => {
    await searchConsole();
    await waitForVerdict(page, 'partial', /^2 events for denied/);
    await waitForText(page, /reads up to 51,\d+ events in about \d+ seconds/);
    expect(await findA11yViolations(page)).toEqual([]);
    await client.add('denied later', { tenant: 'acme' });
    const release = new AbortController();
    await page.route(/\/events/, (route) => sleep(60_000, release.signal).then(() => route.continue()));
    await press(page, 'Run complete search');
    await press(page, 'Stop');
    release.abort();
    await waitForVerdict(page, 'partial', /others may be missing$/);
    expect(await rowCount(page)).toBe(2);
    await press(page, /^(Run complete search|Continue)$/);
    await waitForVerdict(page, 'verified', /^2 events for denied, all verified/);
    await press(page, 'Live');
    await waitForVerdict(page, 'verified', /^3 events for denied/);
  });

  it('shows the progress of a long count, and can stop it', async () => {
    const slow = (route: Route) => {
      const { from } = route.request().postDataJSON() as { from?: number };
      if (from === undefined) return refuse('search-timeout')(route);
      return from > 25_000 ? route.continue() : undefined;
    };
    await page.route(`**${STATS_PATH}`, slow);
    await searchConsole();
    await waitForText(page, /^Counting, [1-9]\d% done$/);
    await press(page, 'Stop');
    await waitForText(page, 'before all events were counted');
    await waitForVerdict(page, 'partial', /^At least \d events for denied/);
    await page.unroute(`**${STATS_PATH}`, slow);
    await press(page, 'Continue');
    await waitForVerdict(page, 'partial', /^\d events for denied/);
  });

  // This test comes last, because it doubles the log.
  it('proves the total of a large trail or history, and charts only the latest events', async () => {
    const texts = Array.from({ length: 3_000 }, (_, i) => `read ${i}`);
    const labels = Array.from({ length: 3_000 }, () => ['doc:1']);
    for (let i = 0; i < 34; i++) await client.addBulk(texts, { tenant: 'big', labels });
    await page.goto((await client.createViewerToken({ tenant: 'big' })).link);
    await waitForVerdict(page, 'verified', /^102,000 events/);
    await page.goto('about:blank');
    await page.goto((await client.createViewerToken({ tenant: 'big', label: 'doc:1' })).link);
    await waitForVerdict(page, 'verified', /^102,000 events/);
    await page.goto('about:blank');
    await searchConsole('');
    await waitForVerdict(page, 'verified', /^At least 100,000 events/);
    await waitForText(page, /^The chart and the top values cover the events recorded since /);
    await press(page, 'Chart all events');
    await waitForVerdict(page, 'verified', /^153,\d+ events/);
  });
});
