// Navigates one chain up to a fixed head. Links lead backwards, and seek rows give the version of
// every 64th position, so the runs between them can be walked concurrently, in at most 63 rounds.
import { decodeHeader, findLink, type Header, type Link } from '../../../core/protocol/header.ts';
import { indexKey, type ChainId } from '../../../core/protocol/labels.ts';
import { type Balloon } from '../balloon.ts';
import { versionsFrom } from '../payloads.ts';
import { SEEK_INTERVAL } from './label-index.ts';
import { type Reads } from './reads.ts';
import { type Entries } from '../../storage/segments/entries.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { bisect } from '../../../core/base/bisect.ts';
import { corrupt } from '../../storage/store.ts';

export interface ChainSource {
  readonly balloon: Pick<Balloon, 'seek' | 'view'>;
  readonly entries: Pick<Entries, 'header' | 'kind' | 'time'>;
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
  /** The lowest visited position of each run. Run N ends with position 64 N. */
  readonly #walkedTo = new Map<number, number>();

  /** `head` is undefined for an empty chain. */
  constructor(source: ChainSource, id: ChainId, head: { version: number; count: number } | undefined) {
    this.#source = source;
    this.#id = id;
    this.#key = indexKey(source.balloon.view.hash, id);
    this.length = head?.count ?? 0;
    if (head) this.#versions.set(head.count - 1, head.version);
  }

  has(position: number): boolean {
    return position >= 0 && position < this.length;
  }

  /** The versions from the first event to the last. Reads no header. */
  span(): VersionRange {
    if (this.length === 0) return { first: 0, end: 0 };
    return { first: this.#versionAt(0), end: this.#versionAt(this.length - 1) + 1 };
  }

  /** Finds the versions at these positions. */
  *#walkTo(positions: readonly number[]): Reads<void> {
    const lowestOfRun = new Map<number, number>();
    for (const position of positions) {
      const run = Math.ceil(position / SEEK_INTERVAL);
      lowestOfRun.set(run, Math.min(position, lowestOfRun.get(run) ?? position));
    }
    const targets = [...lowestOfRun.values()];
    while (yield* this.#stepTowards(targets));
  }

  /** The versions at these positions. Their events can be read until the next `yield`. */
  *versionsAt(positions: readonly number[]): Reads<number[]> {
    yield* this.#walkTo(positions);
    const versions = positions.map((position) => this.#versionAt(position));
    yield versions;
    // No root covers a seek row, so it is compared with the header.
    for (const position of positions) if (position % SEEK_INTERVAL === 0) this.#linkAt(position);
    return versions;
  }

  /**
   * The number of events before `version`. Also walks to the `ahead` events from there, negative
   * for backwards, so that a page does not wait for the search of its other bound.
   */
  *countBefore(version: number, ahead: number): Reads<number> {
    const count = yield* this.#search(version, ahead);
    const next = versionsFrom(count + Math.min(ahead, 0), Math.abs(ahead));
    yield* this.#walkTo(next.filter((position) => this.has(position)));
    return count;
  }

  /** Searches the seek rows, then one run. Walks the adjacent run at the same time. */
  *#search(version: number, ahead: number): Reads<number> {
    if (this.length === 0 || this.#versionAt(this.length - 1) < version) return this.length;
    if (this.#versionAt(0) >= version) return 0;
    const runs = Math.ceil(this.length / SEEK_INTERVAL);
    const low = bisect(1, runs, (run) => this.#versionAt(run * SEEK_INTERVAL) >= version);
    const top = Math.min(low * SEEK_INTERVAL, this.length - 1);
    const lowestOfPreviousRun = (low - 2) * SEEK_INTERVAL + 1;
    for (let count = top; ; count--) {
      const adjacent = ahead > 0 ? top + 1 : Math.max(count + ahead, lowestOfPreviousRun);
      yield* this.#stepTowards(this.has(adjacent) ? [count - 1, adjacent] : [count - 1]);
      if (this.#versionAt(count - 1) < version) return count;
    }
  }

  /** Follows one link towards each target. Returns false if all were reached before. */
  *#stepTowards(targets: readonly number[]): Reads<boolean> {
    const nearest = targets.map((target) => this.#nearest(target)).filter((known, i) => known > targets[i]!);
    if (nearest.length === 0) return false;
    yield nearest.map((position) => this.#versionAt(position));
    for (const position of nearest) {
      this.#versions.set(position - 1, this.#linkAt(position).previous);
      this.#walkedTo.set(Math.ceil(position / SEEK_INTERVAL), position - 1);
    }
    return true;
  }

  /** The lowest position of the target's run whose version is known without reading a header. */
  #nearest(target: number): number {
    const run = Math.ceil(target / SEEK_INTERVAL);
    return this.#walkedTo.get(run) ?? Math.min(run * SEEK_INTERVAL, this.length - 1);
  }

  /** The position must have been visited, or have a seek row. */
  #versionAt(position: number): number {
    const version = this.#versions.get(position) ?? this.#source.balloon.seek(this.#key, position);
    this.#versions.set(position, version);
    return version;
  }

  #linkAt(position: number): Link {
    const version = this.#versionAt(position);
    const link = linkAt(this.#source, this.#id, version);
    if (link?.position === position) return link;
    throw corrupt(`version ${version} is not at position ${position} of its chain`);
  }
}
