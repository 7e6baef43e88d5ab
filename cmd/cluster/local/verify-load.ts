// Verifies the outcome of a load run. Reads the entries back, verifies their root,
// and checks that:
//
// - Every acknowledged event is in the log exactly once, at the acknowledged version.
// - Every signed snapshot has the root of the log at that size. So no two of them contradict each
//   other.
import { httpTransport } from '../../../src/client/transport/transport-node.ts';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { encodeHex, equalBytes } from '../../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { nativePrimitives } from '../../../src/core/crypto/primitives-node.ts';
import { parseVkey } from '../../../src/core/crypto/vkey.ts';
import { createClient } from '../../../src/client/client.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { ENTRY_BYTES } from '../../../src/core/trees/history/entry.ts';
import { urlOf, type Cluster, type ClusterNode } from './layout.ts';
import { type Load } from './load.ts';
import { fetchSnapshot } from './node-status.ts';
import { Lru, shared } from '../../../src/core/base/lru.ts';
import { openHttpFiles } from '../../../src/server/archive/http-files.ts';
import { openTree } from '../../../src/server/replay/tile-reader.ts';
import { TILE_WIDTH } from '../../../src/core/trees/history/position.ts';
import { DIGEST_BYTES } from '../../../src/core/crypto/hash.ts';
import { isSignedBy } from '../../../agents/runtime/snapshots/signatures.ts';

export interface Verdict {
  readonly acknowledged: number;
  /** Events that were acknowledged and are not in the log. */
  readonly lost: number;
  /** Events that are in the log more than once. */
  readonly doubled: number;
  /** Number of signed snapshots that were checked. */
  readonly checkpoints: number;
  readonly size: number;
  /** One message per failed check. Empty if all checks pass. */
  readonly problems: readonly string[];
}

const CACHED_TILES = 16;
const PROBLEMS_MAX = 20;
/** The number of acknowledged events that each node must prove. */
const PROOFS = 50;

/**
 * `since` is a version from before the load began. Call this when all nodes have the same digests.
 */
export async function verifyLoad(
  cluster: Cluster,
  load: Pick<Load, 'acknowledged' | 'snapshots' | 'problems'>,
  since: number,
): Promise<Verdict> {
  const problems = [...load.problems];
  const [first] = cluster.nodes;
  const { tree, versionsByDigest } = await readLog(
    cluster,
    first!,
    await fetchSnapshot(cluster, first!, 'latest'),
    since,
  );
  const { size } = tree;
  const log = parseVkey(cluster.vkey);
  for (const [version, signed] of load.snapshots) {
    if (!isSignedBy(signed, log, nativePrimitives))
      problems.push(`the snapshot of version ${version} does not verify`);
    else if (version >= size || !equalBytes(await tree.rootAt(version + 1), signed.snapshot.historyDigest))
      problems.push(`the snapshot signed at version ${version} does not match this log`);
  }
  let lost = 0;
  let doubled = 0;
  for (const [digest, version] of load.acknowledged) {
    const found = versionsByDigest.get(digest) ?? [];
    if (found.length === 0) lost += 1;
    if (found.length > 1) doubled += 1;
    if (found.length !== 1 || found[0] !== version)
      problems.push(
        `event ${digest} was acknowledged at version ${version} but is at ${found.join(' and ') || 'none'}`,
      );
  }
  await Promise.all(cluster.nodes.map((node) => verifyProofs(cluster, node, load.acknowledged, problems)));
  return {
    acknowledged: load.acknowledged.size,
    lost,
    doubled,
    checkpoints: load.snapshots.size,
    size,
    problems: problems.slice(0, PROBLEMS_MAX),
  };
}

async function verifyProofs(
  cluster: Cluster,
  node: ClusterNode,
  acknowledged: ReadonlyMap<string, number>,
  problems: string[],
): Promise<void> {
  const client = createClient({
    endpoints: [urlOf(node)],
    // Responses must come from this node, not its peers.
    discover: false,
    apiKey: cluster.apiKey,
    trust: cluster.vkey,
    allowIncomplete: true,
    primitives: nativePrimitives,
  });
  const step = Math.max(1, Math.floor(acknowledged.size / PROOFS));
  for (const [at, [digest, version]] of [...acknowledged].entries()) {
    if (at % step !== 0) continue;
    try {
      const proven = await client.membership({ eventDigest: Buffer.from(digest, 'hex') }, { tenant: null });
      if (proven.version !== version)
        problems.push(`${node.nodeId} proves event ${digest} at ${String(proven.version)}, not ${version}`);
    } catch (error) {
      problems.push(
        `${node.nodeId} does not prove event ${digest}: ${error instanceof QedError ? error.message : String(error)}`,
      );
    }
  }
}

/** Finds the versions of each event digest, from the bundle of version `since` on. */
export async function readLog(
  { apiKey }: Cluster,
  node: ClusterNode,
  head: SignedSnapshot['snapshot'],
  since: number,
) {
  const remote = openHttpFiles({
    urls: [urlOf(node)],
    apiKey,
    fetch: httpTransport,
  });
  // Consecutive snapshots need the same tiles.
  const cache = new Lru<string, ReturnType<typeof remote.get>>(CACHED_TILES);
  const files = { ...remote, get: (path: string) => shared(cache, path, () => remote.get(path)) };
  const checkpoint = { size: head.version + 1, root: head.historyDigest };
  const tree = await openTree({ files, hash: nativeHash, checkpoint });
  const versionsByDigest = new Map<string, number[]>();
  for await (const { name, entries } of tree.bundles(Math.floor(since / TILE_WIDTH))) {
    for (let i = 0; i < name.width; i++) {
      const digest = encodeHex(entries.subarray(i * ENTRY_BYTES, i * ENTRY_BYTES + DIGEST_BYTES));
      versionsByDigest.set(digest, [...(versionsByDigest.get(digest) ?? []), name.index * TILE_WIDTH + i]);
    }
  }
  return { tree, versionsByDigest };
}
