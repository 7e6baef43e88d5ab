// The console's Cluster page and qed status, against real nodes, a store and the tamper lab.
// CLUSTER_PAGE_PNG names a file for a screenshot.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Page } from 'playwright-core';
import { formatPrivateKey } from '../../src/core/crypto/keys.ts';
import { runAttack } from '../chaos/tamper/detection.ts';
import { keyOfSeed } from '../fixtures/signed-log.ts';
import { freePort } from '../fixtures/temp.ts';
import { withPageAt } from './browser.ts';
import { waitForResponse, withProcesses, type Processes } from './harness/processes.ts';
import { describeInBrowser, findA11yViolations, waitForText } from './pages.ts';

const KEY = 'key-of-the-operator';
/** The origin of the tamper lab, because a node ignores alerts about other logs. */
const ORIGIN = 'example.org/log';
const WAIT_MS = 60_000;

const address = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

async function startCluster(processes: Processes, directory: string) {
  const store = await address();
  const storeProcess = processes.start(`notifierstore --http-addr ${store} --metrics-addr 127.0.0.1:0`);
  const keyPath = join(directory, 'log_key.pem');
  // The key of the tamper lab, so that its evidence convicts this log.
  writeFileSync(keyPath, formatPrivateKey(keyOfSeed(1)), { mode: 0o600 });
  await waitForResponse(`http://${store}/alert`);

  async function startNode(id: string, flags: string) {
    const http = await address();
    const mgmt = await address();
    const process = processes.start(`start -k ${KEY} -p ${join(directory, id)} --node-id ${id} ${flags}
      --origin ${ORIGIN} --private-key ${keyPath} --mirror-url http://${store} --archive ${join(directory, 'archive')}
      --http-addr ${http} --mgmt-addr ${mgmt} --metrics-addr 127.0.0.1:0 --raft-addr ${await address()}`);
    await waitForResponse(`http://${http}/readyz`, undefined, WAIT_MS);
    return { process, mgmt, url: `http://${http}` };
  }

  const agent = await address();
  const first = await startNode('node1', `--gossip-addr ${await address()} --gossip-join-addr ${agent}`);
  const joining = `--join-addr ${first.mgmt} --gossip-addr off`;
  const [, last] = await Promise.all([startNode('node2', joining), startNode('node3', joining)]);
  const headers = { 'api-key': KEY, 'content-type': 'application/json' };
  await fetch(`${first.url}/events`, { method: 'POST', headers, body: '{"event":"one"}' });
  return { agent, store, storeProcess, first, last };
}

const row = (page: Page, name: RegExp) => page.getByRole('row', { name }).waitFor();

async function signIn(page: Page, key: string): Promise<void> {
  await page.getByRole('main').getByRole('link', { name: 'Sign in' }).click();
  await page.getByLabel('API key').fill(key);
  await page.getByRole('button', { name: 'Sign in' }).click();
}

describeInBrowser((browserPath) => {
  it(
    'shows a stopped node and tampering, and never a state that it could not check',
    () =>
      withProcesses(async (processes, directory) => {
        const { agent, store, storeProcess, first, last } = await startCluster(processes, directory);
        await withPageAt(browserPath, `${first.url}/#/cluster`, async (page) => {
          page.setDefaultTimeout(WAIT_MS);
          const green = page.locator('.note.good');
          await waitForText(page, 'requires a key with the admin scope');
          const reader = processes.start(
            `key create reader --scope read --json -k ${KEY} --endpoint ${first.url}`,
          );
          expect(await reader.ended).toBe(0);
          await signIn(page, (JSON.parse(reader.stdout()) as { key: string }).key);
          await waitForText(page, 'Permission denied');
          await signIn(page, KEY);
          await row(page, /node3 .* follower ready/);
          await waitForText(page, 'no auditor or monitor is connected');
          expect(await green.count()).toBe(0);

          processes.start(`agent auditor -k ${KEY} --node watchdog --qedUrls ${first.url}
            --state-dir ${join(directory, 'auditor')} --bind ${agent} --metrics-addr 127.0.0.1:0`);
          await row(page, /watchdog auditor ready none/);
          // The disk of the test machine may be nearly full.
          await green.or(page.getByText('of the disk is free')).first().waitFor();

          await last.process.kill('SIGKILL');
          await row(page, /node3 .* unreachable/);
          await waitForText(page, 'The cluster is degraded');

          await runAttack('split-view', store);
          await waitForText(page, 'An agent reports tampering');
          await page.getByRole('listitem').filter({ hasText: 'tampering from auditor0' }).first().waitFor();
          expect(await findA11yViolations(page, ['dark', 'light'])).toEqual([]);
          const path = process.env['CLUSTER_PAGE_PNG'];
          if (path !== undefined) await page.screenshot({ path, fullPage: true });

          const status = processes.start(`status -k ${KEY} -e ${first.mgmt}`);
          expect(await status.ended).toBe(1);
          expect(status.stdout()).toMatch(
            /node3 .* unreachable[^]*Cluster: tampering[^]*auditor0 {2}tampering/,
          );
          if (path !== undefined) console.log(status.stdout());

          await storeProcess.kill('SIGKILL');
          await waitForText(page, 'Unknown, because no snapshot store could be read');
          await first.process.kill('SIGKILL');
          await waitForText(page, 'The state of the cluster is unknown');
          expect(await page.getByRole('row').count()).toBe(0);
        });
      }),
    240_000,
  );
});
