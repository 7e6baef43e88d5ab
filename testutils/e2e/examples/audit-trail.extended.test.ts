// Runs examples/audit-trail in a browser, starting from an empty log.
import { join } from 'node:path';
import { freePort } from '../../fixtures/temp.ts';
import { API_KEY, withTestServer } from '../../fixtures/test-server.ts';
import { startBrowser } from '../browser.ts';
import { withProcesses } from '../harness/processes.ts';
import { builtConsole, describeInBrowser, findA11yViolations, waitForVerdict } from '../pages.ts';
import { copyExample } from './install-example.ts';

describeInBrowser((browserPath) => {
  it('shows a customer their events in the style of the application, and renews the token', async () => {
    const port = await freePort();
    const appUrl = `http://127.0.0.1:${port}`;
    const options = { storeEvents: true, console: builtConsole(), now: Date.now, embedOrigins: [appUrl] };
    await withTestServer(
      ({ url, vkey }) =>
        withProcesses(async (processes, directory) => {
          const app = processes.start([], {
            script: join(copyExample('audit-trail', directory), 'app.js'),
            env: { PORT: String(port), QED_API_KEY: API_KEY, QED_ENDPOINT: url, QED_VKEY: vkey },
          });
          await app.waitForOutput(/listening at (\S+)/);
          const browser = await startBrowser(browserPath);
          try {
            const page = await browser.newPage({ timezoneId: 'Asia/Tokyo' });
            await page.goto(appUrl);
            const frame = page.frameLocator('iframe');
            await frame.getByRole('heading', { name: 'No events yet' }).waitFor();
            await page.getByRole('button', { name: 'Share' }).click();
            await waitForVerdict(
              frame,
              'verified',
              /^1 event.*UTC\+09:00; completeness relies on the log's index$/,
            );
            expect(await frame.locator('td.value').allInnerTexts()).toEqual([
              'Alice Ng',
              'document.shared',
              'Q3 forecast',
            ]);
            await frame.locator('.open').click();
            await frame.locator('.detail-badge').waitFor();
            expect(await frame.locator('h1').innerText()).toBe('Acme activity');
            expect(await frame.locator('body').innerText()).not.toMatch(/qed|org_17|salt|[{}]/);
            expect(await frame.locator('img').count()).toBe(0);

            const rejected = (await page.waitForRequest(`${url}/snapshots/**`)).headers()['api-key'];
            await page.route(`${url}/**`, (route) =>
              route.request().headers()['api-key'] === rejected
                ? route.fulfill({ status: 401, json: { code: 'unauthorized', message: 'expired' } })
                : route.fallback(),
            );
            await page.waitForResponse(
              (response) =>
                response.ok() && (response.request().headers()['api-key'] ?? rejected) !== rejected,
            );
            await page.unrouteAll({ behavior: 'ignoreErrors' });

            const link = (await page.locator('iframe').getAttribute('src'))!;
            await page.goto(link.replace('%235b3df5', '%23ffff00'));
            await waitForVerdict(page, 'verified', /^1 event/);
            expect(await findA11yViolations(page)).toEqual([]);
          } finally {
            await browser.close();
          }
        }),
      options,
    );
  });
});
