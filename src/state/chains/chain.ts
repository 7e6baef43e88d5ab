// Navigates one chain up to a fixed head. Links lead backwards, and seek rows give the version of
// every 64th position, so any position is at most 64 headers away.
import { decodeHeader, findLink, type Header, type Link } from '../../protocol/header.ts';
import { indexKey, type ChainId } from '../../protocol/labels.ts';
import { type EntrySegments } from '../../storage/segments/types.ts';
import { corrupt } from '../balloon-rows.ts';
import { type Balloon } from '../balloon.ts';
import { SEEK_INTERVAL } from './label-index.ts';

export interface ChainSource {
  readonly balloon: Pick<Balloon, 'seek' | 'view'>;
  readonly entries: Pick<EntrySegments, 'header' | 'kind' | 'time'>;
  /** Caches the first version of a chain, which no seek row has. */
  readonly firstOf?: (key: Uint8Array, find: () => number) => number;
}

export function headerAt({ entries }: ChainSource, version: number): Header {
  const header = decodeHeader(entries.header(version));
  if (!header) throw corrupt(`header ${version} is malformed`);
  return header;
}

/** Undefined if the event is not in the chain. */
export function linkAt(source: ChainSource, id: ChainId, version: number): Link | undefined {
  return source.entries.kind(version) === id.kind ? findLink(source.entries.header(version), id) : undefined;
}

export class Chain {
  readonly length: number;
  readonly #source: ChainSource;
  readonly #id: ChainId;
  readonly #key: Uint8Array;
  /** The versions of the positions that were visited. */
  readonly #versions = new Map<number, number>();

  /** `head` is undefined for an empty chain. */
  constructor(source: ChainSource, id: ChainId, head: { version: number; count: number } | undefined) {
    this.#source = source;
    this.#id = id;
    this.#key = indexKey(source.balloon.view.hash, id);
    this.length = head?.count ?? 0;
    if (head) this.#versions.set(head.count - 1, head.version);
  }

  /** Undefined outside the chain. */
  at(position: number): number | undefined {
    if (position < 0 || position >= this.length) return undefined;
    const { firstOf } = this.#source;
    if (position > 0 || !firstOf) return this.#walkTo(position);
    const version = firstOf(this.#key, () => this.#walkTo(0));
    this.#linkOf(version, 0);
    return version;
  }

  #walkTo(position: number): number {
    // One link is cheaper than a seek row.
    let known = !this.#versions.has(position) && this.#versions.has(position + 1) ? position + 1 : position;
    while (!this.#versions.has(known) && (known === 0 || known % SEEK_INTERVAL !== 0)) known++;
    let version = this.#versions.get(known) ?? this.#seek(known);
    for (; known > position; known--) {
      version = this.#linkOf(version, known).previous;
      this.#versions.set(known - 1, version);
    }
    return version;
  }

  /** No root covers a seek row, so it is compared with the header. */
  #seek(position: number): number {
    const version = this.#source.balloon.seek(this.#key, position);
    this.#linkOf(version, position);
    return version;
  }

  #linkOf(version: number, position: number): Link {
    const link = linkAt(this.#source, this.#id, version);
    if (link?.position === position) return link;
    throw corrupt(`version ${version} is not at position ${position} of its chain`);
  }

  /** The number of leading events that pass the test. No later event may pass it. */
  countWhile(test: (version: number) => boolean): number {
    if (this.length === 0 || test(this.at(this.length - 1)!)) return this.length;
    // Finds the first seek row that fails, then walks back from it.
    let [low, high] = [1, Math.ceil(this.length / SEEK_INTERVAL)];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if (test(this.at(middle * SEEK_INTERVAL)!)) low = middle + 1;
      else high = middle;
    }
    let count = Math.min(low * SEEK_INTERVAL, this.length - 1);
    while (count > 0 && !test(this.at(count - 1)!)) count--;
    return count;
  }
}
