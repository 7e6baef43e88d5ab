// The viewer of a trail that is too large to check whole, against an honest and a lying node.
import { type Browser, type Page } from 'playwright-core';
import { sleep } from '../../src/core/base/sleep.ts';
import { createClient } from '../../src/client/client.ts';
import { PRESETS } from '../../src/server/administration/label-rules/presets.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { type ChainRequest } from '../../src/core/protocol/proofs/chain-query.ts';
import { STATS_PATH } from '../../src/core/search/wire.ts';
import { API_KEY, withTestServer, type TestServer } from '../fixtures/test-server.ts';
import { editEvents, startBrowser, withhold } from './browser.ts';
import { builtConsole, describeInBrowser, findA11yViolations, waitForText, waitForVerdict } from './pages.ts';

const SIZE = 5_000;

const eventAt = (i: number) => ({
  action: 'user.invited',
  actor: { id: `usr_${i % 4}` },
  targets: [{ type: 'user', id: `usr_${(i + 1) % 4}` }],
});

describeInBrowser((browserPath) => {
  const stop = new AbortController();
  let browser: Browser;
  let stopped: Promise<void>;
  let links: { readonly acme: string; readonly wide: string };
  let newest: number;
  let page: Page;

  beforeAll(async () => {
    const log = await new Promise<TestServer>((resolve, reject) => {
      stopped = withTestServer(
        (started) => {
          resolve(started);
          return sleep(3_600_000, stop.signal);
        },
        {
          console: builtConsole(),
          now: Date.now,
          access: () => ({ keys: [singleKey(API_KEY)] }),
        },
      ).catch(reject);
    });
    await fetch(`${log.url}/rules`, {
      method: 'POST',
      headers: { 'api-key': API_KEY, 'content-type': 'application/json' },
      body: JSON.stringify({ rules: PRESETS.audit }),
    });
    const client = createClient({ endpoints: [log.url], trust: log.vkey, apiKey: API_KEY, discover: false });
    for (let i = 0; i < 12; i++)
      await client.add({ ...eventAt(i), filler: 'x'.repeat(200_000) }, { tenant: 'wide' });
    await client.addBulk(
      Array.from({ length: SIZE }, (_, i) => eventAt(i)),
      { tenant: 'acme' },
    );
    newest = (await client.snapshot()).snapshot.version;
    const linkOf = async (tenant: string) => (await client.createViewerToken({ tenant })).link;
    links = { acme: await linkOf('acme'), wide: await linkOf('wide') };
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

  const scrollToEnd = () => page.evaluate(`document.querySelector('.rows').scrollTop = 1e6`);
  const choosePerson = () => page.locator('td.who').getByText('usr_1').first().click();

  async function open(): Promise<void> {
    await page.goto(links.acme);
    await waitForText(page, 'Verified: all 100 loaded so far');
  }

  /** The node answers another chain query than it was asked, with valid proofs. */
  async function answerInstead(change: (request: ChainRequest) => ChainRequest | false): Promise<void> {
    await page.route('**/proofs/label', (route) => {
      const request = route.request().postDataJSON() as ChainRequest;
      const isSystem = request.chains?.[0]?.kind !== undefined || request.kind !== undefined;
      return route.continue({ postData: { ...request, ...(!isSystem && change(request)) } });
    });
  }

  async function expectFailure(): Promise<void> {
    await waitForVerdict(page, 'failed', /^Verification failed/);
    expect(await page.locator('[data-version]').count()).toBe(0);
  }

  it('verifies the newest page, and each further one', async () => {
    await open();
    expect([await page.locator('.notes, .check-link').count(), await findA11yViolations(page)]).toEqual([
      0,
      [],
    ]);
    await scrollToEnd();
    await waitForText(page, /^Verified: all [2-9]\d\d loaded so far$/);
  });

  it('loads one page for one scroll, although the page arrives before the next frame', async () => {
    await open();
    // Preact runs a deferred effect after a frame or a short timeout. A busy browser delays both.
    await page.evaluate(`{
      const after = setTimeout;
      globalThis.requestAnimationFrame = () => 0;
      globalThis.setTimeout = (run, ms, ...rest) => after(run, ms > 0 && ms <= 100 ? 8000 : ms, ...rest);
    }`);
    await scrollToEnd();
    await waitForText(page, /^Verified: all (?!100 )/);
    // The viewer polls once a second, which leaves time for a surplus page.
    for (let i = 0; i < 4; i++) await page.waitForResponse('**/snapshots/latest*');
    expect(
      await page
        .getByText(/^Verified: all/)
        .first()
        .textContent(),
    ).toContain('all 600 loaded');
  });

  it('loads more of very large events only on request', async () => {
    await page.goto(links.wide);
    await waitForVerdict(page, 'partial', /^12 events: the newest 7 /);
    await page.getByRole('button', { name: 'Load older events' }).click();
    await waitForVerdict(page, 'verified', /^12 events, all verified/);
  });

  it.each([
    ['the newest', 0],
    ['a middle', 50],
    ['the last', 99],
  ])('fails if the node drops %s row of a page', async (_, row) => {
    await editEvents(page, (event) => (event.version === newest - row ? [] : [event]));
    await page.goto(links.acme);
    await expectFailure();
  });

  it('fails if the node proves a page that starts below the newest row', async () => {
    await answerInstead(({ limit }) => limit !== 0 && { to: newest - 1 });
    await page.goto(links.acme);
    await expectFailure();
  });

  it('fails if the node skips the rows between two pages', async () => {
    await open();
    await answerInstead(({ to }) => to !== undefined && { to: to - 3 });
    await scrollToEnd();
    await expectFailure();
  });

  it.each(['actor.id:usr_1', 'targets.id:usr_1'])(
    "fails if the node hides a person's chain %s",
    async (hidden) => {
      await open();
      await answerInstead(({ chains }) => ({
        chains: chains?.map((chain) => (chain.label === hidden ? { label: `${hidden}0` } : chain)),
      }));
      await choosePerson();
      await expectFailure();
    },
  );

  it('fails if the node proves another total', async () => {
    await answerInstead(({ limit }) => limit === 0 && { from: 1_000 });
    await page.goto(links.acme);
    await expectFailure();
  });

  it('keeps a count that nothing proves out of the badge', async () => {
    await open();
    await page.route(`**${STATS_PATH}`, async (route) =>
      route.fulfill({ json: { ...((await (await route.fetch()).json()) as object), count: 777 } }),
    );
    await choosePerson();
    await waitForText(page, '777 events (count not verified)');
    await waitForText(page, /^Verified: all 100 loaded so far$/);
    await page.getByRole('button', { name: 'Check all events' }).click();
    await waitForVerdict(page, 'verified', /^2,500 events/);
  });

  it('cannot verify once a further page lacks a payload', async () => {
    await editEvents(page, (event) => (event.version === newest - 150 ? withhold(event) : [event]));
    await open();
    await scrollToEnd();
    await waitForVerdict(page, 'incomplete', /the log withheld payloads/);
  });
});
