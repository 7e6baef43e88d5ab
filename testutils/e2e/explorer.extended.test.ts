// The explorer and the viewer in a real browser. The tests share one browser and one log, and
// those that append use a tenant of their own.
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type Browser, type Page } from 'playwright-core';
import { sleep } from '../../src/core/base/sleep.ts';
import { createClient, type Client } from '../../src/client/client.ts';
import { createCosigner, createLogSigner } from '../../src/core/crypto/signer.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { labelledEvents } from '../fixtures/labelled-events.ts';
import { keyOfSeed } from '../fixtures/signed-log.ts';
import { API_KEY, NOW, withTestServer, type TestServer } from '../fixtures/test-server.ts';
import { editEvents, EVENT_ROUTES, startBrowser, withhold, type Row } from './browser.ts';
import {
  builtConsole,
  collectPageErrors,
  describeInBrowser,
  findA11yViolations,
  openProof,
  searchCompletely,
  waitForText,
  waitForVerdict,
} from './pages.ts';

const generate = labelledEvents(1);
const EVENTS = Array.from({ length: 600 }, (_, i) => generate(NOW + 1_000 * i));
const countOf = (...wanted: string[]): number =>
  EVENTS.filter(({ labels }) => wanted.every((label) => labels.includes(label))).length;

const ATTACKS: readonly (readonly [name: string, status: string, edit: (row: Row) => Row[]])[] = [
  ['drops', 'failed', () => []],
  ['alters', 'failed', (row) => [{ ...row, event: 'forged' }]],
  ['withholds', 'incomplete', withhold],
];

/** Edits the row with this version in every response. */
function intercept(page: Page, version: number, edit: (row: Row) => Row[]) {
  return editEvents(page, (row) => (row.version === version ? edit(row) : [row]));
}

const press = (page: Page, name: string | RegExp) => page.getByRole('button', { name }).first().click();
async function search(page: Page, text: string): Promise<void> {
  await page.getByRole('combobox').fill(text);
  await page.keyboard.press('Enter');
}
const scrollTo = (page: Page, top: number) =>
  page.evaluate(`document.querySelector('.rows').scrollTop = ${top}`);
const versionsOf = (page: Page) =>
  page.evaluate<number[]>(
    `[...document.querySelectorAll('[data-version]')].map((row) => +row.dataset.version)`,
  );

/** Scrolls on every frame until the row is rendered. */
const scrollUntil = (page: Page, top: number, version: number) =>
  page.evaluate(`(async () => {
    while (!document.querySelector('[data-version="${version}"]')) {
      document.querySelector('.rows').scrollTop = ${top};
      await new Promise(requestAnimationFrame);
    }
  })()`);

describeInBrowser((browserPath) => {
  const parent = createServer((_, response) =>
    response.writeHead(200, { 'content-type': 'text/html' }).end(),
  );
  const stop = new AbortController();
  let browser: Browser;
  let log: TestServer;
  let client: Client;
  let parentUrl: string;
  let stopped: Promise<void>;
  let page: Page;
  let errors: string[];

  beforeAll(async () => {
    await new Promise<void>((resolve) => parent.listen(0, '127.0.0.1', resolve));
    parentUrl = `http://127.0.0.1:${(parent.address() as AddressInfo).port}`;
    const options = {
      console: builtConsole(),
      now: Date.now,
      embedOrigins: [parentUrl],
      access: () => ({ keys: [singleKey(API_KEY)], readsNeedKey: true }),
    };
    log = await new Promise((resolve, reject) => {
      stopped = withTestServer((started) => {
        resolve(started);
        return sleep(3_600_000, stop.signal);
      }, options).catch(reject);
    });
    client = createClient({ endpoints: [log.url], trust: log.vkey, apiKey: API_KEY, discover: false });
    await client.addBulk(
      EVENTS.map(({ event }) => event),
      { labels: EVENTS.map(({ labels }) => labels) },
    );
    browser = await startBrowser(browserPath);
  });
  afterAll(async () => {
    await browser.close();
    parent.close();
    stop.abort();
    await stopped;
  });
  beforeEach(async () => {
    page = await browser.newPage({ viewport: { width: 1440, height: 900 }, timezoneId: 'Asia/Tokyo' });
    errors = collectPageErrors(page, log.url);
  });
  afterEach(async () => {
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await page.close();
  });

  async function openSignedIn(fields = 'tenant='): Promise<void> {
    await page.addInitScript(`sessionStorage.setItem('qed.api-key', '${API_KEY}')`);
    await page.goto(`${log.url}/#/?${fields}`);
  }

  /** Returns the version of the last event. */
  async function fill(tenant: string, length: number): Promise<number> {
    for (let from = 0; from < length; from += 5_000) {
      const texts = Array.from({ length: Math.min(5_000, length - from) }, (_, i) => `event ${from + i}`);
      await client.addBulk(texts, { tenant });
    }
    return (await client.snapshot()).snapshot.version;
  }

  it('finds, opens, exports and verifies events offline in ten interactions', async () => {
    const count = countOf('actor:benjamin', 'service:iam');
    const file = join(log.directory, 'export');
    const verifier = join(log.directory, 'verifier.html');
    await writeFile(verifier, builtConsole().get('/verifier.html')!.bytes);
    await openSignedIn('tenant=&column=actor&column=service');
    let key = '';
    const interactions = [
      () => page.getByRole('combobox', { name: 'Search events' }).fill('benjamin'),
      async () => {
        await page.getByRole('option', { name: 'actor=benjamin', exact: true }).click();
        await waitForVerdict(page, 'verified', RegExp(`^${countOf('actor:benjamin')} events for actor=benj`));
      },
      async () => {
        await press(page, 'Include service:iam');
        await waitForVerdict(page, 'verified', RegExp(`^${count} events .* service=iam, all verified, none`));
        expect(await versionsOf(page)).toHaveLength(count);
      },
      async () => {
        await press(page, /open event/);
        await page.locator('.detail').getByText('benjamin@acme.example').waitFor();
      },
      () => press(page, 'Export'),
      async () => {
        const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Verifiable file')]);
        await download.saveAs(file);
      },
      async () => {
        key = await page.locator('.export-key').innerText();
        expect(errors).toEqual([]);
      },
      async () => {
        await page.context().setOffline(true);
        await page.goto(`file://${verifier}`);
      },
      () => page.getByLabel('Public key').fill(key),
      () => page.getByLabel('choose files').setInputFiles(file),
    ];
    for (const interact of interactions) await interact();
    // No rule indexes these fields, so a payload could match without carrying the labels.
    await waitForText(page, RegExp(`^Partly verified: ${count} events are authentic; others may be missing`));
    expect(interactions).toHaveLength(10);
  });

  it('works by keyboard, keeps the view in the URL, and has no accessibility violations', async () => {
    const keys = async (...names: string[]): Promise<void> => {
      for (const name of names) await page.keyboard.press(name);
    };
    const focusedRow = (version: number) => page.locator(`[data-version="${version}"] .open:focus`).waitFor();
    await openSignedIn();
    await waitForVerdict(
      page,
      'verified',
      /^600 events, the newest 100 verified, none missing in .* up to .* UTC(;|$)/,
    );
    await page.locator('.histogram').waitFor();
    await page.getByRole('checkbox').last().focus();
    while ((await page.locator('.open:focus').count()) === 0) await keys('Tab');
    await focusedRow(599);
    await keys('ArrowDown');
    await focusedRow(598);
    await keys('End');
    await focusedRow(500);
    await waitForVerdict(page, 'verified', /(all|the newest [2-5]\d\d) verified/);
    await keys('ArrowDown');
    await focusedRow(499);
    await keys('Enter');
    await page.locator('.detail-badge').waitFor();
    await page.locator('#detail-title:focus').waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    await keys('Escape');
    await focusedRow(499);

    await keys('/');
    await page.keyboard.type('priy');
    await page.getByRole('option', { name: 'actor=priya' }).waitFor();
    expect(await findA11yViolations(page)).toEqual([]);
    await keys('ArrowDown', 'Enter');
    await waitForVerdict(page, 'verified', /for actor=priya,/);
    await page.keyboard.type(' or actor:yuki');
    await keys('Enter');
    const either = RegExp(`for actor=priya or actor:yuki`);
    await waitForVerdict(page, 'verified', either);

    await press(page, 'What this relies on');
    await waitForText(page, 'Not checked: witness quorum');
    await press(page, 'All time');
    await page.getByLabel('Local time').click();
    await waitForVerdict(page, 'verified', /UTC\+09:00(;|$)/);
    await page.getByLabel('Column actor.email').click();
    await page.getByRole('columnheader', { name: 'actor.email' }).waitFor();
    expect(await findA11yViolations(page, ['light'])).toEqual([]);
    await page.reload();
    await waitForVerdict(page, 'verified', either);
    await page.getByRole('columnheader', { name: 'Time Tokyo' }).waitFor();
    await page.getByRole('cell', { name: 'yuki@acme.example' }).first().waitFor();

    await press(page, 'All time');
    await page.getByLabel('To (Asia/Tokyo)').fill('2020-01-01T09:00');
    await press(page, 'Apply');
    await waitForVerdict(page, 'verified', /^0 events .* range by event time(;|$)/);
    expect(page.url()).toContain('until=2020-01-01T00:00:00.999Z');
    await page.goto(`${log.url}/#/?event=3`);
    await page.getByRole('heading', { name: 'Event 3' }).waitFor();
    await page.setViewportSize({ width: 390, height: 800 });
    await press(page, 'Close the details');
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(390);
    expect(await findA11yViolations(page, ['dark'])).toEqual([]);
    expect(errors).toEqual([]);
  });

  it('switches tenants, and shows no result while it verifies the next one', async () => {
    await fill('umbrella', 3);
    await openSignedIn();
    await waitForVerdict(page, 'verified', /^600 events/);
    const release = new AbortController();
    await page.route(EVENT_ROUTES, (route) => sleep(60_000, release.signal).then(() => route.continue()));
    await press(page, /^Tenant/);
    await press(page, 'umbrella');
    await waitForVerdict(page, 'pending', /^No result yet/);
    expect(await versionsOf(page)).toEqual([]);
    expect(await findA11yViolations(page, ['light'])).toEqual([]);
    await press(page, 'Stop');
    await waitForText(page, 'Paused');
    await press(page, 'Continue');
    release.abort();
    await waitForVerdict(page, 'verified', /^3 events/);
  });

  describe.each(ATTACKS)('with a proxy that %s a row', (name, status, edit) => {
    async function expectNoSuccess(): Promise<void> {
      await waitForVerdict(page, status, /^Verification (?:failed|is incomplete)/);
      expect(await page.locator('[data-status=verified], .note.good, .detail-badge').count()).toBe(0);
      expect(await page.content()).not.toContain('forged');
      if (status === 'failed') expect(await versionsOf(page)).toEqual([]);
    }

    it('shows no success on the first page, on a later page, or in live tail', async () => {
      const last = await fill(name, 1_600);
      await intercept(page, last - 5, edit);
      await openSignedIn(`tenant=${name}`);
      await expectNoSuccess();
      expect(await findA11yViolations(page)).toEqual([]);

      await page.unrouteAll({ behavior: 'ignoreErrors' });
      await press(page, 'Refresh');
      await waitForVerdict(page, 'verified', /^1,600 events, the newest 100 /);
      await intercept(page, last - 200, edit);
      await scrollTo(page, 1e6);
      await expectNoSuccess();
      if (status === 'incomplete') {
        // An honest page does not restore the success.
        await scrollUntil(page, 1e6, last - 1_599);
        await expectNoSuccess();
      }

      await page.unrouteAll({ behavior: 'ignoreErrors' });
      await intercept(page, last + 2, edit);
      await press(page, 'Refresh');
      await press(page, 'Live');
      await waitForVerdict(page, 'verified', /^1,600 events/);
      await client.add('honest', { tenant: name });
      await waitForVerdict(page, 'verified', /^1,601 events, the newest 101/);
      expect((await versionsOf(page))[0]).toBe(last + 1);
      await client.add('attacked', { tenant: name });
      await expectNoSuccess();
    });

    it('shows no success in the viewer, also if only a menu is affected', async () => {
      const tenant = `viewer-${name}`;
      const last = await fill(tenant, 3);
      await page.goto((await client.createViewerToken({ tenant })).link);
      await waitForVerdict(page, 'verified', /^3 events/);
      await intercept(page, last - 1, edit);
      if (name === 'alters') {
        await press(page, 'Person');
        await expectNoSuccess();
      }
      await page.reload();
      await expectNoSuccess();
      await page
        .getByRole('alert')
        .getByText(/^Verification/)
        .waitFor();
      expect(await findA11yViolations(page)).toEqual([]);
    });

    it('withdraws the success if only the detail panel or an export is affected', async () => {
      await openSignedIn();
      await searchCompletely(page, /^600 events/);
      await waitForText(page, 'Counted in 600 events');
      await intercept(page, 598, edit);
      await press(page, 'open event 598');
      await expectNoSuccess();

      await page.unrouteAll({ behavior: 'ignoreErrors' });
      await page.goto('about:blank');
      // A scan takes older events from blocks, which the proxy does not edit.
      const last = await fill(`saved-${name}`, 3);
      await openSignedIn(`tenant=saved-${name}`);
      await waitForVerdict(page, 'verified', /^3 events/);
      await intercept(page, last - 1, edit);
      await press(page, 'Export');
      await press(page, /^CSV/);
      await expectNoSuccess();
    });
  });

  it('marks text, counts and excludes values, and shows surrounding events', async () => {
    await openSignedIn();
    await searchCompletely(page, /^600 events/);
    await waitForText(page, 'Counted in 600 events');
    const top = page.locator('.top-values li', { hasText: /^deploy\d+$/ });
    expect(await top.locator('.quiet').innerText()).toBe(String(countOf('actor:deploy')));

    await search(page, 'DENIED or (');
    await page.locator('.invalid-query mark').waitFor();
    expect(await page.locator('.verdict-line, .rows').count()).toBe(0);
    await search(page, 'DENIED or nonexistent');
    const denied = countOf('outcome:denied');
    await waitForVerdict(page, 'verified', RegExp(`^${denied} events`));
    expect(await page.locator('.rows mark').first().innerText()).toBe('denied');
    await press(page, 'Exclude actor:benjamin');
    const others = denied - countOf('outcome:denied', 'actor:benjamin');
    await waitForVerdict(page, 'verified', RegExp(`^${others} events .* -actor=benjamin,`));

    const version = (await versionsOf(page))[5]!;
    await press(page, `open event ${version}`);
    await press(page, 'Surrounding events');
    await page.locator('.surrounding button').nth(10).click();
    await page.locator('#detail-title', { hasText: `Event ${version - 5}` }).waitFor();
    expect(errors).toEqual([]);
  });

  it('sorts all matches by their own time, and shows terms that can be searched for', async () => {
    // The earliest and the latest event are in the middle of the log, beyond the first page.
    const events = Array.from({ length: 1_200 }, (_, i) => ({
      '@timestamp': new Date(Date.UTC(2021, 4, 18) + ((i + 900) % 1_200) * 60_000),
      ...(i % 4 > 0 && { user: i % 2 === 0 ? 'ann' : 'bob' }),
      Message: 'A process has exited.\r\n\r\nSubject:\r\n\tAccount Name:\tWORKSTATION5',
      process: { path: `C:\\Program Files\\tool ${i % 100}.exe` },
    }));
    const { versions } = await client.addBulk(events, { tenant: 'windows' });
    const firstTime = (text: string) => page.locator('.open').first().filter({ hasText: text }).waitFor();
    await openSignedIn('tenant=windows');
    await firstTime('2021-05-18 14:59:00');
    await press(page, /^Time$/);
    await waitForVerdict(page, 'partial', /^1,200 events/);
    await searchCompletely(page, /^1,200 events/);
    await waitForVerdict(page, 'verified', /^1,200 events, the latest 500 verified/);
    await firstTime('2021-05-18 19:59:00');
    await press(page, /^Time$/);
    await waitForVerdict(page, 'partial', /^1,200 events/);
    await searchCompletely(page, /^1,200 events/);
    await waitForVerdict(page, 'verified', /^1,200 events, the earliest 500 verified/);
    expect((await versionsOf(page)).slice(0, 3)).toEqual(versions.slice(300, 303));
    await press(page, /^UTC$/);
    await firstTime('2021-05-18 09:00:00');

    await waitForText(page, 'Counted in 1,200 events');
    await page.locator('.top-values .missing', { hasText: '300' }).waitFor();
    expect(await findA11yViolations(page, ['light'])).toEqual([]);

    const term = await page.locator('.pair').first().innerText();
    expect(term).toBe(String.raw`process.path="C:\\Program Files\\tool 0.exe"`);
    await search(page, term);
    await searchCompletely(page, /^12 events/);
    await press(page, /open event/);
    expect(await page.locator('.detail-fields').innerText()).toContain('exited.\n\nSubject:\n\tAccount');
    expect(errors).toEqual([]);
  });

  it('shows the tenant when it searches several, and warns of undated events', async () => {
    await client.add('wombat', { tenant: 'north' });
    await client.add({ text: 'wombat', timestamp: new Date(NOW) }, { tenant: 'south' });
    await openSignedIn('q=wombat');
    await waitForText(page, 'No event time was found in 1 event,');
    expect(await page.locator('.tenant').allInnerTexts()).toEqual(['Tenant', 'south', 'north']);
    await openSignedIn('q=wombat&tenant=south');
    await waitForVerdict(page, 'verified', /^1 event/);
    expect(await page.locator('.tenant, .histogram-warning').count()).toBe(0);
  });

  it('shows a new tenant no warning, and then its first event', async () => {
    await page.goto((await client.createViewerToken({ tenant: 'new' })).link);
    await page.getByRole('heading', { name: 'No events yet' }).waitFor();
    expect(await page.locator('[role=alert], [data-status=verified]').count()).toBe(0);
    await client.add('first', { tenant: 'new' });
    await waitForVerdict(page, 'verified', /^1 event/);
  });

  it('is not green for an unknown field, and runs the query of a note', async () => {
    await client.addBulk([{ user: { name: 'ann' } }, { user: { name: 'joanna' } }], { tenant: 'notes' });
    await openSignedIn('q=NOT name:ann&tenant=notes');
    await waitForVerdict(page, 'verified', /^2 events/);
    expect(await page.locator('.verdict-line[data-neutral]').count()).toBe(1);
    await press(page, 'NOT user.name:ann');
    await waitForVerdict(page, 'verified', /^1 event for NOT user.name:ann,/);
    expect(await page.locator('.verdict-line[data-neutral]').count()).toBe(0);
  });

  it('keeps the fields of a link after a question mark in a label', async () => {
    await client.add('request', { tenant: 'links', labels: ['url:/a?b=c'] });
    await openSignedIn('q=url:"/a?b=c"&tenant=links');
    await waitForVerdict(page, 'verified', /^1 event for url:"\/a\?b=c",/);
  });

  it('shows no operator page in a frame, even if the tab is signed in', async () => {
    await openSignedIn();
    await page.goto(parentUrl);
    await page.setContent(`<iframe src="${log.url}/#/trust"></iframe>`);
    const frame = page.frameLocator('iframe');
    await frame.getByText('This link is not a viewer link').waitFor();
    expect(await frame.locator('a, button, input').count()).toBe(0);
  });

  it('executes nothing from payloads, labels, tenant names or the URL', async () => {
    const markup = '<img src=x onerror="globalThis.isOpen=true">';
    const labels = [`${markup}:${markup}`, '__proto__:javascript:isOpen=true', 'actor:\u202egnp.exe', markup];
    await client.addBulk([JSON.stringify({ [markup]: markup }), `</td><script>isOpen=true</script>\u202e`], {
      tenant: markup,
      labels: [labels, labels],
    });
    await openSignedIn(new URLSearchParams({ tenant: markup }).toString());
    await waitForVerdict(page, 'verified', /^2 events/);
    expect(await page.locator('tbody td').allInnerTexts()).not.toContainEqual(
      expect.stringContaining('\u202e'),
    );
    await press(page, 'Include __proto__:javascript:isOpen');
    await waitForVerdict(page, 'verified', /^2 events for __proto__/);
    await page.getByRole('combobox', { name: 'Search events' }).fill('onerror');
    await page
      .getByRole('option', { name: /^label:.*img/ })
      .first()
      .click();
    await waitForVerdict(page, 'verified', /^2 events for .*<img/);
    await page.locator('.open').last().click();
    await page.locator('.detail-badge').waitFor();
    expect(await page.locator('main :is(img, script)').count()).toBe(0);
    expect(await page.evaluate('globalThis.isOpen')).toBeUndefined();
    expect(errors).toEqual([]);
  });

  it('pages through more rows than it holds, in both directions, with few in the DOM', async () => {
    const last = await fill('large', 10_450);
    await openSignedIn('tenant=large');
    await waitForVerdict(page, 'verified', /^10,450 events/);
    await scrollUntil(page, 1e7, last - 10_449);
    await waitForVerdict(page, 'verified', /^10,450 events, rows 451 to 10,450 verified/);
    await scrollUntil(page, 36 * 5_000, last - 5_450);
    const shown = await versionsOf(page);
    expect(shown.length).toBeLessThan(50);
    expect(shown).toEqual(shown.map((_, i) => shown[0]! - i));
    await scrollUntil(page, 0, last);
    await waitForVerdict(page, 'verified', /^10,450 events, the newest 10,000 verified/);
  });

  it('shows the trail of a viewer link without operator pages, and reports expiry', async () => {
    const tenant = 'acme';
    await client.addBulk(['one', 'two', 'three'], {
      tenant,
      labels: [['actor:ann'], ['actor:bob'], ['actor:ann']],
    });
    const brief = await client.createViewerToken({ tenant, ttlSeconds: 1 });
    const { link } = await client.createViewerToken({ tenant });
    await page.goto(link);
    await waitForVerdict(page, 'verified', /^3 events/);
    expect(page.url()).toBe(`${log.url}/`);
    expect(await page.locator('nav, a, button:has-text("Tenant")').count()).toBe(0);
    await search(page, 'actor:bob');
    await waitForVerdict(page, 'verified', /^1 event for actor:bob/);
    await page.reload();
    await waitForVerdict(page, 'verified', /^1 event for actor:bob/);
    expect(await findA11yViolations(page, ['light'])).toEqual([]);
    expect(await page.evaluate('Object.keys(localStorage).sort()')).toEqual([
      `qed.viewer-head ${log.vkey}`,
      `qed.viewer-key ${log.url}/`,
    ]);

    await page.goto((await client.createViewerToken({ tenant, label: 'actor:ann' })).link);
    await waitForVerdict(page, 'verified', /^2 events, .* in this part of the audit trail/);
    await search(page, 'two OR three');
    await waitForVerdict(page, 'verified', /^1 event for two OR three/);
    await press(page, /open event/);
    await openProof(page);
    expect(errors).toEqual([]);

    await sleep(Math.max(0, brief.expiresAt - Date.now()));
    await page.goto(brief.link);
    await waitForText(page, 'This link has expired');
    expect(await findA11yViolations(page)).toEqual([]);
    for (const broken of ['', 'none']) {
      await page.goto('about:blank');
      await page.goto(link.replace(/vkey=.*/, `vkey=${broken}`));
      await waitForText(page, 'This link is incomplete or malformed');
    }
  });

  it('applies the key and the policy that the user has entered to a viewer link', async () => {
    await client.add('one', { tenant: 'initech' });
    const { link } = await client.createViewerToken({ tenant: 'initech' });
    const policy = `witness absent ${createCosigner('absent', keyOfSeed(8)).vkey}\nquorum absent\n`;
    const other = createLogSigner(log.vkey.split('+')[0]!, keyOfSeed(9)).vkey;
    for (const [entered, status] of [
      [{ text: log.vkey }, 'verified'],
      [{ text: other }, 'failed'],
      [{ text: `log ${log.vkey}\n${policy}` }, 'incomplete'],
    ] as const) {
      await page.goto(`${log.url}/healthcheck`);
      const pinned = JSON.stringify(JSON.stringify({ ...entered, by: 'person', since: 0 }));
      await page.evaluate(`localStorage.setItem('qed.trust', ${pinned})`);
      await page.goto(link);
      await waitForVerdict(page, status, /./);
    }
    await page.evaluate("localStorage.removeItem('qed.trust')");
  });

  it('renews the token of an embedded viewer, but only for the same scope', async () => {
    await fill('embedded', 2);
    const expired = await client.createViewerToken({ tenant: 'embedded', ttlSeconds: 1 });
    const wider = await client.createViewerToken();
    const valid = await client.createViewerToken({ tenant: 'embedded' });
    await sleep(Math.max(0, expired.expiresAt - Date.now()));
    await page.goto(parentUrl);
    await page.evaluate(`
      globalThis.token = '${wider.token}';
      addEventListener('message', ({ data, source, origin }) => {
        if (data.type === 'qed:token-request') source.postMessage({ type: 'qed:token', token }, origin);
      });
      document.body.append(Object.assign(document.createElement('iframe'), { src: '${expired.link}' }));`);
    const frame = page.frameLocator('iframe');
    await frame.getByText('This link has expired').waitFor();
    await page.evaluate(`token = '${valid.token}'`);
    await waitForVerdict(frame, 'verified', /^2 events/);
  });
});
