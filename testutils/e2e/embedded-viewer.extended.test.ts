// The exchange between the viewer and the page that mounts it, in a real browser. The page has no
// bundler and its backend no SDK: it serves a copy of viewer.js, and passes on `POST /tokens`.
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { build } from 'esbuild';
import { type Browser, type Frame, type Page, type Route } from 'playwright-core';
import { sleep } from '../../src/core/base/sleep.ts';
import { createClient } from '../../src/client/client.ts';
import { verifyFile } from '../../src/client/verify-file.ts';
import { PRESETS } from '../../src/server/administration/label-rules/presets.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { runQed } from '../fixtures/run-client.ts';
import { API_KEY, withTestServer, type TestServer } from '../fixtures/test-server.ts';
import { ROOT } from '../project/sources.ts';
import { editEvents, startBrowser, withhold } from './browser.ts';
import {
  activityCells,
  builtConsole,
  describeInBrowser,
  findA11yViolations,
  openProof,
  waitForVerdict,
} from './pages.ts';

const GUIDE = readFileSync(join(ROOT, 'docs/guides/viewer.md'), 'utf8');
const MARKUP = '<img src=x onerror="globalThis.isOpen=1">';
const HOSTILE = { usr_1: MARKUP, usr_2: `\u202eBob\n${'W'.repeat(100_000)}` };

/** The guide's React component with Preact in place of React, and a function that renders it. */
async function bundleComponent(): Promise<string> {
  const contents = `${/^```jsx\n(.*?)^```$/ms.exec(GUIDE)![1]!}
    import { render } from 'react';
    export const show = (id) => render(id && <AuditTrail customerId={id} />, document.body);`;
  const { outputFiles } = await build({
    stdin: { contents, loader: 'jsx', resolveDir: ROOT },
    absWorkingDir: ROOT,
    alias: { react: 'preact/compat', 'qed-client/viewer': './src/client/viewer/mount.ts' },
    jsx: 'automatic',
    jsxImportSource: 'preact',
    bundle: true,
    format: 'esm',
    write: false,
  });
  return outputFiles[0]!.text;
}

describeInBrowser((browserPath) => {
  const stop = new AbortController();
  let browser: Browser;
  let log: TestServer;
  let stopped: Promise<void>;
  let page: Page;
  /** Two origins of the same server. Only the first may embed the viewer. */
  let hostUrl = '';
  let foreignUrl = '';

  async function post(path: string, body: object): Promise<string> {
    const headers = {
      'api-key': API_KEY,
      'qed-origin': 'example.org/log',
      'content-type': 'application/json',
    };
    const response = await fetch(log.url + path, { method: 'POST', headers, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(await response.text());
    return response.text();
  }
  const requestToken = (tenant = 'acme') => post('/tokens', { tenant, consoleUrl: log.url });
  const newToken = async (tenant?: string) =>
    JSON.parse(await requestToken(tenant)) as { token: string; link: string };
  const routes: Partial<Record<string, () => string | Promise<string>>> = {
    '/guide': () => /^```html\n(.*?)^```$/ms.exec(GUIDE)![1]!,
    '/qed-viewer.js': async () => (await fetch(`${log.url}/viewer.js`)).text(),
    '/component.js': bundleComponent,
    '/audit/link': requestToken,
    '/audit/link?customer=acme': requestToken,
    '/audit/link?customer=globex': () => requestToken('globex'),
    '/audit/names': () => JSON.stringify({ usr_1: 'Alice Ng', usr_2: 'Bob Okafor', usr_9: 'Erin' }),
    '/audit/people': () => JSON.stringify([{ id: 'usr_1', name: 'Alice Ng' }]),
  };
  const host = createServer(({ url = '' }, response) => {
    response.setHeader('content-type', url.endsWith('.js') ? 'text/javascript' : 'text/html; charset=utf-8');
    Promise.resolve(routes[url]?.()).then(
      (body) => response.end(body),
      () => response.writeHead(502).end(),
    );
  });

  beforeAll(async () => {
    await new Promise<void>((resolve) => host.listen(0, '127.0.0.1', resolve));
    hostUrl = `http://127.0.0.1:${(host.address() as AddressInfo).port}`;
    foreignUrl = hostUrl.replace('127.0.0.1', 'localhost');
    const options = { console: builtConsole(), embedOrigins: [hostUrl] };
    log = await new Promise((resolve, reject) => {
      stopped = withTestServer((started) => {
        resolve(started);
        return sleep(3_600_000, stop.signal);
      }, options).catch(reject);
    });
    await runQed([
      'rules',
      'set',
      '--preset',
      'audit',
      '--endpoint',
      log.url,
      '-k',
      API_KEY,
      '--trust',
      log.vkey,
    ]);
    const client = createClient({ endpoints: [log.url], trust: log.vkey, apiKey: API_KEY, tenant: 'acme' });
    const change = { action: 'role.changed', targets: [{ id: 'usr_2', name: 'Robert' }] };
    const { version } = await client.record({ ...change, actor: { id: 'usr_9' } });
    await client.record({ action: 'user.login', actor: { id: 'constructor' } });
    await client.record({ ...change, actor: { id: 'usr_1' } });
    await post('/erasures', { tenant: 'acme', ranges: [[version, version]], reason: 'request 7' });
    browser = await startBrowser(browserPath);
  });
  afterAll(async () => {
    await browser.close();
    host.close();
    stop.abort();
    await stopped;
  });
  beforeEach(async () => {
    page = await browser.newPage({
      viewport: { width: 1280, height: 900 },
      timezoneId: 'Asia/Tokyo',
      locale: 'en-GB',
    });
    await page.addInitScript(
      `globalThis.received = []; addEventListener('message', ({ data }) => received.push(data));`,
    );
  });
  afterEach(async () => {
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.close();
  });

  const lastFrame = async (): Promise<Frame> =>
    (await (await page.locator('iframe').last().elementHandle()).contentFrame())!;

  /** `options` is the source code of further options. */
  async function mount(options = '', url = hostUrl): Promise<void> {
    await page.goto(url);
    await page.evaluate(`import('/qed-viewer.js').then(({ mountViewer }) => {
      Object.assign(globalThis, { errors: [], links: 0 });
      const link = async () => (links++, await (await fetch('/audit/link')).json()).link;
      globalThis.viewer = mountViewer(document.body, { link, onError: (error) => errors.push(error.message), ${options} });
    })`);
  }
  async function addFrame(src: string): Promise<Frame> {
    await page.evaluate(`new Promise((onload) => document.body.append(
      Object.assign(document.createElement('iframe'), { src: '${src}', onload })))`);
    return lastFrame();
  }

  it("shows one frame in the guide's React component, always for the current customer", async () => {
    const show = (id: string | null) =>
      page.evaluate(`import('/component.js').then(({ show }) => show(${JSON.stringify(id)}))`);
    await page.goto(hostUrl);
    // The first link arrives after its effect has been cleaned up, as under StrictMode.
    const late = new Promise<Route>((hold) => void page.route(/customer=acme/, hold, { times: 1 }));
    await show('acme');
    const held = await late;
    await show('globex');
    await (await lastFrame()).getByText('No events yet').waitFor();
    await Promise.all([page.waitForEvent('requestfinished'), held.continue()]);
    await page.frameLocator('iframe').getByText('No events yet').waitFor();

    await show('acme');
    await page.frameLocator('iframe').getByText('usr_1').waitFor();
    await waitForVerdict(await lastFrame(), 'verified', /^3 events/);
    expect(await page.locator('iframe').count()).toBe(1);
    await show(null);
    await page.locator('iframe').waitFor({ state: 'detached' });
  });

  it("shows names in the guide's page, searches by them, and keeps them out of proofs", async () => {
    await page.goto(`${hostUrl}/guide`);
    const frame = await lastFrame();
    await waitForVerdict(frame, 'verified', /^3 events/);
    await frame.getByText('Alice Ng').waitFor();
    await frame.locator('[data-payload=erased]', { hasText: 'changed a role' }).waitFor();
    expect(await activityCells(frame)).toEqual([
      ...['Alice Ng usr_1', 'changed a role', 'Bob Okafor usr_2'],
      ...['constructor', 'User login', ''],
      ...['Erased', 'changed a roleOutcome unknown', ''],
    ]);
    expect(await frame.evaluate('JSON.stringify(received)')).not.toContain('Erin');

    const box = frame.getByRole('combobox');
    await box.fill('Alice N');
    await frame.getByRole('option', { name: 'Alice Ng usr_1' }).click();
    await waitForVerdict(
      frame,
      'verified',
      /^1 event for \(actor.id=usr_1 OR targets.id=usr_1 OR onBehalfOf.id=usr_1\)/,
    );
    await frame.getByRole('button', { name: 'Person: Alice Ng' }).waitFor();
    expect(await box.inputValue()).toBe('');
    await frame.getByRole('button', { name: 'Clear' }).click();
    await box.fill('actor.id=usr_9');
    await box.press('Enter');
    await waitForVerdict(frame, 'verified', /^1 event for actor.id=usr_9/);
    expect(await activityCells(frame)).toEqual(['Erased', 'changed a roleOutcome unknown', '']);
    await box.fill('Ali');
    await box.press('Enter');
    await waitForVerdict(frame, 'verified', /^0 events for Ali/);
    await frame.getByRole('button', { name: 'Alice Ng usr_1' }).click();
    await waitForVerdict(frame, 'verified', /^1 event/);

    await frame.locator('.open').click();
    await frame.getByText('Recorded as Robert').waitFor();
    await frame.getByText('Surrounding events').click();
    await frame.locator('.surrounding').getByText('Bob Okafor').waitFor();
    await openProof(frame);
    await frame.locator('.detail').getByText('are not verified').waitFor();
    const download = page.waitForEvent('download');
    await frame.getByRole('button', { name: 'Download proof' }).click();
    expect(readFileSync(await (await download).path(), 'utf8')).not.toMatch(/Alice|Okafor|changed a role/);
    expect(await findA11yViolations(page, ['light', 'dark'], frame)).toEqual([]);
  });

  it("finds and exports who changed a person's role in one week, by keyboard on a phone", async () => {
    const [ann, bob] = ['Ann', 'Bob'].map((name, i) => ({ type: 'user', id: `u${i}`, name }));
    const wanted = {
      tenant: 'menus',
      action: 'role.changed',
      actor: ann,
      targets: [bob],
      context: { ip: '192.0.2.7' },
    };
    // In Tokyo, this is the first hour of a Monday.
    const occurredAt = '2023-03-05T15:30:00Z';
    for (const change of [
      { outcome: 'denied' },
      { targets: [] },
      { action: 'user.invited' },
      { occurredAt: '2023-03-05T14:30:00Z' },
    ])
      await post('/audit-events', { ...wanted, occurredAt, ...change });
    await page.setViewportSize({ width: 390, height: 800 });
    await page.goto((await newToken('menus')).link);
    await waitForVerdict(page, 'verified', /^4 events/);
    expect((await page.locator('[data-version]').first().boundingBox())!.y).toBeLessThan(800 / 3);

    const { keyboard } = page;
    async function activate(hasText: string, key = 'Tab'): Promise<void> {
      await page.locator('button', { hasText }).first().waitFor();
      while ((await page.locator('button:focus', { hasText }).count()) === 0) await keyboard.press(key);
      await keyboard.press('Enter');
    }
    await activate('Person');
    await keyboard.type('bo');
    expect(await findA11yViolations(page)).toEqual([]);
    await keyboard.press('Enter');
    await waitForVerdict(page, 'verified', /^3 events/);
    await activate('Action');
    await activate('Role changed', 'ArrowDown');
    await waitForVerdict(page, 'verified', /^2 events/);
    await activate('Period');
    await activate('Last week', 'ArrowDown');
    await page.getByRole('heading', { name: 'No events match' }).waitFor();
    await activate('Period: Last week');
    await page.getByLabel('From').fill('2023-03-06');
    await page.getByLabel('To', { exact: true }).fill('2023-03-12');
    expect(await findA11yViolations(page)).toEqual([]);
    await activate('Apply');
    await waitForVerdict(page, 'verified', /^1 event/);
    expect(await activityCells(page)).toEqual(['Ann u0', 'Role changedDenied', 'Bob u1']);

    await activate('Verified');
    await page.getByText('and that none is missing').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    await activate('Export');
    const [download] = await Promise.all([page.waitForEvent('download'), activate('CSV')]);
    expect(
      readFileSync(await download.path(), 'utf8')
        .trim()
        .split('\n'),
    ).toEqual([
      expect.any(String),
      expect.stringContaining('"Ann","u0",,,"Role changed","role.changed","Bob","u1","Denied"'),
    ]);
    await page.getByText('Exported 1 event').waitFor();
    const jargon = /digest|version|payload|tenant|label|node|snapshot|=/i;
    expect(await page.innerText('body')).not.toMatch(jargon);
    await activate('6 Mar 2023 00:30');
    await page.locator('#detail-title:focus').waitFor();
    const opened = await page.innerText('.detail');
    expect(opened).toMatch(/Ann.*Role changed.*Bob.*Denied.*00:30.*Origin.*192.0.2.7.*Proof\s*$/s);
    expect(opened).not.toMatch(jargon);
    expect(await findA11yViolations(page)).toEqual([]);
    await keyboard.press('Escape');
    await page.locator('.open:focus').waitFor();

    await page.getByRole('combobox').fill('a typo (');
    await keyboard.press('Enter');
    await page.locator('.invalid-query').waitFor();
    await page.getByRole('button', { name: 'Person: Bob' }).waitFor();
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(390);
  });

  async function exportAs(frame: Frame, name: RegExp): Promise<string> {
    const [file] = await Promise.all([
      page.waitForEvent('download'),
      frame.getByRole('button', { name }).click(),
    ]);
    return readFileSync(await file.path(), 'utf8');
  }

  it.each([
    ['begins', '2023-03-12', '-03:30', '-02:30', /11 Mar 2023.* 20:30.* to 13 Mar 2023.* 21:29/],
    ['ends', '2022-11-06', '-02:30', '-03:30', /5 Nov 2022.* 21:30.* to 7 Nov 2022.* 20:29/],
  ])('exports the day on which daylight saving time %s', async (tenant, day, before, after, widened) => {
    const first = Date.parse(`${day}T00:00${before}`);
    const last = Date.parse(`${day}T23:59:59.999${after}`);
    for (const time of [first - 86_400_000, first - 1, first, last, last + 1])
      await post('/audit-events', {
        tenant,
        action: 'user.login',
        actor: { id: 'usr_1' },
        occurredAt: new Date(time),
      });
    await page.close();
    // In the time zone that `startBrowser` sets.
    page = await browser.newPage({ locale: 'en-GB' });
    await mount(`link: () => '${(await newToken(tenant)).link}', names: () => ({ usr_1: '=Alice' })`);
    const frame = await lastFrame();
    await frame.getByText('=Alice').first().waitFor();
    await frame.getByRole('button', { name: 'Period' }).click();
    for (const label of ['From', 'To']) await frame.getByLabel(label, { exact: true }).fill(day);
    await frame.getByRole('button', { name: 'Apply' }).click();
    await waitForVerdict(frame, 'verified', /^2 events/);

    await frame.getByRole('button', { name: 'Export' }).click();
    expect(await frame.locator('body').innerText()).toMatch(widened);
    const file = await exportAs(frame, /^Verifiable file/);
    expect((await verifyFile([file], {}, parseTrust(log.vkey))).verdict.status).toBe('verified');
    await frame.getByText('Exported 4 events').waitFor();
    const lines = (await exportAs(frame, /^CSV/)).trim().split('\n');
    expect(lines.map((line) => line.split(',', 3).join())).toEqual([
      '"Time (America/St_Johns)","Person","Person ID"',
      `"${day} 23:59:59","'=Alice","usr_1"`,
      `"${day} 00:00:00","'=Alice","usr_1"`,
    ]);
  });

  it('starts with a filter, and reports its changes and every export', async () => {
    const tenant = 'reports';
    const failures = ['denied', 'Failure', 'ip_blocked', '403'];
    for (const outcome of [...failures, 'success', 'unblocked', '200', undefined])
      await post('/audit-events', { tenant, action: 'paid', actor: { id: 'u1' }, outcome });
    await post('/audit-events', { tenant, action: 'left', actor: { id: 'u1' }, outcome: 'denied' });
    const { link } = await newToken(tenant);
    async function open(filter: object): Promise<Frame> {
      await mount(`link: () => '${link}', filter: ${JSON.stringify(filter)},
        onFilter: (filter) => (globalThis.filters ??= []).push(filter),
        onExport: async (file) => { (globalThis.files ??= []).push(file); throw new Error('not recorded'); }`);
      return lastFrame();
    }
    const since = '2020-01-01T00:00:00.000Z';
    const frame = await open({ query: 'action=paid', since });
    await waitForVerdict(frame, 'verified', /^8 events/);
    expect(await frame.locator('.failure').count()).toBe(failures.length);
    await frame.getByRole('button', { name: 'Outcome' }).click();
    expect(await findA11yViolations(page, ['light'], frame)).toEqual([]);
    await frame.getByRole('button', { name: 'Failures' }).click();
    await waitForVerdict(frame, 'verified', /^4 events/);
    expect(await frame.locator('.failure').count()).toBe(failures.length);
    await frame.getByRole('button', { name: 'Export' }).click();
    await exportAs(frame, /^CSV/);
    await exportAs(frame, /^Verifiable file/);
    await page.keyboard.press('Escape');
    await frame.locator('.open').first().click();
    await openProof(frame);
    await exportAs(frame, /^Download proof/);
    await page.waitForFunction('errors.length === 3');
    const filters = await page.evaluate<object[]>('filters');
    expect(filters.pop()).toEqual({ ...filters[0], event: expect.any(String) as string });
    expect(filters).toEqual([{ query: expect.stringMatching(/^action=paid .*denied/) as string, since }]);
    expect(await page.evaluate('files')).toEqual([
      { format: 'csv', count: 4, filter: filters[0] },
      { format: 'verifiable', count: 4, filter: filters[0] },
      { format: 'proof', count: 1, filter: {} },
    ]);
    const restored = await open(filters[0]!);
    await waitForVerdict(restored, 'verified', /^4 events/);
    await restored.getByRole('button', { name: 'Outcome: Failures' }).waitFor();
    expect(await restored.getByRole('combobox').inputValue()).toBe('');
  });

  it('ends with one line for the expired events', async () => {
    const tenant = 'short-lived';
    const event = { tenant, action: 'user.login', actor: { id: 'u1' } };
    await post('/retention', { tenant, lifetimeMs: 1 });
    for (let i = 0; i < 3; i++) await post('/audit-events', event);
    const kept = JSON.parse(await post('/audit-events', event)) as { version: number };
    // The node would delete the expired payloads only later.
    await editEvents(page, (row) => (row.version < kept.version ? withhold(row) : [row]));
    await page.goto((await newToken(tenant)).link);
    await waitForVerdict(page, 'verified', /^4 events/);
    await page.getByText('Older events have expired', { exact: true }).waitFor();
    expect(await page.locator('tr[data-version]').count()).toBe(1);
    await page.getByRole('button', { name: 'List 3 events' }).click();
    await page.locator('tr[data-payload=expired]').nth(2).waitFor();
  });

  it('says why to keep the verifiable file, and links to the guide on the node', async () => {
    await mount();
    const frame = await lastFrame();
    await waitForVerdict(frame, 'verified', /^3 events/);
    const link = frame.getByRole('link', { name: 'How to keep evidence' });
    await frame.getByRole('button', { name: /^Verified/ }).click();
    await link.waitFor();
    await page.keyboard.press('Escape');
    await frame.getByRole('button', { name: 'Export' }).click();
    await frame.getByText('can prove a later rewrite').waitFor();
    const [guide] = await Promise.all([page.context().waitForEvent('page'), link.click()]);
    await guide.getByRole('heading', { name: 'Keep evidence' }).waitFor();
    const text = await guide.locator('main').innerText();
    const markdown = readFileSync(join(ROOT, 'docs/guides/keep-evidence.md'), 'utf8');
    for (const command of markdown.match(/qed verify \S+ --trust [^`\n]*/g)!) expect(text).toContain(command);
    expect(text).not.toMatch(/`|\*\*|\]\(|\| ---|^(?:#|- |\d\. )/m);
    expect(await guide.getByRole('link', { name: 'the verifier' }).getAttribute('href')).toBe(
      'verifier.html',
    );
    expect(await findA11yViolations(guide)).toEqual([]);
  });

  it('saves both signed states of a log that is shorter than it remembers', async () => {
    const latest = async () =>
      (await (await fetch(`${log.url}/snapshots/latest`, { headers: { 'api-key': API_KEY } })).json()) as {
        checkpoint: string;
      };
    const shorter = await latest();
    await post('/audit-events', { tenant: 'other', action: 'user.login', actor: { id: 'u1' } });
    const remembered = await latest();
    await page.goto((await newToken()).link);
    await waitForVerdict(page, 'verified', /^3 events/);
    await page.route('**/snapshots/latest*', (route) => route.fulfill({ json: shorter }));
    await page.reload();
    await page.getByText('does not prove tampering').waitFor();
    const file = await exportAs(page.mainFrame(), /^Save both signed states/);
    expect(
      file
        .trim()
        .split('\n')
        .map((line): unknown => JSON.parse(line)),
    ).toEqual([
      { state: 'remembered', 'qed.checkpoint': remembered.checkpoint },
      { state: 'current', 'qed.checkpoint': shorter.checkpoint },
    ]);
    const path = join(log.directory, 'signed-states.ndjson');
    writeFileSync(path, file);
    const compared = await runQed(['verify', path, '--trust', log.vkey, '--compare', log.url]);
    expect(compared).toMatchObject({ exitCode: 0 });
    expect(await activityCells(page)).toEqual([]);
    expect(await findA11yViolations(page)).toEqual([]);

    await page.goto(`${log.url}/verifier.html`);
    await page.getByLabel('Public key or trust file').fill(log.vkey);
    await page.getByLabel('choose files').setInputFiles(path);
    expect(await page.locator('.note', { hasText: 'could not' }).innerText()).toContain('--compare');
  });

  it('finds a target by its name, and shows its history after a click or with a label', async () => {
    const tenant = 'invoices';
    const id = 'inv "2*';
    const event = { tenant, action: 'invoice.updated', actor: { id: 'u1' }, targets: [{ id }] };
    const metadata = { changes: { amount: { from: 950, to: '1,150' } } };
    for (const change of [{ metadata }, { actor: { id: 'u2' } }, { targets: [{ id: 'other' }] }])
      await post('/audit-events', { ...event, ...change });
    async function search(text: string, label?: string): Promise<Frame> {
      const token = await post('/tokens', { tenant, label, consoleUrl: log.url });
      await mount(`link: () => (${token}).link, names: () => ({ u1: 'Ann', '${id}': 'March rent' }),
        actions: { 'invoice.updated': 'edited a bill' }`);
      const frame = await lastFrame();
      await waitForVerdict(frame, 'verified', label ? /^2 events/ : /^3 events/);
      await frame.getByRole('combobox').fill(text);
      await page.keyboard.press('Enter');
      return frame;
    }
    await page.setViewportSize({ width: 390, height: 800 });
    const frame = await search('Ann edited March rent');
    await waitForVerdict(frame, 'verified', /^1 event/);
    expect(await frame.getByRole('combobox').inputValue()).toBe('Ann edited March rent');
    await frame.getByText('amount: 950 → 1,150').waitFor();
    await frame.getByRole('button', { name: 'Export' }).click();
    expect(await exportAs(frame, /^CSV/)).toContain('"amount: 950 → 1,150"');
    await frame.getByText('Exported 1 event').waitFor();
    await page.keyboard.press('Escape');
    await frame.getByRole('button', { name: 'March rent' }).click();
    await waitForVerdict(frame, 'verified', /^2 events for targets.id=/);
    // The row without a change has the same height, which scrolling relies on.
    expect(await frame.locator('td.extra:visible').allInnerTexts()).toEqual(['amount: 950 → 1,150']);
    const heightOf = async (i: number) =>
      (await frame.locator('tr[data-version]').nth(i).boundingBox())!.height;
    expect(await heightOf(0)).toBe(await heightOf(1));
    expect(await findA11yViolations(page, ['light'], frame)).toEqual([]);
    await frame.getByRole('button', { name: 'Target: March rent' }).click();
    await waitForVerdict(frame, 'verified', /^3 events/);
    await frame.getByRole('button', { name: 'u2' }).click();
    await frame.getByRole('button', { name: 'Person: u2' }).waitFor();

    const restricted = await search('Ann amount: 950 → 1,150', `targets.id:${id}`);
    await waitForVerdict(restricted, 'verified', /^1 event/);
    expect(await restricted.locator('.notes').count()).toBe(0);
  });

  it('shows who really acted, and says where the Person menu lacks that role', async () => {
    const tenant = 'support';
    const event = { tenant, action: 'invited', actor: { id: 's1' } };
    for (const rules of [PRESETS.audit.filter(({ name }) => name !== 'onBehalfOf.id'), PRESETS.audit]) {
      await post('/rules', { tenant, rules });
      await post('/audit-events', { ...event, onBehalfOf: { id: 'u1' } });
    }
    await post('/audit-events', event);
    await mount(
      `link: () => '${(await newToken(tenant)).link}', names: () => ({ s1: 'Samantha Support-Jones', u1: 'Ben' })`,
    );
    const frame = await lastFrame();
    await waitForVerdict(frame, 'verified', /^3 events/);
    await frame.getByText('Ben').first().waitFor();
    expect(await activityCells(frame)).toContain('Samantha Support-Jones s1 on behalf of Ben u1');
    const rows = frame.locator('tr[data-version]');
    await page.setViewportSize({ width: 390, height: 900 });
    const actor = `document.querySelector('.who:has(.on-behalf) .party .caption')`;
    await frame.waitForFunction('innerWidth <= 390');
    expect(await frame.evaluate(`${actor}.scrollWidth - ${actor}.clientWidth`)).toBe(0);
    for (const width of [390, 760, 1280]) {
      await page.setViewportSize({ width, height: 900 });
      expect(await findA11yViolations(page, ['light'], frame)).toEqual([]);
      expect((await rows.nth(1).boundingBox())!.height).toBe((await rows.nth(0).boundingBox())!.height);
    }
    await frame.getByRole('button', { name: 'Person' }).click();
    await frame.getByRole('button', { name: 'Ben u1' }).click();
    await waitForVerdict(frame, 'verified', /^1 event/);
    await frame.getByRole('button', { name: 'Search for those actions' }).click();
    await waitForVerdict(frame, 'verified', /^2 events/);
    await rows.first().locator('.open').click();
    await frame
      .locator('.detail dl', { hasText: 'PersonSamantha Support-Jones s1On behalf ofBen u1' })
      .waitFor();
  });

  const meaningsIn = async (frame: Frame) =>
    (await frame.locator('.meanings').textContent())!.replace(/\s+/g, ' ');

  it('says whom it has searched for, also if the node hides an identifier with that name', async () => {
    const tenant = 'hidden names';
    for (const id of ['u1', 'u2']) await post('/audit-events', { tenant, action: 'paid', actor: { id } });
    await page.route('**/search/stats*', async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, body: (await response.text()).replaceAll('"u2"', '"u3"') });
    });
    const { link } = await newToken(tenant);
    await mount(`link: () => '${link}',
      names: (ids) => ({ u1: 'Ann', ...(ids.includes('u2') && { u2: 'Mallory' }) })`);
    const frame = await lastFrame();
    await frame.getByText('Mallory').waitFor();
    await frame.getByRole('combobox').fill('Ann');
    await page.keyboard.press('Enter');
    await waitForVerdict(frame, 'verified', /^1 event for Ann/);
    await frame.getByRole('combobox').fill('Mallory');
    await page.keyboard.press('Enter');
    await waitForVerdict(frame, 'verified', /^1 event for Mallory/);
    expect(await meaningsIn(frame)).toBe(
      'Took “Mallory” to include Mallory u2 Others may have the same name.',
    );

    // The viewer now forgets the name that it has shown, and has only the node's list.
    await frame.getByRole('button', { name: 'Refresh' }).click();
    await waitForVerdict(frame, 'verified', /^0 events for Mallory/);
    await frame.getByText('None of the names from the application matches').waitFor();
    await frame.getByRole('button', { name: /^Verified/ }).click();
    expect(await meaningsIn(frame)).toContain('not for a person or target by name');
    await frame.getByText('It does not show that no one else has such a name').waitFor();
  });

  it('lists many people with one name on request', async () => {
    const tenant = 'namesakes';
    for (let i = 0; i < 7; i++)
      await post('/audit-events', { tenant, action: 'paid', actor: { id: `u${i}` } });
    const { link } = await newToken(tenant);
    await mount(`link: () => '${link}', names: (ids) => Object.fromEntries(ids.map((id) => [id, 'Ann']))`);
    const frame = await lastFrame();
    await frame.getByText('Ann').first().waitFor();
    await frame.getByRole('combobox').fill('Ann');
    await page.keyboard.press('Enter');
    await waitForVerdict(frame, 'verified', /^7 events for Ann/);
    expect(await findA11yViolations(page, ['light', 'dark'], frame)).toEqual([]);
    await frame.getByRole('button', { name: 'and 4 more' }).click();
    await frame.locator('.meanings .named').nth(6).waitFor();
  });

  it('follows the listed people live, and looks up new ones after a refresh', async () => {
    const tenant = 'live names';
    const pay = (id: string) => post('/audit-events', { tenant, action: 'paid', actor: { id } });
    await pay('u1');
    const { link } = await newToken(tenant);
    await mount(`link: () => '${link}',
      names: (ids) => ({ u1: 'Ann Lee', ...(ids.includes('u3') && { u3: 'Ann Roy' }) })`);
    const frame = await lastFrame();
    await frame.getByText('Ann Lee').waitFor();
    await frame.getByRole('combobox').fill('Ann');
    await page.keyboard.press('Enter');
    await waitForVerdict(frame, 'verified', /^1 event for Ann/);
    await frame.getByRole('button', { name: 'Live' }).click();
    for (const id of ['u2', 'u3', 'u1']) await pay(id);
    await waitForVerdict(frame, 'verified', /^2 events for Ann/);
    expect(await meaningsIn(frame)).toBe('Took “Ann” to include Ann Lee u1 Others may have the same name.');

    await frame.getByRole('button', { name: 'Refresh' }).click();
    await waitForVerdict(frame, 'verified', /^3 events for Ann/);
    expect(await meaningsIn(frame)).toContain('Ann Roy u3');
  });

  it('shows hostile names as short text, and keeps the identifiers in view', async () => {
    await mount(`names: () => (${JSON.stringify(HOSTILE)}), actions: { 'role.changed': '${MARKUP}' },
      people: () => [{ id: '${MARKUP}', name: '${MARKUP}', password: 'secret' }]`);
    const frame = await lastFrame();
    await waitForVerdict(frame, 'verified', /^3 events/);
    await frame.getByText('WWW').waitFor();
    expect((await activityCells(frame)).slice(0, 3)).toEqual([
      `${MARKUP} usr_1`,
      MARKUP,
      `\\u202eBob ${'W'.repeat(95)}… usr_2`,
    ]);
    const hidden = `[...document.querySelectorAll('.identifier')].filter((id) => id.scrollWidth > id.clientWidth ||
      id.getBoundingClientRect().right > id.closest('td').getBoundingClientRect().right).length`;
    expect(await frame.evaluate(hidden)).toBe(0);
    await frame.getByRole('combobox').fill('mallory');
    await frame.getByRole('option', { name: MARKUP }).waitFor();
    expect(await frame.locator('img').count()).toBe(0);
    expect(await frame.evaluate('JSON.stringify(received)')).not.toContain('secret');
  });

  it('shows what the event has if the lookup fails', async () => {
    await mount(`names: () => Promise.reject(new Error('no database'))`);
    const frame = await lastFrame();
    await waitForVerdict(frame, 'verified', /^3 events/);
    await page.waitForFunction(`errors.includes('no database')`);
    expect((await activityCells(frame)).slice(0, 3)).toEqual(['usr_1', 'Role changed', 'Robert usr_2']);
    await frame.getByRole('combobox').fill('Alice');
    await page.keyboard.press('Enter');
    await frame
      .locator('.verdict-line[data-status=verified][data-neutral]')
      .getByText('Not all names could be looked up')
      .waitFor();
    await frame.getByRole('button', { name: 'Export' }).click();
    await frame.getByRole('button', { name: /^CSV/ }).click();
    expect(await frame.getByText(/^Exported|^This export/).innerText()).toBe('This export is incomplete');
    expect(await exportAs(frame, /^Save it/)).toContain(
      'INCOMPLETE EXPORT. Not all names could be looked up',
    );
  });

  it('ignores other frames on both sides, and its own frame at a foreign origin', async () => {
    await mount(`names: () => new Promise((resolve) => (globalThis.answer = resolve))`);
    const frame = await lastFrame();
    const siblings = [await addFrame(foreignUrl), await addFrame(hostUrl), await addFrame(`${log.url}/`)];
    await page.waitForFunction('globalThis.answer');
    const serial = await page.evaluate<number>(`received.findLast((one) => one.question?.ids).serial`);
    const steal = `parent.postMessage({ type: 'qed:token-request' }, '*')`;
    const forged = JSON.stringify({ type: 'qed:answer', serial, captions: [['usr_1', 'Mallory']] });
    for (const sibling of siblings) await sibling.evaluate(`parent[0].postMessage(${forged}, '*'); ${steal}`);
    const requests = `received.filter(({ type }) => type === 'qed:token-request').length`;
    await page.waitForFunction(`${requests} === 3`);
    await page.evaluate(`answer({ usr_1: 'Alice Ng' })`);
    expect(await frame.locator('.caption[title]').textContent()).toBe('Alice Ng');

    await frame.goto(foreignUrl);
    await frame.evaluate(steal);
    await page.waitForFunction(`${requests} === 4`);
    expect(await page.evaluate('links')).toBe(1);
  });

  it('exchanges nothing with a foreign parent, even if a proxy drops the framing policy', async () => {
    const refused = page.waitForEvent('console', (message) => message.text().includes('frame-ancestors'));
    await mount('', foreignUrl);
    await refused;

    await page.route(`${log.url}/`, (route) =>
      route.fulfill({ contentType: 'text/html', body: builtConsole().get('/')!.bytes }),
    );
    // Lets the parent guess the serial numbers of the questions.
    await page.addInitScript('Math.random = () => 0.5');
    await mount('', foreignUrl);
    const frame = await lastFrame();
    const forged = JSON.stringify({ type: 'qed:answer', serial: 0.5, captions: [['usr_1', 'Mallory']] });
    await waitForVerdict(frame, 'verified', /^3 events/);
    await page.evaluate(`setInterval(() => frames[0].postMessage(${forged}, '*'), 20)`);
    await frame.waitForFunction('received.length > 10');
    expect((await activityCells(frame))[0]).toBe('usr_1');
    expect(await page.evaluate('received')).toEqual([]);
  });

  it('runs no code from the node in the page, and retries until it has a link', async () => {
    const links = JSON.stringify(['javascript:parent.isOpen=1//#token=x', (await newToken('new')).link]);
    await mount(`link: () => ${links}[globalThis.isFixed ? 1 : 0]`);
    await page.getByText('The audit trail is unavailable').waitFor();
    expect(await page.evaluate('errors[0]')).toMatch('did not return a viewer link');
    await expect(page.evaluate(`import('${log.url}/viewer.js')`)).rejects.toThrow('Failed to fetch');
    await page.evaluate('globalThis.isFixed = true');
    await waitForVerdict(await lastFrame(), 'partial', /^0 events: .* starts with its first event/);
    // The open viewer notices the first event by itself.
    await post('/audit-events', { tenant: 'new', action: 'user.login', actor: { id: 'u1' } });
    await waitForVerdict(await lastFrame(), 'verified', /^1 event/);
    expect(await page.evaluate('viewer.unmount(), [document.body.innerHTML, globalThis.isOpen]')).toEqual([
      '',
      undefined,
    ]);
  });

  it('renews a token with the bare one of POST /tokens', async () => {
    const first = await newToken();
    const { token } = JSON.parse(await post('/tokens', { tenant: 'acme', ttlSeconds: 60 })) as {
      token: string;
    };
    expect(token).not.toContain('~');
    await page.route(`${log.url}/**`, (route) =>
      route.request().headers()['api-key'] === first.token
        ? route.fulfill({ status: 401, json: { code: 'unauthorized', message: 'expired' } })
        : route.fallback(),
    );
    await page.goto(hostUrl);
    const frame = await addFrame(first.link);
    await page.waitForFunction(`received.some(({ type }) => type === 'qed:token-request')`);
    await page.evaluate(`frames[0].postMessage({ type: 'qed:token', token: '${token}' }, '${log.url}')`);
    await waitForVerdict(frame, 'verified', /^3 events/);
  });
});
