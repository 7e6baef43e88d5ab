// Opens the viewer of the largest tenant and the explorer of all tenants in Chromium, and measures
// the time and the node's CPU until the first screen is complete.
import assert from 'node:assert/strict';
import { type Browser } from 'playwright-core';
import { median } from '../../../cmd/cluster/print-status.ts';
import { type Client } from '../../../src/client/client.ts';
import { findBrowser, startBrowser } from '../../e2e/browser.ts';
import { cpuMsOf, elapsed, untilIdle } from '../machine.ts';
import { API_KEY, type Qed } from '../servers.ts';

const VISITS = 7;
/** The rows, their count and the verdict. */
const VIEWER_PARTS = [
  'tr[data-version]',
  'table[aria-rowcount]:not([aria-rowcount="-1"])',
  '.verdict-line:is([data-status=verified], [data-status=partial])',
];
const EXPLORER_PARTS = [...VIEWER_PARTS, '.histogram-bars'];

/** The medians of several visits, each with an empty browser cache. The first is not counted. */
async function visit(browser: Browser, qed: Qed, url: string, parts: readonly string[], script = '') {
  const visits = [];
  for (let run = 0; run <= VISITS; run++) {
    const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, bypassCSP: true });
    await page.addInitScript(script);
    const before = cpuMsOf(qed.pid());
    const ms = await elapsed(async () => {
      await page.goto(url, { waitUntil: 'commit' });
      for (const part of parts) await page.waitForSelector(part);
    });
    // Further requests, such as for top values, count as the node's work too.
    await page.waitForLoadState('networkidle');
    visits.push({ ms, cpu: cpuMsOf(qed.pid()) - before });
    await page.close();
  }
  const counted = visits.slice(1);
  return { ms: median(counted.map(({ ms }) => ms)), cpu: median(counted.map(({ cpu }) => cpu)) };
}

export async function timeFirstScreens(qed: Qed, client: Client): Promise<Record<string, number>> {
  const browser = await startBrowser(findBrowser() ?? assert.fail('set CHROME_PATH or install chromium'));
  try {
    const { link } = await client.createViewerToken({ tenant: 'org_1' });
    await untilIdle(qed.pid());
    const viewer = await visit(browser, qed, link, VIEWER_PARTS);
    const signIn = `sessionStorage.setItem('qed.api-key', ${JSON.stringify(API_KEY)})`;
    const explorer = await visit(browser, qed, qed.url, EXPLORER_PARTS, signIn);
    return { viewer: viewer.ms, viewerCpu: viewer.cpu, explorer: explorer.ms, explorerCpu: explorer.cpu };
  } finally {
    await browser.close();
  }
}
