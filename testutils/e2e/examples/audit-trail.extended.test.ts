// Runs examples/audit-trail in a browser. Acme has an API key that is bound to it, and Globex the
// application's. A user's first action also records their sign-in, so a trail starts with two
// events.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Page } from 'playwright-core';
import { singleKey } from '../../../src/server/http-toolkit/auth.ts';
import { startServer } from '../../../src/server/api/server.ts';
import { runQed } from '../../fixtures/run-client.ts';
import { anyPort, serverOptions } from '../../fixtures/servers.ts';
import { freePort } from '../../fixtures/temp.ts';
import { API_KEY } from '../../fixtures/test-server.ts';
import { startBrowser } from '../browser.ts';
import { withProcesses, type RunningProcess } from '../harness/processes.ts';
import {
  activityCells,
  builtConsole,
  describeInBrowser,
  findA11yViolations,
  openProof,
  waitForText,
  waitForVerdict,
  WHOLE_ROWS,
} from '../pages.ts';
import { copyExample } from './install-example.ts';
import { writeTrustFile } from './trust-file.ts';

const FEED_SECRET = '0123456789abcdef-feed-secret';

interface Example {
  readonly startFeed: (flags?: string) => Promise<RunningProcess>;
  readonly startSiem: () => RunningProcess;
  readonly page: Page;
  readonly logUrl: string;
  /** Runs a command as the administrator. */
  readonly qed: (command: string) => Promise<string>;
  /** Stops the log, and starts it again after the work. */
  readonly duringOutage: (work: () => Promise<void>) => Promise<void>;
}

function withExample(browserPath: string, test: (example: Example) => Promise<void>): Promise<void> {
  return withProcesses(async (processes, directory) => {
    const appPort = await freePort();
    const port = await freePort();
    const appUrl = `http://127.0.0.1:${appPort}`;
    const logUrl = `http://127.0.0.1:${port}`;
    const options = serverOptions(join(directory, 'data'), {
      http: { ...anyPort, address: { host: '127.0.0.1', port } },
      access: () => ({ keys: [singleKey(API_KEY)] }),
      console: builtConsole(),
      embedOrigins: [appUrl],
    });
    let server = await startServer(options);
    const browser = await startBrowser(browserPath);
    try {
      const { vkey } = server.node.identity.signer;
      async function qed(command: string): Promise<string> {
        const result = await runQed(
          `${command} --endpoint ${logUrl} -k ${API_KEY} --trust ${vkey}`.split(' '),
        );
        if (result.exitCode !== 0) throw new Error(result.err);
        return result.out.trim();
      }
      await qed('rules set --preset audit');
      await qed('retention set --lifetime 90d');
      const feedAddress = `127.0.0.1:${await freePort()}`;
      const env = {
        FEED_URL: `http://${feedAddress}`,
        QED_FEED_SECRET: FEED_SECRET,
        PORT: String(appPort),
        QED_ENDPOINT: logUrl,
        QED_TRUST: writeTrustFile(directory, vkey),
        QED_API_KEY: await qed('key create app --scope application'),
        ERASE_API_KEY: await qed('key create privacy --scope read,erase'),
        QED_API_KEY_ACME: await qed('key create own-app --scope append,read --tenant acme'),
      };
      const example = copyExample('audit-trail', directory);
      const startSiem = () => processes.start([], { script: join(example, 'siem.js'), env: { PORT: '0' } });
      const startFeed = async (flags = '') =>
        processes.start(
          `feed --list ${appUrl}/internal/feeds --list-interval 1s --state-dir ${join(directory, 'feed')}
           --names-url ${appUrl}/internal/names ${flags}
           --allow-network 127.0.0.0/8 --metrics-addr ${feedAddress} -e ${logUrl} --trust ${vkey} --timeout 3s`,
          { env: { QED_FEED_SECRET: FEED_SECRET, QED_API_KEY: await qed('key create feed --scope read') } },
        );
      const script = join(example, 'app.js');
      await processes.start([], { script, env }).waitForOutput(/listening at (\S+)/);
      const page = await browser.newPage({ timezoneId: 'Asia/Tokyo' });
      await page.goto(appUrl);
      async function duringOutage(work: () => Promise<void>): Promise<void> {
        await server.close(0);
        await work().finally(async () => (server = await startServer(options)));
      }
      await test({ page, logUrl, qed, duringOutage, startFeed, startSiem });
    } finally {
      await browser.close();
      await server.close(0);
    }
  });
}

const press = (page: Page, name: string) => page.getByRole('button', { name }).click();

/** Searches the viewer, and expects these actions, newest first. */
async function expectFinds(page: Page, text: string, actions: readonly string[]): Promise<void> {
  const frame = page.frameLocator('iframe');
  await frame.getByRole('combobox', { name: 'Search events' }).fill(text);
  await frame.getByRole('button', { name: 'Search', exact: true }).click();
  await waitForVerdict(
    frame,
    'verified',
    new RegExp(`^${actions.length} events? for .*${text.split(' ')[0]}`),
  );
  expect(await frame.locator('td.what').allTextContents()).toEqual(actions);
}

async function exportCsv(page: Page): Promise<string> {
  const frame = page.frameLocator('iframe');
  await frame.getByRole('button', { name: 'Export' }).click();
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    frame.getByRole('button', { name: /^CSV/ }).click(),
  ]);
  await waitForText(page, 'The export is recorded');
  return readFileSync(await download.path(), 'utf8');
}

describeInBrowser((browserPath) => {
  it('finds a removed member, a revoked key and a deleted document by name, and then forgets the member', () =>
    withExample(browserPath, async ({ page, qed, duringOutage }) => {
      const frame = page.frameLocator('iframe');
      const { origin } = new URL(page.url());
      async function step(button: string, count: number): Promise<void> {
        await press(page, button);
        await waitForVerdict(frame, 'verified', new RegExp(`^${count} events`));
      }
      async function showSignIn(): Promise<void> {
        await frame.getByRole('row', { name: 'changed a document' }).locator('.open').click();
        await frame.getByRole('button', { name: 'Show the sign-in' }).click();
      }
      await waitForVerdict(frame, 'verified', /^2 events/);
      await step('Change status', 4);
      await page.getByLabel('Act as').selectOption('Nightly sync');
      await step('Share', 5);
      await step('Remove member', 6);
      await step('Revoke key', 7);
      await step('Delete document', 8);
      for (const user of ['usr_81', 'key_5'])
        expect(
          (await page.request.post(`${origin}/api/acme/documents/doc_4/share?user=${user}`)).status(),
        ).toBe(404);

      const byAlice = ['removed a member', 'changed a document', 'signed in'];
      await expectFinds(page, 'Alice Ng', byAlice);
      await expectFinds(page, 'Nightly sync', ['revoked an API key', 'shared a document']);
      await expectFinds(page, 'Q3 forecast', [
        'deleted a document',
        'shared a document',
        'changed a document',
      ]);
      await expectFinds(page, 'alice@acme.example', byAlice);
      expect(await exportCsv(page)).toMatch(
        /"Alice Ng","usr_81",,,"changed a document","document.updated","Q3 forecast"/,
      );
      await showSignIn();
      await waitForVerdict(frame, 'verified', /^1 event for/);
      await frame.getByRole('row', { name: 'signed in' }).getByText('203.0.113.81').waitFor();

      // A refused attempt changes nothing, and can be repeated.
      await qed('retention set --hold');
      await press(page, 'Forget');
      await waitForText(page, 'during a legal hold');
      await qed('retention set --no-hold');
      await duringOutage(async () => {
        await press(page, 'Forget');
        await waitForText(page, 'The audit log is unavailable');
      });
      await page.goto(origin);
      await expectFinds(page, 'Alice Ng', byAlice);
      await press(page, 'Forget');
      await waitForText(page, 'The changes remain');

      await page.goto(origin);
      await waitForVerdict(frame, 'verified', /^10 events/);
      await frame.getByRole('row', { name: 'usr_81 changed a document' }).getByText('Q3 forecast').waitFor();
      const traces = [
        await exportCsv(page),
        await frame.locator('body').innerText(),
        await qed('search --tenant acme'),
        await (await page.request.get(`${origin}/api/acme/overview`)).text(),
      ];
      for (const [route, data] of Object.entries({ names: { ids: ['usr_81'] }, people: { text: 'a' } }))
        traces.push(await (await page.request.post(`${origin}/api/acme/audit/${route}`, { data })).text());
      expect(traces.join()).toContain('203.0.113.80');
      expect(traces.join()).not.toMatch(/alice|203\.0\.113\.81/i);
      await showSignIn();
      await frame.getByText('1 event could not be searched, because its details are erased').waitFor();
    }));

  it('fits five events on a phone', () =>
    withExample(browserPath, async ({ page }) => {
      await page.setViewportSize({ width: 390, height: 800 });
      const frame = page.frameLocator('iframe');
      await waitForVerdict(frame, 'verified', /^2 events/);
      for (const count of [4, 5, 6]) {
        await press(page, 'Share');
        await waitForVerdict(frame, 'verified', new RegExp(`^${count} events`));
      }
      expect((await page.locator('#audit-trail').boundingBox())!.height).toBeLessThanOrEqual(800);
      expect(await page.frames()[1]!.evaluate(WHOLE_ROWS)).toBeGreaterThanOrEqual(5);
    }));

  it('answers a search with a deleted document, marked as an object', () =>
    withExample(browserPath, async ({ page }) => {
      const api = `${new URL(page.url()).origin}/api/acme`;
      await page.request.delete(`${api}/documents/doc_3`, { failOnStatusCode: true });
      const found = await page.request.post(`${api}/audit/people`, { data: { text: 'for' } });
      expect(await found.json()).toEqual([
        { id: 'usr_82', kind: 'actor', name: 'Bob Okafor' },
        { id: 'doc_3', kind: 'object', name: 'Q3 forecast' },
      ]);
    }));

  it('shows who acted in an erased event, until that user is forgotten', () =>
    withExample(browserPath, async ({ page, qed }) => {
      const frame = page.frameLocator('iframe');
      const erased = frame.locator('[data-payload=erased]');
      await waitForVerdict(frame, 'verified', /^2 events/);
      await press(page, 'Share');
      await waitForVerdict(frame, 'verified', /^4 events/);
      await qed('erase --tenant acme --query doc_3 --reason r17 --yes');
      await page.reload();
      await erased.getByText('Alice Ng').waitFor();
      await press(page, 'Remove member');
      await frame.getByText('removed a member').waitFor();
      await erased.getByText('Alice Ng').waitFor();
      await Promise.all([page.waitForResponse(/audit\/actors/), press(page, 'Forget')]);
      await frame.getByText('deleted a user').waitFor();
      await erased.filter({ hasText: 'shared a document' }).locator('.who').getByText('Erased').waitFor();
    }));

  it('shows each customer their own events, and keeps those of a forgotten user', () =>
    withExample(browserPath, async ({ page }) => {
      const frame = page.frameLocator('iframe');
      async function cellsWith(name: string): Promise<string[]> {
        await frame.getByText(name).first().waitFor();
        return activityCells(frame);
      }
      await waitForVerdict(frame, 'verified', /^2 events/);
      await press(page, 'History');
      await waitForText(page, 'Q3 forecast has no history yet');
      await press(page, 'Share');
      await waitForVerdict(
        frame,
        'verified',
        /^4 events.*UTC\+09:00; completeness relies on the log's index$/,
      );
      const viewed = ['viewed the trail', ''];
      const signedIn = ['signed in', ''];
      const dana = ['Dana Weiss usr_80', ...viewed, 'Dana Weiss usr_80', ...signedIn];
      const shared = ['shared a document', 'Q3 forecast doc_3'];
      expect(await cellsWith('Alice Ng')).toEqual([
        'Alice Ng usr_81',
        ...shared,
        ...['Alice Ng usr_81', ...signedIn],
        ...dana,
      ]);
      await frame.locator('.open').first().click();
      await frame.locator('.detail').waitFor();
      expect(await frame.locator('h1').innerText()).toBe('Acme activity');
      expect(await frame.locator('body').innerText()).not.toMatch(/qed|acme|salt|[{}]/);
      await openProof(frame);
      expect(await frame.locator('img').count()).toBe(0);

      await press(page, 'Remove member');
      await press(page, 'Forget');
      await waitForVerdict(frame, 'verified', /^6 events/);
      expect(await cellsWith('Dana Weiss')).toEqual([
        ...['Dana Weiss usr_80', 'deleted a user', 'usr_81'],
        ...['Dana Weiss usr_80', 'removed a member', 'usr_81'],
        ...['usr_81', ...shared],
        ...['Erased', 'signed inOutcome unknown', ''],
        ...dana,
      ]);
      await press(page, 'History');
      await waitForText(page, 'Deleted user usr_81 shared a document');

      await page.getByRole('link', { name: 'Globex' }).click();
      await waitForVerdict(frame, 'verified', /^2 events/);
      await press(page, 'Share');
      await waitForVerdict(frame, 'verified', /^4 events/);
      expect(await cellsWith('Carol')).toEqual([
        'Carol Diaz usr_91',
        shared[0],
        'Supplier list doc_7',
        ...['Carol Diaz usr_91', ...signedIn],
        ...['Emil Novak usr_90', ...viewed],
        ...['Emil Novak usr_90', ...signedIn],
      ]);

      const link = (await page.locator('iframe').getAttribute('src'))!;
      await page.goto(link.replace(/accent=[^&]+/, 'accent=%23ffff00'));
      await waitForVerdict(page, 'verified', /^4 events/);
      expect(await findA11yViolations(page)).toEqual([]);
    }));

  it('shows who changed a document, and from what', () =>
    withExample(browserPath, async ({ page }) => {
      const frame = page.frameLocator('iframe');
      await waitForText(page, 'Acme documents');
      for (const change of ['draft → in review', 'in review → final']) {
        await press(page, 'Change status');
        await frame.getByRole('row', { name: 'Alice Ng' }).getByText(`status: ${change}`).waitFor();
      }
    }));

  it('keeps a view in its address, lists who viewed or exported, and changes a plan', () =>
    withExample(browserPath, async ({ page }) => {
      const frame = page.frameLocator('iframe');
      await waitForVerdict(frame, 'verified', /^2 events/);
      await press(page, 'Share');
      await frame.getByRole('button', { name: 'Alice Ng' }).first().click();
      await page.waitForURL(/query=.*usr_81/);
      await page.reload();
      await waitForVerdict(frame, 'verified', /^2 events for .*usr_81/);
      await frame.getByRole('button', { name: 'Export' }).click();
      await frame.getByRole('button', { name: /^CSV/ }).click();
      await waitForText(page, 'The export is recorded');

      await page.getByRole('link', { name: 'Settings' }).click();
      await waitForText(page, 'Dana Weiss exported 2 events as CSV');
      expect(await page.getByText('Dana Weiss viewed the trail').count()).toBe(1);
      await waitForText(page, 'kept for 90 days');
      await page.getByLabel('Plan').selectOption('Enterprise');
      await press(page, 'Change plan');
      await waitForText(page, 'kept for 2557 days');
      await page.getByLabel('Plan').selectOption('Business');
      await press(page, 'Change plan');
      await waitForText(page, 'kept for 365 days');
      expect(await findA11yViolations(page)).toEqual([]);

      await page.goto(page.url().replace('acme', 'globex'));
      await waitForText(page, 'kept for 90 days');
      await waitForText(page, 'Nobody has viewed the trail yet');
    }));

  it(
    "streams one customer's events, through a wrong credential and an outage",
    () =>
      withExample(browserPath, async ({ page, duringOutage, startFeed, startSiem }) => {
        const { origin } = new URL(page.url());
        const waitForState = (state: string) => page.locator(`[data-state=${state}]`).waitFor();
        const post = (path: string) => page.request.post(`${origin}/api/${path}`, { failOnStatusCode: true });
        const siem = startSiem();
        const [url] = await siem.waitForOutput(/listening at (\S+)/);
        await page.goto(`${origin}/settings?customer=globex`);
        await waitForState('off');
        await page.getByLabel('URL').fill(url!);
        await press(page, 'Save stream');
        await waitForState('unknown');
        await post('acme/documents/doc_3/share?user=usr_81');
        await post('globex/documents/doc_7/share?user=usr_91');
        // The feed still names a member who has left before the delivery.
        await page.request.delete(`${origin}/api/globex/users/usr_91`, { failOnStatusCode: true });
        await (await startFeed()).waitForOutput(/(healthcheck)/);
        await waitForState('retrying');
        await page.getByLabel('Authorization').fill('Bearer demo');
        await press(page, 'Save stream');
        await waitForState('current');
        await siem.waitForOutput(/(document\.shared)/);
        expect(siem.output()).toContain(
          '"actor":{"id":"usr_91","name":"Carol Diaz","email":"carol@globex.example"}',
        );
        expect((await page.request.post(`${origin}/internal/names`)).status()).toBe(401);
        expect((await page.request.get(`${origin}/internal/feeds`)).status()).toBe(401);
        expect(await (await page.request.get(`${origin}/api/globex/stream`)).text()).not.toContain('demo');

        await duringOutage(async () => {
          await page.getByLabel('Plan').selectOption('Business');
          await press(page, 'Change plan');
          await page.locator('#plan output', { hasText: 'The audit log is unavailable' }).waitFor();
          await waitForState('paused');
        });
        await waitForText(page, 'kept for 90 days');
        await press(page, 'Change plan');
        await siem.waitForOutput(/(plan\.changed)/);
        await waitForState('current');
        expect(siem.output()).toMatch(/t_[0-9a-f]{32}/);
        expect(siem.output()).not.toMatch(/usr_8|acme|"globex/);
        await press(page, 'Remove stream');
        await waitForState('off');
      }),
    180_000,
  );

  it("writes to a customer's bucket, with an external ID that the customer cannot choose", () =>
    withExample(browserPath, async ({ page, startFeed, startSiem }) => {
      const { origin } = new URL(page.url());
      const siem = startSiem();
      const [endpoint] = await siem.waitForOutput(/listening at (\S+)/);
      const roleArn = 'arn:aws:iam::123456789012:role/trail';
      const data = {
        names: true,
        kind: 'role',
        url: 's3://trail/events',
        region: 'eu-west-1',
        roleArn,
        externalId: 'chosen',
      };
      await page.request.put(`${origin}/api/globex/stream`, { data, failOnStatusCode: true });
      await page.goto(`${origin}/settings?customer=globex`);
      await page.getByText('sts:ExternalId').waitFor();
      const [externalId] = /[0-9a-f-]{36}/.exec(await page.locator('#trust-policy').innerText())!;
      const headers = { authorization: `Bearer ${FEED_SECRET}` };
      const list = await page.request.get(`${origin}/internal/feeds`, { headers });
      expect(await list.json()).toMatchObject({ feeds: [{ roleArn, externalId }] });
      expect(await findA11yViolations(page)).toEqual([]);

      await page.getByLabel('Destination').selectOption('keys');
      await page.getByLabel('Access key ID').fill('demo');
      await page.getByLabel('Secret access key').fill('hunter2');
      await page.getByLabel('Endpoint').fill(endpoint!);
      await page.getByLabel('Add names').uncheck();
      await press(page, 'Save stream');
      await waitForText(page, 'The stream is saved.');
      expect(await (await startFeed('--once')).ended).toBe(0);
      await siem.waitForOutput(/(stream\.saved)/);
      expect(siem.output()).toMatch(/object \/trail\/events\/\S+\.ndjson\.gz/);
      expect(siem.output()).not.toContain('Emil');
      expect(await (await page.request.get(`${origin}/api/globex/stream`)).text()).not.toContain('hunter2');
    }));

  it('refuses changes during an outage, and then continues with a renewed token', () =>
    withExample(browserPath, async ({ page, logUrl, duringOutage }) => {
      const frame = page.frameLocator('iframe');
      await waitForText(page, 'Acme documents');
      await press(page, 'Share');
      await waitForVerdict(frame, 'verified', /^4 events/);
      const expired = (await page.waitForRequest(`${logUrl}/snapshots/**`)).headers()['api-key'];
      await duringOutage(async () => {
        await press(page, 'Remove member');
        await waitForText(page, 'The audit log is unavailable');
        await waitForVerdict(frame, 'incomplete', /the node is not responding/);
        await frame.getByRole('alert').getByText('No connection').waitFor();
        await page.route(`${logUrl}/**`, (route) =>
          route.request().headers()['api-key'] === expired
            ? route.fulfill({ status: 401, json: { code: 'unauthorized', message: 'expired' } })
            : route.fallback(),
        );
      });
      await waitForVerdict(frame, 'verified', /^4 events/);
      await page.unrouteAll({ behavior: 'ignoreErrors' });
      await press(page, 'Share');
      await waitForText(page, 'Alice Ng shared Q3 forecast');
      await waitForVerdict(frame, 'verified', /^5 events/);
    }));
});
