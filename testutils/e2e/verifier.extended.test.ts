// Runs the offline verifier from file:// in a real browser, on honest and doctored files.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { editPages, readableText } from '../reference/compact.ts';
import { createClient } from '../../src/client/client.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { ROOT } from '../project/sources.ts';
import { signedLog } from '../fixtures/signed-log.ts';
import { API_KEY, withTestServer } from '../fixtures/test-server.ts';
import { digestOf } from '../reference/balloon.ts';
import { withPageAt } from './browser.ts';
import { collectPageErrors, describeInBrowser, findA11yViolations, builtConsole } from './pages.ts';
import { linesOf } from '../fixtures/saved-proof.ts';
import { type Search } from '../../src/client/search/api.ts';

const HOSTILE = '<img src=x onerror=alert(1)>';
const FAILED = 'Verification failed: do not trust this file';

async function exported(search: Search): Promise<string> {
  let text = '';
  for await (const part of search.save()) text += part;
  return text;
}

describeInBrowser((browserPath) => {
  it('verifies files without a network, against only the key of the user', () =>
    withTestServer(
      async ({ url, vkey }) => {
        const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
        await client.add('plain');
        await client.addBulk(['alice pays 10', 'bob pays 20', 'alice pays 30', HOSTILE], {
          tenant: 'acme',
          labels: [['alice', 'pay'], ['bob', 'pay'], ['alice', 'pay'], [HOSTILE]],
        });
        const selection = { tenant: 'acme', since: new Date(1e12), time: 'log', order: 'asc' } as const;
        const honest = await exported(client.search('label:alice label:pay', selection));
        const limited = client.findByLabel(HOSTILE, { tenant: 'acme', limit: 1, keepProof: true });
        for await (const event of limited) expect(event.text).toBe(HOSTILE);
        const proof = await (await client.membership('plain')).save();
        await client.add('\ufffd', { labels: ['odd'] });
        const replacement = client.findByLabel('odd', { tenant: null, keepProof: true });
        for await (const event of replacement) expect(event.text).toBe('\ufffd');
        const address = pathToFileURL(join(ROOT, 'dist/web/verifier.html')).href;

        await withPageAt(browserPath, 'about:blank', async (page) => {
          const errors = collectPageErrors(page, address);
          await page.goto(address);
          const result = page.locator('[aria-live]');
          let files = 0;
          async function choose(text: string | Buffer): Promise<void> {
            if (files > 0) await page.getByRole('button', { name: 'Remove' }).click();
            const name = `file-${++files}`;
            await page
              .getByLabel('choose files')
              .setInputFiles({ name, mimeType: 'text/plain', buffer: Buffer.from(text) });
            await page.getByText(name).first().waitFor();
          }
          async function expectTitle(title: string): Promise<string> {
            await result.locator('strong', { hasText: title }).waitFor();
            expect(await page.locator('.note.good').count()).toBe(title.startsWith('Verified') ? 1 : 0);
            return result.innerText();
          }
          async function compare(fields: Readonly<Record<string, string>>): Promise<void> {
            for (const [name, value] of Object.entries(fields))
              await page.locator(`[name=${name}]`).fill(value);
            await page.getByRole('button', { name: 'Compare', exact: true }).click();
          }
          const key = page.getByLabel('Public key or trust file');

          await choose(honest);
          await expectTitle('Not verified yet');
          expect(await page.locator('body').innerText()).not.toContain(vkey);
          await key.fill(signedLog([[digestOf('a')]], { seed: 2, origin: 'example.org/log' }).signer.vkey);
          await expectTitle(FAILED);
          expect(await findA11yViolations(page)).toEqual([]);
          await key.fill(vkey);
          expect(await expectTitle('Verified: 2 events')).toMatch(
            /Query\s+"alice" AND "pay"\s+Tenant\s+"acme", with ID \w+\. Only[^]*at or after 2001-09-09 01:46:40.000 UTC/,
          );
          await page.getByText('Compare with the query').click();
          expect(await findA11yViolations(page)).toEqual([]);

          const tenantKey = encodeHex((await client.tenantKey('acme')).key);
          await compare({ labels: 'bob\npay', tenant: 'acme', tenantKey });
          await expectTitle(FAILED);
          await compare({ labels: 'alice\npay' });
          expect(await expectTitle('Verified: 2 events')).toContain('confirmed by your tenant key');
          await page.getByRole('button', { name: 'Clear' }).click();

          const odd = await replacement.save();
          await choose(odd);
          await expectTitle('Verified: 1 event');
          const bytes = Buffer.from(readableText(odd)).toString('latin1');
          await choose(Buffer.from(bytes.replaceAll('\xef\xbf\xbd', '\xe9'), 'latin1'));
          await expectTitle(FAILED);

          const doctored = [
            editPages(honest, (text) => text.replace('pays 10', 'pays 11')),
            honest + linesOf(honest)[1]!,
            honest.slice(0, honest.indexOf('\n') + 1),
            honest.replace('"labels":[["alice"],["pay"]]', '"labels":[["pay"]]'),
            proof.replaceAll('"version":0', '"version":1'),
          ];
          for (const text of doctored) {
            expect([honest, proof]).not.toContain(text);
            await choose(text);
            await expectTitle(FAILED);
          }
          const saved = await limited.save();
          await choose(saved);
          expect(await expectTitle('Verified: 1 event')).toMatch(/Only the newest 1[^]*<img src=x/);
          const [header, line] = linesOf(readableText(saved));
          const { response } = JSON.parse(line!) as { response: { events: object[] } };
          response.events = [
            { ...response.events[0], event: undefined, labels: undefined, tenant: undefined },
          ];
          await choose(`${header!}${JSON.stringify({ response })}\n`);
          await expectTitle('Could not verify');
          await choose('Version,Time\r\n');
          await expectTitle('The file could not be verified');

          await choose(await exported(client.search('', { allTenants: true })));
          expect(await expectTitle('Verified: 7 events')).toContain('Every entry of the log');
          await choose(proof);
          await expectTitle('Verified: Logged at version 0');
          await compare({ event: 'other' });
          await expectTitle(FAILED);
          await compare({ event: 'plain' });
          await expectTitle('Verified: Logged at version 0');
          await key.fill(`log ${vkey}\nquorum none\n`);
          await expectTitle('Verified: Logged at version 0');
          await key.fill('quorum none\n');
          await expectTitle('Not verified yet');
          expect(errors).toEqual([]);

          // The policy in the file also applies when a node serves it.
          for (const place of [address, `${url}/verifier.html`]) {
            await page.goto(place);
            await key.waitFor();
            const probe = `fetch('${url}/info', { mode: 'no-cors' }).then(() => 'sent', () => 'blocked')`;
            expect(await page.evaluate(probe)).toBe('blocked');
          }
        });
      },
      { now: Date.now, console: builtConsole() },
    ));
});
