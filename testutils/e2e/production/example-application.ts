// Runs examples/audit-trail as on a hosting platform: it has application.env and the trust file,
// and no address but the proxy's.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Page } from 'playwright-core';
import { startBrowser } from '../browser.ts';
import { copyExample } from '../examples/install-example.ts';
import { withProcesses, type RunningProcess } from '../harness/processes.ts';
import { waitForText, waitForVerdict } from '../pages.ts';
import { DEADLINE_MS, readVariables } from './local-compose.ts';
import { eventually, type Machine } from './machine.ts';

/** The machine must already run the feed. */
export function expectExampleWorks(browserPath: string, machine: Machine): Promise<void> {
  const { application, compose, run } = machine;
  return withProcesses(async (processes, directory) => {
    const settings = readVariables(compose.place('/etc/qed/application.env'));
    expect(settings['QED_ENDPOINT']).toBe(compose.caddy.url);
    const env = {
      ...settings,
      QED_TRUST: compose.place('/etc/qed/trust/trust.txt'),
      NODE_EXTRA_CA_CERTS: compose.caddy.caPath,
      PORT: '0',
    };
    const example = copyExample('audit-trail', directory);
    const app = processes.start([], { script: join(example, 'app.js'), env });
    const siem = processes.start([], { script: join(example, 'siem.js'), env: { PORT: '0' } });
    const feedFile = compose.place('/etc/qed/feed.env');
    const feedSettings = readFileSync(feedFile, 'utf8');
    const browser = await startBrowser(browserPath);
    try {
      [application.example] = await app.waitForOutput(/listening at (\S+)/);
      await run(`echo "QED_NAMES_URL='https://app.example.org/internal/names'" >> /etc/qed/feed.env
        docker compose up --detach --wait`);
      const page = await browser.newPage({ ignoreHTTPSErrors: true });
      page.setDefaultTimeout(DEADLINE_MS);
      await page.goto(application.url);
      await useAsCustomer(page, siem);
    } finally {
      await browser.close();
      application.example = undefined;
      writeFileSync(feedFile, feedSettings);
      await run('docker compose up --detach --wait');
    }
  });
}

async function useAsCustomer(page: Page, siem: RunningProcess): Promise<void> {
  const press = (name: string) => page.getByRole('button', { name }).click();
  const frame = page.frameLocator('iframe');
  // A user's first action also records their sign-in.
  await waitForVerdict(frame, 'verified', /^2 events/);
  await press('Share');
  await waitForVerdict(frame, 'verified', /^4 events/);
  await press('History');
  await waitForText(page, 'Alice Ng shared a document');

  await page.getByRole('link', { name: 'Settings' }).click();
  await waitForText(page, 'Dana Weiss viewed the trail');
  const [destination] = await siem.waitForOutput(/listening at (\S+)/);
  await page.getByLabel('URL').fill(destination!);
  await page.getByLabel('Authorization').fill('Bearer demo');
  await press('Save stream');
  await page.locator('[data-state=current]').waitFor();

  await waitForText(page, 'kept for 365 days');
  for (const [plan, outcome] of [
    ['Enterprise', 'kept for 2557 days'],
    ['Business', 'kept for 365 days'],
  ] as const) {
    await page.getByLabel('Plan').selectOption(plan);
    await press('Change plan');
    await waitForText(page, outcome);
  }
  await eventually(() => expect(siem.output().match(/"action":"plan\.changed"/g)).toHaveLength(2));
  expect(siem.output()).toContain('"name":"Dana Weiss"');
}
