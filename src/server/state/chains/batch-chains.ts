// Groups the links of encoded headers by chain, without allocating per label. The index key of each
// distinct chain is hashed once.
import { assert } from '../../../core/base/errors.ts';
import { DIGEST_BYTES, type Hash } from '../../../core/crypto/hash.ts';
import {
  HEADER_TENANT_AT,
  HEADER_WRITER_AT,
  LABEL_LINK_BYTES,
  LINK_BYTES,
} from '../../../core/protocol/header.ts';
import { CHAIN_ID_BYTES, indexKeys, LABEL_DIGEST_BYTES } from '../../../core/protocol/labels.ts';
import { type JoinedHeaders } from '../../../core/protocol/blocks/entry-block.ts';
import { type KeyValues } from '../../../core/trees/hyper/stager.ts';
import { type EarlierVersions } from '../../../core/trees/hyper/leaf-history.ts';
import { type Window } from '../../../core/trees/hyper/window.ts';
import { viewOf } from '../../../core/base/bytes.ts';

/** The well-formed headers of consecutive events. */
export interface HeaderRun extends JoinedHeaders {
  /** The kind of each header's entry. */
  readonly kinds: ArrayLike<number>;
}

/** For each chain: its key, its last version in the run and its number of events in the run. */
export interface Chains extends KeyValues {
  readonly keys: Uint8Array;
  /** For each link, in order: its offset in the run's bytes, its chain and its header's index. */
  readonly links: Uint32Array;
}

export const LINK_WORDS = 3;

/** A chain's identity: tenant ID, label digest and kind. */
const ID_WORDS = CHAIN_ID_BYTES / 4;
const LABEL_AT = 4;
const KIND_AT = 8;

/** The identity that is being looked up. */
const id = new Int32Array(ID_WORDS);
const idView = new DataView(id.buffer);

/** Prevents precomputed collisions in the hash table. No result depends on it. */
const SEED = crypto.getRandomValues(new Int32Array(1))[0]!;

export class ChainGrouper {
  readonly #hash: Hash;
  /** Open addressing: a chain's number plus one, or 0. */
  #slots = new Int32Array(0);
  #mask = 0;
  #ids = new Int32Array(0);
  #keys = new Uint8Array(0);
  #versions = new Float64Array(0);
  #counts = new Float64Array(0);
  #links = new Uint32Array(0);
  #chainCount = 0;
  #linksEnd = 0;

  constructor(hash: Hash) {
    this.#hash = hash;
  }

  /** The result is valid until the next call. */
  group({ bytes, ends, kinds }: HeaderRun, firstVersion: number): Chains {
    assert(kinds.length === ends.length, 'each header needs a kind');
    const length = ends[ends.length - 1] ?? 0;
    this.#reset((length - ends.length * (HEADER_WRITER_AT - LABEL_DIGEST_BYTES)) / LABEL_LINK_BYTES);
    const view = viewOf(bytes);
    for (let header = 0, at = 0; header < ends.length; header++) {
      readId(view, at + HEADER_TENANT_AT, 0);
      for (let i = LABEL_AT; i < KIND_AT; i++) id[i] = 0;
      idView.setInt32(4 * KIND_AT, kinds[header]!, true);
      at += HEADER_WRITER_AT + 1 + bytes[at + HEADER_WRITER_AT]!;
      this.#addLink(at, header, firstVersion);
      at = this.#addLabels(view, at + LINK_BYTES, header, firstVersion);
      at = this.#addLabels(view, at, header, firstVersion);
      assert(at === ends[header], 'a header has the wrong length');
    }
    const keys = this.#keys.subarray(0, this.#chainCount * DIGEST_BYTES);
    indexKeys(this.#hash, new DataView(this.#ids.buffer), keys);
    return {
      keys,
      versions: this.#versions.subarray(0, this.#chainCount),
      counts: this.#counts.subarray(0, this.#chainCount),
      links: this.#links.subarray(0, this.#linksEnd),
    };
  }

  #reset(linksMax: number): void {
    const capacity = 2 ** Math.ceil(Math.log2(Math.max(256, linksMax)));
    // Also shrink, so that one huge batch does not hold its memory for ever.
    if (this.#counts.length < capacity || this.#counts.length > Math.max(1 << 17, capacity)) {
      this.#slots = new Int32Array(2 * capacity);
      this.#ids = new Int32Array(capacity * ID_WORDS);
      this.#keys = new Uint8Array(capacity * DIGEST_BYTES);
      this.#versions = new Float64Array(capacity);
      this.#counts = new Float64Array(capacity);
      this.#links = new Uint32Array(capacity * LINK_WORDS);
    }
    this.#slots.fill(0, 0, 2 * capacity);
    this.#mask = 2 * capacity - 1;
    this.#chainCount = this.#linksEnd = 0;
  }

  /** Returns the offset after the list of labels at `start`. */
  #addLabels(view: DataView, start: number, header: number, firstVersion: number): number {
    const end = start + 1 + view.getUint8(start) * LABEL_LINK_BYTES;
    for (let at = start + 1; at < end; at += LABEL_LINK_BYTES) {
      readId(view, at, LABEL_AT);
      this.#addLink(at + LABEL_DIGEST_BYTES, header, firstVersion);
    }
    return end;
  }

  #addLink(at: number, header: number, firstVersion: number): void {
    const chain = this.#chainOfId();
    assert(this.#versions[chain] !== firstVersion + header, 'a header has a zero or duplicate label');
    this.#versions[chain] = firstVersion + header;
    this.#counts[chain]! += 1;
    this.#links[this.#linksEnd++] = at;
    this.#links[this.#linksEnd++] = chain;
    this.#links[this.#linksEnd++] = header;
  }

  #chainOfId(): number {
    let slot = mixId() & this.#mask;
    for (; this.#slots[slot] !== 0; slot = (slot + 1) & this.#mask) {
      const chain = this.#slots[slot]! - 1;
      if (isId(this.#ids, chain * ID_WORDS)) return chain;
    }
    const chain = this.#chainCount++;
    assert(2 * chain < this.#mask, 'a header has more labels than its length allows');
    this.#slots[slot] = chain + 1;
    for (let i = 0; i < ID_WORDS; i++) this.#ids[chain * ID_WORDS + i] = id[i]!;
    this.#versions[chain] = -1;
    this.#counts[chain] = 0;
    return chain;
  }
}

/** Finds the versions with which chains end a batch, and which a later batch replaces. */
export function earlierVersions({ links, versions }: Chains, window: Window): EarlierVersions {
  if (window.batches === 1) return [];
  const earlier = Array<number[] | undefined>(versions.length);
  const latest = new Float64Array(versions.length).fill(-1);
  for (let i = 0; i < links.length; i += LINK_WORDS) {
    const chain = links[i + 1]!;
    const version = window.firstVersion + links[i + 2]!;
    const previous = latest[chain]!;
    if (previous >= 0 && window.batchOf(previous) < window.batchOf(version))
      (earlier[chain] ??= []).push(previous);
    latest[chain] = version;
  }
  return earlier;
}

/** Copies 16 bytes into the identity. */
function readId(view: DataView, at: number, word: number): void {
  for (let i = 0; i < 16; i += 4) idView.setInt32(4 * word + i, view.getInt32(at + i, true), true);
}

function mixId(): number {
  let mixed = SEED;
  for (let i = 0; i < ID_WORDS; i++) {
    mixed = Math.imul(mixed ^ id[i]!, 0x2c1b3c6d);
    mixed ^= mixed >>> 15;
  }
  return mixed;
}

function isId(ids: Int32Array, at: number): boolean {
  for (let i = 0; i < ID_WORDS; i++) if (ids[at + i] !== id[i]) return false;
  return true;
}
