// Nodes and agents as processes, with the flags of the tutorial.
import { join } from 'node:path';
import { createKeyFiles } from '../../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../../src/core/crypto/vkey.ts';
import { runClient } from '../../fixtures/run-client.ts';
import { freePort } from '../../fixtures/temp.ts';
import { type Processes } from './processes.ts';

type Role = 'auditor' | 'monitor' | 'publisher';

export const freeAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

export async function startNodes({ start }: Processes, path: string) {
  const key = join(path, 'key');
  createKeyFiles(key, { name: 'log', type: LOG_KEY });
  const first = await freePort();
  return Promise.all(
    ['node0', 'node1', 'node2'].map(async (name, at) => {
      const http = await freePort();
      const raft = await freePort();
      const mgmt = at === 0 ? first : await freePort();
      const role = at === 0 ? '' : `--join-addr :${first} --node-id ${name}`;
      const process = start(
        `start -k my-key -p ${join(path, name)} --raftpath ${join(path, `${name}-raft`)} -y ${key} ` +
          `--http-addr :${http} --raft-addr :${raft} --mgmt-addr :${mgmt} ${role} -l error`,
      );
      return { url: `http://127.0.0.1:${http}`, mgmtUrl: `http://127.0.0.1:${mgmt}`, process };
    }),
  );
}

export async function startAgents(
  { start }: Processes,
  path: string,
  log: string,
  store: string,
  roles: readonly Role[],
) {
  const seed = await freeAddress();
  const flags = {
    auditor: `--bind ${seed} --qedUrls ${log} --pubUrls ${store}`,
    monitor: `--bind ${await freeAddress()} --endpoints ${log}`,
    publisher: `--bind ${await freeAddress()} --endpoints ${store}`,
  };
  return Promise.all(
    roles.map(async (role) => {
      const metrics = await freeAddress();
      const process = start(
        `agent --alertsUrls ${store} ${role} -k my-key ${flags[role]} --join ${seed} --node ${role}0 -l info`,
        { env: { QED_METRICS_ADDR: metrics, XDG_CONFIG_HOME: path } },
      );
      return { role, url: `http://${metrics}`, process };
    }),
  );
}

/** Runs `qed client`, requires a verified result, and returns its output. */
export async function client(url: string, ...args: readonly string[]): Promise<string> {
  const { out, err, exitCode } = await runClient([...args, '--endpoint', url]);
  expect({ exitCode, err }).toEqual({ exitCode: 0, err });
  expect(err).toContain('Verify: OK');
  return out;
}
