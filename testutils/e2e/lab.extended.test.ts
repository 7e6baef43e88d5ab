// End-to-end lab tests: a cluster in the tabs of a real browser.
import { type Browser, type BrowserContext, type Page } from 'playwright-core';
import { readLab } from '../../cmd/lab/serve.ts';
import { found } from '../fixtures/wait-until.ts';
import { startBrowser } from './browser.ts';
import { qedProcesses } from './harness/processes.ts';
import {
  describeInBrowser,
  findA11yViolations,
  collectPageErrors,
  waitForText,
  compressedSize,
} from './pages.ts';

const KILOBYTE = 1_000;

it('is under 200 kB compressed', () => {
  expect(compressedSize(readLab()!.values())).toBeLessThan(200 * KILOBYTE);
});

describeInBrowser(inBrowser);

const TABS = [0, 1, 2];

function inBrowser(browserPath: string): void {
  let browser: Browser;
  const processes = qedProcesses();
  let url: string;
  /** Cross-origin requests and browser errors. */
  let errors: string[];
  beforeAll(async () => {
    browser = await startBrowser(browserPath);
    const lab = processes.start('lab --http-addr 127.0.0.1:0');
    url = (await lab.waitForOutput(/serves the lab at (\S+)\/\n/))[0]!;
  });
  beforeEach(() => (errors = []));
  afterEach(() => Promise.all(browser.contexts().map((context) => context.close())));
  afterAll(async () => {
    await browser.close();
    await processes.killAll();
  });

  async function open(context: BrowserContext, place: string): Promise<Page> {
    const page = await context.newPage();
    collectPageErrors(page, url, errors);
    await page.goto(`${url}/${place}`);
    return page;
  }

  /** Index of the leader's tab. */
  const leaderOf = (tabs: readonly Page[]) =>
    found('a tab that leads', async () => {
      const titles = await Promise.all(tabs.map(async (tab) => (tab.isClosed() ? '' : await tab.title())));
      const place = titles.findIndex((title) => title.includes('leader'));
      return place === -1 ? undefined : place;
    });
  const holds = (page: Page, count: number) => waitForText(page, new RegExp(`holds ${count} events`));

  it('replicates across three tabs, survives leader loss, and rejects impostors', async () => {
    const context = await browser.newContext();
    const tabs: Page[] = [];
    for (const number of TABS) {
      tabs.push(await open(context, `#${number}`));
      await waitForText(tabs[number]!, /^Member \d holds/);
    }
    for (const tab of tabs) await waitForText(tab, '3 members');
    const add = (tab: Page, count: number) =>
      tab.evaluate(`Promise.all(Array.from({ length: ${count} }, (_, i) => qed.add(document.title, i)))`);
    await Promise.all([add(tabs[0]!, 34), add(tabs[1]!, 33), add(tabs[2]!, 33)]);
    const states = async () => {
      for (const tab of tabs) await waitForText(tab, 'Members 0, 1 and 2 have signed the same state');
      return Promise.all(tabs.map((tab) => tab.evaluate<{ version: number }>('qed.state()')));
    };
    const [first, ...others] = await states();
    expect(first?.version).toBe(99);
    expect(others).toEqual([first, first]);
    expect(await findA11yViolations(tabs[0]!)).toEqual([]);

    const leader = await leaderOf(tabs);
    await tabs[leader]!.close();
    const next = await leaderOf(tabs);
    await tabs[next]!.getByLabel('Key').fill('missed');
    await tabs[next]!.keyboard.press('Enter');
    await waitForText(tabs[next]!, 'Logged at version 100');
    tabs[leader] = await open(context, `#${leader}`);
    await holds(tabs[leader], 101);
    expect(new Set((await states()).map((state) => JSON.stringify(state))).size).toBe(1);

    const untrusted = await browser.newContext();
    const forged = await open(untrusted, '#1');
    await waitForText(forged, 'Rejected: member 1 has a different key');
    await waitForText(tabs[0]!, 'An unknown peer claims to be member 1');
    await tabs[0]!.evaluate("qed.add('without', 'the outsider')");
    for (const tab of tabs) await holds(tab, 102);
    expect(errors).toEqual([]);
  });

  it('blocks script injection and cross-origin requests', async () => {
    const context = await browser.newContext();
    const page = await open(context, '#0@alone');
    await waitForText(page, /^Member 0 holds/);
    const tried = await page.evaluate(`(async () => {
      const violations = [];
      document.addEventListener('securitypolicyviolation', (one) => violations.push(one.effectiveDirective));
      const outcome = (work) => new Promise((resolve) => resolve(work())).then(() => 'done', () => 'refused');
      const results = [
        await outcome(() => fetch('http://127.0.0.1:1/')),
        await outcome(() => new WebSocket('ws://127.0.0.1:1/')),
        await outcome(() => document.body.insertAdjacentHTML('beforeend', '<b>x</b>')),
        await outcome(() => new Worker('data:text/javascript,')),
        await outcome(() => trustedTypes.createPolicy('alarm', {})),
      ];
      await new Promise((resolve) => setTimeout(resolve, 100));
      return { results, violations: [...new Set(violations)].sort() };
    })()`);
    expect(tried).toEqual({
      results: ['refused', 'done', 'refused', 'refused', 'refused'],
      violations: ['connect-src', 'require-trusted-types-for', 'trusted-types'],
    });
  });
}
