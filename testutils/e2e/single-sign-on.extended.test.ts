// People sign in through oauth2-proxy, configured as in the guide.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { OAuth2Server, type MutableToken } from 'oauth2-mock-server';
import { type Browser, type Page } from 'playwright-core';
import { createClient } from '../../src/client/client.ts';
import { freePort } from '../fixtures/temp.ts';
import { until } from '../fixtures/wait-until.ts';
import { ROOT } from '../project/sources.ts';
import { editEvents, startBrowser } from './browser.ts';
import { findProgram, itWith } from './harness/find-program.ts';
import { waitForResponse, withProcesses, type Processes } from './harness/processes.ts';
import { describeInBrowser, findA11yViolations, waitForText, waitForVerdict } from './pages.ts';

const API_KEY = '0123456789abcdef0123456789abcdef';
const ANN = { sub: '3f2b8c1e-7d45-4a9b-9c06-5e8f1a2b3c4d', email: 'ann@example.org', groups: ['auditors'] };
/** Some issuers use the address as the subject. */
const BOB = { sub: 'bob@example.org', email: 'bob@example.org', groups: ['staff', 'auditors'] };
const EVE = { sub: '9a1c5e7f-2b34-4d68-8f01-6c7d8e9f0a1b', email: 'eve@example.org', groups: ['staff'] };

const issuer = new OAuth2Server();
let issuerUrl = '';
/** Whoever logs in next. */
let person = ANN;
beforeAll(async () => {
  await issuer.issuer.keys.generate('RS256');
  await issuer.start(await freePort(), '127.0.0.1');
  issuerUrl = issuer.issuer.url = `http://127.0.0.1:${issuer.address().port}`;
  issuer.service.on('beforeTokenSigning', ({ payload }: MutableToken) => Object.assign(payload, person));
});
afterAll(() => (issuer.listening ? issuer.stop() : undefined));

async function startNode(processes: Processes, directory: string, port: number) {
  const node = processes.start(
    `start -p ${join(directory, 'data')} --http-addr 127.0.0.1:${port} --mgmt-addr 127.0.0.1:${await freePort()}
      --log-access --oidc-issuer ${issuerUrl} --oidc-audience qed --oidc-group auditors`,
    { env: { QED_API_KEY: API_KEY } },
  );
  await waitForResponse(`http://127.0.0.1:${port}/readyz`);
  return node;
}

async function startProxy(processes: Processes, directory: string, upstreamPort: number): Promise<string> {
  const address = `127.0.0.1:${await freePort()}`;
  const guide = readFileSync(join(ROOT, 'docs/guides/single-sign-on.md'), 'utf8');
  const config = /```toml\n([^`]+)/
    .exec(guide)![1]!
    .replace('https://login.example.org', issuerUrl)
    .replace('https://audit.example.org', `http://${address}`)
    .replace('127.0.0.1:4180', address)
    .replace(':8800', `:${upstreamPort}`);
  const path = join(directory, 'oauth2-proxy.cfg');
  writeFileSync(path, config);
  processes.start(['--config', path, '--cookie-secure=false'], {
    executable: findProgram('oauth2-proxy'),
    env: { OAUTH2_PROXY_CLIENT_SECRET: 'secret', OAUTH2_PROXY_COOKIE_SECRET: API_KEY },
  });
  await until('oauth2-proxy listens', () =>
    fetch(`http://${address}/ping`).then(
      ({ ok }) => ok,
      () => false,
    ),
  );
  return `http://${address}`;
}

async function signIn(browser: Browser, url: string, who: typeof ANN): Promise<Page> {
  person = who;
  const page = await browser.newPage();
  await page.goto(url);
  return page;
}

async function search(page: Page, text: string): Promise<void> {
  await page.getByRole('combobox', { name: 'Search events' }).fill(text);
  await page.keyboard.press('Enter');
}

/** Returns the name under which the person searched. */
async function searchAs(page: Page, text: string): Promise<string> {
  await waitForVerdict(page, 'verified', /\b2 /);
  await search(page, text);
  await waitForVerdict(page, 'verified', /\b1 /);
  expect(await page.getByLabel('API key').count()).toBe(0);
  return (await page.getByText('Signed in as').innerText()).replace('Signed in as ', '');
}

async function visitAsThreePeople(browser: Browser, url: string): Promise<string[]> {
  const ann = await signIn(browser, url, ANN);
  const names = [await searchAs(ann, 'payroll')];
  await ann.context().clearCookies();
  await waitForText(ann, 'Your session has ended');
  expect(await ann.content()).not.toContain('opened');
  await ann.getByRole('button', { name: 'Sign in again' }).click();
  await waitForVerdict(ann, 'verified', /\b1 /);
  await ann.close();

  const bob = await signIn(browser, url, BOB);
  names.push(await searchAs(bob, 'ledger'));
  await editEvents(bob, (row) => [{ ...row, event: 'forged' }]);
  await search(bob, 'payroll');
  await waitForVerdict(bob, 'failed', /./);
  await bob.close();

  const eve = await signIn(browser, url, EVE);
  await waitForText(eve, 'Your account is not in a group that may read this log');
  expect(await findA11yViolations(eve, ['light'])).toEqual([]);
  expect(await eve.content()).not.toContain('opened');
  for (const path of ['/events', '/events/0', '/tile/entries/000.p/1'])
    expect((await eve.request.get(url + path)).status()).toBe(403);
  return names;
}

describeInBrowser((browserPath) =>
  itWith('oauth2-proxy', 'install it from conda-forge')(
    'members search as themselves, and an outsider sees nothing',
    () =>
      withProcesses(async (processes, directory) => {
        const port = await freePort();
        const endpoint = `http://127.0.0.1:${port}`;
        const node = await startNode(processes, directory, port);
        const client = createClient({ endpoints: [endpoint], trust: 'none', apiKey: API_KEY });
        await client.addBulk(['opened the payroll', 'opened the ledger']);
        const url = await startProxy(processes, directory, port);
        const browser = await startBrowser(browserPath);
        const names = await visitAsThreePeople(browser, url).finally(() => browser.close());
        expect(names).toEqual([`oidc:${ANN.sub}`, expect.stringMatching(/^oidc:hmac\./)]);
        expect(node.output()).toContain(`has the pseudonym ${names[1]}`);

        // Stopping appends the counts of the current minute. A start does not need the issuer.
        await node.kill('SIGTERM');
        await issuer.stop();
        await startNode(processes, directory, port);
        const env = { QED_API_KEY: API_KEY, XDG_CONFIG_HOME: directory };
        const accessLog = processes.start(`search label:qed:access -e ${endpoint}`, { env });
        expect(await accessLog.ended).toBe(0);
        // The outsider's refusals are counted too.
        const logged = new Set(accessLog.stdout().match(/oidc:[\w.-]+/g));
        expect(logged).toEqual(new Set([...names, `oidc:${EVE.sub}`]));
        expect(accessLog.stdout()).not.toContain('example.org');
      }),
  ),
);
