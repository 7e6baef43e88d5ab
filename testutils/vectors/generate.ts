// `npm run generate vectors`: deterministically generates language-neutral test vectors. trees.json
// contains batches, digests, and valid and invalid proofs. files.ts lists the other files.
import { writeFileSync } from 'node:fs';
import {
  formatMembershipProof,
  formatSnapshot,
  type MembershipProofJson,
  type Snapshot,
} from '../../src/core/protocol/proofs/proof.ts';
import { type ListedEntryJson } from '../../src/core/protocol/proofs/listed-entry.ts';
import { concat, decodeHex, encodeHex } from '../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { inclusionProof, rootAt } from '../../src/core/trees/history/reader.ts';
import { HyperTree } from '../../src/core/trees/hyper/tree.ts';
import { deniedBelowLeaf, leafAsEvent, nodeAsEvent } from '../adversarial/forgeries/path-below-leaf.ts';
import { GENERATORS, vectorPath } from './files.ts';
import { signedLog } from '../fixtures/signed-log.ts';
import { seededRandom } from '../fixtures/random.ts';
import { writeSpecExample } from './spec-example.ts';
import { OWN_VECTORS, type TreeVectors } from './trees.ts';

const random = seededRandom(20_251_101);
const log = signedLog([]);
const { balloon, apply } = log.state;
const vectors: TreeVectors = {
  about:
    'batches applied in order to an empty log; membership cases that must hold or be refused against the given snapshot; RFC 9162 inclusion ' +
    'and consistency proofs over the same entries; hyper roots after hand-made keys, added one by one',
  emptyHyperDigest: encodeHex(new HyperTree(nativeHash).root),
  emptyHistoryDigest: encodeHex(rootAt(balloon.view, 0)),
  batches: [],
  membership: [],
  inclusion: [],
  consistency: [],
  hyper: [],
};

const known: string[] = [];
let time = 1_750_000_000_000;
for (const count of [1, 1, 2, 3, 5, 1, 40, 200, 7, 256, 3]) {
  addBatch(count);
}
addDeniedEvents();
addHistoryProofs();
addHyperRoots();
vectors.lists = listCases();
writeFileSync(OWN_VECTORS, `${JSON.stringify(vectors, null, 1)}\n`);
for (const [name, make] of Object.entries(GENERATORS))
  writeFileSync(vectorPath(name), `${JSON.stringify(make(), null, 1)}\n`);
writeSpecExample();

function recordBatch(digests: string[], snapshot: Snapshot): void {
  const headerDigests = digests.map((_, i) =>
    encodeHex(nativeHash.digest(log.state.entries.header(balloon.size - digests.length + i))),
  );
  vectors.batches.push({ digests, headerDigests, time, snapshot: formatSnapshot(snapshot) });
}

/**
 * Appends 64-byte events that parse as hyper tree nodes, and forges for each an absence proof whose
 * path continues below its leaf.
 */
function addDeniedEvents(): void {
  const events = [leafAsEvent(16), ...Array.from({ length: 12 }, () => nodeAsEvent(random.bytes(32)))];
  const eventDigests = concat(...events.map(nativeHash.digest));
  time += 1000;
  const snapshot = apply({ index: vectors.batches.length + 1, time, eventDigests });
  const digests = events.map((event) => encodeHex(nativeHash.digest(event)));
  recordBatch(digests, snapshot);
  for (const event of events) {
    const { proof } = balloon.membership(nativeHash.digest(event));
    const denied = deniedBelowLeaf(event, proof);
    if (denied === undefined) continue;
    const place = denied.hyper.leaf === null ? 'an empty place' : "another key's leaf";
    addCase(`absence by ${place} below the event's own leaf`, formatMembershipProof(denied), snapshot);
  }
}

function addCase(
  why: string,
  proof: MembershipProofJson,
  snapshot: Snapshot,
  requested = proof.eventDigest,
): void {
  const holds = why === 'holds';
  vectors.membership.push({ why, eventDigest: requested, proof, snapshot: formatSnapshot(snapshot), holds });
}

function addBatch(count: number): void {
  // Some events are repeated, in the same batch and in later ones.
  const digests = Array.from({ length: count }, () =>
    known.length > 0 && random.chance(0.1) ? random.pick(known) : encodeHex(random.bytes(32)),
  );
  known.push(...digests);
  time += random.below(3) * 500;
  const index = vectors.batches.length + 1;
  const snapshot = apply({ index, time, eventDigests: decodeHex(digests.join('')) ?? new Uint8Array(0) });
  recordBatch(digests, snapshot);
  const present = Array.from({ length: 4 }, () => random.pick(known));
  const absent = Array.from({ length: 3 }, () => encodeHex(random.bytes(32)));
  for (const eventDigest of [...present, ...absent]) addMembership(eventDigest, snapshot);
}

function addMembership(eventDigest: string, snapshot: Snapshot): void {
  const proof = formatMembershipProof(balloon.membership(decodeHex(eventDigest) ?? new Uint8Array(0)).proof);
  const add = (why: string, changed: MembershipProofJson, requested = eventDigest): void =>
    addCase(why, changed, snapshot, requested);
  add('holds', proof);
  add('queried for another event', proof, encodeHex(random.bytes(32)));
  add('says the contrary', { ...proof, exists: !proof.exists });
  const { path, leaf } = proof.hyper;
  add('a sibling too many', { ...proof, hyper: { path: [...path, null], leaf } });
  if (path.length > 0) {
    add('a sibling missing', { ...proof, hyper: { path: path.slice(1), leaf } });
    add('a sibling changed', { ...proof, hyper: { path: path.with(0, encodeHex(random.bytes(32))), leaf } });
  }
  if (proof.entry && proof.history && proof.version !== null) {
    add('another version', { ...proof, version: proof.version + 1 });
    add('another time', { ...proof, entry: { ...proof.entry, time: proof.entry.time + 1 } });
    add('the history part left out', { ...proof, entry: null, history: null });
    add('a history hash too many', { ...proof, history: [...proof.history, eventDigest] });
    const claimed = { ...proof, exists: false, version: null, entry: null, history: null };
    add("absence by the event's own leaf", {
      ...claimed,
      hyper: { path, leaf: { eventDigest, version: proof.version } },
    });
    add('absence by an empty place with the real path', claimed);
    add('absence by an empty proof', { ...claimed, hyper: { path: [], leaf: null } });
  } else if (leaf) {
    add('absence by another leaf with another version', {
      ...proof,
      hyper: { path, leaf: { ...leaf, version: leaf.version + 1 } },
    });
    add('absence by an empty place where a leaf stands', { ...proof, hyper: { path, leaf: null } });
  }
}

function addHistoryProofs(): void {
  for (let i = 0; i < 30; i++) {
    const size = 1 + random.below(balloon.size);
    const index = random.below(size);
    const proof = inclusionProof(balloon.view, index, size).map(encodeHex);
    vectors.inclusion.push({ index, size, root: encodeHex(rootAt(balloon.view, size)), proof });
    const start = random.below(size);
    vectors.consistency.push({
      start,
      end: size - 1,
      startDigest: encodeHex(rootAt(balloon.view, start + 1)),
      endDigest: encodeHex(rootAt(balloon.view, size)),
      hashes: balloon.incremental(start, size - 1).hashes.map(encodeHex),
    });
  }
}

/** Entry pages at the current and earlier versions. */
function listCases(): NonNullable<TreeVectors['lists']> {
  const ends = vectors.batches.map(({ snapshot }) => snapshot.version);
  const last = ends.at(-1)!;
  const queries: [from: number, limit: number, at: number][] = [
    [0, 3, last],
    [255, 4, last],
    [last, 10, last],
    [last + 1, 10, last],
    [0, 1, 0],
    ...Array.from({ length: 8 }, (): [number, number, number] => {
      const at = random.pick(ends);
      return [random.below(at + 1), 1 + random.below(6), at];
    }),
  ];
  return queries.flatMap(([from, limit, at]) => {
    const { entries, history, signedSnapshot } = log.list({ from, limit, detail: 'entries' }, at);
    const make = (why: string, forgery: { entries?: ListedEntryJson[]; history?: string[] } = {}) => ({
      why,
      from,
      limit,
      proof: { entries, erasures: null, history, ...forgery },
      snapshot: signedSnapshot.snapshot,
      holds: why === 'holds',
    });
    const [first] = entries;
    const cases = [
      make('holds'),
      make('a hash too many', { history: [...history, encodeHex(random.bytes(32))] }),
    ];
    if (history.length > 0) cases.push(make('a hash missing', { history: history.slice(1) }));
    if (first === undefined) return cases;
    const other = { ...first, eventDigest: encodeHex(random.bytes(32)) };
    return [
      ...cases,
      make('the first entry left out', { entries: entries.slice(1) }),
      make('the last entry left out', { entries: entries.slice(0, -1) }),
      make('an entry added', { entries: [...entries, { ...first, version: from + entries.length }] }),
      make('another event', { entries: entries.with(0, other) }),
      make('another time', { entries: entries.with(0, { ...first, time: first.time + 1 }) }),
      make('another header', { entries: entries.with(0, { ...first, headerDigest: other.eventDigest }) }),
    ];
  });
}

/** Keys that share 0, 255, 254, 128 and 7 bits with the first one. */
function addHyperRoots(): void {
  const tree = new HyperTree(nativeHash);
  for (const [version, bit] of [undefined, 255, 254, 128, 7, 0].entries()) {
    const key = new Uint8Array(32);
    if (bit !== undefined) key[bit >> 3] = 0x80 >> (bit & 7);
    tree.stage(key, version);
    tree.commit();
    vectors.hyper.push({ key: encodeHex(key), version, root: encodeHex(tree.root) });
  }
}
