// The processes of the soak: three nodes with an archive, the snapshot store and the three agents.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ALLOCATOR_ENV } from '../../../cmd/start/allocator.ts';
import { createKeyFiles } from '../../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../../src/core/crypto/vkey.ts';
import { PRESETS } from '../../../src/server/administration/label-rules/presets.ts';
import { sendAll } from '../../bench/load.ts';
import { API_KEY, qedPost, startQed, type Qed } from '../../bench/servers.ts';
import { waitForResponse, type Processes, type RunningProcess } from '../../e2e/harness/processes.ts';
import { freePort } from '../../fixtures/temp.ts';

export interface Deployment {
  readonly nodes: readonly Qed[];
  /** Every process, by its name. */
  readonly members: ReadonlyMap<string, RunningProcess>;
  /** The base URL of each agent's metrics and health. */
  readonly agentUrls: readonly string[];
  readonly storeUrl: string;
}

const PROBE = pathToFileURL(join(import.meta.dirname, 'probe.js')).href;

const freeAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

export async function deploy(processes: Processes, directory: string): Promise<Deployment> {
  const env = {
    ...ALLOCATOR_ENV,
    NODE_OPTIONS: `--import ${PROBE}`,
    QED_STORE_KEY: API_KEY,
    // Smaller caches are full sooner, and then no longer look like a leak.
    QED_MEMORY: '1G',
  };
  const members = new Map<string, RunningProcess>();
  const key = join(directory, 'key.pem');
  createKeyFiles(key, { name: 'example.org/soak', type: LOG_KEY });
  const seed = await freeAddress();

  const nodes: Qed[] = [];
  for (const name of ['node1', 'node2', 'node3']) {
    const flags = ['--private-key', key, '--archive', join(directory, 'archive'), '--gossip-join-addr', seed];
    if (nodes[0]) flags.push('--join-addr', `127.0.0.1:${nodes[0].mgmtPort}`);
    const onStart = (child: RunningProcess) => void members.set(name, child);
    nodes.push(await startQed(processes, join(directory, name), flags, { env, onStart }));
  }
  const first = nodes[0]!;
  await sendAll(first, 1, [qedPost('/rules', JSON.stringify({ rules: PRESETS.audit }))].values());

  /** Returns the base URL of the process's metrics. */
  async function start(name: string, commandLine: string): Promise<string> {
    const address = await freeAddress();
    members.set(
      name,
      first.run([...commandLine.split(' '), '--trust', first.vkey, '--metrics-addr', address]),
    );
    return `http://${address}`;
  }

  const storeAddress = await freeAddress();
  const storeUrl = `http://${storeAddress}`;
  await start('store', `store --path ${join(directory, 'store')} --http-addr ${storeAddress}`);
  await waitForResponse(`${storeUrl}/count`);

  const nodeUrls = nodes.map(({ url }) => url).join();
  const roles = {
    auditor: `--bind ${seed} --qedUrls ${nodeUrls} --pubUrls ${storeUrl}`,
    monitor: `--bind 127.0.0.1:0 --endpoints ${nodeUrls} --pubUrls ${storeUrl}`,
    publisher: `--bind 127.0.0.1:0 --qedUrls ${nodeUrls} --endpoints ${storeUrl}`,
  };
  const agentUrls: string[] = [];
  for (const [role, flags] of Object.entries(roles)) {
    const common = `--join ${seed} --alertsUrls ${storeUrl} --state-dir ${join(directory, role)}`;
    agentUrls.push(await start(role, `agent ${role} ${flags} ${common}`));
  }
  for (const url of agentUrls) await waitForResponse(`${url}/healthcheck`);
  return { nodes, members, agentUrls, storeUrl };
}
