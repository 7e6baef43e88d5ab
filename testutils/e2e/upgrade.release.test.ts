// Rolling upgrades under load: from a real earlier build to this one, and from this one to a
// patched build that appends with a new record type.
import { cpSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { dataPath, logPath, urlOf, type Cluster, type ClusterNode } from '../../cmd/cluster/local/layout.ts';
import { fetchJson, findLeader, untilAgree, untilSettled } from '../../cmd/cluster/local/node-status.ts';
import { startNode, stopNode } from '../../cmd/cluster/local/processes.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { PEER_VERSION, PEER_VERSION_MIN } from '../../src/core/base/versions.ts';
import { httpTransport } from '../../src/client/transport/transport-node.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { nativeDigest } from '../../src/core/crypto/hash-node.ts';
import { KIND } from '../../src/core/protocol/entry-kinds.ts';
import { createLogClient, createNodeCheck } from '../../src/delivery/relay/log-client.ts';
import { reportSchema } from '../../src/server/api/status/diagnose.ts';
import { clientOf } from '../chaos/faults/requests.ts';
import { itUnless } from '../fixtures/prerequisites.ts';
import { until } from '../fixtures/wait-until.ts';
import { withCluster } from './harness/cluster.ts';
import { earlierBuildMissing, earlierProgram } from './harness/earlier-build.ts';
import { etcdMissing } from './harness/etcd.ts';
import { programPath } from './harness/programs.ts';

const ROOT = join(import.meta.dirname, '../..');
const NEXT_VERSION = PEER_VERSION + 1;
const NEW_TYPE = 99;
const MARKER = 'decoded the new record type';
const WRITERS = 4;
const PACE_MS = 250;
/** Enough for a node to build columns. */
const EARLIER_EVENTS = 500;
const DAY_MS = 86_400_000;
const LIMIT_MS = 120_000;

/** Spaces in a pattern match any whitespace, because the bundler breaks lines. */
const PATCHES = [
  [String.raw`\bPEER_VERSION = \d+`, `PEER_VERSION = ${NEXT_VERSION}`],
  [
    String.raw`const proposal = \{ payload : encoded`,
    `if (this.#progress.clusterVersion >= ${NEXT_VERSION}) encoded.payload[0] = ${NEW_TYPE}; $&`,
  ],
  [
    String.raw`if \( (type\d*) !== RECORD\d* \)`,
    `if ($1 === ${NEW_TYPE}) console.error('${MARKER}'); else $&`,
  ],
] as const;

function buildNextRelease(directory: string): string {
  const bin = join(directory, 'dist', 'bin');
  cpSync(dirname(programPath('qed')), bin, { recursive: true });
  for (const name of ['node_modules', 'package.json']) symlinkSync(join(ROOT, name), join(directory, name));
  const files = readdirSync(bin).flatMap((name) => (name.endsWith('.js') ? join(bin, name) : []));
  for (const [source, replacement] of PATCHES) {
    const pattern = new RegExp(source.replaceAll(' ', String.raw`\s*`));
    const path = files.find((file) => pattern.test(readFileSync(file, 'utf8')));
    if (path === undefined) throw new Error(`cannot patch the build: ${source} not found`);
    writeFileSync(path, readFileSync(path, 'utf8').replace(pattern, replacement));
  }
  return join(bin, 'qed.js');
}

/** Appends through all nodes with the default retry policy of the SDK. */
function startLoad(cluster: Cluster) {
  const acknowledged: string[] = [];
  const errors: unknown[] = [];
  const stop = new AbortController();
  const writers = Array.from({ length: WRITERS }, async (_, writer) => {
    const client = clientOf(cluster, cluster.nodes);
    for (let count = 0; !stop.signal.aborted; count++) {
      const event = `event ${writer}/${count}`;
      await client.add(event).then(
        () => acknowledged.push(event),
        (error: unknown) => errors.push(error),
      );
      await sleep(PACE_MS, stop.signal);
    }
  });
  return {
    acknowledged,
    errors,
    /** At the pace of the writers, this spans several version checks of the leader. */
    async expectProgress() {
      const wanted = acknowledged.length + 10 * WRITERS;
      await until('appends continue', () => acknowledged.length >= wanted);
    },
    async stop() {
      stop.abort();
      await Promise.all(writers);
    },
  };
}

async function upgrade(current: Cluster, first: ClusterNode): Promise<void> {
  const program = buildNextRelease(current.directory);
  const next: Cluster = { ...current, launcher: () => [process.execPath, program] };
  const [second, third] = current.nodes.filter((node) => node !== first) as [ClusterNode, ClusterNode];
  const usesNewType = (node: ClusterNode): boolean =>
    readFileSync(logPath(current, node), 'utf8').includes(MARKER);
  const load = startLoad(current);
  async function restart(node: ClusterNode, release: Cluster): Promise<void> {
    await stopNode(current, node);
    await startNode(release, node);
    await untilSettled(current, LIMIT_MS);
    await load.expectProgress();
  }
  try {
    await restart(first, next);
    await restart(second, next);
    await restart(first, current);
    await restart(third, next);
    // Only upgraded nodes are running, but the stopped member still counts.
    await stopNode(current, first);
    await until('an upgraded node leads', async () => (await findLeader(current)) !== undefined);
    await load.expectProgress();
    expect(current.nodes.filter(usesNewType)).toEqual([]);
    await restart(first, next);
    await until('all nodes use the new record type', () => current.nodes.every(usesNewType));

    await stopNode(current, second);
    await expect(startNode(current, second)).rejects.toThrow(
      `does not support cluster version ${NEXT_VERSION}`,
    );
    await restart(second, next);
  } finally {
    await load.stop();
  }
  expect(load.errors).toEqual([]);
  await untilAgree(current, 'latest', { limitMs: LIMIT_MS });
  const client = clientOf(current, current.nodes);
  for (const event of load.acknowledged)
    expect(await client.membership(event)).toMatchObject({ exists: true });
}

function columnFiles(cluster: Cluster, node: ClusterNode): string[] {
  const segments = join(dataPath(cluster, node), 'segments');
  return readdirSync(segments).flatMap((name) => (name.endsWith('.columns') ? join(segments, name) : []));
}

/** Follows "Upgrade" in docs/guides/operations.md. */
async function upgradeFromEarlier(earlier: Cluster, leader: ClusterNode): Promise<void> {
  const { nodes } = earlier;
  const current: Cluster = { ...earlier, launcher: () => [process.execPath, programPath('qed')] };
  const [first, second] = nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  /** With the schema of this build, as `qed status` reads it. */
  const statusOf = async (node: ClusterNode) =>
    (await fetchJson(earlier, node, 'mgmt', '/members', reportSchema, LIMIT_MS)).status;
  const clusterVersions = async () =>
    (await Promise.all(nodes.map(statusOf))).map((one) => one.clusterVersion);
  const untilClusterVersion = (version: number) =>
    until(`the cluster version is ${version}`, async () =>
      (await clusterVersions()).every((one) => one === version),
    );
  const { peerVersion: earlierVersion } = await statusOf(leader);
  expect(earlierVersion).toBeGreaterThanOrEqual(PEER_VERSION_MIN);
  await untilClusterVersion(earlierVersion);

  const existing = Array.from({ length: EARLIER_EVENTS }, (_, count) => `event before/${count}`);
  await clientOf(earlier, nodes).addBulk(existing);
  const tokens: string[] = [];
  /** Each node issues another viewer token, and accepts all so far, whichever build issued them. */
  async function expectTokensWork(): Promise<void> {
    for (const node of nodes) tokens.push((await clientOf(earlier, [node]).createViewerToken()).token);
    for (const node of nodes)
      for (const apiKey of tokens)
        expect(await postTo({ ...earlier, apiKey }, node, '/search', { q: '"before/499"' })).toContain(
          'event before/499',
        );
  }
  await expectTokensWork();
  const load = startLoad(earlier);
  async function restart(node: ClusterNode, release: Cluster): Promise<void> {
    await stopNode(earlier, node);
    if (release === earlier) for (const path of columnFiles(earlier, node)) rmSync(path);
    await startNode(release, node);
    await untilSettled(earlier, LIMIT_MS);
    expect((await statusOf(node)).peerVersion).toBe(release === earlier ? earlierVersion : PEER_VERSION);
    await load.expectProgress();
    await expectTokensWork();
    // Each build must apply what the other proposes.
    for (const one of nodes) {
      const event = `event through/${existing.length}`;
      await clientOf(earlier, [one]).add(event);
      existing.push(event);
    }
  }
  try {
    await restart(first, current);
    await until('the upgraded node has columns', () => columnFiles(earlier, first).length > 0);
    await restart(first, earlier);
    await restart(first, current);
    await restart(second, current);
    existing.push(await recordAcrossBuilds(earlier, [first, second], leader));
    // Now the earlier build follows this one.
    while ((await untilSettled(earlier, LIMIT_MS)).node === leader) await restart(leader, earlier);
    expect(await clusterVersions()).toEqual(nodes.map(() => earlierVersion));
    existing.push(await appendOnceThroughAll(earlier));
    // This log has no archive, so a relay need not keep any row.
    for (const node of [first, leader]) expect(await checkAsRelay(earlier, node)).toBe(Infinity);
    // Both builds must apply a policy that keeps earlier events.
    const setLifetime = (days: number) => postTo(earlier, first, '/retention', { lifetimeMs: days * DAY_MS });
    expect(await setLifetime(1)).toContain('"policy"');
    await clientOf(earlier, [first]).add('event that expires in a day');
    existing.push('event that expires in a day');
    expect(await setLifetime(2)).toContain('"keepUntil"');
    await restart(leader, current);
    await untilClusterVersion(PEER_VERSION);
    expect(await setLifetime(3)).toContain('"keepUntil"');
    await restart(first, current);
  } finally {
    await load.stop();
  }
  expect(load.errors).toEqual([]);
  await expectEachOnce(current, [...existing, ...load.acknowledged]);
}

/** Sends one audit event to each upgraded node. Returns its payload from the earlier build. */
async function recordAcrossBuilds(
  cluster: Cluster,
  upgraded: readonly ClusterNode[],
  earlier: ClusterNode,
): Promise<string> {
  const versions: number[] = [];
  for (const node of upgraded) {
    const response = await fetch(`${urlOf(node)}/audit-events`, {
      method: 'POST',
      headers: { 'api-key': cluster.apiKey, 'content-type': 'application/json', 'idempotency-key': 'mixed' },
      body: JSON.stringify({ action: 'event', actor: { id: 'u' } }),
    });
    versions.push(z.object({ version: z.int() }).parse(await response.json()).version);
  }
  expect(new Set(versions).size).toBe(1);
  const page = z.object({ entries: z.tuple([z.object({ event: z.string() })]) });
  const { entries } = await fetchJson(cluster, earlier, 'http', `/events/${versions[0]}`, page, LIMIT_MS);
  return entries[0].event;
}

const CONDITIONAL = { event: 'event with a condition', ifAbsent: true };

/** Returns the body of the response. */
async function postTo({ apiKey }: Cluster, node: ClusterNode, path: string, body: object): Promise<string> {
  const headers = { 'api-key': apiKey, 'content-type': 'application/json' };
  return (await fetch(urlOf(node) + path, { method: 'POST', headers, body: JSON.stringify(body) })).text();
}

/** Makes the requests with which a relay begins. Returns the size below which it deletes rows. */
async function checkAsRelay({ apiKey }: Cluster, node: ClusterNode): Promise<number> {
  const connection = {
    endpoints: [urlOf(node)],
    apiKey,
    discover: false,
    transport: httpTransport,
    now: Date.now,
  };
  const vkey = await createNodeCheck(connection)();
  return createLogClient(connection, vkey).archivedSize();
}

/** Sends one conditional event to every node, without an idempotency key. Returns its payload. */
async function appendOnceThroughAll(cluster: Cluster): Promise<string> {
  for (const [i, node] of cluster.nodes.entries()) {
    expect(await postTo(cluster, node, '/events', CONDITIONAL)).toContain(
      i === 0 ? '"receipt"' : '"digest-present"',
    );
  }
  return CONDITIONAL.event;
}

/** Every node lists and counts exactly these events. */
async function expectEachOnce(cluster: Cluster, events: readonly string[]): Promise<void> {
  await untilAgree(cluster, 'latest', { limitMs: LIMIT_MS });
  for (const node of cluster.nodes) {
    const listed: string[] = [];
    for await (const { kind, eventDigest } of clientOf(cluster, [node]).list())
      if (kind !== KIND.retention) listed.push(encodeHex(eventDigest));
    expect(listed.toSorted()).toEqual(events.map((event) => encodeHex(nativeDigest(event))).toSorted());
    const stats = await fetchJson(cluster, node, 'http', '/search/stats?q=event', z.unknown(), LIMIT_MS);
    expect(stats).toMatchObject({ count: events.length });
  }
}

describe('a rolling upgrade from the earlier build, with one rollback, logs each event once', () => {
  const run = (etcdMembers: number) => async () =>
    withCluster(3, upgradeFromEarlier, etcdMembers, [await earlierProgram()]);
  itUnless(earlierBuildMissing)('on the embedded engine', run(0), 8 * LIMIT_MS);
  itUnless(earlierBuildMissing || etcdMissing)('on etcd', run(1), 8 * LIMIT_MS);
});

describe('a rolling upgrade to the next version with one rollback fails no append', () => {
  it('on the embedded engine', () => withCluster(3, upgrade), 4 * LIMIT_MS);
  itUnless(etcdMissing)('on etcd', () => withCluster(3, upgrade, 1), 4 * LIMIT_MS);
});
