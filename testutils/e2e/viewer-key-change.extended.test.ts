// A reader returns to the viewer after an honest change of the signing key. The dishonest changes
// are in dispute.extended.test.ts.
import { type Browser } from 'playwright-core';
import { createClient } from '../../src/client/client.ts';
import { type Server } from '../../src/server/api/server.ts';
import { newKey, recoverIn } from '../fixtures/recovery.ts';
import { anyPort, OPERATOR_KEY, withTestCluster } from '../fixtures/servers.ts';
import { freePort } from '../fixtures/temp.ts';
import { startBrowser } from './browser.ts';
import { builtConsole, describeInBrowser, findA11yViolations, waitForText, waitForVerdict } from './pages.ts';

describeInBrowser((browserPath) => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser(browserPath);
  });
  afterAll(() => browser.close());

  it('warns while the proof is withheld, and says that the log continues once it has it', () =>
    withTestCluster(async (cluster) => {
      const page = await browser.newPage();
      async function visit({ addresses, node }: Server): Promise<string> {
        const trust = node.identity.signer.vkey;
        const endpoints = [`http://${addresses.httpAddr}`];
        const client = createClient({ endpoints, discover: false, trust, apiKey: OPERATOR_KEY });
        await client.record({ tenant: 'acme', action: 'user.login', actor: { id: 'usr_81' } });
        const { link } = await client.createViewerToken({ tenant: 'acme' });
        // A key that was read from a file can end in a line break.
        await page.goto(link.replace(/vkey=[^&]*/, '$&%0A'));
        await waitForVerdict(page, 'verified', /event/);
        return trust;
      }
      // A browser remembers a log by its address.
      const http = { ...anyPort, address: { ...anyPort.address, port: await freePort() } };
      const options = { http, console: builtConsole() };
      const first = await cluster.start('node0', options);
      const keys = [await visit(first)];
      await page.goto('about:blank');
      await cluster.stopGracefully(first);
      await recoverIn(cluster, 'node0');

      await page.route('**/proofs/incremental*', (route) => route.fulfill({ status: 503 }));
      keys.push(await visit(await cluster.start('node0', { ...options, ...newKey(cluster) })));
      await waitForText(page, 'This page cannot tell whether');
      await page.unrouteAll();
      await page.getByText(/The log continues the history that this browser saw on .*20\d\d/).click();
      expect(await findA11yViolations(page)).toEqual([]);
      await page.getByRole('button', { name: 'Verified' }).click();
      await waitForText(page, 'To prove a later change');
      const text = await page.innerText('body');
      for (const part of [...keys, 'in writing']) expect(text).toContain(part);
      expect(text).not.toContain('cannot tell');

      await page.keyboard.press('Escape');
      await page.getByRole('button', { name: 'My provider has confirmed' }).click();
      await page.reload();
      await waitForVerdict(page, 'verified', /^2 events/);
      expect(await page.innerText('body')).not.toContain('key has changed');
      await page.close();
    }));
});
