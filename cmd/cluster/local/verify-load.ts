// Verifies the outcome of a load run. Reads the entries back, recomputes the RFC 9162 history tree,
// and checks that:
//
// - Every acknowledged event is in the log exactly once, at the acknowledged version.
// - Every signed snapshot has the root of the log at that size. So no two of them contradict each
//   other.
import { hash as nodeHash } from 'node:crypto';
import { globalAgent } from 'node:http';
import { directTransport, httpRequest } from '../../../src/base/http-client.ts';
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../../src/protocol/proofs/verify.ts';
import { nativeVerify } from '../../../src/crypto/ed25519-node.ts';
import { encodeHex } from '../../../src/crypto/encoding.ts';
import { nativeHash } from '../../../src/crypto/hash-node.ts';
import { parseVkey, type Verifier } from '../../../src/crypto/vkey.ts';
import { createClient } from '../../../src/client/client.ts';
import { QedError } from '../../../src/base/errors.ts';
import { ENTRY_BYTES } from '../../../src/trees/history/entry.ts';
import { formatTilePath } from '../../../src/trees/history/tlog-tiles.ts';
import { urlOf, type Cluster, type ClusterNode } from './layout.ts';
import { type Load } from './load.ts';
import { fetchSnapshot } from './node-status.ts';

export interface Verdict {
  readonly acknowledged: number;
  /** Events that were acknowledged and are not in the log. */
  readonly lost: number;
  /** Events that are in the log more than once. */
  readonly doubled: number;
  /** Number of signed snapshots that were checked. */
  readonly checkpoints: number;
  readonly size: number;
  /** Empty if all checks pass. */
  readonly problems: readonly string[];
}

const WIDTH = 256;
const PREFIX = 2;
const FETCH_MS = 30_000;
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
  const latest = await fetchSnapshot(cluster, first!, 'latest');
  const size = latest.version + 1;
  const log = parseVkey(cluster.vkey);
  const expected = new Map([[size, encodeHex(latest.historyDigest)]]);
  for (const [version, signed] of load.snapshots) {
    if (checkSigned(log, signed, problems))
      expected.set(version + 1, encodeHex(signed.snapshot.historyDigest));
  }
  const versionsByDigest = await readLog(first!, Math.floor(since / WIDTH) * WIDTH, size, (at, root) => {
    const expectedRoot = expected.get(at);
    expected.delete(at);
    if (expectedRoot !== undefined && expectedRoot !== root())
      problems.push(`the snapshot signed at version ${at - 1} does not match this log`);
  });
  for (const at of expected.keys())
    problems.push(`a snapshot was signed at version ${at - 1}, beyond the end of the log`);
  let [lost, doubled] = [0, 0];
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

/** Throws unless the entries and digests of `node` match the snapshot signed by `other`. */
export async function checkServed(cluster: Cluster, node: ClusterNode, other: ClusterNode): Promise<void> {
  const own = await fetchSnapshot(cluster, node, 'latest');
  const expected = await fetchSnapshot(cluster, other, own.version);
  let served = '';
  await readLog(node, 0, own.version + 1, (size, root) => {
    if (size === own.version + 1) served = root();
  });
  const digests = [encodeHex(own.historyDigest), encodeHex(expected.historyDigest), served];
  if (own.version === expected.version && new Set(digests).size === 1) return;
  throw new QedError(
    'diverged',
    `${node.nodeId} serves a different log from ${other.nodeId} up to version ${own.version}`,
  );
}

function checkSigned(log: Verifier, signed: SignedSnapshot, problems: string[]): boolean {
  try {
    checkSignedSnapshot(signed, { log }, { hash: nativeHash, verify: nativeVerify });
    return true;
  } catch (error) {
    problems.push(`the snapshot of version ${signed.snapshot.version} does not verify: ${String(error)}`);
    return false;
  }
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
    primitives: { hash: nativeHash, verify: nativeVerify },
  });
  const step = Math.max(1, Math.floor(acknowledged.size / PROOFS));
  for (const [at, [digest, version]] of [...acknowledged].entries()) {
    if (at % step !== 0) continue;
    try {
      const proven = await client.membership({ eventDigest: Buffer.from(digest, 'hex') });
      if (proven.version !== version)
        problems.push(`${node.nodeId} proves event ${digest} at ${String(proven.version)}, not ${version}`);
    } catch (error) {
      problems.push(
        `${node.nodeId} does not prove event ${digest}: ${error instanceof QedError ? error.message : String(error)}`,
      );
    }
  }
}

/**
 * Finds the versions of each event digest in the log from version `from` on. Calls `onSize` for
 * each size of the tree on the way, with a function that computes the root.
 */
async function readLog(
  node: ClusterNode,
  from: number,
  size: number,
  onSize: (size: number, root: () => string) => void,
): Promise<Map<string, number[]>> {
  const versionsByDigest = new Map<string, number[]>();
  const peaks = await peaksBefore(node, from);
  for (let first = from; first < size; first += WIDTH) {
    const width = Math.min(WIDTH, size - first);
    const bundle = await fetchTile(node, 'entries', first / WIDTH, width, PREFIX + ENTRY_BYTES);
    for (let i = 0; i < width; i++) {
      const entry = bundle.subarray(i * (PREFIX + ENTRY_BYTES) + PREFIX, (i + 1) * (PREFIX + ENTRY_BYTES));
      const digest = entry.toString('hex', 0, 32);
      versionsByDigest.set(digest, [...(versionsByDigest.get(digest) ?? []), first + i]);
      addPeak(peaks, { hash: sha256(Buffer.of(0), entry), size: 1 });
      onSize(first + i + 1, () => rootOf(peaks).toString('hex'));
    }
  }
  return versionsByDigest;
}

/** The root of a full subtree at the right edge of the tree. */
interface Peak {
  readonly hash: Buffer;
  readonly size: number;
}

/** Merges adjacent subtrees of equal size, as in RFC 9162. */
function addPeak(peaks: Peak[], peak: Peak): void {
  let grown = peak;
  while (peaks.at(-1)?.size === grown.size) {
    const left = peaks.pop()!;
    grown = { hash: sha256(Buffer.of(1), left.hash, grown.hash), size: 2 * grown.size };
  }
  peaks.push(grown);
}

function rootOf(peaks: readonly Peak[]): Buffer {
  const [last, ...before] = peaks.map(({ hash }) => hash).reverse();
  return before.reduce((right, left) => sha256(Buffer.of(1), left, right), last ?? sha256());
}

/**
 * `from` is a multiple of the tile width, so the level above has a whole hash for each tile before
 * it.
 */
async function peaksBefore(node: ClusterNode, from: number): Promise<Peak[]> {
  const peaks: Peak[] = [];
  const count = from / WIDTH;
  for (let first = 0; first < count; first += WIDTH) {
    const width = Math.min(WIDTH, count - first);
    const tile = await fetchTile(node, 1, first / WIDTH, width, 32);
    for (let i = 0; i < width; i++)
      addPeak(peaks, { hash: tile.subarray(i * 32, (i + 1) * 32), size: WIDTH });
  }
  return peaks;
}

async function fetchTile(
  node: ClusterNode,
  level: number | 'entries',
  index: number,
  width: number,
  each: number,
): Promise<Buffer> {
  const path = formatTilePath({ level, index, width });
  const transport = directTransport({ agent: globalAgent });
  const response = await httpRequest(`${urlOf(node)}/${path}`, { transport, timeoutMs: FETCH_MS });
  const bytes = Buffer.from(response.bytes);
  if (response.status === 200 && bytes.length === width * each) return bytes;
  throw new QedError(
    'server-failed',
    `${node.nodeId} returned ${response.status} with ${bytes.length} bytes for ${path}`,
  );
}

function sha256(...parts: readonly Uint8Array[]): Buffer {
  return nodeHash('sha256', Buffer.concat(parts), 'buffer');
}
