// `npm run bench console`: in Chromium, the time to the first rows of a small and a large log, the
// first screen, frame times while scrolling, and the compressed size. Options: --events, --rows,
// --runs. With --url and --api-key, it times only the first screen of a node that already runs,
// for each --view, such as "tenant=acme&q=denied".
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type Browser, type Page } from 'playwright-core';
import { createClient, type Client } from '../../src/client/client.ts';
import { labelledEvents } from '../fixtures/labelled-events.ts';
import { findBrowser, startBrowser } from '../e2e/browser.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { describeMachine, spread, untilIdle } from './machine.ts';
import { API_KEY, BULK_CONNECTIONS, BULK_EVENTS, qedPost, startQed } from './servers.ts';

const { values } = parseArgs({
  options: {
    events: { type: 'string', default: '1000000' },
    rows: { type: 'string', default: '10000' },
    runs: { type: 'string', default: '7' },
    url: { type: 'string' },
    'api-key': { type: 'string', default: process.env['QED_API_KEY'] ?? '' },
    view: { type: 'string', multiple: true, default: [''] },
  },
});
const events = Number(values.events);
const runs = Number(values.runs);
const rows = Math.min(Number(values.rows), events);
const SMALL = 1_000;
const TENANT = 'acme';

const VERIFIED_ROWS = `document.querySelector('.verdict-line:is([data-status=verified], [data-status=partial])') &&
  document.querySelector('tr[data-version]') && performance.now()`;

/** The parts of the first screen. Top values count only if they cover more than a sample. */
const PARTS = {
  rows: 'tr[data-version]',
  count: 'table[aria-rowcount]:not([aria-rowcount="-1"])',
  histogram: '.histogram-bars',
  'top values': '.top-values:not([data-sample])',
};

/** Records when each part first appears, in milliseconds since the navigation. */
const WATCH_PARTS = `globalThis.shownAt = {};
  new MutationObserver(() => {
    for (const [name, selector] of ${JSON.stringify(Object.entries(PARTS))})
      if (document.querySelector(selector)) shownAt[name] ??= performance.now();
  }).observe(document, { subtree: true, childList: true, attributes: true });`;

/** Scrolls by half a viewport per frame, and returns the frame times. */
const SCROLL = `(async () => {
  const scroller = document.querySelector('.rows');
  const frames = [];
  let [last, progressAt, reached] = [await new Promise(requestAnimationFrame), performance.now(), 0];
  while (reached <= ${rows}) {
    scroller.scrollTop += scroller.clientHeight / 2;
    const now = await new Promise(requestAnimationFrame);
    frames.push(now - last);
    last = now;
    const index = Number([...scroller.querySelectorAll('tr[data-version]')].at(-1).ariaRowIndex);
    if (index > reached) [reached, progressAt] = [index, now];
    if (now - progressAt > 30000) throw new Error('scrolling stopped at row ' + reached);
  }
  return frames;
})()`;

const TRANSFERRED = `performance.getEntries()
  .filter(({ entryType, initiatorType }) => /navigation|resource/.test(entryType) && initiatorType !== 'fetch')
  .reduce((sum, { encodedBodySize }) => sum + encodedBodySize, 0)`;

const quantile = (times: readonly number[], share: number): number =>
  times.toSorted((a, b) => a - b)[Math.floor(share * (times.length - 1))]!;

/** Opens the console with an empty cache. */
async function visit<Result>(
  browser: Browser,
  client: Client,
  work: (page: Page, firstRowsMs: number) => Promise<Result>,
): Promise<Result> {
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, bypassCSP: true });
  try {
    await page.goto((await client.createViewerToken()).link, { waitUntil: 'commit' });
    return await work(page, Number(await (await page.waitForFunction(VERIFIED_ROWS)).jsonValue()));
  } finally {
    await page.close();
  }
}

/** Each run has an empty browser cache. The view needs matches and a column. */
async function timeFirstScreen(browser: Browser, url: string, apiKey: string, view: string): Promise<void> {
  const visits: Record<string, number>[] = [];
  for (let run = 0; run <= runs; run++) {
    const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, bypassCSP: true });
    await page.addInitScript(
      `sessionStorage.setItem('qed.api-key', ${JSON.stringify(apiKey)}); ${WATCH_PARTS}`,
    );
    await page.goto(new URL(`#/?${view}`, url).href, { waitUntil: 'commit' });
    await page
      .waitForFunction(`Object.keys(shownAt).length === ${Object.keys(PARTS).length}`, undefined, {
        polling: 100,
      })
      .catch(async () => {
        const shown = await page.evaluate<string>('JSON.stringify(shownAt)');
        const text = await page.innerText('body');
        throw new Error(`the first screen has only ${shown}: ${text.slice(0, 1_000)}`);
      });
    visits.push(await page.evaluate('shownAt'));
    if (run === 0) console.log(`first screen of "${view}": ${await page.textContent('.statement')}`);
    await page.close();
  }
  for (const name of Object.keys(PARTS)) {
    const [first = NaN, ...later] = visits.map((shownAt) => shownAt[name]!);
    console.log(`  ${name.padEnd(12)}${spread(later, 0)} ms; ${first.toFixed(0)} ms on the first visit`);
  }
}

/** Bypasses the client, whose verification of each receipt is not under test. */
function* fillRequests(size: number): Generator<Buffer> {
  const next = labelledEvents(1);
  for (let left = size; left > 0; left -= BULK_EVENTS) {
    const batch = Array.from({ length: Math.min(left, BULK_EVENTS) }, () => ({
      ...next(Date.now()),
      tenant: TENANT,
    }));
    yield qedPost('/events/bulk', Buffer.from(JSON.stringify({ events: batch })).toString('latin1'));
  }
}

async function measure(browser: Browser, small: Client, large: Client): Promise<void> {
  const times: [number[], number[]] = [[], []];
  // Alternating the logs cancels drift. The first round is a warm-up.
  for (let run = 0; run <= runs; run++)
    for (const [i, client] of [small, large].entries())
      times[i]!.push(await visit(browser, client, (_page, ms) => Promise.resolve(ms)));
  const [few = 0, many = 0] = times.map((list) => quantile(list.slice(1), 0.5));
  console.log(
    `first verified rows, median of ${runs}: ${few.toFixed(0)} ms with ${SMALL} events, ` +
      `${many.toFixed(0)} ms with ${events}; ratio ${(many / few).toFixed(2)} (target: at most 2)`,
  );
  await visit(browser, large, async (page) => {
    const bytes = await page.evaluate<number>(TRANSFERRED);
    console.log(`compressed size: ${(bytes / 1000).toFixed(1)} kB (target: at most 170)`);
    const frames = await page.evaluate<number[]>(SCROLL);
    await page.waitForFunction(VERIFIED_ROWS);
    const [median, p95, p99, max] = [0.5, 0.95, 0.99, 1].map((share) => quantile(frames, share).toFixed(0));
    const seconds = (frames.reduce((sum, ms) => sum + ms) / 1000).toFixed(1);
    console.log(
      `scrolling through ${rows} verified rows: ${frames.length} frames in ${seconds} s; ` +
        `median ${median} ms, p95 ${p95} ms, p99 ${p99} ms, max ${max} ms`,
    );
  });
}

async function measureOwnLogs(browser: Browser): Promise<void> {
  await withProcesses(async (processes, directory) => {
    async function startLog(name: string, size: number) {
      const qed = await startQed(processes, join(directory, name));
      const seconds = await sendAll(qed, BULK_CONNECTIONS, fillRequests(size));
      console.log(`appended ${size} events in ${seconds.toFixed(1)} s`);
      await untilIdle(qed.pid());
      const client = createClient({ endpoints: [qed.url], trust: qed.vkey, apiKey: API_KEY, tenant: TENANT });
      return { url: qed.url, client };
    }
    const small = await startLog('small', SMALL);
    const large = await startLog('large', events);
    await measure(browser, small.client, large.client);
    for (const view of values.view) await timeFirstScreen(browser, large.url, API_KEY, view);
  });
}

const browserPath = findBrowser();
if (browserPath === undefined) throw new Error('no browser found; set CHROME_PATH or install chromium');
console.log(describeMachine());
const chromium = await startBrowser(browserPath);
try {
  if (values.url === undefined) await measureOwnLogs(chromium);
  else for (const view of values.view) await timeFirstScreen(chromium, values.url, values['api-key'], view);
} finally {
  await chromium.close();
}
