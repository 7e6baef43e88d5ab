// `npm run bench viewer`: in Chromium, what the viewer downloads and how long it takes until its
// verdict, and what that costs the node, for tenants of several sizes. Options: --events (several
// times), --runs, and --directory, which keeps the logs for the next run. --only time or --only
// bytes runs one part.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { type Browser, type Page } from 'playwright-core';
import { median } from '../../cmd/cluster/print-status.ts';
import { writeFileAtomicSync } from '../../src/core/base/atomic-file.ts';
import { createClient } from '../../src/client/client.ts';
import { PRESETS } from '../../src/server/administration/label-rules/presets.ts';
import { PAGE_BYTES } from '../../src/server/state/event-page.ts';
import { CHECK_BYTES } from '../../src/web/viewer/search-limits.ts';
import { findBrowser, startBrowser } from '../e2e/browser.ts';
import { withProcesses, type Processes } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { cpuMsOf, describeMachine, elapsed, report, spread, untilIdle } from './machine.ts';
import { API_KEY, BULK_CONNECTIONS, BULK_EVENTS, qedPost, startQed } from './servers.ts';

const { values } = parseArgs({
  options: {
    events: { type: 'string', multiple: true, default: ['3000', '10000', '50000', '1000000'] },
    runs: { type: 'string', default: '7' },
    only: { type: 'string' },
    directory: { type: 'string' },
  },
});
const runs = Number(values.runs);
const TENANT = 'acme';
const DAY_MS = 86_400_000;
const DAYS = 10;
/** The node's clock is set this many times while a trail is logged. */
const TICKS = 100;
const CLOCK_POLL_MS = 10;
/** A page is idle once it has had no request of a search in flight for this long. */
const IDLE_MS = 500;
/** The target for a step that the index answers. */
const INDEXED_BYTES_MAX = 1_000_000;
/** A trail of up to this many events must verify every step without a click. */
const CHECKED_EVENTS_MAX = 10_000;

/** Adds the offset in a file to the node's clock, so that events are logged on their own day. */
const CLOCK = `const now = Date.now;
const read = () => Number(require('node:fs').readFileSync(__dirname + '/offset', 'utf8'));
let offset = read();
setInterval(() => (offset = read()), ${CLOCK_POLL_MS}).unref();
Date.now = () => now() + offset;`;

/** An event of about 350 bytes. There are 40 people, 20 actions and 100 objects. */
function eventAt(i: number, time: number): string {
  const target =
    i % 7 === 0 ? { type: 'user', id: `usr_${i % 37}` } : { type: 'order', id: `order_${i % 100}` };
  return JSON.stringify({
    action: `order.step${i % 20}`,
    actor: { id: `usr_${i % 40}` },
    targets: [target],
    occurredAt: new Date(time).toISOString(),
    salt: randomUUID(),
    context: {
      ip: '203.0.113.7',
      userAgent: 'Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/156.0.0.0',
    },
    details: { reason: i % 1_000 === 0 ? 'chargeback' : i % 5 === 0 ? 'refund' : 'routine' },
  });
}

function* batches(from: number, to: number, time: number): Generator<Buffer> {
  for (let first = from; first < to; first += BULK_EVENTS) {
    const length = Math.min(BULK_EVENTS, to - first);
    const events = Array.from({ length }, (_, i) => ({ event: eventAt(first + i, time), tenant: TENANT }));
    yield qedPost('/events/bulk', JSON.stringify({ events }));
  }
}

/** Logs a trail evenly over the past days, and returns the day in its middle. */
async function fill(processes: Processes, root: string, size: number): Promise<string> {
  const start = (Math.floor(Date.now() / DAY_MS) - DAYS) * DAY_MS;
  const setClock = (time: number) => writeFileAtomicSync(join(root, 'offset'), String(time - Date.now()));
  rmSync(root, { recursive: true, force: true });
  mkdirSync(root, { recursive: true });
  writeFileSync(join(root, 'clock.cjs'), CLOCK);
  setClock(start - DAY_MS);
  const env = { NODE_OPTIONS: `--require=${join(root, 'clock.cjs')}` };
  const qed = await startQed(processes, join(root, 'log'), [], { env });
  await sendAll(qed, 1, [qedPost('/rules', JSON.stringify({ rules: PRESETS.audit }))].values());
  const eventsBefore = (tick: number) => Math.round((size * tick) / TICKS);
  for (let tick = 0; tick < TICKS; tick++) {
    const time = start + (tick * DAYS * DAY_MS) / TICKS;
    setClock(time);
    await sleep(5 * CLOCK_POLL_MS);
    await sendAll(qed, BULK_CONNECTIONS, batches(eventsBefore(tick), eventsBefore(tick + 1), time));
  }
  await untilIdle(qed.pid());
  await qed.stop('SIGTERM');
  return new Date(start + (DAYS / 2) * DAY_MS).toISOString().slice(0, 10);
}

async function openTrail(processes: Processes, directory: string, size: number) {
  const root = resolve(directory, `viewer-${size}`);
  const done = join(root, 'day');
  if (!existsSync(done)) writeFileSync(done, await fill(processes, root, size));
  const qed = await startQed(processes, join(root, 'log'));
  const client = createClient({ endpoints: [qed.url], trust: qed.vkey, apiKey: API_KEY, tenant: TENANT });
  const { link } = await client.createViewerToken();
  await untilIdle(qed.pid());
  return { size, link, pid: qed.pid(), day: readFileSync(done, 'utf8') };
}

type Trail = Awaited<ReturnType<typeof openTrail>>;

const press = (page: Page, name: RegExp) =>
  page.locator('.query').getByRole('button', { name }).first().click();

async function choose(page: Page, menu: RegExp, item: RegExp): Promise<void> {
  await press(page, menu);
  // The list of the menu counts as a part of the choice.
  await page.waitForResponse(/\/search$/);
  await press(page, item);
}

async function chooseDay(page: Page, { day }: Trail): Promise<void> {
  await press(page, /^Period/);
  for (const name of ['since', 'until']) await page.fill(`input[name=${name}]`, day);
  await press(page, /^Apply/);
}

async function search(page: Page, word: string): Promise<void> {
  await page.getByRole('combobox').fill(word);
  await page.keyboard.press('Enter');
}

interface Step {
  readonly name: string;
  readonly act?: (page: Page, trail: Trail) => Promise<void>;
  readonly zone?: string;
  /** True if the step reads events that do not match, and so may need an unasked check. */
  readonly scans?: boolean;
}

const STEPS: readonly Step[] = [
  { name: 'a visit' },
  { name: 'a person', act: (page) => choose(page, /^Person/, /^usr_12/) },
  { name: 'an action', act: (page) => choose(page, /^Action/, /step ?12/i) },
  {
    name: 'an object',
    act: (page) =>
      page
        .locator('td.target')
        .getByText(/order_/)
        .first()
        .click(),
  },
  { name: 'a UTC day', act: chooseDay },
  { name: 'a day in New York', act: chooseDay, zone: 'America/New_York', scans: true },
  { name: 'a word in 1 of 5', act: (page) => search(page, 'refund'), scans: true },
  { name: 'a word in 1 of 1,000', act: (page) => search(page, 'chargeback'), scans: true },
];

/** Returns a function that waits for an idle page, and takes the bytes since its last call. */
function meter(page: Page): () => Promise<number> {
  const sizes: Promise<number>[] = [];
  page.on('request', (request) => {
    if (request.resourceType() !== 'fetch') return;
    const size = request.sizes().then((all) => all.responseBodySize + all.responseHeadersSize);
    sizes.push(size.catch(() => 0));
  });
  return async () => {
    let bytes = 0;
    do {
      await page.waitForSelector('.verdict-line:not([data-running])', { timeout: 120_000 });
      for (const size of sizes.splice(0)) bytes += await size;
      await sleep(IDLE_MS);
    } while (sizes.length > 0);
    return bytes;
  };
}

async function measureBytes(
  browser: Browser,
  trail: Trail,
  { name, act, zone = 'UTC', scans }: Step,
): Promise<void> {
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, timezoneId: zone });
  const takeBytes = meter(page);
  let cpuBefore = cpuMsOf(trail.pid);
  await page.goto(trail.link);
  if (act) {
    await takeBytes();
    cpuBefore = cpuMsOf(trail.pid);
    await act(page, trail);
  }
  const bytes = await takeBytes();
  const cpuMs = (cpuMsOf(trail.pid) - cpuBefore).toFixed(0);
  const badge = await page.innerText('.verdict > button');
  const cost = `${(bytes / 1e6).toFixed(2).padStart(5)} MB, ${cpuMs.padStart(4)} ms of the node's CPU`;
  const mustVerify = !scans || trail.size <= CHECKED_EVENTS_MAX;
  const bytesMax = scans ? CHECK_BYTES : INDEXED_BYTES_MAX;
  // Two requests can be in flight when a check reaches its limit.
  const fits = bytes <= bytesMax + (scans ? 2 * PAGE_BYTES : 0);
  report(
    `  ${name.padEnd(22)}${cost}  ${await page.innerText('.answer')}; ${badge}`,
    `${mustVerify ? 'verified ' : ''}within ${bytesMax / 1e6} MB`,
    fits && (!mustVerify || badge.startsWith('Verified')),
  );
  await page.close();
}

/** The time from the navigation until "Verified", with an empty browser cache. */
async function timeVisit(browser: Browser, { link }: Trail): Promise<number> {
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, bypassCSP: true });
  const ms = await elapsed(async () => {
    await page.goto(link, { waitUntil: 'commit' });
    await page.waitForFunction(`document.querySelector('.verdict-line[data-status=verified]')`);
  });
  await page.close();
  return ms;
}

async function measureTimes(browser: Browser, trails: readonly Trail[]): Promise<void> {
  const times = trails.map((): number[] => []);
  // Alternating the logs cancels drift. The first round is a warm-up.
  for (let run = 0; run <= runs; run++)
    for (const [i, trail] of trails.entries()) times[i]!.push(await timeVisit(browser, trail));
  const counted = times.map((all) => all.slice(1));
  for (const [i, { size }] of trails.entries()) {
    const ratio = (median(counted[i]!) / median(counted[0]!)).toFixed(2);
    console.log(
      `${size} events: verified after ${spread(counted[i]!, 0)} ms, ratio ${ratio} (target: at most 1.5)`,
    );
  }
}

async function measure(browser: Browser, trails: readonly Trail[]): Promise<void> {
  if (values.only !== 'bytes') await measureTimes(browser, trails);
  if (values.only === 'time') return;
  for (const trail of trails) {
    console.log(`${trail.size} events`);
    for (const step of STEPS) await measureBytes(browser, trail, step);
  }
}

console.log(`${describeMachine()}; events of ${eventAt(11, 0).length} bytes`);
await withProcesses(async (processes, directory) => {
  const trails: Trail[] = [];
  for (const size of values.events)
    trails.push(await openTrail(processes, values.directory ?? directory, Number(size)));
  const browser = await startBrowser(findBrowser() ?? assert.fail('set CHROME_PATH or install chromium'));
  await measure(browser, trails).finally(() => browser.close());
});
