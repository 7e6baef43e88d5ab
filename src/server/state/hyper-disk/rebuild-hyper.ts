// Computes the hyper tree from a log's entries and the label index from its headers, starting with
// an empty or older tree. Each root must match the last entry, which the history digest covers.
import { equalBytes, concatAll } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { QedError } from '../../../core/base/errors.ts';
import {
  ENTRY_BYTES,
  ENTRY_HYPER_AT,
  ENTRY_INDEX_AT,
  sharedEntries,
} from '../../../core/trees/history/entry.ts';
import { entryAt, entryRuns, type HistoryView } from '../../../core/trees/history/reader.ts';
import { HyperTree } from '../../../core/trees/hyper/tree.ts';
import { type HeaderRun, LabelIndex } from '../chains/label-index.ts';
import { digestsOf } from '../balloon.ts';

/**
 * Entries staged at a time. Larger than a batch so that shared nodes are hashed only once; there
 * are no readers to block.
 */
const REPLAY_EVENTS = 1 << 16;
/** Headers are replayed in smaller steps, because a header can have hundreds of keys. */
const REPLAY_HEADERS = 1 << 13;

/** Reads the stored headers of the versions in [from, to). */
export type ReadHeaders = (from: number, to: number) => HeaderRun;

/** Brings one tree up to date with the log. */
export interface TreeReplay {
  readonly name: string;
  readonly tree: HyperTree;
  /** The offset of the tree's root in an entry. */
  readonly rootAt: number;
  /** Adds about this many more events, up to the end of a batch. */
  readonly step: (events?: number) => void;
}

/** `readDigests` is faster than reading whole entries, which costs a hash of each header. */
export function hyperReplay(
  view: HistoryView,
  tree: HyperTree,
  readDigests = (from: number, to: number) =>
    concatAll(Array.from(entryRuns(view, from, to), ({ entries }) => digestsOf(entries))),
): TreeReplay {
  function step(events = REPLAY_EVENTS): void {
    const from = tree.version;
    tree.stage(readDigests(from, batchBoundary(view, from + events)), from);
    tree.commit();
  }
  return { name: 'hyper tree', tree, rootAt: ENTRY_HYPER_AT, step };
}

export function indexReplay(view: HistoryView, index: LabelIndex, readHeaders: ReadHeaders): TreeReplay {
  function step(events = REPLAY_HEADERS): void {
    const from = index.tree.version;
    const to = batchBoundary(view, from + events);
    const run = readHeaders(from, to);
    if (run.ends.length !== to - from)
      throw new QedError('store-corrupt', `the headers of versions ${from} to ${to - 1} are incomplete`);
    const linked = index.check(run, from);
    if ('mismatch' in linked)
      throw new QedError(
        'store-corrupt',
        `the label index does not match the links of version ${linked.mismatch.version}`,
      );
    index.commit();
  }
  return { name: 'label index', tree: index.tree, rootAt: ENTRY_INDEX_AT, step };
}

/**
 * Rounds a size up to the end of a batch, or down to the size of the log. An image taken elsewhere
 * would have a root that no entry contains.
 */
function batchBoundary(view: HistoryView, size: number): number {
  if (size >= view.history.size) return view.history.size;
  const batch = digestIn(entryAt(view, size - 1), ENTRY_INDEX_AT);
  for (const { first, entries } of entryRuns(view, size, view.history.size)) {
    if (!equalBytes(digestIn(entries, ENTRY_INDEX_AT), batch)) return first;
    const shared = sharedEntries(entries, 0, Infinity);
    if (shared * ENTRY_BYTES < entries.length) return first + shared;
  }
  return view.history.size;
}

export function rebuildHyper(view: HistoryView): HyperTree {
  const tree = new HyperTree(view.hash);
  replayAll(view, hyperReplay(view, tree));
  return tree;
}

export function rebuildIndex(view: HistoryView, readHeaders: ReadHeaders): LabelIndex {
  const index = new LabelIndex(view.hash);
  replayAll(view, indexReplay(view, index, readHeaders));
  return index;
}

function replayAll(view: HistoryView, replay: TreeReplay): void {
  while (replay.tree.version < view.history.size) replay.step();
  checkRoot(view, replay);
}

/** Throws unless the tree's root is the one in the entry of its last version. */
export function checkRoot(view: HistoryView, { name, tree, rootAt }: TreeReplay): void {
  const last = tree.version - 1;
  if (last >= 0 && !equalBytes(tree.root, digestIn(entryAt(view, last), rootAt)))
    throw new QedError('store-corrupt', `the ${name} does not match the digest in entry ${last}`);
}

function digestIn(entry: Uint8Array, at: number): Uint8Array {
  return entry.subarray(at, at + DIGEST_BYTES);
}
