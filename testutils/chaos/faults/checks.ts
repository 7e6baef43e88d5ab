// The checks at the end of a fault run. Each returns the problems that it found.
import { execFile } from 'node:child_process';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual, promisify } from 'node:util';
import { dataPath, type Cluster, type ClusterNode, type Program } from '../../../cmd/cluster/local/layout.ts';
import { until } from '../../../cmd/cluster/local/node-status.ts';
import { remoteSegments } from '../../../src/server/archive/remote-segments.ts';
import { fieldOf } from '../../../src/core/base/json.ts';
import { type LoggedEvent } from '../../../src/core/verify/logged-event.ts';
import { openLevelStore } from '../../../src/server/storage/level.ts';
import { nodeDisk } from '../../../src/server/storage/disk.ts';
import { diskFiles } from '../../../src/server/storage/segments/disk-files.ts';
import { filesContaining } from '../../fixtures/files-containing.ts';
import { verifyStore } from '../../reference/verify-store.ts';
import { objectsContaining } from './archive.ts';
import { GATEWAY_RANGE } from './deployment.ts';
import { type ExpiringEvents } from './expiry.ts';
import { refuseSkipInRelease } from '../../fixtures/prerequisites.ts';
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
        ? found.get(version)?.payloadStatus !== 'erased'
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
  for await (const event of clientOf(cluster, [node]).findByLabel(label, { tenant: null }))
    events.push(event);
  return events.reverse();
}

/** The files of the nodes and the objects of the archive that still have one of the payloads. */
async function awaitRemoval(
  { cluster, archive }: FaultContext,
  payloads: readonly Buffer[],
): Promise<string[]> {
  const paths = cluster.nodes.map((node) => dataPath(cluster, node));
  let found: string[] = [];
  await until({ what: 'payloads are removed', ...RECOVERY, everyMs: 2_000 }, async () => {
    found = [
      ...paths.flatMap((path) => payloads.flatMap((payload) => filesContaining(path, payload))),
      ...(await objectsContaining(archive.store, payloads)),
    ];
    return found.length === 0 ? true : undefined;
  }).catch((error: unknown) => {
    if (found.length === 0) throw error;
  });
  return found;
}

/** No file of a node or of the archive contains an erased payload. */
export async function checkErasure(context: FaultContext): Promise<string[]> {
  const { cluster, archive, load } = context;
  const payloads = (isErased: boolean): Buffer[] =>
    [...load.payloads]
      .filter(([version]) => load.erased.has(version) === isErased)
      .map(([, text]) => Buffer.from(text));
  const files = await awaitRemoval(context, payloads(true));
  // Earlier payloads may be evicted.
  const controls = [
    ...payloads(false).slice(-10),
    ...load.spooled.slice(-1).map((text) => Buffer.from(text)),
  ];
  // A match in the uncompressed WAL would not show that the search can read segments.
  const blind = cluster.nodes
    .map((node) => join(dataPath(cluster, node), 'segments'))
    .filter((path) => !controls.some((payload) => filesContaining(path, payload).length > 0));
  if ((await objectsContaining(archive.store, controls)).length === 0) blind.push(archive.location);
  return [
    ...files.map((file) => `${file} contains an erased payload`),
    ...blind.map((path) => `cannot verify erasure in ${path}: the search finds no retained payload either`),
  ];
}

/** Nor an expired one. A short run waits for the first to be due. */
export async function checkExpiry(context: FaultContext, expiring: ExpiringEvents): Promise<string[]> {
  while (Date.now() < expiring.firstDueAt) await sleep(expiring.firstDueAt - Date.now());
  const due = expiring.due();
  context.report(`periods with expired payloads: ${due.length}`);
  return (await awaitRemoval(context, due)).map((file) => `${file} contains an expired payload`);
}

export async function auditArchive(
  { cluster: { directory, vkey }, archive }: FaultContext,
  [command, ...args]: Program,
): Promise<string[]> {
  try {
    // Also fails for an incomplete verdict, such as a withheld payload.
    await promisify(execFile)(command, [...args, 'audit', archive.location, '--vkey', vkey], {
      cwd: directory,
      env: { ...process.env, ...archive.env, XDG_CONFIG_HOME: directory, XDG_STATE_HOME: directory },
    });
    return [];
  } catch (error) {
    return [`the audit of the archive failed: ${String(error)}${String(fieldOf(error, 'stdout'))}`];
  }
}

/** Recomputes all trees from each database. The nodes must be stopped. */
export async function checkDatabases({ cluster, archive }: FaultContext): Promise<string[]> {
  const problems: string[] = [];
  const remote = remoteSegments(archive.store);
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
    refuseSkipInRelease(skipReason);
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
