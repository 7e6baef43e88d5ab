// Runs docs/guides/departure.md beside an archive, the agents and a feed, and then searches all
// their files and output for the tenant's name.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseViewerLink } from '../../src/client/viewer-token.ts';
import { readCredential } from '../../src/core/verify/live/bound-credential.ts';
import { withReceiver } from '../fixtures/feed-receiver.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { tracesOf } from '../fixtures/tenant-traces.ts';
import { until } from '../fixtures/wait-until.ts';
import { withPageAt } from './browser.ts';
import { runWalkThrough } from './harness/walk-through.ts';
import { describeInBrowser, waitForVerdict } from './pages.ts';

const TENANT = 't_5c1e0b7a94d3f268e07b1ac45d92f3e6';
const LIMIT_MS = 600_000;

/** The operator's processes and files are in `operator`, and the customer's files beside it. */
const setUp = (directory: string, receiverUrl: string) => `
  mkdir '${directory}/operator'; cd '${directory}/operator'
  export HOME=$PWD QED_API_KEY=$(openssl rand -hex 32)
  export QED_STORE_KEY=$(openssl rand -hex 32) QED_FEED_SECRET=$(openssl rand -hex 32)
  tenant=${TENANT} feeds=http://127.0.0.1:8500 store=http://127.0.0.1:8888
  post() { curl -fsS "$QED_ENDPOINT$1" -H "Api-Key: \${3:-$QED_API_KEY}" --json "$2"; }
  record() { post /audit-events '{"tenant":"'$1'","action":"'$2'","actor":{"id":"usr_81"}}' \${3:-}; }
  feed() { curl -s $feeds/feeds/f_81 -H "Authorization: Bearer $QED_FEED_SECRET" "$@"; }
  audited() {
    curl -s 127.0.0.1:8101/metrics | grep -cE '^qed_(agent_verified_events [1-9]|auditor_behind_events 0)' | grep -q 2
  }
  pause() { sleep 1; [ $(jobs -rp | wc -l) = 6 ] || { tail -n 5 *.log >&2; exit 1; }; }

  qed start --archive archive --archive-every 0.5 --log-access --log-requests -l debug > node.log 2>&1 &
  qed rules set --preset audit
  export QED_TRUST=qed-data/log_key.pem.pub
  for action in user.login document.shared user.logout; do record $tenant $action; done
  billing=$(post /keys '{"name":"billing","scopes":["append"]}' | jq -r .key)
  acme=$(post /keys '{"name":"acme-app","scopes":["append"],"tenant":"acme"}' | jq -r .key)
  record acme user.login $acme
  post /retention '{"tenant":"acme","minimumAgeMs":86400000}'
  post /retention '{"hold":true}'

  qed store --http-addr 127.0.0.1:8888 -l debug > store.log 2>&1 &
  agent="--qedUrls $QED_ENDPOINT --bind 127.0.0.1:0 -l debug"
  qed agent publisher $agent --state-dir publisher --endpoints $store > publisher.log 2>&1 &
  qed agent auditor $agent --state-dir auditor --pubUrls $store --metrics-addr 127.0.0.1:8101 > auditor.log 2>&1 &
  qed agent monitor $agent --state-dir monitor --pubUrls $store > monitor.log 2>&1 &
  echo '{"feeds":[{"name":"f_81","tenant":"${TENANT}","url":"${receiverUrl}","start":"beginning"}]}' > feeds.json
  qed feed --list feeds.json --list-interval 1s --state-dir feed --allow-network 127.0.0.0/8 \\
    --metrics-addr 127.0.0.1:8500 -l debug > feed.log 2>&1 &
  until feed | grep '"current"' | grep -q '"lastDeliveryAt":"'; do pause; done
  until audited; do pause; done`;

const AFTER_STEP = {
  'token create': `grep -o 'http.*#token.*' .step > ../link.new; mv ../link.new ../link
    until [ -e ../exported ]; do pause; done; cp ../events-*.csv .`,
  '--save trail': 'cp trail.ndjson ..',
  'feeds.new': `until [ "$(feed -o /dev/null -w '%{http_code}')" = 404 ]; do pause; done`,
  '--yes': '[ -e erased.json ] || record $tenant invoice.sent $billing',
};

const AFTER = `
  qed verify ../trail.ndjson --trust "$QED_TRUST"
  record acme user.login $acme || echo 'acme is locked out'
  qed audit archive --report report.html
  while grep -rq ${TENANT} qed-data/raft; do pause; done
  until pause && audited; do :; done`;

/** Saves the viewer's CSV file in the directory, under the name that a browser gives it. */
function exportCsv(browserPath: string, link: string, directory: string): Promise<string> {
  return withPageAt(browserPath, link, async (page) => {
    await waitForVerdict(page, 'verified', /^3 events/);
    await page.getByRole('button', { name: 'Export' }).click();
    const [download] = await Promise.all([
      page.waitForEvent('download'),
      page.getByRole('button', { name: /^CSV/ }).click(),
    ]);
    await download.saveAs(join(directory, download.suggestedFilename()));
    return readFileSync(await download.path(), 'utf8');
  });
}

async function depart(browserPath: string, directory: string, receiverUrl: string): Promise<void> {
  const linkPath = join(directory, 'link');
  let hasEnded = false;
  const guide = runWalkThrough('../guides/departure.md', {
    before: setUp(directory, receiverUrl),
    afterStep: AFTER_STEP,
    after: AFTER,
    timeoutMs: LIMIT_MS,
  }).finally(() => (hasEnded = true));
  const customer = until('the guide prints a link', () => hasEnded || existsSync(linkPath), LIMIT_MS)
    .then(() => (hasEnded ? '' : exportCsv(browserPath, readFileSync(linkPath, 'utf8').trim(), directory)))
    .finally(() => writeFileSync(join(directory, 'exported'), ''));
  await Promise.allSettled([guide, customer]);
  const csv = await customer;
  expect(await guide).toMatch(/acme is locked out.*4 erased/s);
  expect(csv).toMatch(/Person ID.*\r\n.*user\.logout.*\r\n.*document\.shared.*\r\n.*user\.login/);

  const { token } = parseViewerLink(new URL(readFileSync(linkPath, 'utf8')).hash)!;
  const { tenant } = readCredential(token, undefined);
  if (typeof tenant !== 'object') throw new Error('the link has no tenant key');
  for (const agent of ['auditor', 'monitor', 'publisher', 'feed'])
    expect(readdirSync(join(directory, 'operator', agent))).not.toEqual([]);
  // Only the customer still has the name.
  expect(await tracesOf(directory, tenant)).toEqual(['link', 'trail.ndjson']);
}

describeInBrowser((browserPath) => {
  it(
    "hands over and erases a customer's trail, and keeps the tenant's name nowhere",
    async () => {
      const fed: number[] = [];
      await withReceiver(
        (batch) => {
          fed.push(...batch.map(({ version }) => version));
          return 204;
        },
        (url) => withTempDir((directory) => depart(browserPath, directory, url)),
      );
      // The feed ended before the late write.
      expect(new Set(fed).size).toBe(3);
    },
    2 * LIMIT_MS,
  );
});
