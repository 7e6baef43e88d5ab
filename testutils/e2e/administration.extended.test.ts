// The administration pages of the console: each action, its refusal, and a dishonest proxy.
import { readFile } from 'node:fs/promises';
import { type Browser, type Page } from 'playwright-core';
import { keyCreation } from '../../src/client/admin/api-keys.ts';
import { senderOf } from '../../src/client/admin/change.ts';
import { readPolicies } from '../../src/client/admin/retention-policies.ts';
import { retentionChange } from '../../src/client/admin/setting-changes.ts';
import { applyChange, type AdminConnection } from '../../src/client/admin/submit.ts';
import { createClient, openSession, type Client } from '../../src/client/client.ts';
import { verifyFile } from '../../src/client/index.ts';
import { LONG_SCAN_EVENTS } from '../../src/client/search/status.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { type Scope } from '../../src/core/protocol/system-events/log-view.ts';
import { fakeIssuer } from '../fakes/fake-issuer.ts';
import { API_KEY, withTestServer, type TestServer } from '../fixtures/test-server.ts';
import { editEvents, startBrowser } from './browser.ts';
import {
  builtConsole,
  collectPageErrors,
  describeInBrowser,
  findA11yViolations,
  waitForText,
  waitForVerdict,
} from './pages.ts';

const DAY_MS = 86_400_000;
const ANN = { id: 'usr_1', name: 'Ann', email: 'ann@acme.example' };

interface Opened extends TestServer, AdminConnection<Client> {
  readonly page: Page;
  /** Loads an administration page. An empty API key signs out. */
  readonly visit: (path: string, apiKey?: string) => Promise<void>;
}

let browser: Browser;

function withLog(work: (log: Opened) => Promise<void>, options: Parameters<typeof withTestServer>[1] = {}) {
  return withTestServer(
    async (log) => {
      const settings = { endpoints: [log.url], trust: log.vkey, apiKey: API_KEY, discover: false };
      const client = createClient(settings);
      const send = senderOf(openSession(settings), 'the change', '');
      const page = await browser.newPage({ permissions: ['clipboard-read', 'clipboard-write'] });
      async function visit(path: string, apiKey = API_KEY): Promise<void> {
        await page.goto(`${log.url}/console.svg`);
        await page.evaluate(
          apiKey === '' ? 'sessionStorage.clear()' : `sessionStorage.setItem('qed.api-key', '${apiKey}')`,
        );
        await page.goto(`${log.url}/admin#/${path}`);
      }
      await work({ ...log, client, send, reconnect: () => client, page, visit }).finally(() => page.close());
    },
    { console: builtConsole(), now: Date.now, ...options },
  );
}

async function addEvents({ client }: Opened): Promise<void> {
  await client.record({ tenant: 'acme', action: 'document.viewed', actor: ANN });
  await client.record({ tenant: 'acme', action: 'role.granted', actor: { id: 'usr_2' }, targets: [ANN] });
  await client.record({
    tenant: 'acme',
    action: 'user.invited',
    actor: { id: 'usr_3', email: `jo.${ANN.email}` },
  });
  await client.record({ tenant: 'globex', action: 'document.shared', actor: { id: 'usr_4' } });
}

async function createKey(log: Opened, name: string, scopes: Scope[], tenant?: string): Promise<string> {
  return (await applyChange(log, keyCreation({ name, tenant, expiresAt: undefined }, scopes))).response.key;
}

const statusOf = async ({ page, url }: Opened, key: string) =>
  (await page.request.get(`${url}/whoami`, { headers: { 'api-key': key } })).status();
const waitForRow = (page: Page, hasText: string | RegExp) =>
  page.locator('tr', { hasText }).first().waitFor();
const waitForState = (page: Page) => page.getByText('Verified', { exact: true }).waitFor();
const goTo = (page: Page, name: string) => page.getByRole('link', { name, exact: true }).press('Enter');
const expectAccessible = async (page: Page) => expect(await findA11yViolations(page)).toEqual([]);

/** Presses a button by keyboard. That of a dialog comes last. */
const press = (page: Page, name: string | RegExp) =>
  page.getByRole('button', { name, exact: true }).last().press('Enter');

async function pressKeys(page: Page, ...keys: string[]): Promise<void> {
  for (const key of keys) await page.keyboard.press(key);
}

async function closeDialog(page: Page, button = 'Done'): Promise<void> {
  await press(page, button);
  await page.locator('dialog').waitFor({ state: 'detached' });
}

/** Submits the dialog, and closes it once the change is verified. Returns the secret, if any. */
async function confirm(page: Page, action: string): Promise<string> {
  await press(page, action);
  await waitForText(page, /^Verified: event \d+ records this change/);
  const [secret = ''] = await page.locator('dialog pre').allInnerTexts();
  await closeDialog(page);
  return secret;
}

async function previewErasure(page: Page, query: string): Promise<void> {
  await page.getByLabel('Events to erase').fill(query);
  await pressKeys(page, 'Enter');
}

async function prepareErasure(page: Page): Promise<void> {
  await previewErasure(page, ANN.email);
  await press(page, 'Erase 2 events…');
  await page.getByLabel('Reason').fill('request 31');
  await page.getByLabel('To confirm').fill('erase 2');
}

async function expectProof({ page, client }: Opened): Promise<void> {
  const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Download proof')]);
  const result = await verifyFile(await readFile(await download.path(), 'utf8'), {}, client.trust!);
  expect(result).toMatchObject({ content: { kind: 'erasure', versionCount: 2 }, verified: true });
}

/** Submits each kind of change. The log needs `addEvents`, and an API key named app. */
async function submitEach(page: Page, afterEach: () => Promise<void>): Promise<void> {
  for (const [name, open, submit] of [
    ['API keys', 'Create API key', 'Create'],
    ['API keys', 'Rotate app', 'Rotate'],
    ['API keys', 'Revoke app', 'Revoke'],
    ['Retention', 'Change policy', 'Save'],
    ['Retention', 'Place hold', 'Place hold'],
    ['Label rules', 'Edit rules', 'Save'],
    ['Erasure', undefined, 'Erase permanently'],
  ] as const) {
    await goTo(page, name);
    await (open ? press(page, open) : prepareErasure(page));
    if (submit === 'Create') await page.getByLabel('Name', { exact: true }).fill('other');
    await press(page, submit);
    await afterEach();
  }
}

it.each(['/revoke', '/erasures'])('keeps the code for %s out of the script that viewers load', (route) => {
  const hasCode = (path: string) => builtConsole().get(path)!.bytes.includes(route);
  expect(['/console.js', '/admin.js'].map(hasCode)).toEqual([false, true]);
});

describeInBrowser((browserPath) => {
  beforeAll(async () => {
    browser = await startBrowser(browserPath);
  });
  afterAll(() => browser.close());

  it('creates an API key by keyboard, shows it once, rotates it and revokes it', () =>
    withLog(async (log) => {
      const { page } = log;
      await log.visit('keys');
      await press(page, 'Create API key');
      await page.keyboard.type('app');
      await pressKeys(page, 'Tab', 'Tab', 'Space', 'Tab', 'Tab', 'Tab', 'Tab');
      await page.keyboard.type('acme');
      await expectAccessible(page);
      await pressKeys(page, 'Tab', 'ArrowDown', 'Tab', 'Tab', 'Enter');
      await waitForText(page, 'API key created');
      await pressKeys(page, 'Escape', 'Escape', 'Tab', 'Enter');
      await waitForText(page, 'Copied');
      const first = await page.evaluate<string>('navigator.clipboard.readText()');
      await pressKeys(page, 'Tab', 'Enter');
      await waitForRow(page, /^app\s*append, readacmeActive\d{4}-/);
      expect(await page.locator(':focus').innerText()).toBe('Create API key');
      expect(await page.content()).not.toContain(first);
      const app = createClient({ endpoints: [log.url], trust: log.vkey, apiKey: first, discover: false });
      expect([app.tenant, (await app.add('one')).verified]).toEqual(['acme', true]);

      await press(page, 'Rotate app');
      const second = await confirm(page, 'Rotate');
      expect(second.split('~').slice(1)).toEqual(first.split('~').slice(1));
      expect([await statusOf(log, first), await statusOf(log, second)]).toEqual([401, 200]);
      await waitForRow(page, 'Rotated app');

      await page.clock.setFixedTime(Date.now() + 2 * DAY_MS);
      await press(page, 'Revoke app');
      await pressKeys(page, 'Escape');
      await waitForRow(page, 'acmeExpired');
      await press(page, 'Revoke app');
      await confirm(page, 'Revoke');
      await waitForRow(page, 'acmeRevoked');
      expect(await statusOf(log, second)).toBe(401);
      await expectAccessible(page);
    }));

  it('shows the sign-in form until an API key is accepted, and then the requested page', () =>
    withLog(async ({ page, visit }) => {
      await visit('retention', '');
      expect(await page.locator('h1').innerText()).toBe('Sign in');
      await page.getByLabel('API key').fill('wrong');
      await press(page, 'Sign in');
      await waitForText(page, 'This API key was rejected');
      await page.getByLabel('API key').fill(API_KEY);
      await press(page, 'Sign in');
      await page.getByRole('heading', { name: 'Retention' }).waitFor();
      await press(page, 'Sign out');
      await waitForText(page, 'Enter an API key');
    }));

  it('stays signed in after creating the first API key, and after rotating its own', () =>
    withLog(
      async ({ page, visit }) => {
        await visit('keys', '');
        await press(page, 'Create API key');
        await page.getByLabel('Name', { exact: true }).fill('operator');
        await confirm(page, 'Create');
        await press(page, 'Rotate operator');
        await confirm(page, 'Rotate');
        await waitForRow(page, 'Rotated operator');
        await press(page, 'Revoke operator');
        await press(page, 'Revoke');
        await waitForText(page, 'it is the last admin key');
      },
      { access: () => ({ keys: [] }) },
    ));

  it('lists tenants, opens a trail, and creates a viewer link', () =>
    withLog(async (log) => {
      const { page } = log;
      await addEvents(log);
      await log.visit('tenants');
      await waitForRow(page, /^acme3\d{4}-.*Forever/);
      await expectAccessible(page);
      await press(page, 'Viewer link for acme');
      await press(page, 'Create link');
      const link = await page.locator('dialog pre').innerText();
      await closeDialog(page);
      await page.getByLabel('Name of a tenant').fill('glo');
      await pressKeys(page, 'Enter');
      await page.getByText('acme').waitFor({ state: 'detached' });
      await goTo(page, 'Open trail of globex');
      await waitForVerdict(page, 'verified', /^1 event/);
      await page.goto(link);
      await waitForVerdict(page, 'verified', /^3 events/);
    }));

  it('lists further tenants on request', () =>
    withLog(async (log) => {
      const { page, client } = log;
      await Promise.all(Array.from({ length: 21 }, (_, i) => client.add('x', { tenant: `shop-${i}` })));
      await log.visit('tenants');
      await press(page, 'Show more');
      await page.locator('tbody tr').nth(20).waitFor();
      expect(await page.getByText('Show more').count()).toBe(0);
    }));

  it('still shows how to send the first event after the setup', () =>
    withLog(async (log) => {
      await createKey(log, 'app', ['append']);
      await log.visit('keys');
      await log.page.goto(log.url);
      await waitForText(log.page, 'Send your first event');
      await log.client.record({ tenant: 'acme', action: 'user.signed_in', actor: ANN });
      await waitForVerdict(log.page, 'verified', /^1 event/);
    }));

  it('says that a longer lifetime keeps earlier events, and ends that only if confirmed', () =>
    withLog(async (log) => {
      const { page, client } = log;
      await client.setRetention({ lifetimeMs: 30 * DAY_MS });
      await client.add('earlier');
      await log.visit('retention');
      await press(page, 'Change policy');
      await page.getByLabel('Keep new events for', { exact: true }).fill('365');
      await press(page, 'Save');
      const kept = /^Earlier events that have not expired are kept at least until \d{4}-/;
      await page.locator('dialog').getByText(kept).waitFor();
      await closeDialog(page);
      await waitForText(page, kept);
      await press(page, 'Change policy');
      await page.getByLabel('Keep new events for', { exact: true }).fill('30');
      await press(page, 'Save');
      await waitForText(page, 'and save again');
      await page.getByLabel('Delete earlier events sooner').check();
      await press(page, 'Save');
      await waitForText(page, 'Those past their original expiry are deleted now');
    }));

  it('sets a policy, and places and lifts a hold, which blocks erasure', () =>
    withLog(async (log) => {
      const { page, client } = log;
      await addEvents(log);
      await log.visit('retention?tenant=acne');
      await waitForText(page, 'Tenant acne has no events');
      await page.getByLabel('Tenant').fill('acme');
      await pressKeys(page, 'Enter');
      await press(page, 'Change policy');
      await page.keyboard.type('365');
      await pressKeys(page, 'Tab', 'Tab', '2', 'Tab', 'ArrowDown');
      await expectAccessible(page);
      await confirm(page, 'Save');
      await waitForRow(page, 'Policy for tenant acme: keep 365 days, minimum age 2 hours');
      await press(page, 'Place hold');
      await confirm(page, 'Place hold');
      await waitForRow(page, 'Placed a hold on tenant acme');
      await expectAccessible(page);
      await goTo(page, 'Erasure');
      await previewErasure(page, ANN.email);
      await waitForText(page, '2 events cannot be erased: legal hold');

      await applyChange(log, retentionChange(undefined, { hold: true }));
      await goTo(page, 'Retention');
      await press(page, 'Lift hold');
      await confirm(page, 'Lift hold');
      await waitForRow(page, 'Lifted the hold on tenant acme');
      await waitForText(page, 'The hold on all tenants applies here');
      const { policy } = await readPolicies(client, 'acme', Date.now());
      expect(policy).toMatchObject({
        tenant: 'acme',
        lifetimeMs: 365 * DAY_MS,
        minimumAgeMs: 7_200_000,
        hold: false,
      });
    }));

  it('previews presets and edited rules, and saves them', () =>
    withLog(async (log) => {
      const { page, client } = log;
      await addEvents(log);
      await log.visit('rules');
      await press(page, 'Edit rules');
      await page.getByLabel('Preset').selectOption('cloudtrail');
      await waitForText(page, 'add a date rule for /occurredAt');
      await page.getByLabel('Preset').selectOption('audit');
      await waitForRow(page, 'targets.id1 of 4targets.id:usr_1');
      await press(page, 'Remove');
      await press(page, 'Add a rule');
      expect(await page.getByRole('button', { name: 'Save' }).isDisabled()).toBe(true);
      await page.getByRole('textbox', { name: 'Label' }).last().fill('result');
      await page.getByRole('textbox', { name: 'Field' }).last().fill('/outcome');
      await waitForText(page, 'result=/outcome matches nothing');
      await page.getByText('Try another event').press('Enter');
      await page.getByLabel('An event as JSON').fill('{"outcome":"denied"}');
      await waitForRow(page, '1 of 1result:denied');
      await expectAccessible(page);
      await confirm(page, 'Save');
      await waitForRow(page, 'result/outcomeValue');
      await expectAccessible(page);
      const { version } = await client.record({ action: 'a', actor: ANN, outcome: 'denied' });
      expect((await client.event(version)).labels?.toSorted()).toEqual([
        'action:a',
        'actor.id:usr_1',
        'result:denied',
      ]);
    }));

  it('offers a quick erasure during a long scan, and does not call it complete', () =>
    withLog(async (log) => {
      const { page, client } = log;
      await addEvents(log);
      const filler = Array<string>(1_000).fill('x');
      for (let count = 0; count < LONG_SCAN_EVENTS; count += filler.length) await client.addBulk(filler);
      // The scan never ends.
      await page.route('**/proofs/blocks', () => undefined);
      await log.visit('erasure');
      await previewErasure(page, ANN.email);
      await press(page, 'Use a quick search');
      await waitForText(page, "This list is the node's word");
      await press(page, 'Erase 2 events…');
      await page.getByLabel('Reason').fill('request 31');
      await page.getByLabel('To confirm').fill('erase 2');
      await press(page, 'Erase permanently');
      await waitForText(page, 'Erased 2 events; others may match');
    }));

  it.each([undefined, 'acme'])('erases a person after a typed confirmation (API key bound to %s)', (tenant) =>
    withLog(async (log) => {
      const { page, client } = log;
      await addEvents(log);
      await log.visit('erasure', await createKey(log, 'privacy', ['read', 'erase'], tenant));
      await waitForState(page);
      const errors = collectPageErrors(page, log.url);
      await previewErasure(page, ANN.email);
      await waitForText(page, 'These events have several actors');
      await waitForText(page, 'jo.ann@acme.example (1)');
      if (!tenant) await expectAccessible(page);
      await page.keyboard.type('x');
      expect(await page.getByRole('region', { name: 'Preview' }).count()).toBe(0);

      await prepareErasure(page);
      await page.getByLabel('To confirm').fill('erase 3');
      expect(await page.getByRole('button', { name: 'Erase permanently' }).isDisabled()).toBe(true);
      await page.getByLabel('To confirm').fill('erase 2');
      await page.getByLabel('Reason').fill(`asked by ${ANN.email}`);
      await pressKeys(page, 'Enter');
      await waitForText(page, 'The reason contains a word of the query');
      if (!tenant) await expectAccessible(page);
      await page.route('**/erasures?*', async (route) => {
        await page.getByRole('progressbar').waitFor();
        await route.continue();
      });
      await page.getByLabel('Reason').fill('request 31');
      await pressKeys(page, 'Enter');
      await waitForText(page, 'Erased 2 events');
      await expectProof(log);
      await closeDialog(page);
      await waitForRow(page, /Erasure of 2 events.*: request 31privacy/);
      await expectProof(log);
      const states = [];
      for await (const { payloadStatus } of client.findByLabel([], { tenant: 'acme' }))
        states.push(payloadStatus === 'erased');
      expect(states).toEqual([false, true, true]);
      expect(errors).toEqual([]);
    }),
  );

  it.each(['an API key that reads', 'a viewer token', 'a person who signs in'])(
    'offers no change to %s',
    (who) => {
      const { oidc, sign } = fakeIssuer();
      return withLog(
        async (log) => {
          const { page, client } = log;
          await addEvents(log);
          const key = await createKey(log, 'app', ['append', 'read']);
          const { token } = await client.createViewerToken({ tenant: 'acme' });
          const isToken = who.includes('token');
          const isPerson = who.includes('person');
          if (isPerson) await page.setExtraHTTPHeaders({ authorization: `Bearer ${await sign()}` });
          await log.visit('', isPerson ? '' : isToken ? token : key);
          for (const name of [...(isToken ? [] : ['API keys']), 'Retention', 'Label rules', 'Erasure']) {
            await goTo(page, name);
            await waitForState(page);
            await waitForText(page, 'Read-only');
            expect(await page.locator('.admin button').allInnerTexts()).toEqual([]);
          }
          await page.goto(`${log.url}/admin#/tenants`);
          await waitForState(page);
          expect(await page.getByRole('button', { name: 'Viewer link' }).count()).toBe(
            isToken || isPerson ? 0 : 2,
          );
        },
        { access: () => ({ keys: [singleKey(API_KEY)], oidc }) },
      );
    },
  );

  it('shows that the node refuses each change without the scope', () =>
    withLog(async (log) => {
      const { page, client } = log;
      await addEvents(log);
      const key = await createKey(log, 'app', ['append', 'read']);
      const { version } = await client.info();
      // Makes the page offer every action.
      await page.route('**/whoami', (route) => route.fulfill({ json: { name: 'x', scopes: ['admin'] } }));
      await page.route('**/keys', (route) => route.fulfill({ json: { keys: [] } }));
      await log.visit('', key);
      await submitEach(page, async () => {
        await page.locator('dialog').getByText('Permission denied').waitFor();
        await closeDialog(page, 'Cancel');
      });
      expect((await client.info()).version).toBe(version);
    }));

  it('confirms no change that a proxy has dropped, and rejects a history with a gap', () =>
    withLog(async (log) => {
      const { page, client } = log;
      await addEvents(log);
      const key = await createKey(log, 'app', ['append']);
      const { version } = await client.info();
      const policy = { lifetimeMs: 0, minimumAgeMs: 0, hold: true };
      const json = { version, key, policy, unaffectedTenants: [], ignored: [], archived: null };
      await page.route(/\?nonce=/, (route) => route.fulfill({ json }));
      await log.visit('');
      await submitEach(page, async () => {
        await waitForText(page, 'The log does not have this change');
        expect(await page.locator('.note.good').count()).toBe(0);
        await closeDialog(page);
      });
      await waitForState(page);
      await editEvents(page, () => []);
      await goTo(page, 'API keys');
      await waitForText(page, 'Verification failed');
      expect(await page.locator('.listing, .vacant, .basis').count()).toBe(0);
    }));

  it('lists the permanent events that name a tenant, before it is erased whole', () =>
    withLog(async (log) => {
      const { page, visit } = log;
      await addEvents(log);
      await createKey(log, 'app', ['read'], 'acme');
      await visit('erasure?tenant=acme');
      await previewErasure(page, '*');
      await waitForText(page, /^version \d+: API key app \(not revoked\)/);
      await expectAccessible(page);
    }));

  it('takes no action from a link or an event, and does not run in a frame', () =>
    withLog(async ({ page, client, url, visit }) => {
      await client.add('ann <a href="#/erasure">x</a><button autofocus>x</button>');
      await visit('erasure?q=ann&query=ann&reason=x&confirm=erase+1');
      await waitForState(page);
      expect(await page.getByLabel('Events to erase').inputValue()).toBe('');
      await previewErasure(page, 'ann');
      await waitForText(page, '<button autofocus>');
      expect(await page.locator('.sample :is(a, button), dialog').count()).toBe(0);
      expect((await client.info()).version).toBe(0);

      // As behind a proxy that drops the node's Content Security Policy.
      const contentType = 'text/html';
      await page.route('**/admin', (route) =>
        route.fulfill({ contentType, body: builtConsole().get('/admin')!.bytes }),
      );
      await page.route('**/host', (route) =>
        route.fulfill({ contentType, body: '<iframe src="admin"></iframe>' }),
      );
      await page.goto(`${url}/host`);
      await page.frameLocator('iframe').getByText('cannot be shown in a frame').waitFor();
    }));
});
