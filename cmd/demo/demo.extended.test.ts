import { existsSync, readdirSync } from 'node:fs';
import { withProcesses } from '../../testutils/e2e/harness/processes.ts';
import { findBrowser, withPageAt } from '../../testutils/e2e/browser.ts';
import { createClient } from '../../src/client/client.ts';
import { parseViewerLink } from '../../src/client/viewer-token.ts';
import { readConsole } from '../../src/server/api/console-routes.ts';
import { type Diagnosis } from '../../src/server/api/status/diagnose.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { itUnless } from '../../testutils/fixtures/prerequisites.ts';
import { USERS } from './directory.ts';

const test = itUnless(!readConsole() && 'there is no dist; run npm run build');

test('serves audited events of several tenants, and deletes them on exit', () =>
  withProcesses(async (processes, directory) => {
    const demo = processes.start(['demo'], { env: { TMPDIR: directory } });
    const [url = '', link = '', apiKey = '', command = '', trustPath = ''] = await demo.waitForOutput(
      /QED_ENDPOINT=(\S+)/,
      /(#token=\S+)/,
      /QED_API_KEY=(\S+)/,
      /qed (search .*)\n/,
      /QED_TRUST=(\S+)/,
    );
    const { token, vkey } = parseViewerLink(link)!;
    const clientWith = (key?: string) => createClient({ endpoints: [url], trust: vkey, apiKey: key });
    const viewer = clientWith(token);
    const operator = clientWith(apiKey);
    expect(await operator.suggestTenants('')).toEqual(['acme', 'globex', 'initech']);
    expect((await viewer.suggestLabels('role.gr'))[0]).toBe('action:role.grant');
    const erasedLabel = `actor.id:${USERS.noah.id}`;
    expect(await viewer.suggestLabels(erasedLabel)).toEqual([]);
    const statuses = new Set<string>();
    for await (const { payloadStatus } of viewer.findByLabel(erasedLabel)) statuses.add(payloadStatus);
    expect([...statuses]).toEqual(['erased']);

    const { snapshot } = await operator.snapshot();
    // The auditor checks timestamps every ten seconds.
    const checkedAt = Date.now() + 11_000;
    for await (const event of operator
      .search('', { allTenants: true, from: snapshot.version + 1 })
      .follow()) {
      expect(event.verified).toBe(true);
      if (event.time >= checkedAt) break;
    }

    await until('the Cluster page has no warning', async () => {
      const status = await fetch(`${url}/status`, { headers: { 'api-key': apiKey } });
      return ((await status.json()) as Diagnosis).warnings.length === 0;
    });

    const env = { XDG_CONFIG_HOME: directory, QED_ENDPOINT: url, QED_API_KEY: apiKey, QED_TRUST: trustPath };
    const find = processes.start(command, { env });
    expect([await find.ended, find.output()]).toEqual([0, expect.stringContaining('Verify: OK')]);

    expect(existsSync(trustPath)).toBe(true);
    await demo.kill('SIGTERM');
    expect(demo.exitCode()).toBe(0);
    expect(readdirSync(directory).filter((name) => name.startsWith('qed-demo-'))).toEqual([]);
    expect(demo.output()).not.toMatch(/"level":[56]0/);
  }));

const browser = findBrowser();
const browserTest = itUnless((!browser || !readConsole()) && 'this needs Chromium, and npm run build');

browserTest('both pages reject tampering, and verify again after it is undone', () =>
  withProcesses(async (processes, directory) => {
    const demo = processes.start(['demo'], { env: { TMPDIR: directory } });
    for (const link of await demo.waitForOutput(/(\S+#token=\S+)/, /(\S+#api-key=\S+)/)) {
      await withPageAt(browser!, link, async (top) => {
        const page = link.includes('#token=') ? top.frameLocator('iframe') : top;
        for (const name of ['Alter an event', 'Hide an event']) {
          await page.getByRole('button', { name }).click();
          await page.getByRole('alert').getByText('Verification failed').waitFor();
          expect(await page.locator('.open').count()).toBe(0);
          await page.getByRole('button', { name: 'Undo' }).click();
          await page.locator('.verdict-line[data-status=verified]').waitFor();
        }
      });
    }
  }),
);

browserTest('names the staff who acted on an erased user, and never that user', () =>
  withProcesses(async (processes, directory) => {
    const demo = processes.start(['demo'], { env: { TMPDIR: directory } });
    const [link = ''] = await demo.waitForOutput(/(\S+#token=\S+)/);
    await withPageAt(browser!, link.replace('#', `?query=targets.id=${USERS.noah.id}#`), async (page) => {
      const erased = page.frameLocator('iframe').locator('[data-payload=erased]');
      await erased
        .locator('.who', { hasText: /Alice Ng|Priya Raman|Benjamin Roth/ })
        .first()
        .waitFor();
      expect((await erased.allInnerTexts()).join()).not.toMatch(RegExp(`Noah|${USERS.noah.id.slice(-6)}`));
    });
  }),
);
