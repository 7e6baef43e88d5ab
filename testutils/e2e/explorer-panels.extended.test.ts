// The explorer's histogram, detail panel and exports in a real browser.
import { readFile } from 'node:fs/promises';
import { createClient } from '../../src/client/client.ts';
import { verifyFile } from '../../src/client/verify-file.ts';
import { labelledEvents } from '../fixtures/labelled-events.ts';
import { API_KEY, withTestServer } from '../fixtures/test-server.ts';
import { editEvents, withhold, withPageAt } from './browser.ts';
import {
  describeInBrowser,
  findA11yViolations,
  openProof,
  waitForText,
  waitForVerdict,
  builtConsole,
} from './pages.ts';

const START = Date.UTC(2026, 2, 1);
const HOUR = 3_600_000;

describeInBrowser((browserPath) => {
  it('does not show an event whose label names are missing as unlabelled', async () => {
    const options = { console: builtConsole() };
    await withTestServer(async ({ url, vkey }) => {
      await withPageAt(browserPath, 'about:blank', async (page) => {
        const rules = ['a', 'b'].map((name) => ({ name, pointer: '/n', type: 'value' }));
        const headers = { 'api-key': API_KEY };
        await page.request.post(`${url}/rules`, { headers, data: { rules }, failOnStatusCode: true });
        const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
        await client.add({}, { labels: ['actor:alice'] });
        await client.add({});
        const { version } = await client.add({ n: 'x'.repeat(150_000) }, { labels: ['actor:bob'] });

        await page.goto(`${url}/#/?event=${version}`);
        await page.getByLabel('API key').fill(API_KEY);
        await page.keyboard.press('Enter');
        await waitForVerdict(page, 'verified', /1 large event without label names/);
        await page.locator('.detail').getByText('their names are missing').waitFor();
        const rows = page.locator('tr[data-version]');
        expect(await rows.locator('.value').allInnerTexts()).toEqual(['(unknown)', '', 'alice']);
        expect(await rows.locator('.badge').allInnerTexts()).toEqual(['Label names missing']);
        await page.getByRole('button', { name: 'Export' }).click();
        const [file] = await Promise.all([
          page.waitForEvent('download'),
          page.getByRole('button', { name: 'CSV' }).click(),
        ]);
        expect((await readFile(await file.path(), 'utf8')).match(/\(label names missing\)/g)).toHaveLength(2);
      });
    }, options);
  });

  it('zooms, explains missing payloads, and exports only what it has verified', async () => {
    let now = START;
    const options = {
      now: () => now,
      console: builtConsole(),
    };
    await withTestServer(async ({ url, vkey }) => {
      const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY, now: () => now });
      const next = labelledEvents(1);
      // Hour h has h + 1 events.
      for (let hour = 0; hour < 24; hour++) {
        now = START + hour * HOUR;
        const events = Array.from({ length: hour + 1 }, () => next(now));
        await client.addBulk(
          events.map(({ event }) => event),
          { labels: events.map(({ labels }) => labels) },
        );
      }

      await withPageAt(browserPath, 'about:blank', async (page) => {
        const post = (path: string, data: object) =>
          page.request.post(`${url}${path}`, {
            headers: { 'api-key': API_KEY, 'qed-origin': client.trust!.log.name },
            data,
            failOnStatusCode: true,
          });
        const press = (name: string) => page.getByRole('button', { name }).click();
        const panel = page.locator('.detail');
        async function open(fields: string): Promise<void> {
          await page.goto('about:blank');
          await page.goto(`${url}/#/?tenant=&${fields}`);
        }
        async function download(name: string): Promise<readonly [name: string, text: string]> {
          const [file] = await Promise.all([page.waitForEvent('download'), press(name)]);
          return [file.suggestedFilename(), await readFile(await file.path(), 'utf8')];
        }
        await post('/erasures', { ranges: [[298, 298]], reason: 'ticket 7' });
        await post('/retention', { lifetimeMs: 24 * HOUR });
        const expired = await client.add('short-lived');

        await open('');
        await page.getByLabel('API key').fill(API_KEY);
        await page.keyboard.press('Enter');
        const bars = page.getByRole('slider');
        await bars.focus();
        for (const key of ['Home', 'ArrowRight', 'ArrowRight', 'Shift+ArrowRight', 'Shift+ArrowRight'])
          await page.keyboard.press(key);
        await waitForText(page, '5 events from 2026-03-01 01:00:00 UTC to 2026-03-01 02:29:59 UTC');
        expect(await findA11yViolations(page)).toEqual([]);
        await page.keyboard.press('Enter');
        await page.waitForURL(/since=2026-03-01T01:00:00.000Z&until=2026-03-01T02:29:59.999Z/);
        await page.locator('[role=slider][aria-valuemax="89"]:focus').waitFor();
        const { x, y, width } = (await bars.boundingBox())!;
        await page.mouse.move(x + width / 2 + 2, y + 10);
        await page.mouse.down();
        await page.mouse.move(x + 1, y + 10);
        await page.mouse.up();
        await page.waitForURL(/since=2026-03-01T01:00:00.000Z&until=2026-03-01T01:45:59.999Z/);

        await open('event=299');
        const [, proof] = await download('Download proof');
        expect(await verifyFile(proof, {}, client.trust!)).toMatchObject({
          verified: true,
          content: { events: [{ version: 299 }] },
        });
        expect(await findA11yViolations(page)).toEqual([]);
        await open('event=298');
        await panel.getByText('Payload erased').waitFor();
        expect(await panel.innerText()).toMatch(
          /Who\s+local:default\s+When\s+2026-03-01 23:00:00 UTC, at version 300\s+Why\s+ticket 7/,
        );
        await page.keyboard.press('Escape');
        await panel.waitFor({ state: 'detached' });

        await press('Export');
        const [name, text] = await download('Verifiable file');
        expect(name).toMatch(/^events-[\d-]{10}\.qed\.ndjson$/);
        expect((await verifyFile([text], {}, client.trust!)).verified).toBe(true);
        await waitForText(page, 'Exported 301 events');
        expect(await findA11yViolations(page)).toEqual([]);

        let downloads = 0;
        page.on('download', () => downloads++);
        await editEvents(page, withhold);
        await open('until=2026-03-01T01:00:00Z&event=1');
        await panel.getByText('Payload withheld').waitFor();
        await panel.getByText('Verification is incomplete').waitFor();
        expect(await panel.locator('.detail-badge').count()).toBe(0);
        await press('Export');
        await press('CSV');
        await waitForText(page, 'This export is incomplete');
        expect(await findA11yViolations(page)).toEqual([]);
        expect((await download('Save it, marked as incomplete'))[0]).toMatch(
          /^INCOMPLETE-events-to-2026-03-01T0100-UTC-[\d-]{10}\.csv$/,
        );
        await editEvents(page, (row) => (row.version === 1 ? [] : [row]));
        await press('CSV');
        await waitForText(page, 'Verification failed');
        expect(downloads).toBe(1);
        await page.unrouteAll({ behavior: 'ignoreErrors' });

        // The node has not purged this payload yet, but it has expired by the browser's clock.
        await editEvents(page, (row) => (row.version === expired.version ? withhold(row) : [row]));
        await open(`event=${expired.version}`);
        await panel.getByText('local:default, who set the retention policy').waitFor();
        expect(await panel.innerText()).toMatch(/Payload expired[^]*When\s+2026-03-02 23:00:00 UTC/);
        await page.unrouteAll({ behavior: 'ignoreErrors' });

        // A token for one label may send no other request than a query for that label.
        await client.add('in a tenant', { tenant: 'acme', labels: ['actor:alice'] });
        await page.goto('about:blank');
        await page.goto((await client.createViewerToken({ tenant: 'acme', label: 'actor:alice' })).link);
        await waitForVerdict(page, 'verified', /^1 event/);
        await page.locator('.rows').getByText('in a tenant').click();
        await openProof(page);
        await press('Export');
        expect((await download('Verifiable file'))[0]).toMatch(/^events-acme-[\d-]{10}\.qed\.ndjson$/);
      });
    }, options);
  });
});
