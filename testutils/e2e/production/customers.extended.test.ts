// Everything that the guides tell a customer to do works through the public address.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type Page } from 'playwright-core';
import { describeUnless } from '../../fixtures/prerequisites.ts';
import { newKey, recoverIn } from '../../fixtures/recovery.ts';
import { runQed } from '../../fixtures/run-client.ts';
import { OPERATOR_KEY } from '../../fixtures/servers.ts';
import { startBrowser } from '../browser.ts';
import { describeInBrowser, openProof, waitForVerdict } from '../pages.ts';
import { noCaddy } from './caddy.ts';
import { withProxiedLog, type PrivateNode, type ProxiedLog } from './proxied-log.ts';

const FEED_GUIDE = readFileSync(join(import.meta.dirname, '../../../docs/guides/feed.md'), 'utf8');
const POLL = FEED_GUIDE.split('## Let a customer poll')[1]!.split(/```(?:sh)?/)[1]!;

const record = ({ admin }: PrivateNode, action: string) =>
  admin.record({ tenant: 'acme', action, actor: { id: 'usr_81' } });

async function succeed(args: readonly string[]) {
  const result = await runQed(args);
  if (result.exitCode !== 0) throw new Error(`qed ${args.join(' ')}: ${result.out}${result.err}`);
  return result;
}

/** Runs a command on the private address. */
async function administer({ server, vkey }: PrivateNode, command: string): Promise<string> {
  const connection = ['-e', `http://${server.addresses.httpAddr}`, '-k', OPERATOR_KEY, '--trust', vkey];
  return (await succeed([...command.split(' '), ...connection])).out.trim();
}

async function withSite(listener: RequestListener, work: (url: string) => Promise<unknown>): Promise<void> {
  const site = createServer(listener);
  await once(site.listen(0, '127.0.0.1'), 'listening');
  await work(`http://127.0.0.1:${(site.address() as AddressInfo).port}`).finally(() =>
    site.close().closeAllConnections(),
  );
}

/** Returns a function that runs a command on the public address, and resolves with its output. */
function customer({ caddy }: ProxiedLog, trust: string, key?: string) {
  const flags = ['-e', caddy.url, '--tls-ca', caddy.caPath, '--trust', trust, ...(key ? ['-k', key] : [])];
  return async (command: string): Promise<string> => {
    const { out, err } = await succeed([...command.split(' '), ...flags]);
    return out + err;
  };
}

/** Follows, searches, streams, polls and exports the trail. Returns the path of the export. */
async function readTrail(log: ProxiedLog, node: PrivateNode, trust: string, key: string): Promise<string> {
  const { caddy, cluster, processes } = log;
  const home = mkdtempSync(join(cluster.path, 'customer-'));
  const env = { XDG_CONFIG_HOME: home, QED_ENDPOINT: caddy.url, QED_API_KEY: key, QED_TRUST: trust };
  const qed = customer(log, trust, key);

  const follower = processes.start(`search -f -n 1 --tls-ca ${caddy.caPath}`, { env });
  await follower.waitForOutput(/(usr_81)/);
  const action = `step${node.server.node.reader.version}`;
  await record(node, action);
  await follower.waitForOutput(new RegExp(`(${action})`));
  await follower.kill('SIGTERM');

  for (const query of [`action=${action}`, `${action} --no-quick`])
    expect(await qed(`search ${query}`)).toContain('Verify: OK: 1 match');
  expect(await qed('search --quick --count-by action')).toContain(action);

  let delivered = '';
  await withSite(
    (request, response) =>
      request.on('data', (part) => (delivered += String(part))).on('end', () => response.end()),
    (url) => qed(`feed --once -l error --post ${url} --cursor ${home}/cursor`),
  );
  expect(delivered).toContain(action);

  const shell = { PATH: process.env['PATH'], CURL_CA_BUNDLE: caddy.caPath, ...env };
  await promisify(execFile)('sh', ['-c', POLL], { cwd: home, env: shell });
  expect(readFileSync(join(home, 'events.ndjson'), 'utf8')).toContain(action);

  const kept = join(home, 'kept.ndjson');
  await qed(`search --save ${kept}`);
  return kept;
}

describeUnless(noCaddy)('through the public address', () => {
  it.each([
    ['a viewer token', () => 'token create --tenant acme'],
    ["a tenant's API key", (name: string) => `key create ${name} --tenant acme --scope read`],
  ])('a customer reads and compares with %s, also after a key change', (_name, creation) =>
    withProxiedLog({}, async (log) => {
      const { caddy, cluster } = log;
      await administer(log, 'rules set --preset audit');
      await record(log, 'user.login');
      const firstKey = await administer(log, creation('first'));
      const kept = await readTrail(log, log, log.vkey, firstKey);
      const compare = `verify ${kept} --compare ${caddy.url}`;
      await record(log, 'user.logout');
      for (const key of [undefined, firstKey])
        expect(await customer(log, log.vkey, key)(compare)).toContain('Verify: OK');

      await cluster.stopGracefully(log.server);
      const connection = ['--trust', log.vkey, '--tls-ca', caddy.caPath, '--timeout', '1s'];
      expect(await runQed([...compare.split(' '), ...connection])).toMatchObject({ exitCode: 2 });

      const recovered = await recoverIn(cluster, 'node0');
      const trust = recovered.trust.replace(/^past .*/m, '$& revoked');
      const node = await log.start(newKey(cluster));
      const secondKey = await administer(node, creation('second'));
      await readTrail(log, node, trust, secondKey);
      const original = readFileSync(kept);
      for (const key of [undefined, firstKey, secondKey]) {
        const qed = customer(log, trust, key);
        writeFileSync(kept, original);
        expect(await qed(compare)).toContain('Verify: OK');
        expect(await qed(`verify ${kept} --refresh`)).toContain('Verify: OK');
        expect(readFileSync(kept).length).toBeGreaterThan(original.length);
      }
    }),
  );

  describeInBrowser((browserPath) => {
    it('the embedded viewer verifies and exports, and outlasts an outage and a key change', () => {
      const files: Record<string, string> = {
        '/': `<div style="height: 90vh"></div><script type="module">
          import { mountViewer } from '/viewer.js';
          mountViewer(document.querySelector('div'), {
            link: async () => (await fetch('/link')).text(),
            names: async () => ({ usr_81: 'Alice Ng' }),
          });</script>`,
      };
      const application: RequestListener = ({ url = '' }, response) =>
        response.setHeader('content-type', url === '/' ? 'text/html' : 'text/javascript').end(files[url]);

      async function view(log: ProxiedLog, url: string, page: Page): Promise<void> {
        const { caddy, cluster } = log;
        const createLink = `token create --tenant acme --link --console-url ${caddy.url}`;
        await administer(log, 'rules set --preset audit');
        for (let i = 0; i < 24; i++)
          await Promise.all(Array.from({ length: 50 }, () => record(log, 'user.login')));
        await record(log, 'user.logout');
        files['/viewer.js'] = (await caddy.send('/viewer.js')).text;
        files['/link'] = await administer(log, createLink);
        const unexpected: string[] = [];
        page.on('response', (response) => {
          if (response.status() >= 400 || ![url, caddy.url].includes(new URL(response.url()).origin))
            unexpected.push(`${response.status()} ${response.url()}`);
        });

        await page.goto(url);
        const frame = page.frameLocator('iframe');
        const click = (name: string | RegExp) => frame.getByRole('button', { name }).first().click();
        await waitForVerdict(frame, 'verified', /1,201/);
        await frame.getByText('Alice Ng').first().waitFor();
        async function exportAs(name: RegExp): Promise<string> {
          const [download] = await Promise.all([page.waitForEvent('download'), click(name)]);
          return download.path();
        }
        await click('Export');
        expect(readFileSync(await exportAs(/CSV/), 'utf8').match(/usr_81.*/g)).toHaveLength(1_201);
        const compare = `verify ${await exportAs(/Verifiable file/)} --compare ${caddy.url}`;
        expect(await customer(log, log.vkey)(compare)).toContain('Verify: OK');
        await page.keyboard.press('Escape');
        await click('Action');
        await click(/logout/);
        await waitForVerdict(frame, 'verified', /^1 event/);
        await frame.locator('.open').click();
        await openProof(frame);
        expect(unexpected).toEqual([]);

        await cluster.stopGracefully(log.server);
        await waitForVerdict(frame, 'incomplete', /not responding/);
        await page.reload();
        await frame.getByText(/^Could not verify/).waitFor();
        const { server } = await log.start();
        await waitForVerdict(frame, 'verified', /1,201/);

        await page.goto('about:blank');
        await cluster.stopGracefully(server);
        await recoverIn(cluster, 'node0');
        files['/link'] = await administer(await log.start(newKey(cluster)), createLink);
        unexpected.length = 0;
        await page.goto(url);
        await waitForVerdict(frame, 'verified', /1,201/);
        await frame.getByText('The log continues the history').waitFor();
        expect(unexpected).toEqual([]);
      }

      return withSite(application, (url) =>
        withProxiedLog({ embedOrigins: [url] }, async (log) => {
          const browser = await startBrowser(browserPath);
          await view(log, url, await browser.newPage({ ignoreHTTPSErrors: true })).finally(() =>
            browser.close(),
          );
        }),
      );
    });
  });
});
