// Runs examples/audit-trail in a browser. Acme has an API key that is bound to it, and Globex an
// unbound one.
import { join } from 'node:path';
import { type Page } from 'playwright-core';
import { singleKey } from '../../../src/http/auth.ts';
import { startServer } from '../../../src/server/server.ts';
import { runQed } from '../../fixtures/run-client.ts';
import { anyPort, serverOptions } from '../../fixtures/servers.ts';
import { freePort } from '../../fixtures/temp.ts';
import { API_KEY } from '../../fixtures/test-server.ts';
import { startBrowser } from '../browser.ts';
import { withProcesses } from '../harness/processes.ts';
import {
  activityCells,
  builtConsole,
  describeInBrowser,
  findA11yViolations,
  openProof,
  waitForText,
  waitForVerdict,
} from '../pages.ts';
import { copyExample } from './install-example.ts';

interface Example {
  readonly page: Page;
  readonly logUrl: string;
  /** Stops the log, and starts it again after the work. */
  readonly duringOutage: (work: () => Promise<void>) => Promise<void>;
}

function withExample(browserPath: string, test: (example: Example) => Promise<void>): Promise<void> {
  return withProcesses(async (processes, directory) => {
    const [appPort, port] = [await freePort(), await freePort()];
    const [appUrl, logUrl] = [`http://127.0.0.1:${appPort}`, `http://127.0.0.1:${port}`];
    const options = serverOptions(join(directory, 'data'), {
      http: { ...anyPort, address: { host: '127.0.0.1', port } },
      access: () => ({ keys: [singleKey(API_KEY)] }),
      storeEvents: true,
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
      const env = {
        PORT: String(appPort),
        QED_ENDPOINT: logUrl,
        QED_TRUST: vkey,
        QED_API_KEY: await qed('key create app --scope append,read'),
        QED_API_KEY_ACME: await qed('key create own-app --scope append,read --tenant acme'),
      };
      const script = join(copyExample('audit-trail', directory), 'app.js');
      await processes.start([], { script, env }).waitForOutput(/listening at (\S+)/);
      const page = await browser.newPage({ timezoneId: 'Asia/Tokyo' });
      await page.goto(appUrl);
      async function duringOutage(work: () => Promise<void>): Promise<void> {
        await server.close(0);
        await work().finally(async () => (server = await startServer(options)));
      }
      await test({ page, logUrl, duringOutage });
    } finally {
      await browser.close();
      await server.close(0);
    }
  });
}

const press = (page: Page, name: string) => page.getByRole('button', { name }).click();

describeInBrowser((browserPath) => {
  it('shows each customer their own events, and keeps those of a deleted user', () =>
    withExample(browserPath, async ({ page }) => {
      const frame = page.frameLocator('iframe');
      async function cellsWith(name: string): Promise<string[]> {
        await frame.getByText(name).waitFor();
        return activityCells(frame);
      }
      await waitForVerdict(frame, 'partial', /^0 events: .* starts with its first event/);
      await press(page, 'History');
      await waitForText(page, 'Q3 forecast has no history yet');
      // The open viewer notices the first event by itself.
      await page.evaluate(`fetch('/api/acme/documents/doc_3/share?user=usr_81', { method: 'POST' })`);
      await waitForVerdict(
        frame,
        'verified',
        /^1 event.*UTC\+09:00; completeness relies on the log's index$/,
      );
      const shared = ['shared a document document.shared', 'Q3 forecast doc_3'];
      expect(await cellsWith('Alice Ng')).toEqual(['Alice Ng usr_81', ...shared]);
      await frame.locator('.open').click();
      await frame.locator('.detail').waitFor();
      expect(await frame.locator('h1').innerText()).toBe('Acme activity');
      expect(await frame.locator('body').innerText()).not.toMatch(/qed|acme|salt|[{}]/);
      await openProof(frame);
      expect(await frame.locator('img').count()).toBe(0);

      await press(page, 'Delete user');
      await waitForVerdict(frame, 'verified', /^2 events/);
      expect(await cellsWith('Dana Weiss')).toEqual([
        ...['Dana Weiss usr_80', 'deleted a user user.deleted', 'usr_81'],
        ...['usr_81', ...shared],
      ]);
      await press(page, 'History');
      await waitForText(page, 'Deleted user usr_81 shared a document');

      await page.getByRole('link', { name: 'Globex' }).click();
      await waitForVerdict(frame, 'partial', /^0 events: .* starts with its first event/);
      await press(page, 'Share');
      await waitForVerdict(frame, 'verified', /^1 event/);
      expect(await cellsWith('Carol')).toEqual(['Carol Diaz usr_91', shared[0], 'Supplier list doc_7']);

      const link = (await page.locator('iframe').getAttribute('src'))!;
      await page.goto(link.replace(/accent=[^&]+/, 'accent=%23ffff00'));
      await waitForVerdict(page, 'verified', /^1 event/);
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

  it('refuses changes during an outage, and then continues with a renewed token', () =>
    withExample(browserPath, async ({ page, logUrl, duringOutage }) => {
      const frame = page.frameLocator('iframe');
      await waitForText(page, 'Acme documents');
      await press(page, 'Share');
      await waitForVerdict(frame, 'verified', /^1 event/);
      const expired = (await page.waitForRequest(`${logUrl}/snapshots/**`)).headers()['api-key'];
      await duringOutage(async () => {
        await press(page, 'Delete user');
        await waitForText(page, 'The audit log is unavailable');
        await waitForVerdict(frame, 'incomplete', /the node is not responding/);
        await frame.getByRole('alert').getByText('No connection').waitFor();
        await page.route(`${logUrl}/**`, (route) =>
          route.request().headers()['api-key'] === expired
            ? route.fulfill({ status: 401, json: { code: 'unauthorized', message: 'expired' } })
            : route.fallback(),
        );
      });
      await waitForVerdict(frame, 'verified', /^1 event/);
      await page.unrouteAll({ behavior: 'ignoreErrors' });
      await press(page, 'Share');
      await waitForText(page, 'Alice Ng shared Q3 forecast');
      await waitForVerdict(frame, 'verified', /^2 events/);
    }));
});
