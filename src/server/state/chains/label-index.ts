// The label index maps each chain's key to its latest version and its length. This is the only
// place that computes links: apply assigns them; import, recovery and auditors check them.
//
// As in the hyper tree, one window at a time is staged, and readers see it only after `commit`.
import { getU64, setU64, U64_BYTES, viewOf } from '../../../core/base/bytes.ts';
import { assert } from '../../../core/base/errors.ts';
import { DIGEST_BYTES, type Hash } from '../../../core/crypto/hash.ts';
import { type Link } from '../../../core/protocol/header.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../../../core/trees/history/entry.ts';
import { HyperTree } from '../../../core/trees/hyper/tree.ts';
import { Window } from '../../../core/trees/hyper/window.ts';
import { ChainGrouper, earlierVersions, type HeaderRun, LINK_WORDS } from './batch-chains.ts';
import { joinHeaders } from '../../../core/protocol/blocks/entry-block.ts';

export type { HeaderRun };

/** Multiples of this position get a seek row, except in a chain of one event. */
export const SEEK_INTERVAL = 64;

export interface SeekRow {
  readonly key: Uint8Array;
  readonly position: number;
  readonly version: number;
}

/** The seek row that the link of an event adds to its chain, if any. */
export function seekRowOf(
  position: number,
  version: number,
  previous: number,
): Omit<SeekRow, 'key'> | undefined {
  if (position === 1) return { position: 0, version: previous };
  return position > 0 && position % SEEK_INTERVAL === 0 ? { position, version } : undefined;
}

export interface Linked {
  /** The root of the index after each batch of the window, concatenated. */
  readonly indexDigest: Uint8Array;
  readonly seeks: readonly SeekRow[];
}

/** The first wrong link of a batch. */
export interface LinkMismatch {
  readonly version: number;
  readonly key: Uint8Array;
  readonly expected: Link;
  readonly found: Link;
}

export class LabelIndex {
  readonly tree: HyperTree;
  readonly #grouper: ChainGrouper;

  constructor(hash: Hash, tree = new HyperTree(hash, { latestWins: true })) {
    this.tree = tree;
    this.#grouper = new ChainGrouper(hash);
  }

  get root(): Uint8Array {
    return this.tree.root;
  }

  get isStaged(): boolean {
    return this.tree.isStaged;
  }

  /** Stages a batch and overwrites the links in `run.bytes`. */
  assign(run: HeaderRun, firstVersion: number): Linked {
    const linked = this.#link(run, firstVersion, new Window([firstVersion]), true);
    assert(!('mismatch' in linked), 'an assigned link is wrong');
    return linked;
  }

  /** Stages a window only if all its links are right. The caller must compare `indexDigest`. */
  check(
    run: HeaderRun,
    firstVersion: number,
    window = new Window([firstVersion]),
  ): Linked | { readonly mismatch: LinkMismatch } {
    return this.#link(run, firstVersion, window, false);
  }

  commit(): void {
    this.tree.commit();
  }

  discard(): void {
    this.tree.discard();
  }

  #link(
    run: HeaderRun,
    firstVersion: number,
    window: Window,
    assigns: boolean,
  ): Linked | { readonly mismatch: LinkMismatch } {
    assert(
      firstVersion === this.tree.version,
      `the label index is at version ${this.tree.version}, not ${firstVersion}`,
    );
    const chains = this.#grouper.group(run, firstVersion);
    const { keys, links } = chains;
    const end = firstVersion + run.ends.length;
    const earlier = earlierVersions(chains, window);
    const { root, previous: heads } = this.tree.stageLatest(keys, chains, end, window, earlier);
    const keyOf = (chain: number): Uint8Array => keys.slice(chain * DIGEST_BYTES, (chain + 1) * DIGEST_BYTES);
    const view = viewOf(run.bytes);
    const seeks: SeekRow[] = [];
    for (let i = 0; i < links.length; i += LINK_WORDS) {
      const at = links[i]!;
      const chain = links[i + 1]!;
      const version = firstVersion + links[i + 2]!;
      const position = heads.counts[chain]!++;
      const previous = heads.versions[chain]!;
      heads.versions[chain] = version;
      if (assigns) {
        setU64(view, at, position);
        setU64(view, at + U64_BYTES, previous);
      } else if (getU64(view, at) !== position || getU64(view, at + U64_BYTES) !== previous) {
        this.discard();
        const found = { position: getU64(view, at), previous: getU64(view, at + U64_BYTES) };
        return { mismatch: { version, key: keyOf(chain), expected: { position, previous }, found } };
      }
      const seek = seekRowOf(position, version, previous);
      if (seek) seeks.push({ key: keyOf(chain), ...seek });
    }
    return { indexDigest: root, seeks };
  }
}

/** Joins headers, taking their kinds from their concatenated entries. */
export function headerRunOf(headers: readonly Uint8Array[], entries: Uint8Array): HeaderRun {
  assert(entries.length === headers.length * ENTRY_BYTES, 'each header needs an entry');
  return { ...joinHeaders(headers), kinds: headers.map((_, i) => entries[i * ENTRY_BYTES + ENTRY_KIND_AT]!) };
}
