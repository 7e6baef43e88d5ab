// Raft storage on top of the WAL. The membership snapshot is stored as the WAL's note.
//
// Saves are batched, resolve in call order, and are durable once resolved. A change to the commit
// index alone is deferred to the next save, because it is recoverable after a crash. Recent entries
// are cached, so replication and apply rarely read the disk.
import { assert, QedError } from '../../../core/base/errors.ts';
import { memoryBudget } from '../../../core/base/memory/budget.ts';
import { type Membership } from '../raft/membership.ts';
import {
  entrySize,
  limitSize,
  type Entry,
  type EntryType,
  type HardState,
  type RaftSnapshot,
} from '../raft/message.ts';
import { type LogStorage } from '../raft/storage.ts';
import { formatMemberState, formatTable, parseTable, type MembershipSnapshot } from '../peers/members.ts';
import type { WriteAheadLog, WalRecord } from '../wal/wal.ts';

export interface Save {
  readonly hardState: HardState | undefined;
  readonly entries: readonly Entry[];
  readonly snapshot: RaftSnapshot | undefined;
}

export interface Retention {
  /** Number of applied records retained for lagging members. */
  readonly records: number;
  readonly bytes: number;
}

const TYPES: readonly EntryType[] = ['EntryNormal', 'EntryConfChange', 'EntryConfChangeV2'];
const CACHE_ENTRIES = 16_384;
const READ_BYTES = 8 * 1024 * 1024;

export class RaftStorage implements LogStorage {
  readonly #wal: WriteAheadLog;
  #memberState: MembershipSnapshot;
  /** The hard state that was written last. Only its commit index may be newer than on disk. */
  #hardState: HardState;
  /** Index of the last record in the database when the next Raft snapshot is installed. */
  #database = 0;
  #saved: Promise<void> = Promise.resolve();
  #cache: Entry[] = [];
  #cacheBytes = 0;

  /**
   * `memberState` is as of the last entry applied before this start, or the start of the log.
   * `appliedIndex` is the database's applied index.
   */
  constructor(wal: WriteAheadLog, memberState: MembershipSnapshot, appliedIndex = 0) {
    this.#wal = wal;
    this.#memberState = memberState;
    // Applied entries are committed even if the stored commit index is lower. Data fetched from
    // peers is excluded, because this WAL may hold different entries at those indexes.
    const isFromPeers = memberState.isCatchingUp || appliedIndex <= memberState.floor.database;
    const applied = isFromPeers ? 0 : Math.min(appliedIndex, wal.last.index);
    this.#hardState = {
      ...wal.hardState,
      commit: Math.max(wal.hardState.commit, memberState.index, applied),
    };
  }

  // --- LogStorage

  initialState(): { readonly hardState: HardState; readonly membership: Membership } {
    return { hardState: this.#hardState, membership: this.#memberState.membership };
  }

  firstIndex(): number {
    return this.#wal.firstIndex;
  }

  lastIndex(): number {
    return this.#wal.last.index;
  }

  term(index: number): number | undefined {
    return index + 1 < this.firstIndex() ? undefined : this.#wal.termAt(index);
  }

  entries(from: number, to: number, maxSize: number): readonly Entry[] | undefined {
    return from < this.firstIndex() ? undefined : this.read(from, to, maxSize);
  }

  /** A Raft snapshot that contains only the membership, not the state machine. */
  snapshot(): RaftSnapshot | undefined {
    const { index, term, membership, table } = this.#memberState;
    return index === 0 ? undefined : { index, term, membership, data: formatTable(table) };
  }

  // --- driver accessors

  get memberState(): MembershipSnapshot {
    return this.#memberState;
  }

  get failure(): QedError | undefined {
    return this.#wal.failure;
  }

  /** The entries [from, to) from the disk: at most `maxSize` bytes, but at least one entry. */
  read(from: number, to: number, maxSize: number): readonly Entry[] {
    const cached = this.#cached(from, to);
    if (cached !== undefined) return limitSize(cached, maxSize);
    const entries: Entry[] = [];
    let size = 0;
    for (let next = from; next < to && size <= maxSize;) {
      const records = this.#wal.read(next, to - 1, Math.min(maxSize, READ_BYTES));
      entries.push(...records.map(toEntry));
      next += records.length;
      size += records.reduce((sum, { payload }) => sum + payload.length, 0);
      if (size >= READ_BYTES) break;
    }
    return limitSize(entries, maxSize);
  }

  // --- writing

  save({ hardState, entries, snapshot }: Save): Promise<void> {
    if (snapshot !== undefined) this.#install(snapshot);
    const before = this.#hardState;
    const { term, vote } = hardState ?? before;
    this.#hardState = { term, vote, commit: Math.max(before.commit, hardState?.commit ?? 0) };
    const hasChanged =
      snapshot !== undefined || entries.length > 0 || term !== before.term || vote !== before.vote;
    if (!hasChanged) return this.#saved;
    const first = entries[0];
    if (first !== undefined) this.#truncateCache(first.index);
    return this.#write(this.#wal.append(entries.map(toRecord), this.#hardState), entries);
  }

  /**
   * Records the start of a catch-up. This must be durable before the database receives a
   * record that this log may not have.
   */
  beginCatchUp(): Promise<void> {
    if (this.#memberState.isCatchingUp) return this.#saved;
    this.#memberState = { ...this.#memberState, isCatchingUp: true };
    return this.#write(this.#wal.append([], undefined, formatMemberState(this.#memberState)), []);
  }

  /**
   * Updates the membership snapshot. Persists it now if the members changed, otherwise at the next
   * compaction.
   */
  advance(memberState: MembershipSnapshot): void {
    const hasChanged =
      memberState.membership !== this.#memberState.membership ||
      memberState.table !== this.#memberState.table;
    this.#memberState = memberState;
    if (hasChanged) this.#writeInBackground(this.#wal.append([], undefined, formatMemberState(memberState)));
  }

  /** Durably deletes applied entries up to `index`, retaining `tail` if given. */
  async compact(index: number, tail: Retention | undefined): Promise<void> {
    const end = Math.min(index, this.#memberState.index);
    const to = tail ? this.#tailStart(end, tail) : end;
    if (tail && to <= this.#wal.firstIndex) return;
    const { isCatchingUp } = this.#memberState;
    this.#memberState = {
      ...this.#memberState,
      isCatchingUp: isCatchingUp && index > this.#memberState.index,
    };
    await this.#wal.append([], undefined, formatMemberState(this.#memberState));
    await this.#wal.compact(to);
  }

  /** Starts a new segment. Compacting to the returned index deletes all older segments. */
  rollSegment(): Promise<number> {
    return this.#wal.rollSegment(formatMemberState(this.#memberState));
  }

  /**
   * Call this before a Raft snapshot is saved. The database has everything up to it, and `database`
   * is the index of its last record.
   */
  expectSnapshot(database: number): void {
    this.#database = database;
  }

  async close(): Promise<void> {
    const state = this.#hardState;
    const { failure, last, hardState } = this.#wal;
    if (failure === undefined && state.commit > hardState.commit && state.commit <= last.index)
      await this.#wal.append([], state).catch(() => undefined);
    await this.#saved.catch(() => undefined);
    await this.#wal.close();
  }

  /**
   * Replaces the log by the Raft snapshot, in one write with the hard state and the entries that
   * are saved with it.
   */
  #install({ index, term, membership, data }: RaftSnapshot): void {
    const table = parseTable(data);
    assert(table !== undefined, 'a Raft snapshot without members');
    const floor = { database: this.#database, log: index };
    const memberState = {
      ...this.#memberState,
      index,
      term,
      membership,
      table,
      seeds: [],
      floor,
      isCatchingUp: false,
    };
    this.#truncateCache(0);
    const reset = this.#wal.reset({ index, term }, formatMemberState(memberState));
    this.#writeInBackground(reset.then(() => void (this.#memberState = memberState)));
  }

  /** A failure of this write is reported by the next save. */
  #writeInBackground(written: Promise<void>): void {
    void this.#write(written, []).catch(() => undefined);
  }

  #write(written: Promise<void>, entries: readonly Entry[]): Promise<void> {
    const done = written.then(() => this.#addToCache(entries));
    this.#saved = done;
    return done;
  }

  #tailStart(index: number, { records, bytes }: Retention): number {
    const lowest = Math.max(this.#wal.firstIndex, index - records);
    let start = index;
    for (let kept = 0; start > lowest && kept < bytes; start--) kept += this.#wal.bytesOf(start);
    return start;
  }

  // --- cache of the most recently saved consecutive entries

  #cached(from: number, to: number): readonly Entry[] | undefined {
    const first = this.#cache[0]?.index;
    if (first === undefined || from < first || to > first + this.#cache.length) return undefined;
    return this.#cache.slice(from - first, to - first);
  }

  #truncateCache(from: number): void {
    const first = this.#cache[0]?.index ?? 0;
    for (const entry of this.#cache.splice(Math.max(0, from - first))) this.#cacheBytes -= entrySize(entry);
  }

  #addToCache(entries: readonly Entry[]): void {
    const [first] = entries;
    if (first === undefined) return;
    const last = this.#cache.at(-1);
    if (last !== undefined && last.index + 1 !== first.index)
      this.#truncateCache(last.index + 1 < first.index ? 0 : first.index);
    for (const entry of entries) {
      this.#cache.push(entry);
      this.#cacheBytes += entrySize(entry);
    }
    if (this.#cacheBytes <= memoryBudget().raftEntries && this.#cache.length <= CACHE_ENTRIES) return;
    const keep = this.#cache.slice(this.#cache.length / 2);
    this.#cache = keep;
    this.#cacheBytes = keep.reduce((sum, entry) => sum + entrySize(entry), 0);
  }
}

function toRecord({ type, index, term, data }: Entry): WalRecord {
  return { type: TYPES.indexOf(type), index, term, payload: data };
}

function toEntry({ type, index, term, payload }: WalRecord): Entry {
  const name = TYPES[type];
  if (name === undefined)
    throw new QedError('store-corrupt', `record ${index} of the WAL has unsupported type ${type}`);
  return { type: name, index, term, data: payload };
}
