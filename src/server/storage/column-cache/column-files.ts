// Owns the column files of a log. They are a cache that no index records: a missing or damaged one
// costs a scan, and is built again.
//
// A file belongs to a range of versions, and not to a payloads file. The payload of a version never
// changes, so sealing and eviction leave columns valid, and they need only follow its removal.
// They reveal content, so they must: changes run one at a time, and each removes the rows whose
// payloads are gone before it writes. An erasure that is applied later has a purge that runs later.
import { Lru } from '../../../core/base/lru.ts';
import { memoryBudget } from '../../../core/base/memory/budget.ts';
import { Mutex } from '../../../core/base/mutex.ts';
import { type ExpiringEvent } from '../../../core/protocol/system-events/retention.ts';
import { type RuleHistories } from '../columns/question.ts';
import { memoizeLast } from '../memoize.ts';
import { unlessDamaged } from '../sealed/damage.ts';
import { type VersionRange } from '../sealed/object.ts';
import { NO_ABSENCES } from '../sealed/payloads-object.ts';
import { earliestOf } from '../sealed/revise.ts';
import { EMPTY } from '../segments/layout.ts';
import { type SealedSegment } from '../segments/types.ts';
import {
  columnFileId,
  columnFileName,
  columnsIn,
  encodeColumnFile,
  mayHavePayload,
  nextDeadline,
  readSummary,
  readTable,
  STATE,
  tenantIdAt,
  type ColumnFile,
  type Content,
  type Origin,
  type RowTable,
} from './column-file.ts';
import { overlaps, type StoredLog } from './event-source.ts';
import type { ColumnJobs, JobInput } from './jobs.ts';

/** The expiry of evicted rows, which have no local payload to follow. */
export interface EvictedExpiry {
  /** A replicated cutoff. */
  readonly before: number;
  /** Changes whenever an expired row that `isDeletable` has kept may have become deletable. */
  readonly revision: number;
  readonly isDeletable: (event: ExpiringEvent) => boolean;
}

/** Where to look for expired rows: among the local payloads, by their deadlines, or nowhere. */
type Expiry = 'local' | EvictedExpiry | undefined;

export class ColumnFiles {
  readonly #log: StoredLog;
  /** Without them, a file that would need filtering is deleted. */
  readonly #jobs: ColumnJobs | undefined;
  readonly #changes = new Mutex();
  /** Disjoint and ascending, by the first version of their segment. */
  readonly #bySegment = new Map<number, readonly ColumnFile[]>();
  /** Files out of use that may still exist. Every change ends by deleting them. */
  readonly #obsolete = new Set<string>();
  /** Files of an earlier process, which may have deleted payloads without revising them. */
  readonly #unchecked = new Set<ColumnFile>();
  /** For files whose expired rows are held: the revision of the holds, and the next deadline. */
  readonly #held = new WeakMap<ColumnFile, { readonly revision: number; readonly deadline: number }>();
  readonly #tables = new Lru<ColumnFile, RowTable>(memoryBudget().columnTables, {
    weigh: ({ states }) => states.buffer.byteLength,
  });
  readonly #evictedFiles = memoizeLast(
    (segments: readonly SealedSegment[], _revision: number): readonly ColumnFile[] =>
      segments.flatMap(({ first, isLocal }) => (isLocal ? [] : (this.#bySegment.get(first) ?? []))),
  );
  readonly #nextDeadline = memoizeLast((files: readonly ColumnFile[], holdsRevision: number) =>
    earliestOf(files.map((file) => this.#deadlineOf(file, holdsRevision))),
  );
  #nextId = 0;
  /** Increases whenever the files in use, or what is known of their holds, change. */
  revision = 0;
  /** The size of the files in use. */
  bytes = 0;
  /** The last limit of `trim`. */
  bytesMax = Infinity;

  constructor(log: StoredLog, jobs: ColumnJobs | undefined) {
    this.#log = log;
    this.#jobs = jobs;
  }

  /** Takes the usable column files of a listing, and deletes the other column files. */
  load(sizes: ReadonlyMap<string, number>): Promise<void> {
    const names = [...sizes.keys()].filter((name) => columnFileId(name) !== undefined);
    return this.#change(async () => {
      // After a crash, a file may exist beside those that it replaces.
      for (const name of names.sort((a, b) => columnFileId(a)! - columnFileId(b)!)) {
        this.#obsolete.add(name);
        this.#nextId = columnFileId(name)! + 1;
        const file = await readSummary(this.#log.files, name, sizes.get(name)!);
        if (!file || file.origin.seed !== this.seedOf(file.origin)) continue;
        this.#use(file);
        this.#unchecked.add(file);
      }
    });
  }

  /** Undefined if the log lacks some of these entries, or cannot read the last one locally. */
  seedOf(range: Pick<Origin, 'first' | 'end' | 'isSealed'>): number | undefined {
    const { files, sealed, entries } = this.#log;
    const { first, end, isSealed } = range;
    const segment = sealed.at(first);
    if (end > entries.size || segment?.lost.some((gap) => overlaps(gap, range))) return undefined;
    const source = isSealed
      ? segment?.entries.descriptor.root
      : entries.readLocal(first, () => entries.entries(end - 1, end));
    return source && files.checksum(source, first >>> 0);
  }

  /** The files that overlap a range of one segment, ascending. */
  within(range: VersionRange): ColumnFile[] {
    const files = this.#bySegment.get(this.#log.sealed.firstOf(range.first)) ?? [];
    return files.filter((file) => overlaps(file, range));
  }

  /** Undefined if the file is damaged or replaced. It is then out of use. */
  async tableOf(file: ColumnFile): Promise<RowTable | undefined> {
    const table = this.#tables.peek(file) ?? (await readTable(this.#log.files, file));
    if (!table) this.discard(file);
    return table && this.#tables.get(file, () => table);
  }

  /** Takes a file out of use at once. The next change deletes it. */
  discard(file: ColumnFile): void {
    const segment = this.#log.sealed.firstOf(file.first);
    const files = this.#bySegment.get(segment) ?? [];
    if (!files.includes(file)) return;
    this.#bySegment.set(segment, files.toSpliced(files.indexOf(file), 1));
    this.bytes -= file.bytes;
    this.revision += 1;
    this.#obsolete.add(file.name);
    this.#unchecked.delete(file);
    this.#tables.delete(file);
  }

  /**
   * Stores a build in place of the files that it overlaps, without the rows that went meanwhile.
   * False if it is of no use any more.
   */
  add(built: Content, mayHaveExpired: () => boolean): Promise<boolean> {
    const { origin } = built;
    return this.#change(async () => {
      const isSuperseded = !origin.isSealed && this.within(origin).some((file) => file.origin.isSealed);
      if (isSuperseded || origin.seed !== this.seedOf(origin)) return false;
      const expiry = mayHaveExpired() || built.table.states.includes(STATE.absent) ? 'local' : undefined;
      const table = await this.#revisedTable(origin, built.table, expiry);
      const columns = hasLostRows(built.table, table)
        ? await this.#filter({ seed: origin.seed, bytes: built.columns }, origin, table)
        : built.columns;
      if (columns) await this.#write({ origin, table, columns });
      return columns !== undefined;
    });
  }

  /**
   * Resolves once no file has the rows of a segment that were erased, lost or, for `expiry`,
   * whose local payloads have expired. It never reads the archive.
   */
  follow(range: VersionRange, cause: 'absence' | 'expiry'): Promise<void> {
    return this.#change(async () => {
      for (const file of this.within(range))
        await this.#revise(file, cause === 'expiry' ? 'local' : undefined);
    });
  }

  /** Deletes the files of a segment. */
  remove(segment: VersionRange): Promise<void> {
    return this.#change(() => {
      for (const file of this.within(segment)) this.discard(file);
    });
  }

  /** Whether `expire` has work to do. Needs no I/O. */
  isExpiryDue({ before, revision }: EvictedExpiry): boolean {
    return this.#nextDeadline(this.#evicted(), revision) <= before;
  }

  /** Removes the expired rows of evicted segments. Stops after a file once the signal aborts. */
  expire(expiry: EvictedExpiry, signal?: AbortSignal): Promise<void> {
    return this.#change(async () => {
      for (const file of this.#evicted().filter((one) => this.#isDue(one, expiry))) {
        await this.#revise(file, expiry);
        const [rest] = this.within(file);
        const table = rest && (await this.tableOf(rest));
        if (table)
          this.#held.set(rest, { revision: expiry.revision, deadline: nextDeadline(table, expiry.before) });
        this.revision += 1;
        if (signal?.aborted) return;
      }
    });
  }

  /** Checks and revises the files of an earlier process, and deletes those that are out of use. */
  async tidy(now: number, signal?: AbortSignal): Promise<void> {
    const isIntact = async (file: ColumnFile) =>
      file.columnsBytes === 0 || this.#jobs?.run('check', { columns: columnsIn(file) }, signal);
    const files = [...this.#unchecked];
    while (files.length > 0) {
      // Check one file in each search thread. This also starts them before the first search.
      const batch = files.splice(0, this.#jobs?.searchers ?? 1);
      const results = await Promise.all(batch.map(isIntact));
      for (const [i, file] of batch.entries())
        await this.#change(async () => {
          if (!this.#unchecked.has(file)) return;
          if (!results[i]) {
            this.discard(file);
            return;
          }
          const mayHaveExpired = file.deadline > 0 && (file.deadline <= now || !file.origin.isSealed);
          await this.#revise(file, mayHaveExpired ? 'local' : undefined);
          this.#unchecked.delete(file);
        });
    }
    if (this.#obsolete.size > 0) await this.#change(() => undefined);
  }

  /** Shrinks the files of evicted segments, oldest first: to their time bounds, then to nothing. */
  async trim(bytesMax: number, readHistories: () => Promise<RuleHistories>): Promise<void> {
    this.bytesMax = bytesMax;
    for (const keepsBounds of [true, false]) {
      for (const file of this.#evicted()) {
        if (this.bytes <= bytesMax) return;
        if (keepsBounds && file.columnsBytes === 0) continue;
        const histories = keepsBounds ? await readHistories() : undefined;
        await this.#change(async () => {
          if (!this.within(file).includes(file)) return;
          const table = histories && (await this.tableOf(file));
          const bounds = table && (await this.#jobs?.run('bounds', { columns: columnsIn(file), histories }));
          this.discard(file);
          if (bounds) await this.#write({ origin: file.origin, table, columns: EMPTY, bounds });
        });
      }
    }
  }

  idle(): Promise<void> {
    return this.#changes.idle();
  }

  /** The files of evicted segments, ascending. */
  #evicted(): readonly ColumnFile[] {
    const { sealed } = this.#log;
    return sealed.evictedEnd === 0 ? [] : this.#evictedFiles(sealed.all(), this.revision);
  }

  #deadlineOf(file: ColumnFile, holdsRevision: number): number {
    const held = this.#held.get(file);
    return (held?.revision === holdsRevision ? held : file).deadline;
  }

  #isDue(file: ColumnFile, { before, revision }: EvictedExpiry): boolean {
    const deadline = this.#deadlineOf(file, revision);
    return deadline > 0 && deadline <= before;
  }

  /** Never fails: a file that cannot be revised, as on a full disk, is deleted instead. */
  async #revise(file: ColumnFile, expiry: Expiry): Promise<void> {
    if (!expiry && !this.#log.payloads.mayLack(file)) return;
    try {
      const before = await this.tableOf(file);
      const table = before && (await this.#revisedTable(file, before, expiry));
      if (!table || table === before) return;
      // Bounds may be the time of a removed event, and cannot be computed again without columns.
      const columns = file.bounds ? undefined : await this.#filter(columnsIn(file), file, table);
      if (columns) await this.#write({ origin: file.origin, table, columns });
      else this.discard(file);
    } catch {
      this.discard(file);
    }
  }

  /** Marks the rows that were erased or have expired. Returns `table` itself if there are none. */
  async #revisedTable(range: VersionRange, table: RowTable, expiry: Expiry): Promise<RowTable> {
    const { files, sealed, payloads } = this.#log;
    const { first } = range;
    const { erased, missing } = payloads.mayLack(range) ? await payloads.absences(range) : NO_ABSENCES;
    const states = table.states.slice();
    // An expired row has nothing left to purge, so it causes no rewrite. Searches count it as
    // erased all the same, as they do any erased row before its purge.
    for (const version of erased.keys())
      if (mayHavePayload(states[version - first])) states[version - first] = STATE.erased;
    // Nothing would remove the row of a lost payload when it expires.
    for (const version of missing)
      if (states[version - first] === STATE.present) states[version - first] = STATE.absent;
    const awaited = new Set(missing);
    for (let row = 0; expiry && row < states.length; row++) {
      const version = first + row;
      const deadline = table.deadlines[row]!;
      if (deadline === 0 || !mayHavePayload(states[row])) continue;
      await files.pause();
      const hasExpired =
        expiry === 'local'
          ? !awaited.has(version) &&
            (await unlessDamaged(() => !sealed.isEvicted(version) && !payloads.has(version)))
          : deadline <= expiry.before &&
            expiry.isDeletable({
              tenantId: tenantIdAt(table, table.tenants[row]!),
              version,
              expiresAt: deadline - table.leads[row]!,
            });
      if (hasExpired) states[row] = STATE.expired;
    }
    return states.every((state, row) => state === table.states[row]) ? table : { ...table, states };
  }

  async #filter(columns: JobInput<'filter'>['columns'], { first }: VersionRange, { states }: RowTable) {
    return states.includes(STATE.present)
      ? await this.#jobs?.run('filter', { columns, first, states })
      : EMPTY;
  }

  async #write(content: Content): Promise<void> {
    const { files } = this.#log;
    const { file, bytes } = encodeColumnFile(
      files,
      columnFileName(content.origin.first, this.#nextId++),
      content,
      this.#jobs?.detectedBoundsOf(content),
    );
    this.#obsolete.add(file.name);
    await files.write(file.name, 0, bytes);
    this.#use(file);
  }

  #use(file: ColumnFile): void {
    for (const replaced of this.within(file)) {
      if (this.#unchecked.has(replaced)) this.#unchecked.add(file);
      this.discard(replaced);
    }
    const segment = this.#log.sealed.firstOf(file.first);
    this.#bySegment.set(
      segment,
      [...(this.#bySegment.get(segment) ?? []), file].sort((a, b) => a.first - b.first),
    );
    this.bytes += file.bytes;
    this.revision += 1;
    this.#obsolete.delete(file.name);
  }

  #change<Result>(change: () => Result | Promise<Result>): Promise<Result> {
    return this.#changes.run(async () => {
      try {
        return await change();
      } finally {
        for (const name of this.#obsolete) {
          await this.#log.files.remove(name);
          this.#obsolete.delete(name);
        }
      }
    });
  }
}

function hasLostRows(before: RowTable, after: RowTable): boolean {
  return (
    before !== after &&
    before.states.some((state, row) => state === STATE.present && after.states[row] !== state)
  );
}
