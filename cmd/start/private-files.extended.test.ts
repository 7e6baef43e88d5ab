// Files must be readable only by their owner, even in a world-readable directory.
import { mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { qedProcesses, waitForResponse } from '../../testutils/e2e/harness/processes.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';

const { start, killAll, withDirectory } = qedProcesses();
afterEach(killAll);

function readableByOthers(directory: string): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  expect(names.length).toBeGreaterThan(5);
  return names.filter((name) => (statSync(join(directory, name)).mode & 0o077) !== 0);
}

it('creates private files in a world-readable directory', () =>
  withDirectory(async (path) => {
    const [log, store, agent] = ['log', 'store', 'agent'].map((name) => join(path, name)) as [
      string,
      string,
      string,
    ];
    for (const directory of [log, store, agent]) mkdirSync(directory, { mode: 0o755 });
    const address = async (): Promise<string> => `127.0.0.1:${await freePort()}`;
    const http = await address();
    const storeHttp = await address();
    const status = await address();
    const any = '127.0.0.1:0';
    const node = start(`start -p ${log} --gossip-addr off --http-addr ${http} --mgmt-addr ${any}`);
    await waitForResponse(`http://${http}/healthcheck`);
    const headers = { 'content-type': 'application/json' };
    const body = '{"event":"a secret"}';
    expect((await fetch(`http://${http}/events`, { method: 'POST', headers, body })).status).toBe(201);
    const vkey = `--vkey ${log}/log_key.pem.pub`;
    const others = [
      start(`store -p ${store} ${vkey} --http-addr ${storeHttp} --metrics-addr ${any}`),
      start(
        `agent publisher --state-dir ${agent} ${vkey} --qedUrls http://${http} --endpoints http://${storeHttp} --bind ${any} --metrics-addr ${status}`,
      ),
    ];
    await waitForResponse(`http://${storeHttp}/count`, (count) => count !== 0);
    await waitForResponse(`http://${status}/healthcheck`);
    for (const one of [...others, node]) await one.kill('SIGTERM');
    expect([log, store, agent].flatMap(readableByOthers)).toEqual([]);
  }));
