// `npm run generate screenshots -- FILE` writes docs/pictures/*.webp. FILE has the CloudTrail
// records of github.com/invictus-ir/aws_dataset, one per line. The other events come from qed demo.
// The pictures need Linux, and the font Inter: Debian's package is fonts-inter.
import { execFileSync } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Page } from 'playwright-core';
import { USERS } from '../../cmd/demo/directory.ts';
import { parseTrace } from '../../src/server/consensus/trace/format.ts';
import { readConsole } from '../../src/server/api/console-routes.ts';
import { findBrowser, startBrowser } from '../e2e/browser.ts';
import { withProcesses, type Processes } from '../e2e/harness/processes.ts';
import { searchCompletely } from '../e2e/pages.ts';
import { runQed } from '../fixtures/run-client.ts';
import { API_KEY, withTestServer, type TestServer } from '../fixtures/test-server.ts';
import { ROOT } from '../project/sources.ts';

const SCALE = 1.5;
/** The footer names the software version. */
const WITHOUT_FOOTER = { y: 0, height: 768 };
/** The pages use the system's font, which this file of Fontconfig makes Inter. */
const FONT_SETTINGS = join(import.meta.dirname, 'fonts.conf');

const [cloudTrailPath] = process.argv.slice(2);
const browserPath = findBrowser();
const pages = readConsole();
if (cloudTrailPath === undefined) throw new Error('pass a file of CloudTrail records');
if (browserPath === undefined || !pages) throw new Error('this needs Chromium, and npm run build');
process.env['FONTCONFIG_FILE'] = FONT_SETTINGS;
if (!execFileSync('fc-match', ['sans'], { encoding: 'utf8' }).includes('Inter'))
  throw new Error('this needs the font Inter');

const browser = await startBrowser(browserPath);
try {
  const options = { origin: 'example.org/audit', console: pages, now: Date.now };
  await withTestServer(cloudTrailPictures, options);
  await withProcesses(demoPictures);
  await watchPicture();
} finally {
  await browser.close();
}

async function cloudTrailPictures({ url }: TestServer): Promise<void> {
  await qed('rules', 'set', '--preset', 'cloudtrail', '--endpoint', url, '-k', API_KEY);
  await qed('import', cloudTrailPath!, '--endpoint', url, '-k', API_KEY);
  const page = await open(`${url}/#api-key=${API_KEY}`);
  await search(page, 'q=errorCode:* -actor:benjamin');
  await page.getByText('Drag to zoom').waitFor();
  await picture(page, 'console', WITHOUT_FOOTER);
  await openEvent(page);
  await page.getByText('What was checked').scrollIntoViewIfNeeded();
  await picture(page, 'proof', WITHOUT_FOOTER);
  await page.close();
}

async function demoPictures(processes: Processes, directory: string): Promise<void> {
  const demo = processes.start('demo', { script: join(ROOT, 'dist/bin/qed'), env: { TMPDIR: directory } });
  const [link = '', url = '', key = '', trust = ''] = await demo.waitForOutput(
    /(\S+#token=\S+)/,
    /QED_ENDPOINT=(\S+)/,
    /QED_API_KEY=(\S+)/,
    /QED_TRUST=(\S+)/,
  );
  const removeToolbar = "document.querySelector('#tamper').remove()";

  const viewer = await open(link, 1400, 740);
  await surroundWithHost(viewer);
  const frame = viewer.frameLocator('iframe');
  await frame.locator('.verdict-line[data-status=verified]').waitFor();
  await frame.getByText('viewed a document').first().waitFor();
  await viewer.frames().at(-1)!.evaluate(removeToolbar);
  await picture(viewer, 'viewer');
  await viewer.close();

  const operator = await open(`${url}/#api-key=${key}`, 1280, 850);
  await operator.evaluate(removeToolbar);
  await search(operator, `tenant=acme&q=actor.id:${USERS.noah.id}`);
  await openEvent(operator);
  await picture(operator, 'erasure', { y: 0, height: 818 });
  await operator.close();

  const report = join(directory, 'audit.html');
  await qed('audit', url, '-k', key, '--trust', trust, '--report', report);
  await picture(await open(`file://${report}`, 860, 890), 'report');

  const tampered = await open(link, 1100, 570);
  const inner = tampered.frameLocator('iframe');
  await inner.getByRole('button', { name: 'Alter an event' }).click();
  await inner.getByRole('alert').getByText('Verification failed').waitFor();
  await picture(tampered, 'tamper');
  await tampered.close();
}

/** Puts the navigation of an application around the demo's viewer. */
async function surroundWithHost(page: Page): Promise<void> {
  const host = await readFile(join(import.meta.dirname, 'host.html'), 'utf8');
  await page.evaluate(`document.body.insertAdjacentHTML('afterbegin', ${JSON.stringify(host)})`);
}

/** Captures the partition scenario just after the leader that is cut off has stepped down. */
async function watchPicture(): Promise<void> {
  const { events } = parseTrace(
    await readFile(join(ROOT, 'src/web/watch/scenarios/partition.jsonl'), 'utf8'),
  );
  const states = events.filter((event) => event.kind === 'state');
  const oldLeader = states.find(({ role }) => role === 'leader')!;
  const stepDown = states.find(({ node, role }) => node === oldLeader.node && role !== 'leader')!;
  const page = await open(`file://${join(ROOT, 'dist/web/watch.html')}`, 720, 1000);
  await page.getByRole('button', { name: 'Network partition' }).click();
  await page.getByRole('button', { name: 'Pause', exact: true }).click();
  await page.getByRole('slider', { name: 'Time' }).fill(String(stepDown.at + 10));
  const drawing = (await page.locator('.watch > svg').boundingBox())!;
  await picture(page, 'watch', { y: drawing.y - 8, height: drawing.height + 16 });
}

async function qed(...args: string[]): Promise<void> {
  const { exitCode, out, err } = await runQed(args);
  if (exitCode !== 0) throw new Error(`qed ${args[0]} failed: ${out}${err}`);
}

async function open(url: string, width = 1280, height = 800): Promise<Page> {
  const page = await browser.newPage({
    viewport: { width, height },
    deviceScaleFactor: SCALE,
    timezoneId: 'UTC',
  });
  page.setDefaultTimeout(120_000);
  await page.goto(url);
  return page;
}

async function search(page: Page, view: string): Promise<void> {
  await page.goto(new URL(`#/?${view}`, page.url()).href);
  await searchCompletely(page, /^[\d,]+ events for/);
}

async function openEvent(page: Page): Promise<void> {
  await page.locator('.open').nth(2).click();
  await page.locator('.detail-badge').waitFor();
}

/** WebP is a third the size of PNG. */
async function picture(page: Page, name: string, part?: { y: number; height: number }): Promise<void> {
  await page.mouse.move(0, 0);
  const session = await page.context().newCDPSession(page);
  const { data } = await session.send('Page.captureScreenshot', {
    format: 'webp',
    quality: 80,
    clip: { x: 0, y: 0, ...page.viewportSize()!, ...part, scale: SCALE },
  });
  const path = join(ROOT, 'docs', 'pictures', `${name}.webp`);
  const bytes = Buffer.from(data, 'base64');
  await writeFile(path, bytes);
  console.log(`${path}: ${Math.round(bytes.length / 1000)} kB`);
}
