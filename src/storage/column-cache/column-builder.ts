// Decides which column files to build, and builds them.
//
// A sealed segment gets as few files as its size allows. The open segment gets small ones as it
// grows, so that a search scans only its last events, also after a restart. Sealed segments are
// built only by an idle core, so they get small files first if their columns are urgent.
import { MIB } from '../../base/memory/budget.ts';
import { type VersionRange } from '../sealed/object.ts';
import { split } from '../segments/layout.ts';
import { type SealedSegment } from '../segments/types.ts';
import { type ColumnFile, type Content } from './column-file.ts';
import { type ColumnFiles } from './column-files.ts';
import { pressureOf, scanCostOf, type ColumnPressure } from './column-lag.ts';
import { packEvents, sealedSourceOf, versionsIn, type PackedEvents, type StoredLog } from './event-source.ts';
import type { ColumnJobs } from './jobs.ts';
import { uncovered } from '../sealed/gaps.ts';

export interface BuildOptions {
  /** Stops the build, which then rejects with its reason. */
  readonly signal?: AbortSignal | undefined;
  /** Whether the disk has so many bytes beyond its reserve. */
  readonly hasRoom?: ((bytes: number) => boolean) | undefined;
}

/** So many new events are worth a file of their own. Fewer are merged with earlier files. */
const RUN_EVENTS = 2048;
/** Bounds the events that the main thread holds for one build. */
const PACKED_BYTES_MAX = 8 * MIB;
/** Evicted segments get new columns only up to this share of the limit, so that they last. */
const REBUILD_SHARE = 0.75;
/** A node counts as searched for so long after a search has scanned local events. */
const SEARCHED_MS = 10_000;

export class ColumnBuilder {
  readonly #log: StoredLog;
  readonly #files: ColumnFiles;
  readonly #jobs: ColumnJobs | undefined;
  /** The first versions of the evicted segments that a search had to scan. */
  readonly #requested = new Set<number>();
  /** Segments whose build failed. A repair replaces the value, and so ends the wait. */
  #failed = new WeakSet<SealedSegment>();
  /** Counts the expiries of local payloads, so that a build notices one that overtook it. */
  #expiries = 0;
  /** The lag consists of the events without columns from this version on. */
  #lagFirst = Infinity;
  /** That of the last build, as an estimate for the lag. */
  #scanCost = 1;
  #scannedAt = -Infinity;
  /** True if the last build of a small file failed or had no room. Waiting would then not help. */
  #isFailing = false;
  /** Called when a search has to scan local events. */
  onScan: (() => void) | undefined;

  constructor(log: StoredLog, files: ColumnFiles, jobs: ColumnJobs | undefined) {
    this.#log = log;
    this.#files = files;
    this.#jobs = jobs;
  }

  /** The sealed segments that await columns, newest first. Needs no I/O. */
  backlog(): SealedSegment[] {
    return this.#log.sealed
      .all()
      .filter((segment) => this.#nextRange(segment))
      .reverse();
  }

  /** True if the segment awaits columns, and its last build has not failed. */
  isPending(segment: SealedSegment): boolean {
    return !this.#failed.has(segment) && this.#nextRange(segment) !== undefined;
  }

  /** Needs no I/O. */
  pressure(): ColumnPressure {
    const { isBehind, isUrgent } = pressureOf({
      events: this.#lag().reduce((sum, { first, end }) => sum + end - first, 0),
      scanCost: this.#scanCost,
      scanRate: this.#jobs?.scanRate ?? Infinity,
      isSearched: performance.now() - this.#scannedAt < SEARCHED_MS,
    });
    return { isBehind: isBehind && !this.#isFailing, isUrgent };
  }

  /**
   * Leaves the full segments out of the lag. After an upgrade or a restore they may all lack
   * columns, and appends must not be slow for hours.
   */
  resetLag(): void {
    this.#lagFirst = this.#openSegment().first;
  }

  /** Notes a scan. An evicted segment is built only on request, because that downloads it. */
  request(version: number): void {
    const { sealed } = this.#log;
    if (sealed.isEvicted(version)) {
      this.#requested.add(sealed.firstOf(version));
      return;
    }
    this.#scannedAt = performance.now();
    this.onScan?.();
  }

  noteExpiry(): void {
    this.#expiries += 1;
  }

  retryFailed(): void {
    this.#failed = new WeakSet();
    this.#isFailing = false;
  }

  /** Works off the backlog, and only then throws its first error. Do not call it concurrently. */
  async buildSealed(options: BuildOptions = {}): Promise<void> {
    const { sealed, changes } = this.#log;
    const [taken, errors] = [new Set<number>(), [] as unknown[]];
    const isNext = (segment: SealedSegment) =>
      !taken.has(segment.first) && this.isPending(segment) && changes.isSettled(segment.first);
    const work = async (): Promise<void> => {
      for (let segment; !options.signal?.aborted && (segment = sealed.all().findLast(isNext));) {
        taken.add(segment.first);
        const end = await this.#build(this.#nextRange(segment)!, true, options).catch(
          (error: unknown) => void errors.push(error),
        );
        if (end === undefined) this.#failed.add(segment);
        if (!this.isPending(segment)) this.#requested.delete(segment.first);
        taken.delete(segment.first);
      }
    };
    await Promise.all(Array.from({ length: this.#jobs?.builders ?? 0 }, work));
    if (errors.length > 0) throw errors[0];
  }

  /** Covers each run of `eventsMin` or more in the open segment. Do not call it concurrently. */
  async buildOpen(eventsMin: number, options: BuildOptions = {}): Promise<void> {
    await this.#cover(this.#gapsIn(this.#openSegment()), eventsMin, options);
  }

  /** Instead of `buildOpen`: covers the whole lag, and then a little of the backlog before it. */
  async buildUrgent(eventsMin: number, options: BuildOptions = {}): Promise<void> {
    await this.#cover(this.#lag(), eventsMin, options);
    const older = this.#gapsIn({ first: this.#log.sealed.evictedEnd, end: this.#lagFirst }).at(-1);
    if (older) await this.#buildSmall(older, options);
  }

  #openSegment(): VersionRange {
    const { sealed, entries } = this.#log;
    return { first: sealed.firstOf(entries.size), end: entries.size };
  }

  /** Also moves its start past the finished segments, so that a call is cheap in any log. */
  #lag(): VersionRange[] {
    const open = this.#openSegment();
    const gaps = this.#gapsIn({ first: Math.min(this.#lagFirst, open.first), end: open.end });
    this.#lagFirst = this.#log.sealed.firstOf((gaps[0] ?? open).first);
    return gaps;
  }

  /** The runs without columns that can be built locally, ascending. Each lies in one segment. */
  #gapsIn(range: VersionRange): VersionRange[] {
    const { sealed } = this.#log;
    return [...split(range.first, range.end, sealed.segmentLength)].flatMap(([first, end]) => {
      const segment = sealed.at(first);
      if (segment && !(segment.isLocal && this.isPending(segment))) return [];
      return uncovered({ first, end }, this.#files.within({ first, end }));
    });
  }

  async #cover(ranges: readonly VersionRange[], eventsMin: number, options: BuildOptions): Promise<void> {
    const isWorthBuilding = ({ first, end }: VersionRange) => end - first >= eventsMin;
    for (const range of ranges) {
      // Between two files, the segment may be built as a whole, or evicted.
      let gap = this.#gapsIn(range).find(isWorthBuilding);
      while (gap) {
        const first = await this.#buildSmall(gap, options);
        if (first === undefined) break;
        gap = this.#gapsIn({ first, end: range.end }).find(isWorthBuilding);
      }
    }
  }

  /** Like `#build`, for a file that the build of the whole segment will replace. */
  async #buildSmall(gap: VersionRange, options: BuildOptions): Promise<number | undefined> {
    const { sealed } = this.#log;
    const before = this.#files.within({ first: sealed.firstOf(gap.first), end: gap.end });
    const range = merged(
      gap,
      before.filter(({ origin }) => !origin.isSealed),
    );
    try {
      const end = await this.#build(range, false, options);
      this.#isFailing = end === undefined && this.#gapsIn(gap)[0]?.first === gap.first;
      return end;
    } catch (error) {
      const segment = sealed.at(gap.first);
      if (!segment || options.signal?.aborted) {
        this.#isFailing = true;
        throw error;
      }
      // One damaged segment must not keep the others from being built.
      this.#failed.add(segment);
      return undefined;
    }
  }

  #nextRange(segment: SealedSegment): VersionRange | undefined {
    const files = this.#files;
    const isWanted = segment.isLocal
      ? segment.lost.length === 0
      : this.#requested.has(segment.first) && files.bytes < REBUILD_SHARE * files.bytesMax;
    if (!isWanted || !this.#jobs) return undefined;
    return uncovered(
      segment,
      files.within(segment).filter(({ origin, bounds }) => origin.isSealed && !bounds),
    )[0];
  }

  /** Builds a file for the start of the range, and returns its end. Undefined if it cannot. */
  async #build(range: VersionRange, isSealed: boolean, options: BuildOptions): Promise<number | undefined> {
    const { signal, hasRoom = () => true } = options;
    const expiries = this.#expiries;
    const built = hasRoom(0) ? await this.#compute(range, isSealed, signal) : undefined;
    if (!built || !hasRoom(built.columns.length + 2 * built.table.deadlines.byteLength)) return undefined;
    this.#scanCost = scanCostOf(built);
    return (await this.#files.add(built, () => this.#expiries > expiries)) ? built.origin.end : undefined;
  }

  async #compute(range: VersionRange, isSealed: boolean, signal?: AbortSignal): Promise<Content | undefined> {
    const source = isSealed ? sealedSourceOf(this.#log, range) : undefined;
    const pieces: PackedEvents[] = [];
    let [end, bytes] = [range.end, 0];
    for await (const piece of source ? [] : packEvents(this.#log, versionsIn(range))) {
      signal?.throwIfAborted();
      pieces.push(piece);
      end = piece.end;
      bytes += piece.payloads.length + piece.headers.length;
      if (bytes >= PACKED_BYTES_MAX) break;
    }
    const seed = this.#files.seedOf({ first: range.first, end, isSealed });
    if (seed === undefined) return undefined;
    const plan = { first: range.first, end, isSealed, seed };
    return source
      ? this.#jobs?.run('buildSealed', { plan, source }, signal)
      : this.#jobs?.run('buildPacked', { plan, pieces }, signal);
  }
}

/**
 * Extends a short range over the files before it that are less than twice as long as the result so
 * far. A slowly growing segment then has few files, and each event is built only a few times.
 */
function merged(range: VersionRange, files: readonly ColumnFile[]): VersionRange {
  const { end } = range;
  if (end - range.first >= RUN_EVENTS) return range;
  let [first, bytes] = [range.first, 0];
  for (const file of files.filter((one) => one.end <= range.first).reverse()) {
    bytes += file.origin.sourceBytes;
    if (file.end < first || file.end - file.first >= 2 * (end - first) || bytes > PACKED_BYTES_MAX / 2) break;
    first = file.first;
  }
  return { first, end };
}
