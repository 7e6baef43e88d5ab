// Rolls back a single node's data directory. The node must not sign a fork if it can reach a store,
// and must warn if it cannot.
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { qedProcesses, waitForResponse } from '../../testutils/e2e/harness/processes.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { found, until } from '../../testutils/fixtures/wait-until.ts';

const processes = qedProcesses();
afterEach(() => processes.killAll());

const json = { 'content-type': 'application/json' };
const added = z.looseObject({ signedSnapshot: z.unknown() });

it('does not resume from an old copy when a store has a newer checkpoint', () =>
  processes.withDirectory(async (path) => {
    const url = `127.0.0.1:${await freePort()}`;
    const store = `127.0.0.1:${await freePort()}`;
    const data = join(path, 'data');
    const start = (more = '') =>
      processes.start(
        `start -p ${data} --http-addr ${url} --mgmt-addr 127.0.0.1:0 --metrics-addr 127.0.0.1:0 --gossip-addr off -l warn ${more}`,
      );
    const add = (event: string) =>
      fetch(`http://${url}/events`, { method: 'POST', headers: json, body: JSON.stringify({ event }) });

    const first = start();
    await waitForResponse(`http://${url}/healthcheck`);
    expect((await add('one')).status).toBe(201);
    await first.kill('SIGTERM');
    await cp(data, join(path, 'copy'), { recursive: true });

    const second = start();
    await waitForResponse(`http://${url}/healthcheck`);
    await until('the warning is logged', () => second.output().includes('rollback detection is unavailable'));
    const { signedSnapshot } = added.parse(await (await add('payment 1')).json());
    const { vkey } = z
      .looseObject({ vkey: z.string() })
      .parse(await (await fetch(`http://${url}/info`)).json());
    await second.kill('SIGTERM');

    processes.start(
      `store -p ${join(path, 'store')} --vkey ${vkey} --http-addr ${store} --metrics-addr 127.0.0.1:0`,
    );
    await waitForResponse(`http://${store}/count`);
    const body = JSON.stringify({ snapshots: [signedSnapshot] });
    expect((await fetch(`http://${store}/batch`, { method: 'POST', headers: json, body })).status).toBe(200);

    await rm(data, { recursive: true });
    await cp(join(path, 'copy'), data, { recursive: true });
    start(`--mirror-url http://${store}/`);
    const health = await found('it stops', async () => {
      const response = await fetch(`http://${url}/healthcheck`).catch(() => undefined);
      const text = (await response?.text()) ?? '';
      return text.includes('head-rollback') ? text : undefined;
    });
    expect(health).toContain(store);
    expect(await (await add('payment 2')).json()).toMatchObject({ code: 'head-rollback' });
  }));
