// Runs `qed cluster` in this process, in a directory that is emptied after each test.
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { randomUUID } from 'node:crypto';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runCommand, type RunResult } from '../../testutils/fixtures/run-client.ts';
import { clusterCommand } from './cluster.ts';
import { openCluster } from './local/layout.ts';
import { stopAll } from './local/start-stop.ts';

export function useClusterDirectory() {
  const parent = join(tmpdir(), `qed-cluster-${randomUUID()}`);
  const directory = join(parent, 'cluster');
  beforeEach(() => mkdirSync(parent, { mode: 0o700 }));
  afterEach(async () => {
    if (existsSync(join(directory, 'cluster.json'))) {
      const cluster = openCluster(directory);
      await stopAll(cluster, 0);
    }
    rmSync(parent, { recursive: true, force: true });
  });

  function cluster(...args: readonly string[]): Promise<RunResult> {
    return runCommand(clusterCommand, ['cluster', ...args, '--dir', directory]);
  }

  async function ok(...args: readonly string[]): Promise<string> {
    const { out, err, exitCode } = await cluster(...args);
    if (exitCode !== 0) throw new Error(`exit code ${exitCode}: ${out.replace(/\s+/g, ' ')}\n${err}`);
    return out.trimEnd();
  }

  return { parent, directory, cluster, ok };
}
