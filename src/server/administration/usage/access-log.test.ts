// What access events say about whose events were read.
import { writeFileSync } from 'node:fs';
import { administrators, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { withFeed } from '../../../../testutils/fixtures/feed-daemon.ts';
import { withReceiver } from '../../../../testutils/fixtures/feed-receiver.ts';
import { runQed } from '../../../../testutils/fixtures/run-client.ts';
import { silent } from '../../../../testutils/fixtures/silent-logger.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { fetchTransport, type Transport } from '../../../client/transport/transport.ts';
import { fieldOf, itemsOf } from '../../../core/base/json.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { startAccessLog } from './access-log.ts';
import { logged } from './usage.suite.ts';

interface Scene {
  readonly api: TestApi;
  /** The flags with which a command reaches the log. */
  readonly connection: string;
  /** Ends a minute, and returns the counts that this has logged. */
  readonly endMinute: () => Promise<unknown[]>;
}

/** Version 1 is an event of acme, and version 2 one of globex. */
function withAccessLog(work: (scene: Scene) => Promise<void>): Promise<void> {
  return withApi({ api: { access: administrators('sam') } }, async (api) => {
    let time = 0;
    const log = startAccessLog(api.node, () => time, silent);
    log.watch(api.app);
    const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
    for (const tenant of ['acme', 'globex'])
      await postAs(api, 'sam', '/events', { event: 'paid', labels: ['a'], tenant });
    async function endMinute(): Promise<unknown[]> {
      const before = logged(api.node, KIND.access).length;
      time += 60_000;
      await log.flush();
      return logged(api.node, KIND.access)
        .slice(before)
        .flatMap((event) => itemsOf(fieldOf(event, 'counts')));
    }
    const connection = `-e ${url} -k sam --trust ${api.node.identity.signer.vkey}`;
    await work({ api, connection, endMinute }).finally(log.close);
  });
}

it('says for each way to read whose events it has covered', () =>
  withAccessLog(async ({ api, connection, endMinute }) => {
    const printed = await runQed(
      `search --tenant acme --limit 1 --fields logTenantId ${connection}`.split(' '),
    );
    const acme = printed.out.trim();
    expect(acme).toMatch(/^[0-9a-f]{32}$/);
    await endMinute();
    const reads: readonly [url: string, body: object | undefined, tenantId: string | undefined][] = [
      ['/search?tenant=acme', undefined, acme],
      ['/search?tenant=acme&q=absent', undefined, acme],
      ['/search/stats?tenant=acme', undefined, acme],
      ['/proofs/label', { tenant: 'acme', label: 'a' }, acme],
      ['/proofs/label', { tenant: 'acme', chains: [{ kind: KIND.rules }, {}], read: 1 }, acme],
      ['/suggestions/labels', { tenant: 'acme', text: '' }, acme],
      ['/events/1', undefined, acme],
      ['/proofs/events', { versions: [1], at: 2 }, acme],
      ['/search', undefined, 'all'],
      ['/search/stats', undefined, 'all'],
      ['/events', undefined, 'all'],
      ['/proofs/events', { versions: [1, 2], at: 2 }, 'all'],
      ['/proofs/blocks', { from: 1, limit: 2, at: 2 }, 'all'],
      ['/private/payloads/000/0', undefined, 'all'],
      ['/suggestions/tenants', { text: '' }, 'all'],
      ['/search?tenant=made-up', undefined, undefined],
      ['/search?tenant=', undefined, undefined],
      ['/proofs/label', { tenant: 'made-up' }, undefined],
      ['/proofs/label', { tenant: 'acme', kind: KIND.retention }, undefined],
      ['/events?from=3&limit=1', undefined, undefined],
    ];
    for (const [url, body, tenantId] of reads) {
      const response = await (body
        ? postAs(api, 'sam', url, body)
        : api.app.inject({ url, headers: { 'api-key': 'sam' } }));
      // Another event makes the counts due, even if the result is not new.
      await postAs(api, 'sam', '/events', { event: 'due', tenant: 'globex' });
      const tenantIds = (await endMinute()).map((count) => fieldOf(count, 'tenantId'));
      expect([url, body, response.statusCode, tenantIds]).toEqual([url, body, 200, [tenantId]]);
    }
    expect(JSON.stringify(logged(api.node, KIND.access))).not.toMatch(/acme|globex|made-up/);
  }));

it('logs nothing while only a feed follows an idle log', () =>
  withTempDir((directory) =>
    withReceiver(
      () => 204,
      (url) =>
        withAccessLog(async ({ connection, endMinute }) => {
          writeFileSync(
            `${directory}/list`,
            JSON.stringify({ feeds: [{ name: 'a', tenant: 'acme', url, start: 'beginning' }] }),
          );
          const direct = fetchTransport();
          let polls = 0;
          const transport: Transport = (method, target, ...rest) => {
            if (target.includes('/snapshots/')) polls++;
            return direct(method, target.replace(/&wait=\d+/, ''), ...rest);
          };
          const feed = `feed --list ${directory}/list --state-dir ${directory}/state --allow-network 127.0.0.1`;
          await withFeed(
            `${feed} ${connection}`,
            async ({ daemon }) => {
              await until('the feed is current', () => daemon.feeds()[0]?.state === 'current');
              const isLogged: boolean[] = [];
              for (let minute = 0; minute < 5; minute++) {
                isLogged.push((await endMinute()).length > 0);
                const seen = polls;
                await until('the feed has followed', () => polls > seen + 1);
              }
              expect([isLogged[0], ...isLogged.slice(2)]).toEqual([true, false, false, false]);
            },
            transport,
          );
        }),
    ),
  ));
