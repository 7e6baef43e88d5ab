// ML-DSA-44 cosignatures in a real browser: in the built client, the console and the offline page.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type Page } from 'playwright-core';
import { createClient } from '../../src/client/client.ts';
import { mlDsaWitness, requiring, witnessedBy } from '../fixtures/ml-dsa-witness.ts';
import { withTestServer } from '../fixtures/test-server.ts';
import { ROOT } from '../project/sources.ts';
import { withPageAt } from './browser.ts';
import { builtConsole, describeInBrowser, waitForText } from './pages.ts';

const witness = mlDsaWitness(1);

interface Opened {
  readonly page: Page;
  readonly url: string;
  readonly vkey: string;
  readonly trust: string;
  readonly proof: string;
  /** The number of requests for ml-dsa.js so far. */
  readonly loads: () => number;
}

describeInBrowser((browserPath) => {
  const withLog = (work: (opened: Opened) => Promise<void>) =>
    withTestServer(
      async ({ url, vkey }) => {
        const trust = `log ${vkey}\n${requiring(witness.vkey)}`;
        const client = createClient({ endpoints: [url], trust });
        await client.add('one');
        const proof = await (await client.membership('one')).save();
        await withPageAt(browserPath, 'about:blank', (page) => {
          let loads = 0;
          page.on('request', (request) => (loads += Number(request.url().endsWith('/ml-dsa.js'))));
          return work({ page, url, vkey, trust, proof, loads: () => loads });
        });
      },
      {
        access: () => ({ keys: [] }),
        now: Date.now,
        console: builtConsole(),
        witnesses: witnessedBy(witness),
      },
    );

  it('loads the code into the client only for a policy that needs it', () =>
    withLog(async ({ page, url, vkey, trust, proof, loads }) => {
      await page.route('**/client/*', (route) => {
        const name = route.request().url().split('/').at(-1)!;
        if (name === 'page') return route.fulfill({ contentType: 'text/html', body: '' });
        const body = readFileSync(join(ROOT, 'dist/qed-client', name));
        return route.fulfill({ contentType: 'text/javascript', body });
      });
      async function run(call: string): Promise<unknown> {
        await page.goto(`${url}/client/page`);
        const script = `import('./index.js').then((qed) => qed.${call})`;
        return page.evaluate(`${script}.then(() => 'accepted', (error) => error.code)`);
      }
      const calls = (text: string) => [
        `verifyFile(${JSON.stringify(proof)}, {}, ${JSON.stringify(text)})`,
        `createClient(${JSON.stringify({ endpoints: [url], trust: text })}).membership('one')`,
      ];
      for (const call of calls(vkey)) expect(await run(call)).toBe('accepted');
      expect(loads()).toBe(0);
      for (const call of calls(trust)) expect(await run(call)).toBe('accepted');
      expect(loads()).toBe(2);
      await page.route('**/ml-dsa.js', (route) => route.abort());
      for (const call of calls(trust)) expect(await run(call)).toBe('unreachable');
    }));

  it('verifies the cosignature in the console, once its key is trusted', () =>
    withLog(async ({ page, url, trust, loads }) => {
      async function show(): Promise<string> {
        await page.goto(url);
        await page.getByRole('button', { name: 'What this relies on' }).click();
        return page
          .getByText(/^Cosigned by example/)
          .first()
          .innerText();
      }
      expect(await show()).toMatch(/example.net\/ml-dsa.*not verified/);
      expect(loads()).toBe(0);
      await page.goto(`${url}/#/trust`);
      await page.getByLabel('A different public key').fill(trust);
      await page.getByRole('button', { name: 'Trust only this' }).click();
      expect(await show()).not.toMatch(/not verified/);
      expect(loads()).toBeGreaterThan(0);
    }));

  it('verifies a saved proof on the offline page, under that key and no other', () =>
    withLog(async ({ page, trust, proof, loads }) => {
      await page.goto(pathToFileURL(join(ROOT, 'dist/web/verifier.html')).href);
      const file = { name: 'proof.json', mimeType: 'text/plain', buffer: Buffer.from(proof) };
      await page.getByLabel('choose files').setInputFiles(file);
      const key = page.getByLabel('Public key or trust file');
      await key.fill(trust);
      await page.locator('.note.good').waitFor();
      await key.fill(trust.replace(witness.vkey, mlDsaWitness(2).vkey));
      await waitForText(page, 'The file could not be verified');
      expect(loads()).toBe(0);
    }));
});
