// The Raft log: stable entries in storage followed by unstable entries. It tracks three indexes:
//
//   applied <= applying <= committed <= lastIndex
//
//   committed   a quorum holds everything up to here, and it will never change
//   applying    handed to the application
//   applied     the application has reported it as applied
//
// Entries that are handed out but not yet reported as applied are limited in bytes
// (`maxApplyingSize`).
import { assert, QedError } from '../../../core/base/errors.ts';
import { entriesSize, limitSize, type Entry, type RaftSnapshot } from './message.ts';
import type { LogStorage } from './storage.ts';
import { Unstable } from './unstable.ts';

/**
 * Identifies one entry, and all entries before it: two logs that share an entry with this term and
 * index are equal up to it (log matching).
 */
export interface EntryId {
  readonly term: number;
  readonly index: number;
}

export class RaftLog {
  readonly #storage: LogStorage;
  readonly #maxApplyingSize: number;
  readonly unstable: Unstable;
  committed: number;
  applying: number;
  applied: number;
  #applyingSize = 0;
  #applyingPaused = false;

  constructor(storage: LogStorage, maxApplyingSize: number) {
    this.#storage = storage;
    this.#maxApplyingSize = maxApplyingSize;
    this.unstable = new Unstable(storage.lastIndex() + 1);
    this.committed = storage.firstIndex() - 1;
    this.applying = this.committed;
    this.applied = this.committed;
  }

  // --- reading

  firstIndex(): number {
    return this.unstable.firstIndex() ?? this.#storage.firstIndex();
  }

  lastIndex(): number {
    return this.unstable.lastIndex() ?? this.#storage.lastIndex();
  }

  /** Undefined if the entry is compacted or does not exist yet. */
  term(index: number): number | undefined {
    const term = this.unstable.term(index);
    if (term !== undefined) return term;
    if (index + 1 < this.firstIndex() || index > this.lastIndex()) return undefined;
    return this.#storage.term(index);
  }

  last(): EntryId {
    const index = this.lastIndex();
    const term = this.term(index);
    assert(term !== undefined, `the term of the last entry ${index} is unknown`);
    return { index, term };
  }

  matches(id: EntryId): boolean {
    return this.term(id.index) === id.term;
  }

  /** True if a log ending in `candidate` is at least as up to date as this one. */
  isUpToDate(candidate: EntryId): boolean {
    const last = this.last();
    return candidate.term > last.term || (candidate.term === last.term && candidate.index >= last.index);
  }

  snapshot(): RaftSnapshot | undefined {
    return this.unstable.snapshot ?? this.#storage.snapshot();
  }

  /**
   * The entries from `from` to the end, at most `maxSize` bytes. Undefined if they are compacted
   * away.
   */
  entriesFrom(from: number, maxSize: number): readonly Entry[] | undefined {
    return from > this.lastIndex() ? [] : this.slice(from, this.lastIndex() + 1, maxSize);
  }

  /**
   * The entries [from, to): at most `maxSize` bytes, but at least one entry. Undefined if they are
   * compacted.
   */
  slice(from: number, to: number, maxSize: number): readonly Entry[] | undefined {
    if (from < this.firstIndex()) return undefined;
    assert(from <= to && to <= this.lastIndex() + 1, `entries [${from},${to}) of ${this.lastIndex()}`);
    const { offset } = this.unstable;
    const storedEnd = Math.min(to, offset);
    let entries: readonly Entry[] = [];
    if (from < storedEnd) {
      const stored = this.#storage.entries(from, storedEnd, maxSize);
      // Storage returned fewer entries than requested, so the size limit is reached.
      if (stored === undefined || stored.length < storedEnd - from) return stored;
      entries = stored;
    }
    if (to > offset) {
      const fresh = this.unstable.slice(Math.max(from, offset), to);
      entries = entries.length === 0 ? fresh : [...entries, ...fresh];
    }
    return limitSize(entries, maxSize);
  }

  /**
   * The highest index at or before `index` where this log may match one that has `term` at `index`.
   * Terms never decrease, so entries with a higher term are skipped. Returns term 0 on reaching an
   * entry whose term is unknown.
   */
  findConflictByTerm(index: number, term: number): EntryId {
    for (let at = index; at > 0; at -= 1) {
      const ours = this.term(at);
      if (ours === undefined) return { index: at, term: 0 };
      if (ours <= term) return { index: at, term: ours };
    }
    return { index: 0, term: 0 };
  }

  // --- writing

  /**
   * Appends entries after `previous`. Returns their last index, or undefined if `previous` does not
   * match.
   */
  appendAfter(previous: EntryId, entries: readonly Entry[], leaderCommit: number): number | undefined {
    if (!this.matches(previous)) return undefined;
    const last = previous.index + entries.length;
    const fresh = entries.findIndex((entry) => !this.matches(entry));
    if (fresh >= 0) {
      const { index } = entries[fresh]!;
      if (index <= this.committed) {
        throw new QedError(
          'head-rollback',
          `entry ${index} of the leader contradicts a committed one (committed up to ${this.committed})`,
          {
            hint: 'Other nodes were rolled back to older disk state. Preserve the data of this node: it has the entries they lost.',
          },
        );
      }
      this.append(entries.slice(fresh));
    }
    this.commitTo(Math.min(leaderCommit, last));
    return last;
  }

  append(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    assert(
      first.index > this.committed,
      `append at ${first.index} would replace committed entries (up to ${this.committed})`,
    );
    this.unstable.append(entries);
  }

  /** Moves the commit index forward, never back. */
  commitTo(index: number): void {
    if (index <= this.committed) return;
    if (index > this.lastIndex()) {
      throw new QedError(
        'store-corrupt',
        `the leader reports that entry ${index} is committed and stored here, but the log ends at ${this.lastIndex()}`,
        {
          hint: 'This node lost entries that it had acknowledged. Run qed rebuild to restore it from the cluster.',
        },
      );
    }
    this.committed = index;
  }

  /**
   * Commits up to `index` if the entry there has the given term. Entries of earlier terms are
   * committed only together with a later entry of this term (Raft paper, section 5.4.2).
   */
  commitInTerm(index: number, term: number): boolean {
    if (index <= this.committed || this.term(index) !== term) return false;
    this.commitTo(index);
    return true;
  }

  restore(snapshot: RaftSnapshot): void {
    this.committed = snapshot.index;
    this.unstable.restore(snapshot);
  }

  // --- applying

  /**
   * The committed entries to hand to the application next. With `allowUnstable`, entries that are
   * not yet on this node's disk are included.
   */
  nextCommitted(allowUnstable: boolean): readonly Entry[] {
    if (!this.hasNextCommitted(allowUnstable)) return [];
    const budget = this.#maxApplyingSize - this.#applyingSize;
    const entries = this.slice(this.applying + 1, this.#appliable(allowUnstable) + 1, budget);
    assert(entries !== undefined, `entry ${this.applying + 1} was compacted before it was applied`);
    return entries;
  }

  hasNextCommitted(allowUnstable: boolean): boolean {
    // The application must load the Raft snapshot first, because later entries apply to its state.
    if (this.#applyingPaused || this.unstable.snapshot !== undefined) return false;
    return this.applying < this.#appliable(allowUnstable);
  }

  #appliable(allowUnstable: boolean): number {
    return allowUnstable ? this.committed : Math.min(this.committed, this.unstable.offset - 1);
  }

  /** Marks these entries as being applied. */
  acceptApplying(entries: readonly Entry[], allowUnstable: boolean): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    assert(last.index <= this.committed, `entry ${last.index} was handed out uncommitted`);
    this.applying = last.index;
    this.#applyingSize += entriesSize(entries);
    // If committed entries are left over, the limit is reached, although the sum may still be a
    // little below it.
    this.#applyingPaused =
      this.#applyingSize >= this.#maxApplyingSize || last.index < this.#appliable(allowUnstable);
  }

  /**
   * The application has applied everything up to `index`. `size` is the number of bytes of these
   * entries.
   */
  appliedTo(index: number, size: number): void {
    assert(
      this.applied <= index && index <= this.committed,
      `applied up to ${index}, outside of [${this.applied}, ${this.committed}]`,
    );
    this.applied = index;
    this.applying = Math.max(this.applying, index);
    this.#applyingSize = Math.max(0, this.#applyingSize - size);
    this.#applyingPaused = this.#applyingSize >= this.#maxApplyingSize;
  }
}
