// The system under test: nodes with payload storage, an archive, a small memory limit and tiny
// segments that they evict at once, and a gateway in front of them.
import { cpSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  addressOf,
  dataPath,
  urlOf,
  type Cluster,
  type ClusterNode,
  type Program,
} from '../../../cmd/cluster/local/layout.ts';
import { isResponding, launch } from '../../../cmd/cluster/local/processes.ts';
import { freePort } from '../../fixtures/temp.ts';
import { type FaultArchive } from './archive.ts';

const ROOT = join(import.meta.dirname, '../../..');
const SIZE_MINIMUM = /bytes\s*>=\s*64\s*\*\s*UNITS\s*\.\s*M/;
/** Enough to exceed the memory limit of the nodes. */
export const PRELOADED_EVENTS = 14_000;

/**
 * Copies the build and removes the minimum of --cache-size in the copy. With it, a small log would
 * never be evicted.
 */
export function installProgram(directory: string): Program {
  const dist = join(directory, 'dist');
  cpSync(join(ROOT, 'dist'), dist, { recursive: true });
  for (const name of ['node_modules', 'package.json']) symlinkSync(join(ROOT, name), join(directory, name));
  const files = readdirSync(join(dist, 'bin'), { recursive: true, encoding: 'utf8' })
    .map((name) => join(dist, 'bin', name))
    .filter((path) => path.endsWith('.js') && SIZE_MINIMUM.test(readFileSync(path, 'utf8')));
  if (files.length === 0)
    throw new Error(`cannot lower the minimum of --cache-size: ${SIZE_MINIMUM.source} not found`);
  for (const path of files)
    writeFileSync(path, readFileSync(path, 'utf8').replace(SIZE_MINIMUM, 'bytes >= 0'));
  return [process.execPath, join(dist, 'bin', 'qed.js')];
}

export function withAllFeatures(program: Program): Program {
  const eviction = ['UNSAFE_QED_TEST_SEGMENT_LENGTH=256', 'QED_CACHE_SIZE=0M'];
  return ['env', 'UNSAFE_QED_TEST_TREE_BYTES=350000', ...eviction, ...program];
}

export function withArchive(program: Program, { location, env }: FaultArchive): Program {
  const variables = Object.entries({ ...env, QED_ARCHIVE: location, QED_ARCHIVE_EVERY: '1' });
  return ['env', ...variables.map(([name, value]) => `${name}=${value}`), ...program];
}

export const GATEWAY_RANGE = 1;

/** Has the shape of a node, so that the same functions can kill, pause and query it. */
export interface Gateway extends ClusterNode {
  readonly start: () => Promise<void>;
}

export async function createGateway(cluster: Cluster, program: Program): Promise<Gateway> {
  const port = await freePort();
  const ports = { http: port, mgmt: port, metrics: port, raft: port, gossip: port };
  const runner = { nodeId: 'gateway', host: '127.0.0.1', ports };
  const command = [
    ...[...program, 'gateway', '--to', cluster.nodes.map((node) => urlOf(node)).join(',')],
    ...['--listen', addressOf(runner, 'http'), '--spool', dataPath(cluster, runner)],
    ...['--range', String(GATEWAY_RANGE), '--vkey', cluster.vkey],
  ];
  return {
    ...runner,
    start: () => launch(cluster, runner, command, () => isResponding(`${urlOf(runner)}/status`)),
  };
}
