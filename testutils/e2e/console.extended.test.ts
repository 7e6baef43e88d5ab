// Console tests that need a log of their own. The explorer tests share one.
import { exec } from 'node:child_process';
import { promisify } from 'node:util';
import { type Browser, type Page, type Route } from 'playwright-core';
import { createClient, type Client } from '../../src/client/client.ts';
import { openCheckpoint } from '../../src/core/crypto/checkpoint.ts';
import { addSignatures } from '../../src/core/crypto/note.ts';
import { createCosigner } from '../../src/core/crypto/signer.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { formatBoundCredential } from '../../src/core/verify/live/bound-credential.ts';
import { startBrowser, editEvents, withhold } from './browser.ts';
import {
  describeInBrowser,
  findA11yViolations,
  collectPageErrors,
  waitForText,
  builtConsole,
  compressedSize,
  waitForVerdict,
} from './pages.ts';
import { keyOfSeed } from '../fixtures/signed-log.ts';
import { API_KEY, withTestServer, type TestServer } from '../fixtures/test-server.ts';

const KILOBYTE = 1_000;

it('is under 205 kB compressed', () => {
  const pages = builtConsole();
  const loaded = ['/', '/console.js', '/console.css', '/console.svg'];
  expect(compressedSize(loaded.map((path) => pages.get(path)!))).toBeLessThan(205 * KILOBYTE);
});

describeInBrowser(inBrowser);

interface Opened extends TestServer {
  readonly page: Page;
  readonly client: Client;
  /** Cross-origin requests and browser errors. */
  readonly errors: string[];
}

/** A log with the API key, and the console open in a new browser profile. */
async function open(
  browser: Browser,
  work: (opened: Opened) => Promise<void>,
  options: Parameters<typeof withTestServer>[1] = {},
): Promise<void> {
  const pages = builtConsole();
  await withTestServer(
    async (log) => {
      const client = createClient({
        endpoints: [log.url],
        trust: log.vkey,
        apiKey: API_KEY,
        discover: false,
      });
      const context = await browser.newContext();
      const page = await context.newPage();
      await work({ ...log, page, client, errors: collectPageErrors(page, log.url) });
      await stopRouting(page);
      await context.close();
    },
    {
      console: pages,
      now: Date.now,
      access: () => ({ keys: [singleKey(API_KEY)] }),
      ...options,
    },
  );
}

/** A page keeps polling, so a route that forwards requests must end before its server does. */
const stopRouting = (page: Page): Promise<void> => page.unrouteAll({ behavior: 'ignoreErrors' });

async function lookUp(page: Page, kind: string, text: string): Promise<void> {
  await page.getByRole('link', { name: 'Exact lookup' }).click();
  await page.getByRole('button', { name: kind, exact: true }).click();
  await page.getByRole('textbox', { name: kind }).fill(text);
  await page.keyboard.press('Enter');
}

async function signIn(page: Page, key: string): Promise<void> {
  await page.getByLabel('API key').fill(key);
  await page.keyboard.press('Enter');
}

function changeInfo(page: Page, fields: object): Promise<unknown> {
  return page.route('**/info', async (route: Route) => {
    const response = await route.fetch();
    await route.fulfill({ response, json: { ...((await response.json()) as object), ...fields } });
  });
}

async function enterTrust(page: Page, url: string, text: string): Promise<void> {
  await page.goto(`${url}/#/trust`);
  await page.getByLabel('A different public key').fill(text);
  await page.getByRole('button', { name: 'Trust only this' }).click();
}

function inBrowser(browserPath: string): void {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser(browserPath);
  });
  afterAll(() => browser.close());
  const withLog = (work: (opened: Opened) => Promise<void>, options?: Parameters<typeof open>[2]) =>
    open(browser, work, options);
  /** A log without API keys, whose console needs no sign-in. */
  const withOpenLog = (work: (opened: Opened) => Promise<void>) =>
    withLog(work, { access: () => ({ keys: [] }) });

  it('shows the first event, and looks up exact events and versions', () =>
    withLog(async ({ page, url, client, errors }) => {
      await page.goto(`${url}/#/sign-in`);
      await signIn(page, API_KEY);
      await waitForText(page, 'This log is empty');
      expect(await findA11yViolations(page)).toEqual([]);
      await client.add('alice pays bob 10', { labels: ['actor:alice', 'test'] });
      await waitForVerdict(page, 'verified', /^1 event, all verified/);
      await page.getByRole('cell', { name: 'alice' }).first().waitFor();
      await client.add({ user: 'bob', action: 'login' });

      await lookUp(page, 'Event', 'alice pays bob 10');
      await waitForText(page, /^Logged at version 0 at [\d-]{10} [\d:]{8} UTC$/);
      await waitForText(page, 'Save the proof');
      await lookUp(page, 'Event', 'alice pays bob 1000');
      await waitForText(page, 'This event is not in the log');
      await lookUp(page, 'Version', '1');
      await waitForText(page, /^Logged at version 1 /);
      expect(errors).toEqual([]);
    }));

  it.each([API_KEY, ''])('shows a command that sends the first event (API key: %j)', (key) =>
    withLog(
      async ({ page, url }) => {
        await page.goto(key === '' ? url : `${url}/#api-key=${key}`);
        const env = { PATH: process.env['PATH'], QED_API_KEY: key };
        await promisify(exec)(await page.locator('.copyable pre').innerText(), { env });
        await waitForVerdict(page, 'verified', /^1 event/);
      },
      { access: () => ({ keys: key === '' ? [] : [singleKey(key)] }) },
    ),
  );

  it('warns of undated events that are older than the rows', () =>
    withLog(async ({ page, url, client }) => {
      await client.addBulk(['undated', 'undated too']);
      await client.addBulk(Array.from({ length: 510 }, (_, n) => ({ n, time: '2020-03-01T10:00:00Z' })));
      await page.goto(`${url}/#/sign-in`);
      await signIn(page, API_KEY);
      await waitForText(page, 'No event time was found in 2 events,');
    }));

  it('shows a lookup result only with the input that produced it', () =>
    withOpenLog(async ({ page, url, client }) => {
      await client.add('logged');
      await page.goto(url);
      await lookUp(page, 'Event', 'logged');
      await waitForText(page, /^Logged at version 0 /);
      await page.getByRole('textbox', { name: 'Event' }).fill('forged');
      expect(await page.locator('.look-up .note').count()).toBe(0);

      await page.getByRole('button', { name: 'Document' }).click();
      const choose = (name: string) =>
        page
          .getByLabel('Document to look up')
          .setInputFiles({ name, mimeType: '', buffer: Buffer.from(name) });
      // The route stays installed, because removing it would release the held request.
      let requests = 0;
      const held = new Promise<Route>((resolve) => {
        void page.route('**/proofs/membership', (route) =>
          requests++ === 0 ? resolve(route) : route.continue(),
        );
      });
      await choose('logged');
      const slow = await held;
      await choose('forged');
      await waitForText(page, 'This event is not in the log');
      await slow.fulfill({ response: await slow.fetch() });
      // A later request completes after the page has received the late response.
      await page.evaluate('fetch("info").then((response) => response.text())');
      // The page has verified the late response before it is idle.
      await page.evaluate('new Promise(requestIdleCallback)');
      expect(await page.locator('.look-up .note').innerText()).toMatch(/^This event is not in the log/);
    }));

  it('finds an event of a named tenant by its version or displayed digest', () =>
    withLog(async ({ page, url, client }) => {
      const { version, eventDigest } = await client.add('one', { tenant: 'acme' });
      await page.goto(`${url}/#/sign-in`);
      await signIn(page, API_KEY);
      await waitForVerdict(page, 'verified', /^1 event, .* in all tenants/);
      await page.goto(`${url}/#/?tenant=`);
      await waitForText(page, 'No events yet');
      await page.goto(`${url}/#/?tenant=acme`);
      await waitForVerdict(page, 'verified', /^1 event/);
      await lookUp(page, 'Version', String(version));
      await waitForText(page, 'tenant acme');
      const result = await page.locator('.look-up .note').innerText();
      expect(result).toMatch(new RegExp(`Logged at version ${version} `));
      expect(result).not.toMatch(/not in the log/i);
      await lookUp(page, 'Digest', Buffer.from(eventDigest).toString('hex'));
      await page.locator('.look-up .note').getByText('Save the proof').waitFor();
      expect(await page.locator('.look-up .note').innerText()).not.toMatch(/not in the log/i);
    }));

  it('does not claim an absence under a tenant key that no event confirms', () =>
    withLog(async ({ page, url, client }) => {
      await client.add('logged', { tenant: 'acme' });
      const created = await fetch(`${url}/keys`, {
        method: 'POST',
        headers: { 'api-key': API_KEY, 'content-type': 'application/json' },
        body: JSON.stringify({ name: 'newcomer', scopes: ['read'], tenant: 'globex' }),
      });
      const { key } = (await created.json()) as { key: string };
      await page.goto(`${url}/#/sign-in`);
      await signIn(page, formatBoundCredential(key, await client.tenantKey('globex')));
      await page.getByRole('combobox', { name: 'Search events' }).waitFor();
      await lookUp(page, 'Event', 'logged');
      await waitForText(page, 'This event is not in the log, if the tenant key is right');
    }));

  it('marks erased events, and lists erasures as administrative events', () =>
    withLog(async ({ page, url, client, errors }) => {
      await client.add('a secret');
      const erased = await fetch(`${url}/erasures`, {
        method: 'POST',
        headers: {
          'content-type': 'application/json',
          'api-key': API_KEY,
          'qed-origin': client.trust!.log.name,
        },
        body: JSON.stringify({ ranges: [[0, 0]], reason: 'requested by its subject' }),
      });
      expect(erased.status).toBeLessThan(300);
      await page.goto(`${url}/#api-key=${API_KEY}`);
      await waitForText(page, /^Erased Reason: requested by its subject/);
      expect(await page.getByText('a secret').count()).toBe(0);
      await page.getByRole('link', { name: 'Administration' }).click();
      await page.getByRole('link', { name: 'Activity' }).click();
      await waitForVerdict(page, 'verified', /^0 events for label:qed:credential/);
      const types = page.getByLabel('Type of administrative event');
      for (const type of await types.locator('option').allInnerTexts()) {
        await types.selectOption(type);
        const query = await page.evaluate<string>(
          "new URLSearchParams(location.hash.split('?')[1]).get('q')",
        );
        await waitForVerdict(page, 'verified', new RegExp(`for ${query}`));
      }
      await types.selectOption('Erasures');
      await waitForVerdict(page, 'verified', /^1 event for label:qed:erasure/);
      await page.locator('.open').click();
      await waitForText(page, 'Administrative: erasure');
      expect(errors).toEqual([]);
    }));

  it('reports a missing payload as withheld until it expires', () =>
    withOpenLog(async ({ page, url, client }) => {
      const lifetimeMs = 86_400_000;
      await fetch(`${url}/retention`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'api-key': API_KEY },
        body: JSON.stringify({ lifetimeMs, minimumAgeMs: 0, hold: false }),
      });
      await client.add('one', { labels: ['user:alice'] });
      await editEvents(page, withhold);
      await page.goto(url);
      await waitForVerdict(page, 'incomplete', /the log withheld payloads/);
      await lookUp(page, 'Version', '1');
      await page.locator('.look-up').getByText('Verification is incomplete').waitFor();
      expect(await page.locator('.note.good').count()).toBe(0);
      await page.workers()[0]!.evaluate(`void (Date.now = () => ${Date.now() + 2 * lifetimeMs})`);
      await page.locator('nav').getByRole('link', { name: 'Events' }).click();
      await waitForVerdict(page, 'verified', /^1 event/);
      await waitForText(page, /^Expired/);
    }));

  it('rejects an altered membership proof', () =>
    withOpenLog(async ({ page, url, client }) => {
      await client.add('one');
      await client.add('two');
      await page.goto(url);
      await page.route('**/proofs/membership', async (route: Route) => {
        const response = await route.fetch();
        const json = (await response.json()) as { version: number };
        await route.fulfill({ response, json: { ...json, version: 0 } });
      });
      await lookUp(page, 'Event', 'two');
      await waitForText(page, 'Verification failed: do not trust this response');
      expect(await page.getByText('Logged at version').count()).toBe(0);
    }));

  it.each([true, false])('signs in and out without persisting the key (readsNeedKey: %s)', (readsNeedKey) =>
    withLog(
      async ({ page, url, client }) => {
        await client.add('a private payload');
        await page.goto(url);
        await signIn(page, 'wrong');
        await waitForText(page, 'This API key was rejected');
        expect(await findA11yViolations(page, ['dark'])).toEqual([]);
        await signIn(page, API_KEY);
        await waitForText(page, 'a private payload');
        await page.getByRole('link', { name: 'Trust', exact: true }).click();
        await waitForText(page, 'What you can trust');
        expect(await page.evaluate('JSON.stringify(localStorage)')).not.toContain(API_KEY);
        await page.goBack();
        await page.getByRole('button', { name: 'Sign out' }).click();
        await page.getByRole('heading', { name: 'Sign in' }).waitFor();
        expect(await page.content()).not.toContain('a private payload');
        expect(await page.evaluate('sessionStorage.length')).toBe(0);
      },
      { access: () => ({ keys: [singleKey(API_KEY)], readsNeedKey }) },
    ),
  );

  it('reports an unreachable node and recovers', () =>
    withOpenLog(async ({ page, url, client }) => {
      await client.add('one');
      await page.goto(url);
      await waitForVerdict(page, 'verified', /^1 event/);
      await page.route('**/*', (route: Route) => route.abort());
      await waitForVerdict(page, 'incomplete', /the node is not responding/);
      expect(await findA11yViolations(page)).toEqual([]);
      await page.unroute('**/*');
      await page.getByRole('alert').waitFor({ state: 'detached' });
      await client.add('two');
      await page.getByRole('button', { name: 'Refresh' }).click();
      await waitForVerdict(page, 'verified', /^2 events/);
    }));

  it('warns if the key changed, and offers to replace only a key that the node reported', () =>
    withOpenLog(async ({ page, url, vkey, client }) => {
      await client.add('one');
      await page.goto(url);
      await waitForVerdict(page, 'verified', /^1 event/);
      await changeInfo(page, { vkey: 'example.org/log+3c0a4d52+AQ==' });
      await page.reload();
      const accept = page.getByRole('button', { name: 'Accept the new public key' });
      await accept.waitFor();
      await enterTrust(page, url, vkey);
      await waitForText(page, 'from the one you entered');
      expect(await accept.count()).toBe(0);
    }));

  it('reports an entered key that it cannot store', () =>
    withOpenLog(async ({ page, url, vkey }) => {
      await page.addInitScript('Storage.prototype.setItem = () => { throw new Error("full"); }');
      await enterTrust(page, url, vkey);
      await waitForText(page, 'so it is not in use');
    }));

  it('verifies only the cosignatures of its policy, and only on its own history', () =>
    withOpenLog(async ({ page, url, vkey, client }) => {
      const witness = createCosigner('witness.example', keyOfSeed(9));
      const cosign = async (log: Client) => {
        const { checkpoint } = await log.snapshot();
        return addSignatures(checkpoint, witness.cosign(openCheckpoint(checkpoint, log.trust!.log), 1_000));
      };
      async function show(): Promise<string> {
        await page.goto(url);
        await page.getByRole('button', { name: 'What this relies on' }).click();
        const line = page.getByText(/^Cosigned by witness|^Verification failed/).first();
        return line.innerText();
      }
      await client.add('one');
      let body = await cosign(client);
      await page.route('**/checkpoint', (route: Route) => route.fulfill({ body }));
      await changeInfo(page, { nodeVkey: witness.vkey });
      expect(await show()).toMatch(/not verified/);
      await enterTrust(page, url, `log ${vkey}\nwitness w ${witness.vkey}\nquorum none`);
      expect(await show()).toMatch(/^Cosigned by .* ago$/);
      await withTestServer(async (fork) => {
        const other = createClient({ endpoints: [fork.url], trust: vkey, apiKey: API_KEY, discover: false });
        await other.add('another');
        body = await cosign(other);
      });
      expect(await show()).toMatch(/^Verification failed/);
    }));

  it('does not believe that a log is empty after it has seen events', () =>
    withOpenLog(async ({ page, url, client }) => {
      await client.add('one');
      await page.goto(url);
      await waitForVerdict(page, 'verified', /^1 event/);
      await withTestServer(async (wiped) => {
        await page.route(/\/(?:info|snapshots)/, async (route: Route) =>
          route.fulfill({
            response: await route.fetch({ url: route.request().url().replace(url, wiped.url) }),
          }),
        );
        await page.reload();
        await waitForVerdict(page, 'failed', /no events/);
        await stopRouting(page);
      });
    }));

  it('blocks script injection and cross-origin requests', () =>
    withOpenLog(async ({ page, url, client }) => {
      // An XSS payload.
      await client.add('<img src=x onerror="globalThis.isOpen = true">');
      await page.goto(url);
      await waitForText(page, '<img src=x');
      const tried = await page.evaluate(`(async () => {
        const violations = [];
        document.addEventListener('securitypolicyviolation', (one) => violations.push(one.effectiveDirective));
        const outcome = (work) => new Promise((resolve) => resolve(work())).then(() => 'done', () => 'refused');
        const append = (name, fields) => document.body.append(Object.assign(document.createElement(name), fields));
        const results = [
          await outcome(() => fetch('http://127.0.0.1:1/')),
          await outcome(() => document.body.insertAdjacentHTML('beforeend', '<b>x</b>')),
          await outcome(() => append('script', { text: 'globalThis.isOpen = true' })),
          await outcome(() => append('img', { src: 'http://127.0.0.1:1/x.png' })),
          await outcome(() => append('iframe', { src: 'http://127.0.0.1:1/' })),
          await outcome(() => append('style', { textContent: 'body { color: red }' })),
        ];
        for (let polls = 0; new Set(violations).size < 5 && polls < 300; polls++)
          await new Promise((resolve) => setTimeout(resolve, 100));
        return { results, violations: [...new Set(violations)].sort(), isOpen: globalThis.isOpen ?? false };
      })()`);
      expect(tried).toEqual({
        results: ['refused', 'refused', 'refused', 'done', 'done', 'done'],
        violations: ['connect-src', 'frame-src', 'img-src', 'require-trusted-types-for', 'style-src-elem'],
        isOpen: false,
      });
    }));

  it('opens on a field that the events have', () =>
    withOpenLog(async ({ page, url, client }) => {
      await client.record({ action: 'user.login', actor: { id: 'usr_1' } });
      await page.goto(url);
      expect(await page.locator('.field-list [aria-expanded=true]').innerText()).toBe('action');
    }));

  it('has no accessibility violations on the other pages', () =>
    withLog(async ({ page, url, client }) => {
      await client.add('one');
      await client.add('two');
      await page.goto(`${url}/#api-key=${API_KEY}`);
      await lookUp(page, 'Event', 'one');
      await waitForText(page, 'Save the proof');
      expect(await findA11yViolations(page)).toEqual([]);
      for (const [name, text] of [
        ['Administration', 'API keys'],
        ['Activity', /^No events/],
        ['Trust', 'What you can trust'],
      ] as const) {
        await page.getByRole('link', { name, exact: true }).click();
        await waitForText(page, text);
        expect({ name, found: await findA11yViolations(page) }).toEqual({ name, found: [] });
      }
      await page.getByRole('link', { name: 'Administration', exact: true }).click();
      await page.getByRole('button', { name: 'Sign out' }).click();
      await waitForText(page, 'Enter an API key');
      expect(await findA11yViolations(page)).toEqual([]);
    }));

  it('sends requests from the API documentation page', () =>
    withLog(async ({ page, url, client, errors }) => {
      await page.goto(`${url}/docs`);
      await page.getByRole('button', { name: 'Authorize', exact: true }).click();
      await page.locator('.auth-container input').first().fill(API_KEY);
      await page.keyboard.press('Enter');
      await page.locator('.close-modal').click();
      await page.locator('.opblock-post [data-path="/events"]').click();
      await page.getByRole('button', { name: 'Try it out' }).click();
      await page.locator('.opblock textarea').fill('{"event":"tried out"}');
      await page.getByRole('button', { name: 'Execute' }).click();
      await page.locator('.live-responses-table').getByText('201', { exact: true }).waitFor();
      expect((await client.membership('tried out')).exists).toBe(true);
      expect(errors).toEqual([]);
    }));
}
