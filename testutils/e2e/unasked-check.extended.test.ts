// Searches in the viewer of a realistic trail, on a phone: each ends with a verdict that needs no
// click, or with one quiet line.
import { type Browser, type Frame, type Page } from 'playwright-core';
import { CHECK_BYTES } from '../../src/web/viewer/search-limits.ts';
import { editEvents, startBrowser, withhold } from './browser.ts';
import { describeInBrowser, findA11yViolations, waitForVerdict } from './pages.ts';
import { startHostedTrail, type HostedTrail } from './trail-host.ts';

const PHONE = { width: 390, height: 720 };
const INFLATED_BYTES = 3_000_000;
/** Only one event has this word, so its check reads the whole trail. */
const RARE = 'zeppelin';

async function search(frame: Frame, word: string): Promise<void> {
  await frame.fill('[role=search] input', word);
  await frame.press('[role=search] input', 'Enter');
}

async function choose(frame: Frame, ...names: readonly RegExp[]): Promise<void> {
  for (const name of names) await frame.locator('.query').getByRole('button', { name }).first().click();
}

const firstRowTop = async (frame: Frame) => (await frame.locator('[data-version]').first().boundingBox())!.y;

describeInBrowser((browserPath) => {
  let browser: Browser;
  let trail: HostedTrail;
  let page: Page;

  beforeAll(async () => {
    trail = await startHostedTrail({ length: 9_999, days: 70 });
    await trail.client.record({ action: 'report.sent', actor: { id: 'usr_1' }, metadata: { topic: RARE } });
    browser = await startBrowser(browserPath);
  });
  afterAll(async () => {
    await browser.close();
    await trail.stop();
  });
  beforeEach(async () => {
    page = await browser.newPage({ viewport: PHONE, timezoneId: 'America/New_York' });
  });
  afterEach(async () => {
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.close();
  });

  async function open(): Promise<Frame> {
    const frame = await trail.mount(page);
    await waitForVerdict(frame, 'verified', /^10,000 events/);
    return frame;
  }

  const checkLink = (frame: Frame) => frame.getByRole('button', { name: 'Check all events' });

  it.each([
    ['a rare word', (frame: Frame) => search(frame, RARE), /^1 event for zeppelin, all verified/],
    ['a frequent word', (frame: Frame) => search(frame, 'duplicate'), /events for duplicate/],
    ['Failures', (frame: Frame) => choose(frame, /^Outcome/, /^Failures/), /events for .*outcome/],
    ['last month in New York', (frame: Frame) => choose(frame, /^Period/, /^Last month/), /range by event/],
  ])('verifies %s without a click, with the first row in the upper half', async (_, act, statement) => {
    const frame = await open();
    await act(frame);
    await waitForVerdict(frame, 'verified', statement);
    expect(await frame.locator('.verdict-line[data-neutral], .notes').count()).toBe(0);
    expect(await firstRowTop(frame)).toBeLessThan(PHONE.height / 2);
  });

  it('shows one quiet line in a browser that saves data, and checks the rest on request', async () => {
    await page.addInitScript(`Object.defineProperty(navigator, 'connection', { value: { saveData: true } })`);
    const frame = await open();
    await search(frame, RARE);
    await checkLink(frame).waitFor();
    const line = frame.locator('.verdict-line[data-status=partial][data-neutral]');
    expect((await line.innerText()).replace(/\s+/g, ' ')).toBe(
      '1 event (count not verified) Partly verified Check all events Export',
    );
    expect(await firstRowTop(frame)).toBeLessThan(PHONE.height / 2);
    expect(await findA11yViolations(page, undefined, frame)).toEqual([]);
    await frame.getByRole('button', { name: 'Partly verified' }).click();
    await frame.getByText('has not run yet').waitFor();
    await page.keyboard.press('Escape');
    await checkLink(frame).click();
    await waitForVerdict(frame, 'verified', /^1 event for zeppelin, all verified/);
  });

  it('advises other words only once the check has found no match', async () => {
    const frame = await open();
    let bytes = 0;
    let isDown = true;
    await page.route('**/proofs/label', async (route) => {
      if (isDown && bytes > 3_000_000) return route.fulfill({ status: 503 });
      const body = await (await route.fetch()).text();
      bytes += body.length;
      return route.fulfill({ body, contentType: 'application/json' });
    });
    await search(frame, 'dirigible');
    expect(await frame.locator('.nothing p').innerText()).toMatch(/^This result has not been checked/);
    isDown = false;
    await frame.getByText('Try other words').waitFor();
    await waitForVerdict(frame, 'verified', /dirigible/);
  });

  it('stops at its limit if the node inflates the responses after the first ones', async () => {
    const frame = await open();
    let bytes = 0;
    await page.route('**/proofs/label', async (route) => {
      const text = await (await route.fetch()).text();
      const isInflated = bytes > 1_500_000 && text.length > 500_000;
      const body = isInflated ? text.padEnd(INFLATED_BYTES) : text;
      bytes += body.length;
      await route.fulfill({ body, contentType: 'application/json' });
    });
    await search(frame, RARE);
    await checkLink(frame).waitFor();
    await waitForVerdict(frame, 'partial', /^1 event/);
    expect(bytes).toBeGreaterThan(CHECK_BYTES - 100_000);
    // Two requests can be in flight when the limit is reached.
    expect(bytes).toBeLessThan(CHECK_BYTES + 2 * INFLATED_BYTES);
  });

  it.each([
    ['omits', 'failed', () => []],
    ['withholds', 'incomplete', withhold],
  ])('warns if the node %s an old event that only the check reads', async (_, status, edit) => {
    const frame = await open();
    const { version } = trail.events[7_000]!;
    await editEvents(page, (event) => (event.version === version ? edit(event) : [event]));
    await search(frame, RARE);
    await frame.locator(`.verdict-line[data-status=${status}] [role=alert]`).waitFor();
  });
});
