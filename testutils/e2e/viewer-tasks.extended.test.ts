// What customers do in an embedded viewer, on a trail with real identifiers, names and lists.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Browser, type Frame, type Locator, type Page } from 'playwright-core';
import { APPS, ASSISTANT, TEAMS, USERS } from '../../cmd/demo/directory.ts';
import { verifyFile } from '../../src/client/verify-file.ts';
import { ROOT } from '../project/sources.ts';
import { editEvents, startBrowser } from './browser.ts';
import { describeInBrowser, findA11yViolations, waitForVerdict, WHOLE_ROWS } from './pages.ts';
import { startHostedTrail, type HostedTrail } from './trail-host.ts';

const GUIDE = readFileSync(join(ROOT, 'docs/guides/viewer.md'), 'utf8');
const LENGTH = 300;
const IP = '198.18.0.77';
const RANGES = Array.from({ length: 9 }, (_, i) => `198.51.100.${i * 16}/28`);
const LONGEST = USERS.maximiliane;
const REPORTS = `onFilter: (filter) => (globalThis.filter = filter), onExport: (file) => (globalThis.file = file)`;

/** The source of a function that returns the texts that a row shows without cutting them off. */
const WHOLE_TEXTS = `(version) => {
  const walker = document.createTreeWalker(document.querySelector('[data-version="' + version + '"]'), 4);
  const texts = [];
  while (walker.nextNode()) {
    const range = new Range();
    range.selectNode(walker.currentNode);
    const { right, bottom, width } = range.getBoundingClientRect();
    let isCut = width === 0;
    for (let box = walker.currentNode.parentElement; !box.matches('tbody'); box = box.parentElement) {
      const edges = box.getBoundingClientRect();
      isCut ||= getComputedStyle(box).overflowX !== 'visible' && (right > edges.right + 0.02 || bottom > edges.bottom + 1);
    }
    if (!isCut) texts.push(walker.currentNode.data);
  }
  return texts;
}`;

describeInBrowser((browserPath) => {
  let browser: Browser;
  let trail: HostedTrail;
  let page: Page;
  const versions = { removal: 0, delegated: 0, list: 0, reorder: 0 };

  beforeAll(async () => {
    trail = await startHostedTrail({ length: LENGTH, days: 200 });
    const context = { ip: IP, userAgent: 'Mozilla/5.0 (X11; Linux x86_64)' };
    const record = async (event: object) =>
      (
        await trail.client.record({
          action: 'settings.update',
          actor: LONGEST,
          targets: [APPS[0]!],
          context,
          ...event,
        })
      ).version;
    const edit = (to: readonly string[]) =>
      record({ metadata: { changes: { allowedRanges: { from: RANGES, to } } } });
    versions.reorder = await edit(RANGES.toReversed());
    versions.list = await edit(RANGES.toSpliced(4, 0, '0.0.0.0/0'));
    versions.delegated = await record({ actor: ASSISTANT, onBehalfOf: LONGEST });
    versions.removal = await record({
      action: 'team.remove_member',
      outcome: 'denied',
      targets: [TEAMS[0]!, LONGEST, USERS.dana],
    });
    browser = await startBrowser(browserPath);
  });
  afterAll(async () => {
    await browser.close();
    await trail.stop();
  });
  beforeEach(async () => {
    page = await browser.newPage({ viewport: { width: 1100, height: 800 }, locale: 'en-US' });
  });
  afterEach(async () => {
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.close();
  });

  async function open(options = '', statement = /\d events?/): Promise<Frame> {
    const frame = await trail.mount(page, `${REPORTS}, ${options}`);
    await waitForVerdict(frame, 'verified', statement);
    return frame;
  }
  const rowOf = (frame: Frame, version: number) => frame.locator(`tr[data-version="${version}"]`);
  const topOf = async (row: Locator) => (await row.boundingBox())!.y;
  const reported = (filter: object) =>
    page.waitForFunction(`JSON.stringify(globalThis.filter) === '${JSON.stringify(filter)}'`);
  const painted = (frame: Frame) =>
    frame.evaluate(
      'new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => requestAnimationFrame(done))))',
    );

  it.each([390, 700, 900, 1100, 1440])(
    'shows who did what to whom, and what changed, at %i px',
    async (width) => {
      await page.setViewportSize({ width, height: 800 });
      const frame = await open();
      const textsOf = (version: number) => frame.evaluate<string[]>(`(${WHOLE_TEXTS})(${version})`);
      const person = [LONGEST.name, `…${LONGEST.id.slice(-6)}`];
      const removal = await textsOf(versions.removal);
      expect(removal.filter((text) => person.includes(text))).toEqual([...person, ...person]);
      expect(removal).toEqual(expect.arrayContaining(['Team remove member', 'Denied', 'Finance', '1']));
      expect(await textsOf(versions.delegated)).toEqual(
        expect.arrayContaining(['Agent', ASSISTANT.name, ...person, IP]),
      );
      expect(await textsOf(versions.list)).toContain('0.0.0.0/0');
      expect(await textsOf(versions.reorder)).toContain('reordered');
      expect(await frame.locator('tbody').textContent()).not.toMatch(/Mozilla|_01JB/);
      const heights = `new Set([...document.querySelectorAll('[data-version]')].map((row) => row.offsetHeight)).size`;
      expect(await frame.evaluate(heights)).toBe(1);
      expect(await findA11yViolations(page, ['light', 'dark'], frame)).toEqual([]);
    },
  );

  it.each(['en', 'de', 'fr', 'es', 'ja'])('fits five events on a phone, in %s', async (language) => {
    await page.setViewportSize({ width: 390, height: 800 });
    const frame = await trail.mount(page, `language: '${language}', title: 'Acme activity'`);
    await waitForVerdict(frame, 'verified', /\d events/);
    expect(await frame.evaluate(WHOLE_ROWS)).toBeGreaterThanOrEqual(5);

    const height = /id="audit-trail" style="height: (.*?)"/.exec(GUIDE)![1]!;
    expect(GUIDE).toContain(`style={{ height: '${height}' }}`);
    await page.addStyleTag({ content: `main { height: ${height} !important; margin: 0 8px }` });
    await frame.waitForFunction('innerWidth < 390');
    await painted(frame);
    expect(await frame.evaluate('innerHeight')).toBeLessThanOrEqual(800);
    // In German, a long verdict takes three lines, which leaves no second line for the menus.
    const menus = frame.locator('.query > .dropdown');
    if (language === 'de') expect(await topOf(menus.last())).toBe(await topOf(menus.first()));
    expect(await frame.evaluate(WHOLE_ROWS)).toBeGreaterThanOrEqual(5);
  });

  it('searches for the objects that the application finds, but offers only people as a person', async () => {
    const found = [
      { id: 'user_old', kind: 'actor', name: 'Merger lawyer' },
      { id: 'doc_old', kind: 'object', name: 'Merger memo' },
    ];
    const frame = await open(`people: () => ${JSON.stringify(found)}`);
    await frame.getByRole('button', { name: 'Person', exact: true }).click();
    await frame.getByLabel('Find a person').fill('Merger');
    await frame.getByRole('button', { name: 'Merger lawyer' }).waitFor();
    expect(await frame.getByText('Merger memo').count()).toBe(0);
    await page.keyboard.press('Escape');
    await frame.getByRole('combobox').fill('Merger');
    await frame.getByRole('option', { name: 'Merger lawyer' }).waitFor();
    expect(await frame.getByText('Merger memo').count()).toBe(0);
    await page.keyboard.press('Enter');
    await frame.locator('.meanings').getByText('Merger memo').waitFor();
  });

  it('shows several actions together by keyboard, and exports exactly their events', async () => {
    const generated = new Set(trail.events.map(({ action }) => action));
    const [first, second] = generated.difference(new Set(['settings.update', 'team.remove_member']));
    const countOf = (...actions: unknown[]) =>
      trail.events.filter((one) => actions.includes(one.action)).length;
    const actions = `actions: { '${first}': 'did this', '${second}': 'did that' }`;
    let frame = await open(actions);
    await frame.getByRole('button', { name: 'Action', exact: true }).focus();
    // Each choice returns the focus to the menu's button.
    for (const title of ['did this', 'did that']) {
      await page.keyboard.press('Enter');
      await frame.getByLabel('Find an action').fill(title);
      await frame.getByRole('button', { name: title, pressed: false }).waitFor();
      await page.keyboard.press('Enter');
    }
    const count = countOf(first, second);
    await waitForVerdict(frame, 'verified', new RegExp(`^${count} events`));
    const query = `(action=${first} OR action=${second})`;
    await reported({ query });

    frame = await open(`${actions}, filter: { query: '${query}' }`, new RegExp(`^${count} events`));
    await frame.getByRole('button', { name: 'Export' }).click();
    const [file] = await Promise.all([
      page.waitForEvent('download'),
      frame.getByRole('button', { name: /^Verifiable/ }).click(),
    ]);
    const saved = await verifyFile(readFileSync(await file.path(), 'utf8'), {}, trail.client.trust!);
    expect(saved).toMatchObject({ verdict: { status: 'verified' }, content: { eventCount: count } });

    await frame.getByRole('button', { name: 'Action: did this, did that' }).click();
    expect(await frame.getByRole('button', { name: /^did th/, pressed: true }).count()).toBe(2);
    expect(await findA11yViolations(page, ['light', 'dark'], frame)).toEqual([]);
    await frame.getByRole('button', { name: /^did this/, pressed: true }).click();
    await waitForVerdict(frame, 'verified', new RegExp(`^${countOf(second)} events? `));
    await reported({ query: `action=${second}` });
  });

  it.each([
    ['supplies names', '', 'No events or names match'],
    ['supplies no names', 'names: undefined, people: undefined', 'No events match'],
    ['cannot look up names', `names: () => Promise.reject(new Error()), onError() {}`, 'No events match'],
  ])('explains an empty search if the application %s', async (_, options, heading) => {
    const frame = await open(options);
    await frame.getByRole('combobox').fill('contractor@agency.example');
    await page.keyboard.press('Enter');
    await frame.getByRole('heading', { name: heading }).waitFor();
    const text = await frame.locator('.nothing p').innerText();
    expect(text).toContain('People without a name appear in the “Person” menu by their identifier.');
    expect(text.includes('None of the names')).toBe(options === '');
  });

  it.each([390, 1100])(
    'leads from an opened event to all from its address, and back, at %i px',
    async (width) => {
      await page.setViewportSize({ width, height: 800 });
      const query = 'action=settings.update';
      const frame = await open(`filter: { query: '${query}' }`);
      await rowOf(frame, versions.list).locator('.open').click();
      const changes = frame.getByRole('table', { name: 'Changes' });
      expect(await changes.getByRole('columnheader').allInnerTexts()).toEqual(['Field', 'Before', 'After']);
      expect(await changes.locator('ins, del').allTextContents()).toEqual(['+\u00a00.0.0.0/0']);
      await frame.locator('.detail').getByText(LONGEST.id).waitFor();
      expect(await findA11yViolations(page, ['light', 'dark'], frame)).toEqual([]);

      await frame.getByRole('button', { name: IP }).click();
      await waitForVerdict(frame, 'verified', /^4 events for context.ip=/);
      await frame.getByRole('button', { name: 'Finance' }).click();
      await waitForVerdict(frame, 'verified', /for targets.id=/);
      await page.keyboard.press('Enter');
      await waitForVerdict(frame, 'verified', /^4 events for context.ip=/);
      await frame.getByRole('button', { name: 'Back' }).click();
      await reported({ query, event: String(versions.list) });
      await changes.waitFor();
      expect(await frame.locator('.back').count()).toBe(0);
    },
  );

  it('exports the last quarter under its name, whichever event is open', async () => {
    const frame = await open();
    await frame.getByRole('button', { name: 'Period' }).click();
    await frame.getByRole('button', { name: 'Last quarter' }).click();
    await frame.getByRole('button', { name: 'Period: Last quarter' }).waitFor();
    await frame.locator('.open').first().click();
    await page.waitForFunction('globalThis.filter?.event');
    const { since, until } = await page.evaluate<{ since: string; until: string }>('filter');
    await frame.getByRole('button', { name: 'Export' }).click();
    const [file] = await Promise.all([
      page.waitForEvent('download'),
      frame.getByRole('button', { name: /^CSV/ }).click(),
    ]);
    expect(file.suggestedFilename()).toMatch(
      /^events-from-\d{4}-(?:01|04|07|10)-01-to-\d{4}-\d\d-3[01]-acme-/,
    );
    await page.waitForFunction('globalThis.file');
    const count = trail.events.filter(({ occurredAt }) => occurredAt >= since && occurredAt <= until).length;
    expect(await page.evaluate('file')).toEqual({ format: 'csv', count, filter: { since, until } });
  });

  it('opens a linked event beside the unchanged list, with a badge of its own', async () => {
    const query = `context.ip=${IP}`;
    const frame = await open(
      `filter: { query: '${query}', event: '${trail.events[0]!.version}' }`,
      /^4 events/,
    );
    await frame.locator('.detail-head').getByText('Verified', { exact: true }).waitFor();
    await frame.getByText('may be outside the current filter').waitFor();
    await rowOf(frame, versions.list).locator('.open').click();
    await reported({ query, event: String(versions.list) });
    expect(await frame.getByText('may be outside').count()).toBe(0);
    await frame.getByRole('button', { name: 'Close the details' }).click();
    await reported({ query });
  });

  it.each([
    [0, 'was not found'],
    [1e9, 'could not be checked'],
  ])('says that the linked event %i %s', async (event, text) => {
    const frame = await open(`filter: { event: '${event}' }`);
    await frame.getByText(`This event ${text}`).waitFor();
    expect(await frame.locator('.detail .badge').allInnerTexts()).toEqual(['Not verified']);
  });

  it("does not take the node's word that a linked event does not exist", async () => {
    const { version } = trail.events[0]!;
    await page.route('**/proofs/**', (route) =>
      route.request().postData()?.includes(`"from":${version},"to":${version},`)
        ? route.fulfill({ status: 404, json: { code: 'version-unknown', message: 'not found' } })
        : route.fallback(),
    );
    const frame = await open(`filter: { event: '${version}' }`);
    await frame.getByText('This event could not be checked').waitFor();
    expect(await frame.locator('.detail').innerText()).not.toContain('not found');
  });

  it('hides people and actions from the menus, and shows them by name', async () => {
    const frame = await open(`filter: { query: 'context.ip=${IP}' }`, /^4 events/);
    const click = (name: string | RegExp) =>
      frame.locator('.query').getByRole('button', { name }).last().click();
    for (const name of ['Person', 'All except…', ASSISTANT.name]) await click(name);
    await waitForVerdict(frame, 'verified', /^3 events/);
    for (const name of [/^Action/, 'All except…', 'Team remove member']) await click(name);
    await waitForVerdict(frame, 'verified', /^2 events/);
    expect(await frame.getByRole('combobox').inputValue()).toBe(`context.ip=${IP}`);
    await click(`Person: All except ${ASSISTANT.name}`);
    expect(await findA11yViolations(page, ['light'], frame)).toEqual([]);
    await click(ASSISTANT.name);
    await waitForVerdict(frame, 'verified', /^3 events/);
  });

  it("shows the host's titles, and the logged action in the opened event", async () => {
    const frame = await open(`actions: { 'settings.update': 'changed the settings' },
      fields: { allowedRanges: 'Networks', 'context.ip': 'Address' }, actorTypes: { agent: 'Robot' }`);
    await rowOf(frame, versions.list).getByText('Networks').waitFor();
    const row = rowOf(frame, versions.delegated);
    await row.getByText('Robot').waitFor();
    expect(await row.innerText()).toMatch(/changed the settings.*Address:/s);
    expect(await row.innerText()).not.toContain('settings.update');
    await row.locator('.open').click();
    await frame.locator('.detail').getByText('settings.update').waitFor();
  });

  it('turns red if the proof of a linked event fails', async () => {
    const { version } = trail.events[0]!;
    await editEvents(page, (row) => [row.version === version ? { ...row, event: 'e30=' } : row]);
    // The list does not reach back to the forged event.
    await open();
    const frame = await trail.mount(page, `filter: { event: '${version}' }`);
    await frame.getByRole('heading', { name: 'Do not trust this result' }).waitFor();
    expect(await frame.locator('.detail, tr[data-version]').count()).toBe(0);
  });

  it.each([900, 1180, 1440])("keeps the reader's place, and returns the focus, at %i px", async (width) => {
    await page.setViewportSize({ width, height: 800 });
    const frame = await open();
    await frame.evaluate(
      `document.querySelector('.rows').scrollTop = 60 * document.querySelector('[data-version]').offsetHeight`,
    );
    const row = rowOf(frame, versions.removal - 65);
    const top = await topOf(row);
    // The click hits the row's padding, so no control of the row takes the focus.
    await row.click({ position: { x: 5, y: 5 } });
    await frame.locator('#detail-title:focus').waitFor();
    await painted(frame);
    expect(Math.abs((await topOf(row)) - top)).toBeLessThan(2);
    await page.keyboard.press('Escape');
    await row.locator('.open:focus').waitFor();
    await painted(frame);
    expect(Math.abs((await topOf(row)) - top)).toBeLessThan(2);
  });

  it('marks the open row in forced colours', async () => {
    await page.emulateMedia({ forcedColors: 'active' });
    const frame = await open(`filter: { event: '${versions.list}' }`);
    expect(
      await frame.evaluate(`getComputedStyle(document.querySelector('tr[aria-current]')).outlineStyle`),
    ).toBe('solid');
  });

  it("takes the host's title, background and theme, and changes them without a reload", async () => {
    const frame = await open(`background: '#e4e4e4'`);
    const ground = (color: string) =>
      frame.waitForFunction(`getComputedStyle(document.documentElement).backgroundColor === '${color}'`);
    const barHeight = async () => (await frame.locator('header').boundingBox())!.height;
    await ground('rgb(228, 228, 228)');
    expect(await barHeight()).toBeLessThan(2);
    expect(await findA11yViolations(page, ['light'], frame)).toEqual([]);
    await frame.evaluate('globalThis.isSamePage = true');

    await page.evaluate(`viewer.setAppearance({ theme: 'dark', background: '#323232', title: 'Acme' })`);
    await ground('rgb(50, 50, 50)');
    expect(await barHeight()).toBeGreaterThan(40);
    expect(await findA11yViolations(page, ['light'], frame)).toEqual([]);
    await page.evaluate(`viewer.setAppearance({ background: '#808080' })`);
    await ground('rgb(20, 24, 26)');
    expect(await frame.evaluate('[isSamePage, document.title]')).toEqual([true, 'Acme']);
  });
});
