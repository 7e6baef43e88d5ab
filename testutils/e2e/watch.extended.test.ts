// Tests the cluster viewer in a browser, with a live node and with recorded scenarios.
import { join } from 'node:path';
import { type Browser, type Page } from 'playwright-core';
import { createClient } from '../../src/client/client.ts';
import { buildWatch, type TraceSource } from '../../cmd/cluster/local/watch-server.ts';
import { silent } from '../fixtures/silent-logger.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { API_KEY, withTestServer, type TestServer } from '../fixtures/test-server.ts';
import { until } from '../fixtures/wait-until.ts';
import { ROOT } from '../project/sources.ts';
import { startBrowser } from './browser.ts';
import { findA11yViolations, collectPageErrors, describeInBrowser } from './pages.ts';

/** Waits for text that may be exposed only to screen readers. */
const waitForScreenReaderText = (page: Page, text: RegExp) =>
  page.getByText(text).first().waitFor({ state: 'attached' });

describeInBrowser((browserPath) => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser(browserPath);
  });
  afterAll(() => browser.close());

  it('shows a live trace, which requires a key and has no payloads', () =>
    withTempDir((folder) =>
      withTestServer((log) => watchNode(browser, log), { tracePath: join(folder, 'trace') }),
    ));

  it('plays the sample scenarios without a server', () =>
    watchScenario(browser, join(ROOT, 'dist/web/watch.html')));
});

async function watchNode(browser: Browser, { url, vkey }: TestServer): Promise<void> {
  const source: TraceSource = async (_node, since) =>
    (await fetch(`${url}/trace?since=${since}`, { headers: { 'api-key': API_KEY } })).text();
  const app = await buildWatch('watch-key', source, silent);
  const page = await browser.newPage();
  try {
    const address = await app.listen({ host: '127.0.0.1', port: 0 });
    expect((await app.inject({ url: '/trace?since=0' })).statusCode).toBe(401);
    const errors = collectPageErrors(page, address);
    await page.goto(`${address}/#watch-key`);
    await waitForScreenReaderText(page, /^node0: leader, term \d+/);
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY, discover: false });
    // An append is drawn only briefly, so a busy machine can miss one.
    await until('an append is drawn', async () => {
      await client.add('not for those who watch');
      return (await page.locator('.watch > svg rect.add').count()) > 0;
    });
    expect(errors).toEqual([]);
    expect(await source(undefined, '0')).not.toContain('not for');
  } finally {
    await page.close();
    await app.close();
  }
}

async function watchScenario(browser: Browser, file: string): Promise<void> {
  const page = await browser.newPage();
  const errors = collectPageErrors(page, 'file:');
  await page.goto(`file://${file}`);
  await page.getByRole('button', { name: 'Network partition' }).click();
  await page.getByRole('button', { name: 'Pause', exact: true }).click();
  const time = page.getByRole('slider', { name: 'Time' });
  const before = Number(await time.inputValue());
  await page.getByRole('button', { name: 'Next' }).click();
  expect(Number(await time.inputValue())).toBeGreaterThan(before);
  await time.press('End');
  // n1 led at the start, and was cut off from the majority.
  await waitForScreenReaderText(page, /^n1: follower, term \d+/);
  expect(await findA11yViolations(page)).toEqual([]);
  expect(errors).toEqual([]);
}
