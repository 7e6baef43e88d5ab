// Bulk membership proofs, based on a pruned hyper tree. Parsing is as strict as in
// proof.ts. As in verify.ts, only the caller's keys and query are trusted. Browser-safe.
import { decodeDecimal, decodeHex, encodeDecimal, encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { DIGEST_BYTES, portableHash, type Hash } from '../../crypto/hash.ts';
import { QedError } from '../../base/errors.ts';
import { DEPTH_MAX, type HyperLeaf } from '../../trees/hyper/verify.ts';
import {
  keysQuery,
  checkPruned,
  compareKeys,
  leavesOf,
  type PrunedItem,
  type PrunedTree,
} from '../../trees/hyper/multiproof.ts';
import { checkListedEntries, readListedEntry, type ListedEntry } from './listed-entry.ts';
import {
  malformed,
  readDigest,
  type Snapshot,
  historyProof,
  list,
  signedProof,
  type SignedSnapshot,
} from './proof.ts';
import { checkDigest } from '../arguments.ts';

/** Maximum events per bulk membership proof. */
export const MEMBERSHIPS_MAX = 1_000;

/**
 * Maximum items in a pruned tree. The path to each key has at most 256 levels, with one node and
 * one sibling at each.
 */
const TREE_ITEMS_MAX = MEMBERSHIPS_MAX * 2 * DEPTH_MAX + 1;

// --- queries

export function checkEventsQuery(eventDigests: readonly Uint8Array[]): void {
  if (eventDigests.length === 0 || eventDigests.length > MEMBERSHIPS_MAX) {
    throw new QedError(
      'bad-request',
      `the query has ${eventDigests.length} events; expected 1 to ${MEMBERSHIPS_MAX}`,
    );
  }
  eventDigests.forEach(checkDigest);
}

// --- bytes to JSON

export function formatTree(tree: PrunedTree): string[] {
  return tree.map((item) => {
    if (typeof item === 'string') return item;
    if (item instanceof Uint8Array) return encodeHex(item);
    return `${encodeHex(item.key)}:${encodeDecimal(item.version)}`;
  });
}

// --- JSON to bytes

export const readTree = list(readTreeItem, TREE_ITEMS_MAX);

export const parseMemberships: (json: unknown) => SignedMemberships = signedProof({
  tree: readTree,
  events: list(readListedEntry, MEMBERSHIPS_MAX),
  history: historyProof(MEMBERSHIPS_MAX),
});

/** A parsed bulk membership proof: well-formed, but not verified. */
export interface MembershipsProof {
  readonly tree: readonly PrunedItem[];
  /** The first entry of each event that is in the log, newest first. */
  readonly events: readonly ListedEntry[];
  /**
   * A joint proof that all `events` are in the history tree of the snapshot: see `checkInclusions`.
   */
  readonly history: readonly Uint8Array[];
}

export interface SignedMemberships {
  readonly proof: MembershipsProof;
  readonly signedSnapshot: SignedSnapshot;
}

export function readTreeItem(item: unknown): PrunedItem {
  if (item === 'node' || item === 'empty') return item;
  if (typeof item !== 'string' || item.length <= 2 * DIGEST_BYTES) return readDigest(item, 'tree');
  const key = decodeHex(item.slice(0, 2 * DIGEST_BYTES), DIGEST_BYTES);
  const version = decodeDecimal(item.slice(2 * DIGEST_BYTES + 1));
  if (key === undefined || version === undefined || item[2 * DIGEST_BYTES] !== ':') {
    throw malformed('tree', 'contains an invalid leaf');
  }
  return { key, version };
}

// --- verifying

export interface FoundEvent {
  readonly version: number;
  readonly eventDigest: Uint8Array;
  /** When the event was logged, according to the log's clock. */
  readonly time: number;
}

/**
 * Throws unless the proof shows for each event whether it is in the log that ends with `snapshot`.
 */
export function checkMemberships(
  proof: MembershipsProof,
  eventDigests: readonly Uint8Array[],
  snapshot: Snapshot,
  hash: Hash = portableHash,
): void {
  if (!checkPruned(hash, keysQuery(eventDigests), proof.tree, snapshot.hyperDigest)) {
    throw new QedError('hyper-mismatch', 'the pruned tree does not prove every requested event');
  }
  const logged = loggedAmong(eventDigests, leavesOf(proof.tree));
  const { events, history } = proof;
  const mismatch = () =>
    new QedError('query-mismatch', 'the events do not match the leaves of the pruned tree');
  if (events.length !== logged.length || events.some(({ version }, i) => version !== logged[i]!.version))
    throw mismatch();
  checkListedEntries(hash, events, history, snapshot);
  if (events.some(({ eventDigest }, i) => !equalBytes(eventDigest, logged[i]!.key))) throw mismatch();
}

/**
 * The leaves of those events that are in the log, newest first. `leaves` must be in key order, as
 * `leavesOf` returns them.
 */
export function loggedAmong(
  eventDigests: readonly Uint8Array[],
  leaves: readonly HyperLeaf[],
): readonly HyperLeaf[] {
  const requested = [...eventDigests].sort(compareKeys);
  let next = 0;
  const logged = leaves.filter(({ key }) => {
    while (next < requested.length && compareKeys(requested[next]!, key) < 0) next++;
    return next < requested.length && compareKeys(requested[next]!, key) === 0;
  });
  return logged.sort((a, b) => b.version - a.version);
}
