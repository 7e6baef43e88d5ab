// Node faults. Each case injects a fault, waits, undoes anything that healing the network does not,
// and returns a description.
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { requestRebuild } from '../../../src/server/runtime/startup/rebuild.ts';
import { readLog } from '../../../cmd/cluster/local/verify-load.ts';
import { dataPath, urlOf, type Cluster, type ClusterNode } from '../../../cmd/cluster/local/layout.ts';
import {
  killNode,
  pauseNode,
  resumeNode,
  startNode,
  stopNode,
} from '../../../cmd/cluster/local/processes.ts';
import { seconds } from '../../../cmd/cluster/print-status.ts';
import {
  sendAdminCommand,
  until,
  fetchStatus,
  fetchSnapshot,
} from '../../../cmd/cluster/local/node-status.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { jumpClock } from './clock.ts';
import { ETCD_CASES } from './etcd-cases.ts';
import { detachArchive, killGateway, loseQuorum, replace, stopAgent } from './feature-cases.ts';
import { replaceWhileDown } from './replace-node.ts';
import { request, tryRequest } from './requests.ts';
import { between, bothWays, namesOf, type Cut, type Round } from './context.ts';
import { type Random } from '../../fixtures/random.ts';
import { equalBytes } from '../../../src/core/crypto/encoding.ts';

export type CaseName = keyof typeof CASES;
const FULL_MS = 30_000;
const READY_MS = 10_000;

export const CASES = {
  kill,
  replace,
  'replace-while-down': replaceWhileDown,
  pause: pauseOne,
  partition,
  slow,
  disk: fillDisk,
  clock: jumpClock,
  damage,
  quorum: loseQuorum,
  gateway: killGateway,
  archive: detachArchive,
  publisher: stopAgent('publisher'),
  auditor: stopAgent('auditor'),
  monitor: stopAgent('monitor'),
  ...ETCD_CASES,
};

/** The leader, a follower, the leader and a follower, or all at once. */
async function kill({ cluster, random, leader, round }: Round): Promise<string> {
  const other = random.pick(cluster.nodes.filter((node) => node !== leader));
  const kinds = [[leader], [other], [leader, other], cluster.nodes];
  const victims = kinds[round % kinds.length]!;
  await Promise.all(victims.map((node) => killNode(cluster, node)));
  const downMs = between(random, 100, 2_500);
  await pause(downMs);
  await Promise.all(victims.map((node) => startNode(cluster, node)));
  return `killed ${namesOf(victims)} (the leader was ${leader.nodeId}), started again after ${seconds(downMs)}`;
}

async function pauseOne({ cluster, random, leader }: Round): Promise<string> {
  const node = random.chance(0.7) ? leader : random.pick(cluster.nodes);
  const pausedMs = between(random, 500, 4_000);
  await pauseNode(cluster, node);
  await pause(pausedMs);
  await resumeNode(cluster, node);
  return `paused ${node.nodeId}${node === leader ? ', the leader,' : ''} for ${seconds(pausedMs)}`;
}

/** Cycles through full, partial and one-way partitions. */
async function partition({ cluster, network, random, leader, round }: Round): Promise<string> {
  const followers = cluster.nodes.filter((node) => node !== leader);
  const one = random.pick(followers);
  const kinds: readonly (readonly [string, readonly Cut[]])[] = [
    ['the leader from all others', bothWays(leader, followers)],
    ['one follower from all others', bothWays(one, cluster.nodes)],
    ['the leader from one follower', bothWays(leader, [one])],
    ['the leader (outbound only)', followers.map((to) => [leader, to])],
    ['the leader (inbound only)', followers.map((from) => [from, leader])],
  ];
  const [what, cuts] = kinds[round % kinds.length]!;
  for (const [from, to] of cuts) await network.cut(cluster, from, to);
  const cutMs = between(random, 2_000, 5_000);
  await pause(cutMs);
  return `cut off ${what} (${leader.nodeId} led) for ${seconds(cutMs)}`;
}

async function slow({ cluster, network, random, leader, round }: Round): Promise<string> {
  const slowMs = between(random, 2_000, 4_000);
  if (network.throttle && round % 2 === 1) {
    const kilobits = between(random, 200, 2_000);
    network.throttle(leader, kilobits);
    await pause(slowMs);
    return `gave ${leader.nodeId}, the leader, a line of ${kilobits} kbit/s for ${seconds(slowMs)}`;
  }
  const to = random.pick(cluster.nodes.filter((node) => node !== leader));
  const delayMs = between(random, 50, 300);
  const ends = [
    [leader, to],
    [to, leader],
  ] as const;
  for (const [from, other] of ends)
    await sendAdminCommand(cluster, from, '/drills/delay', { nodeId: other.nodeId, delayMs });
  await pause(slowMs);
  for (const [from, other] of ends)
    await sendAdminCommand(cluster, from, '/drills/delay', { nodeId: other.nodeId, delayMs: 0 });
  return `delayed all between ${leader.nodeId}, the leader, and ${to.nodeId} by ${delayMs} ms for ${seconds(slowMs)}`;
}

/** Fills the disk, then also the released reserve. In alternate rounds, the node is the leader. */
async function fillDisk({ cluster, disk, load, round, leader }: Round): Promise<string> {
  if (disk.missing !== undefined) return `skipped: ${disk.missing}`;
  const node = cluster.nodes.at(-1)!;
  const leads = round % 2 === 0;
  if (leads !== (leader === node)) {
    const heir = leads ? node : cluster.nodes[0]!;
    await request(cluster, `${urlOf(leader, 'mgmt')}/transfer-leadership`, { body: { nodeId: heir.nodeId } });
  }
  await disk.fill();
  const begin = performance.now();
  const reason = await until(
    { what: `${node.nodeId} notices that its disk is full`, limitMs: FULL_MS, everyMs: 200 },
    async () => {
      const view = await fetchStatus(cluster, node);
      return view.isReady ? undefined : (view.reason ?? view.process);
    },
  );
  const noticedMs = performance.now() - begin;
  const read = () => tryRequest(cluster, `${urlOf(node)}/snapshots/latest`, { timeoutMs: 5_000 });
  await load.erase([...load.payloads.keys()].at(-1)!, [node]);
  await until({ what: `${node.nodeId} serves reads on a full disk`, limitMs: FULL_MS }, read);
  await until({ what: `a write of ${node.nodeId} fails`, limitMs: FULL_MS, everyMs: 200 }, async () => {
    await disk.fill();
    return (await read()) === undefined ? true : undefined;
  });
  const { size } = load.acknowledged;
  await until({ what: 'appends continue without the node whose disk is full', limitMs: FULL_MS }, () =>
    Promise.resolve(load.acknowledged.size > size ? true : undefined),
  );
  disk.free();
  await until({ what: `${node.nodeId} resumes without a restart`, limitMs: FULL_MS }, async () =>
    (await fetchStatus(cluster, node)).isReady ? true : undefined,
  );
  return `filled the disk of ${node.nodeId}, ${leads ? 'the leader' : 'a follower'}; noticed after ${seconds(noticedMs)} (${reason}); filled the reserve too, then freed both`;
}

/**
 * Corrupts the database, segments or WAL of a stopped node, which must then fail or serve correct
 * data. The node is rebuilt from its peers afterwards.
 */
async function damage({ cluster, random }: Round): Promise<string> {
  const node = random.pick(cluster.nodes);
  await stopNode(cluster, node);
  const edited = corruptRandomFile(dataPath(cluster, node), random);
  const outcome = await startNode(cluster, node).then(() => probeNode(cluster, node), describeStartFailure);
  await stopNode(cluster, node);
  // On etcd, a rebuild rejects a corrupt database, whose position it cannot check.
  if (cluster.etcd.length > 0) rmSync(join(dataPath(cluster, node), 'db'), { recursive: true });
  await requestRebuild(dataPath(cluster, node));
  await startNode(cluster, node);
  return `edited ${edited} of ${node.nodeId}, which ${outcome}; then rebuilt it`;
}

/** Skips LevelDB's diagnostic logs. */
function corruptRandomFile(path: string, random: Random): string {
  const files = ['db', 'raft', 'segments']
    .filter((folder) => existsSync(join(path, folder)))
    .flatMap((folder) => readdirSync(join(path, folder)).map((name) => join(folder, name)))
    .filter(
      (name) =>
        /\.(?:ldb|log|wal|entries|payloads)$|MANIFEST/.test(name) && statSync(join(path, name)).size > 0,
    );
  const name = random.pick(files.sort());
  const bytes = readFileSync(join(path, name));
  const count = 1 + random.below(16);
  const at = random.below(bytes.length);
  for (let i = at; i < Math.min(at + count, bytes.length); i++)
    bytes[i] = bytes[i]! ^ (1 + random.below(255));
  writeFileSync(join(path, name), bytes);
  return `${name}, ${count} bytes from ${at} on,`;
}

async function probeNode(cluster: Cluster, node: ClusterNode): Promise<string> {
  const other = cluster.nodes.find((one) => one !== node)!;
  try {
    await until({ what: 'the node is ready', limitMs: READY_MS, everyMs: 200 }, async () => {
      const { isReady, process } = await fetchStatus(cluster, node);
      return isReady || process === 'stopped' ? true : undefined;
    });
    await checkServed(cluster, node, other);
    return 'served correct data';
  } catch (error) {
    if (error instanceof QedError && error.code === 'diverged') throw error;
    const { reason } = await fetchStatus(cluster, node);
    return `did not serve (${firstLine(reason ?? error)})`;
  }
}

function describeStartFailure(error: unknown): string {
  return `did not start (${firstLine(error)})`;
}

function firstLine(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return text.split('\n')[0]?.slice(0, 160) ?? '';
}

/** Throws unless the entries and digests of `node` match the snapshot signed by `other`. */
async function checkServed(cluster: Cluster, node: ClusterNode, other: ClusterNode): Promise<void> {
  const own = await fetchSnapshot(cluster, node, 'latest');
  const expected = await fetchSnapshot(cluster, other, own.version);
  try {
    await readLog(cluster, node, own, 0);
    if (equalBytes(own.historyDigest, expected.historyDigest)) return;
  } catch (error) {
    if (!(error instanceof QedError) || error.kind !== 'verification') throw error;
  }
  throw new QedError(
    'diverged',
    `${node.nodeId} serves a different log from ${other.nodeId} up to version ${own.version}`,
  );
}
