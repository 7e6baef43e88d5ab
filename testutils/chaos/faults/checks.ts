// The checks at the end of a fault run. Each returns the problems that it found.
import { execFile } from 'node:child_process';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual, promisify } from 'node:util';
import { dataPath, type Cluster, type ClusterNode, type Program } from '../../../cmd/cluster/local/layout.ts';
import { until } from '../../../cmd/cluster/local/node-status.ts';
import { remoteSegments } from '../../../src/archive/remote-segments.ts';
import { openDirectory } from '../../../src/archive/store/directory.ts';
import { type LoggedEvent } from '../../../src/verify/logged-event.ts';
import { openLevelStore } from '../../../src/storage/level.ts';
import { nodeDisk } from '../../../src/storage/disk.ts';
import { diskFiles } from '../../../src/storage/segments/disk-files.ts';
import { filesContaining } from '../../fixtures/files-containing.ts';
import { verifyStore } from '../../reference/verify-store.ts';
import { archivePath, GATEWAY_RANGE } from './deployment.ts';
import { checkHistory, porcupineSkipReason, withStaleRead } from './linearizability.ts';
import { RECOVERY } from './liveness.ts';
import { clientOf } from './requests.ts';
import { type FaultContext } from './context.ts';
import { LABEL } from './workload.ts';

/** Every node returns every payload under its label, and the gateway's events once and in order. */
export async function checkPayloads({ cluster, load }: FaultContext): Promise<string[]> {
  const problems: string[] = [];
  for (const node of cluster.nodes) {
    const found = new Map((await findAll(cluster, node, LABEL)).map((event) => [event.version, event]));
    const wrong = [...load.payloads].filter(([version, payload]) =>
      load.erased.has(version)
        ? found.get(version)?.payload !== 'erased'
        : found.get(version)?.text !== payload,
    );
    if (wrong[0])
      problems.push(`${node.nodeId}: ${wrong.length} wrong payloads, first at version ${wrong[0][0]}`);
    const delivered = (await findAll(cluster, node, `gateway:${GATEWAY_RANGE}`)).map(({ text }) => text);
    if (!isDeepStrictEqual(delivered, load.spooled))
      problems.push(
        `${node.nodeId}: ${delivered.length} gateway events differ from the ${load.spooled.length} accepted`,
      );
  }
  return problems;
}

async function findAll(cluster: Cluster, node: ClusterNode, label: string): Promise<LoggedEvent[]> {
  const events: LoggedEvent[] = [];
  for await (const event of clientOf(cluster, [node]).find(label)) events.push(event);
  return events.reverse();
}

/** No file of a node or of the archive contains an erased payload. */
export async function checkErasure({ cluster, load }: FaultContext): Promise<string[]> {
  const paths = [archivePath(cluster.directory), ...cluster.nodes.map((node) => dataPath(cluster, node))];
  const payloads = (isErased: boolean): Buffer[] =>
    [...load.payloads]
      .filter(([version]) => load.erased.has(version) === isErased)
      .map(([, text]) => Buffer.from(text));
  let files: string[] = [];
  await until({ what: 'erased payloads are removed', ...RECOVERY, everyMs: 2_000 }, () => {
    files = paths.flatMap((path) => payloads(true).flatMap((payload) => filesContaining(path, payload)));
    return Promise.resolve(files.length === 0 ? true : undefined);
  }).catch((error: unknown) => {
    if (files.length === 0) throw error;
  });
  // Earlier payloads may be evicted.
  const controls = [
    ...payloads(false).slice(-10),
    ...load.spooled.slice(-1).map((text) => Buffer.from(text)),
  ];
  // A match in the uncompressed WAL would not show that the search can read segments.
  const segments = cluster.nodes.map((node) => join(dataPath(cluster, node), 'segments'));
  return [
    ...files.map((file) => `${file} contains an erased payload`),
    ...[archivePath(cluster.directory), ...segments]
      .filter((path) => !controls.some((payload) => filesContaining(path, payload).length > 0))
      .map((path) => `cannot verify erasure in ${path}: the search finds no retained payload either`),
  ];
}

export async function auditArchive(
  { directory, vkey }: Cluster,
  [command, ...args]: Program,
): Promise<string[]> {
  try {
    // Also fails for an incomplete verdict, such as a withheld payload.
    await promisify(execFile)(command, [...args, 'audit', archivePath(directory), '--vkey', vkey], {
      cwd: directory,
      env: { ...process.env, XDG_CONFIG_HOME: directory },
    });
    return [];
  } catch (error) {
    return [`the audit of the archive failed: ${String(error)}`];
  }
}

/** Recomputes all trees from each database. The nodes must be stopped. */
export async function checkDatabases(cluster: Cluster): Promise<string[]> {
  const problems: string[] = [];
  const remote = remoteSegments(openDirectory(archivePath(cluster.directory)));
  const digests = new Set<string>();
  for (const node of cluster.nodes) {
    const store = await openLevelStore(join(dataPath(cluster, node), 'db'));
    const files = diskFiles(nodeDisk, join(dataPath(cluster, node), 'segments'));
    const report = await verifyStore(store, Number.MAX_SAFE_INTEGER, files, remote);
    if (report.evicted === 0) problems.push(`${node.nodeId} evicted no segment`);
    digests.add(`${report.size} ${report.historyDigest}`);
    problems.push(
      ...report.problems.slice(0, 5).map((problem) => `the database of ${node.nodeId}: ${problem}`),
    );
    if (!readdirSync(join(dataPath(cluster, node), 'hyper')).some((name) => name.startsWith('leaves-')))
      problems.push(`the hyper tree of ${node.nodeId} did not spill to disk`);
  }
  if (digests.size > 1) problems.push(`the databases differ: ${[...digests].join(', ')}`);
  return problems;
}

export async function checkLinearizability({
  cluster,
  load: { history },
  report,
}: FaultContext): Promise<string[]> {
  writeFileSync(join(cluster.directory, 'history.json'), JSON.stringify(history));
  const skipReason = porcupineSkipReason();
  if (skipReason !== undefined) {
    report(`linearizability NOT checked: ${skipReason}`);
    return [];
  }
  const result = await checkHistory(history);
  const control = await checkHistory(withStaleRead(history));
  const reads = history.filter(({ kind }) => kind === 'read').length;
  const summary = `Porcupine: ${history.length - reads} appends and ${reads} reads: ${result}; with an injected stale read: ${control}`;
  report(summary);
  return result === 'Ok' && control === 'Illegal' ? [] : [summary];
}
