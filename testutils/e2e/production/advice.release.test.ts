// Follows all advice of the two production guides at once. A standby key and cosignatures exclude
// each other, so there are two set-ups.
import { join } from 'node:path';
import { itUnless } from '../../fixtures/prerequisites.ts';
import { ROOT } from '../../project/sources.ts';
import { expectNoRuleToFire, scrape, type Scrape } from './alert-rules.ts';
import { missingProgram, startApplication, startBuckets } from './application.ts';
import { startHardenedCluster } from './hardened-cluster.ts';
import { startOneMachine } from './one-machine.ts';
import { toFlag, type SetUp } from './set-up.ts';
import { read, withSite, type Site } from './site.ts';

const MINUTE_MS = 60_000;
const TIMEOUT_MS = 20 * MINUTE_MS;

/** The settings in a text: qed's flags, also as variables, and the parameters of a bucket's URL. */
function settingsIn(text: string): string[] {
  const flags = read(join(ROOT, 'docs/reference/cli.md')).match(/--\w[\w-]*/g)!;
  return Array.from(text.matchAll(/--[\w-]+|QED_\w+|(?<=[?&])[\w-]+=/g), ([name]) => name)
    .filter((name) => !name.startsWith('--') || flags.includes(name))
    .map(toFlag);
}

/**
 * A paragraph or list item that begins with "Never" names what must stay switched off, and so does
 * "Remove" before a variable.
 */
function expectToCover(site: Site, page: string): void {
  const parts = read(join(ROOT, 'docs/guides', page)).split(/\n\n|\n(?=- )/);
  const advice = parts
    .filter((part) => !/^\W*Never/.test(part))
    .join('\n')
    .replaceAll(/docker compose up[ \w-]*|Remove `QED_\w+`/g, '');
  const used = settingsIn(site.used.join('\n'));
  expect(settingsIn(advice).filter((name) => !used.includes(name))).toEqual([]);
}

async function liveThrough(site: Site, setUp: SetUp): Promise<void> {
  async function expectHealthy(): Promise<void> {
    for (const name of site.running())
      await site.get(`@${name}/${/store|auditor|monitor/.test(name) ? 'healthcheck' : 'health'}`);
    await setUp.expectHealthy();
  }
  async function expectAllWell(): Promise<void> {
    await site.eventually(expectHealthy);
    await setUp.expectToWork();
    await site.eventually(expectHealthy);
    // The jobs' next runs are a day or more away.
    for (const job of ['backup', 'audit']) await site.eventually(() => site.runJob(job), 5_000);
  }
  async function idle(minutes: number): Promise<void> {
    const scrapes: Scrape[] = [];
    for (let minute = 0; minute < minutes; minute++) {
      await site.pass(MINUTE_MS);
      await expectHealthy();
      scrapes.push(await scrape(site));
    }
    expectNoRuleToFire(scrapes);
  }

  await expectAllWell();
  await idle(60);
  await expectAllWell();
  await setUp.restart();
  await expectAllWell();
  await setUp.changeKey();
  await expectAllWell();
  // Alerts have delays.
  await idle(6);
}

itUnless(missingProgram)(
  'one machine survives an idle hour, a restart and a key change, and grows into three',
  () =>
    withSite(async (site) => {
      await startBuckets(site);
      const setUp = await startOneMachine(site, await startApplication(site));
      await liveThrough(site, setUp);
      await setUp.replaceApplicationKey();
      await setUp.expectToWork();
      await setUp.confirmClock();
      await setUp.replaceDisk();
      await setUp.expectToWork();
      await setUp.outgrow();
      await setUp.expectToWork();
      expectToCover(site, 'production.md');
    }),
  TIMEOUT_MS,
);

itUnless(missingProgram)(
  'a hardened cluster survives an idle hour, a restart and a key change',
  () =>
    withSite(async (site) => {
      await startBuckets(site);
      await liveThrough(site, await startHardenedCluster(site, await startApplication(site)));
      expectToCover(site, 'hardening.md');
    }),
  TIMEOUT_MS,
);
