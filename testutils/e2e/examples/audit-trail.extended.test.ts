// Runs examples/audit-trail in a browser. The page lists user activity and detects omitted events.
import { spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { type Request } from 'playwright-core';
import { pseudonym } from '../../../src/client/index.ts';
import { findBrowser, editEvents, withhold, withPageAt } from '../browser.ts';
import { withProcesses } from '../harness/processes.ts';
import { programPath } from '../harness/programs.ts';
import { freePort } from '../../fixtures/temp.ts';
import { copyExample, isClientBuilt } from './install-example.ts';
import { readable } from '../../reference/compact.ts';

const browser = findBrowser();
const title = 'shows users their audit trail and detects omitted events';

if (browser === undefined) {
  it.skip(`${title}: skipped, no browser found; set CHROME_PATH or install chromium`, () => undefined);
} else if (!isClientBuilt) {
  it.skip(`${title}: skipped, there is no dist; run npm run build`, () => undefined);
} else {
  it(title, () =>
    withProcesses(async (processes, directory) => {
      const [port, appPort] = [await freePort(), await freePort()];
      const [apiKey, secret] = [randomUUID(), randomUUID()];
      const others = ['mgmt', 'metrics', 'raft'].map((name) => `--${name}-addr 127.0.0.1:0`).join(' ');
      const node = processes.start(
        `start -p ${directory}/log --http-addr 127.0.0.1:${port} ${others} --gossip-addr off -k ${apiKey} --cors-origin * --embed-origin http://127.0.0.1:${appPort}`,
      );
      const [vkey] = await node.waitForOutput(/vkey +(\S+)/);
      const app = processes.start([], {
        script: join(copyExample('audit-trail', directory), 'app.js'),
        env: {
          PORT: String(appPort),
          QED_API_KEY: apiKey,
          PSEUDONYM_SECRET: secret,
          QED_URL: `http://127.0.0.1:${port}`,
          QED_VKEY: vkey!,
        },
      });
      const [url] = await app.waitForOutput(/open at (\S+)/);
      await withPageAt(browser, url!, async (page) => {
        const events = () => page.locator('#events li').allInnerTexts();
        const press = async (name: string, verdict: RegExp) => {
          const before = await page.locator('#verdict').textContent();
          await page.getByRole('button', { name }).click();
          await page.waitForFunction(
            `document.querySelector('#verdict').textContent !== ${JSON.stringify(before)}`,
          );
          expect(await page.locator('#verdict').textContent()).toMatch(verdict);
        };
        await page.getByText(/all 2 events/).waitFor();
        await press('Pay €25', /all 3 events/);
        await press('View Bob’s account', /all 4 events/);
        expect(await events()).toEqual([
          expect.stringMatching(/^view account 7\s+denied/i),
          expect.stringMatching(/^pay account 42\s+done/i),
          expect.stringMatching(/^view account 42\s+done/i),
          expect.stringMatching(/^sign in bank\s+done/i),
        ]);
        expect(await page.locator('#balance').textContent()).toMatch(/^Account 42: .*1,?175/);

        const saving = page.waitForEvent('download');
        await page.getByRole('button', { name: 'Save the proof' }).click();
        const file = await (await saving).path();
        const { status, stdout, stderr } = spawnSync(process.execPath, [
          programPath('qed'),
          'verify',
          file,
          '--vkey',
          vkey!,
        ]);
        expect(status).toBe(0);
        expect(stdout.toString() + stderr.toString()).toMatch(/Events: 4[^]*Verify: OK/);

        const { token, label } = (await (await page.request.post(`${url!}/trail`)).json()) as {
          token: string;
          label: string;
        };
        expect(label).toBe(`actor:${pseudonym(secret, 'acme/alice')}`);
        const query = (data: object) =>
          page.request.post(`http://127.0.0.1:${port}/proofs/label`, { data, headers: { 'api-key': token } });
        expect(await (await query({ label })).json()).toHaveProperty(
          'events.0.event',
          expect.stringMatching(/"salt":"[0-9a-f]{32}"/),
        );
        for (const other of [{ label: 'outcome:denied' }, { label, tenant: 'globex' }])
          expect((await query(other)).status()).toBe(403);

        await page.getByRole('link', { name: 'Carol (globex)' }).click();
        await page.getByText(/all 2 events/).waitFor();
        expect((await events())[0]).toMatch(/^view account 9\s+done/i);
        expect(await page.locator('#console').getAttribute('href')).toContain(`~${btoa('globex')}~`);

        // The embedded console shows Carol's organisation, and replaces a rejected token.
        await page.getByRole('link', { name: 'Organisation activity' }).click();
        const frame = page.frameLocator('iframe');
        await frame.getByText('Audit trail of globex').waitFor();
        await frame
          .getByText(/2 events/)
          .first()
          .waitFor();
        const isRead = (request: Request) => /\/(?:proofs|snapshots)\//.test(request.url());
        const rejected = (await page.waitForRequest(isRead)).headers()['api-key'];
        await page.route(`http://127.0.0.1:${port}/**`, (route) =>
          route.request().headers()['api-key'] === rejected
            ? route.fulfill({ status: 401, json: { code: 'unauthorized', message: 'expired' } })
            : route.fallback(),
        );
        await page.waitForResponse(
          (response) =>
            response.ok() &&
            isRead(response.request()) &&
            response.request().headers()['api-key'] !== rejected,
        );
        await page.unrouteAll({ behavior: 'ignoreErrors' });

        const anonymous = await fetch(`${url!}/accounts/__proto__`);
        expect([anonymous.status, await anonymous.text()]).toEqual([
          403,
          expect.stringContaining('not your'),
        ]);

        // Only this application may embed it, and only administrators get a token.
        const policy = (await page.request.get(`http://127.0.0.1:${port}/`)).headers()[
          'content-security-policy'
        ];
        expect(policy).toContain(`frame-ancestors ${url!};`);
        await page.request.post(`${url!}/sign-in`, { data: { user: 'bob' } });
        expect((await page.request.post(`${url!}/activity/token`)).status()).toBe(403);

        await page.goto(`${url!}/?user=carol`);
        await page.getByText(/all 4 events/).waitFor();
        await editEvents(page, withhold);
        await press('View my account', /^Not verified/);
        expect((await events())[0]).toMatch(/withheld/i);

        // Now the bank hides the newest event.
        await page.route('**/proofs/label', async (route) => {
          const response = await route.fetch();
          const json = readable(await response.json()) as { events: unknown[] };
          await route.fulfill({ response, json: { ...json, events: json.events.slice(1) } });
        });
        await press('View my account', /Something is missing/);
        expect(await events()).toEqual([]);

        // The app fails closed when the log is down.
        await node.kill('SIGKILL');
        const response = await page.request.get(`${url!}/accounts/42`);
        expect([response.status(), await response.json()]).toEqual([
          503,
          { message: 'This cannot be recorded now. Please try again later.' },
        ]);
      });
    }),
  );
}
