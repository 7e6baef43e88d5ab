// Web test helpers: load the pages, and collect browser errors and accessibility violations.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { gzipSync } from 'node:zlib';
import { type Frame, type Page } from 'playwright-core';
import { readConsole, type ConsolePages } from '../../src/server/api/console-routes.ts';
import { findBrowser } from './browser.ts';

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** The console in `dist/web`. */
export function builtConsole(): ConsolePages {
  const pages = readConsole();
  if (!pages) throw new Error('there is no dist; run npm run build');
  return pages;
}

export function compressedSize(files: Iterable<{ readonly bytes: Buffer }>): number {
  return [...files].reduce((sum, { bytes }) => sum + gzipSync(bytes, { level: 9 }).length, 0);
}

/** Declares browser tests. Skips them with an install hint if there is no browser. */
export function describeInBrowser(tests: (browserPath: string) => void): void {
  const path = findBrowser();
  if (path !== undefined) describe('in a browser', () => tests(path));
  else
    it.skip('works in a browser: skipped, no browser found; set CHROME_PATH or install chromium', () =>
      undefined);
}

/** Collects browser errors and requests outside `url`. */
export function collectPageErrors(page: Page, url: string, errors: string[] = []): string[] {
  page.on('console', (message) => message.type() === 'error' && errors.push(message.text()));
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('request', (request) => {
    if (!request.url().startsWith(url)) errors.push(request.url());
  });
  return errors;
}

/** Returns the axe-core accessibility violations for each color scheme. */
export async function findA11yViolations(
  page: Page,
  schemes: readonly ('light' | 'dark')[] = ['light', 'dark'],
  frame: Frame = page.mainFrame(),
): Promise<string[]> {
  const found: string[] = [];
  if (await frame.evaluate('!globalThis.axe')) await frame.evaluate(AXE);
  for (const colorScheme of schemes) {
    await page.emulateMedia({ colorScheme });
    // Only colors differ between the schemes.
    const rules = colorScheme === schemes[0] ? {} : { runOnly: ['color-contrast', 'link-in-text-block'] };
    const options = JSON.stringify({ resultTypes: ['violations'], ...rules });
    const here = await frame.evaluate<string[]>(
      `axe.run(${options}).then(({ violations }) => violations.map(({ id, impact, nodes }) => [impact, id, nodes[0].html].join(' ')))`,
    );
    found.push(...here.map((one) => `${colorScheme}: ${one}`));
  }
  return found;
}

/** Waits until the verdict has this status, and this exact statement behind its badge. */
export function waitForVerdict(page: Pick<Page, 'locator'>, status: string, hasText: RegExp): Promise<void> {
  return page
    .locator(`.verdict-line[data-status=${status}] .statement`, { hasText })
    .waitFor({ state: 'attached' });
}

/** Waits for the console's answer, and for its complete search, which it starts if that waits. */
export async function searchCompletely(page: Page, hasText: RegExp): Promise<void> {
  await page.locator('.statement', { hasText }).waitFor({ state: 'attached' });
  await page.locator('.scan[data-state=running]').waitFor({ state: 'detached' });
  for (const button of await page.locator('.scan button').all()) await button.click();
  await page.locator('.scan').waitFor({ state: 'detached' });
  await waitForVerdict(page, 'verified', hasText);
}

/** Waits until the text is visible. */
export const waitForText = (page: Page, text: string | RegExp) => page.getByText(text).first().waitFor();

/** The person, action and target of each row of the viewer. */
export const activityCells = (frame: Pick<Page, 'locator'>) =>
  frame.locator('td:is(.who, .what, .target)').allTextContents();

/** Opens the closed section of the viewer's event, and waits until its proof is verified. */
export async function openProof(frame: Pick<Page, 'locator'>): Promise<void> {
  await frame.locator('.detail summary', { hasText: 'Proof' }).click();
  await frame.locator('.detail-badge').waitFor();
}

/** An expression for the number of rows that are wholly in view. */
export const WHOLE_ROWS = `[...document.querySelectorAll('[data-version]')].filter((row) =>
  row.getBoundingClientRect().bottom <= Math.min(innerHeight, row.closest('.rows').getBoundingClientRect().bottom)
).length`;
