// A customer with only a browser meets each strategy of a dishonest operator: exports the trail
// from the viewer twice, and drops both files into the offline verifier.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type Browser, type Page } from 'playwright-core';
import {
  playDispute,
  REMOVED_ACTION,
  STRATEGIES,
  type Strategy,
  type Visit,
} from '../fixtures/dishonest-operator.ts';
import { labelExport } from '../fixtures/reference-export.ts';
import { ROOT } from '../project/sources.ts';
import { ReferenceLog } from '../reference/log.ts';
import { startBrowser } from './browser.ts';
import {
  builtConsole,
  collectPageErrors,
  describeInBrowser,
  findA11yViolations,
  waitForText,
  waitForVerdict,
} from './pages.ts';

const VERIFIER = pathToFileURL(join(ROOT, 'dist/web/verifier.html')).href;
const JARGON = /version|payload|checkpoint/i;
const FIRST_VISIT = 'remembers no earlier visit';
const NEW_KEY = 'cannot tell whether the events that you saw under the earlier key';
const REMOVED = { title: /^1 event was removed/, tone: 'bad' };
const ABSENT = { title: /^Could not verify: 1 event is not in the newest file/, tone: 'warn' };

/** What the viewer notices on the second visit, and what the verifier concludes. */
const EXPECTED: Record<Strategy, readonly ['alarm' | 'new key' | 'nothing', typeof REMOVED]> = {
  'a rebuilt log of the same length': ['alarm', REMOVED],
  'a longer rebuilt log': ['alarm', REMOVED],
  'a shorter rebuilt log': ['alarm', REMOVED],
  'a new tenant secret': ['alarm', REMOVED],
  'refused proofs': ['alarm', REMOVED],
  'a replayed old log': ['alarm', REMOVED],
  'a new key with the same name': ['new key', ABSENT],
  'a new key with another name': ['new key', ABSENT],
  'a planned key change of a doctored copy': ['new key', ABSENT],
  'a recovery from an old backup': ['new key', ABSENT],
  'the other events copied into a second tenant': ['nothing', ABSENT],
};

const fileOf = (name: string, text: string) => ({ name, mimeType: 'text/plain', buffer: Buffer.from(text) });

describeInBrowser((browserPath) => {
  let browser: Browser;
  let page: Page;
  beforeAll(async () => void (browser = await startBrowser(browserPath)));
  afterAll(() => browser.close());
  beforeEach(async () => void (page = await browser.newPage()));
  afterEach(() => page.close());

  const press = (name: string) => page.getByRole('button', { name }).click();
  const choose = (...files: ReturnType<typeof fileOf>[]) =>
    page.getByLabel('Earlier exports').setInputFiles(files);
  const chooseNewest = (file: ReturnType<typeof fileOf>) =>
    page.getByLabel('Newest export').setInputFiles(file);
  const visibleText = () => page.locator('main').innerText();

  async function download(button: string): Promise<string> {
    const [file] = await Promise.all([page.waitForEvent('download'), press(button)]);
    expect(file.suggestedFilename()).toMatch(/^\w+-acme(?:-2)?-\d{4}-\d\d-\d\d\./);
    return readFile(await file.path(), 'utf8');
  }

  async function result(): Promise<{ title: string; tone: string | undefined }> {
    const note = page.locator('.note:not(.plain)');
    return {
      title: await note.locator('strong').innerText(),
      tone: (await note.getAttribute('class'))?.split(' ')[1],
    };
  }

  async function exportAfterAlarm(): Promise<string> {
    const remembered = await page.evaluate('({ ...localStorage })');
    const file = await download('Export for comparison');
    expect(await page.evaluate('({ ...localStorage })')).toEqual(remembered);
    expect(await visibleText()).not.toContain('Verified');
    return file;
  }

  async function exportFromMenu(notices: readonly string[]): Promise<string> {
    await waitForVerdict(page, 'verified', /events/);
    await press('Verified');
    await waitForText(page, 'To prove a later change');
    for (const notice of notices) await waitForText(page, notice);
    const text = await visibleText();
    expect([FIRST_VISIT, NEW_KEY].filter((notice) => text.includes(notice))).toEqual(notices);
    await page.keyboard.press('Escape');
    await press('Export');
    return download('Verifiable file');
  }

  it.each(STRATEGIES)('names the removed event after %s', async (strategy) => {
    const [noticed, { title, tone }] = EXPECTED[strategy];
    const visits = [
      () => exportFromMenu([FIRST_VISIT]),
      noticed === 'alarm'
        ? exportAfterAlarm
        : () => exportFromMenu(noticed === 'new key' ? [FIRST_VISIT, NEW_KEY] : []),
    ];
    async function exportTrail({ link }: Visit): Promise<string> {
      await page.goto(link);
      const file = await visits.shift()!();
      await page.goto('about:blank');
      return file;
    }
    const { older, newer, keys } = await playDispute(strategy, {
      exportTrail,
      server: { console: builtConsole() },
    });

    const errors = collectPageErrors(page, VERIFIER);
    await page.goto(VERIFIER);
    await page.getByLabel('Public key').fill(keys.join('\n'));
    await choose(fileOf('march', older));
    await chooseNewest(fileOf('april', newer));
    expect(await result()).toEqual({ title: expect.stringMatching(title) as string, tone });
    expect(await page.locator('section').first().locator('tbody').allInnerTexts()).toEqual([
      expect.stringMatching(/2026-03-02 09:02[^]*Alice Ng[^]*Money sent[^]*Offshore Ltd[^]*250000 EUR/),
    ]);
    expect(await visibleText()).not.toMatch(JARGON);
    expect(errors).toEqual([]);
    expect(await download('Save the report')).toContain(REMOVED_ACTION);
  });

  it('takes files one after the other, and proves nothing without the key', async () => {
    const { older, newer, keys } = await playDispute('a longer rebuilt log');
    await page.goto(VERIFIER);
    await choose(fileOf('april', newer));
    const dataTransfer = await page.evaluateHandle(`{
      const transfer = new DataTransfer();
      transfer.items.add(new File([${JSON.stringify(older)}], 'march', { lastModified: 1 }));
      transfer;
    }`);
    for (let drops = 0; drops < 2; drops++) await page.dispatchEvent('h1', 'drop', { dataTransfer });
    expect(await page.locator('.verifier-files bdi').allInnerTexts()).toEqual(['april', 'march']);
    expect((await result()).title).toMatch(/^Not compared yet/);
    await press('Mark as newest: april');
    expect(await result()).toMatchObject({ tone: 'warn' });
    await page.getByLabel('Public key').fill(keys[0]!);
    expect(await result()).toEqual({ title: expect.stringMatching(REMOVED.title) as string, tone: 'bad' });
    expect(await findA11yViolations(page)).toEqual([]);

    await press('Show 2 events');
    await waitForText(page, 'user.logout');

    await press('Remove april');
    expect(await result()).toMatchObject({ tone: 'good' });
    expect(await visibleText()).not.toMatch(JARGON);
    await chooseNewest(fileOf('events.csv', 'Time,Person\r\n'));
    expect(await result()).toMatchObject({ tone: 'warn' });
  });

  it('reaches every event that a log has lost by being set back, and lets the user swap the files', async () => {
    const log = new ReferenceLog();
    log.append([{ payload: 'first', tenant: 'acme' }]);
    const shorter = labelExport(log, { tenant: 'acme' });
    const payloads = [REMOVED_ACTION, ...Array.from({ length: 1_000 }, (_, at) => `decoy ${at}`)];
    log.append(payloads.map((payload) => ({ payload, tenant: 'acme' })));
    await page.goto(VERIFIER);
    await page.getByLabel('Public key').fill(log.signer.vkey);
    await chooseNewest(fileOf('april', shorter));
    await choose(fileOf('march', labelExport(log, { tenant: 'acme' })));
    expect(await result()).toEqual({
      title: 'Could not verify: 1,001 events are not in the newest file',
      tone: 'warn',
    });
    await page.getByLabel('Go to row').fill('981');
    await press('Go');
    await waitForText(page, '981 to 1,000 of 1,001');
    await press('Next');
    await waitForText(page, '1,001 to 1,001');
    expect(await visibleText()).toContain(REMOVED_ACTION);
    expect(await findA11yViolations(page)).toEqual([]);
    await press('Previous');
    await waitForText(page, '981 to 1,000');
    expect(await download('Save the report')).toContain(REMOVED_ACTION);

    await press('Mark as newest: march');
    expect(await result()).toEqual({ title: '1 event is unchanged', tone: 'good' });
  });

  it('does not blame an export after a recovery has lost its events', async () => {
    const { older, keys } = await playDispute('a recovery from an old backup');
    await page.goto(VERIFIER);
    await page.getByLabel('Public key').fill(keys[0]!);
    await choose(fileOf('march', older));
    await press('Add another key');
    await page.getByLabel('Key 2').fill('mistyped');
    expect((await result()).title).toMatch(/^Not verified yet/);
    await page.getByLabel('Key 2').fill(keys[1]!);
    expect(await result()).toEqual({
      title: expect.stringContaining('The old signing key signed') as string,
      tone: 'warn',
    });
    expect(await visibleText()).not.toMatch(JARGON);
  });
});
