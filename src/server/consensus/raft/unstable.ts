// The end of the log that is not known to be on disk yet: new entries, and perhaps a Raft snapshot
// before them.
//
// Entry i of `entries` has index offset + i. Entries before `offset` are in storage, unless the
// Raft snapshot replaces them. Storage may also hold old entries from `offset` on. They are
// obsolete, and are overwritten when the entries here are saved.
//
// Entries before `inProgress` have been handed out for saving, and are not handed out again: offset
// <= inProgress <= end.
import { assert } from '../../../core/base/errors.ts';
import type { Entry, RaftSnapshot } from './message.ts';

export class Unstable {
  snapshot: RaftSnapshot | undefined;
  #snapshotInProgress = false;
  entries: Entry[] = [];
  offset: number;
  inProgress: number;

  constructor(offset: number) {
    this.offset = offset;
    this.inProgress = offset;
  }

  /** Undefined unless there is a Raft snapshot, after which the log then begins. */
  firstIndex(): number | undefined {
    return this.snapshot === undefined ? undefined : this.snapshot.index + 1;
  }

  lastIndex(): number | undefined {
    return this.entries.length > 0 ? this.offset + this.entries.length - 1 : this.snapshot?.index;
  }

  term(index: number): number | undefined {
    if (index >= this.offset) return this.entries[index - this.offset]?.term;
    return this.snapshot?.index === index ? this.snapshot.term : undefined;
  }

  /** The entries that have not been handed out for saving yet. */
  nextEntries(): readonly Entry[] {
    return this.entries.slice(this.inProgress - this.offset);
  }

  hasNextEntries(): boolean {
    return this.entries.length > this.inProgress - this.offset;
  }

  nextSnapshot(): RaftSnapshot | undefined {
    return this.#snapshotInProgress ? undefined : this.snapshot;
  }

  /** Records that everything here has been handed out for saving. */
  acceptInProgress(): void {
    this.inProgress = this.offset + this.entries.length;
    this.#snapshotInProgress = this.snapshot !== undefined;
  }

  /**
   * Removes the entries up to this one, because they are on disk and no write in flight will
   * replace them. Ignores a report that does not fit the entries here, because it is about entries
   * that were replaced meanwhile.
   */
  stableTo(index: number, term: number): void {
    if (index < this.offset || this.term(index) !== term) return;
    this.entries = this.entries.slice(index + 1 - this.offset);
    this.offset = index + 1;
    this.inProgress = Math.max(this.inProgress, this.offset);
  }

  stableSnapshotTo(index: number): void {
    if (this.snapshot?.index !== index) return;
    this.snapshot = undefined;
    this.#snapshotInProgress = false;
  }

  /** Replaces the whole log by the Raft snapshot, without any entries after it. */
  restore(snapshot: RaftSnapshot): void {
    this.offset = snapshot.index + 1;
    this.inProgress = this.offset;
    this.entries = [];
    this.snapshot = snapshot;
    this.#snapshotInProgress = false;
  }

  /** Appends entries, truncating any existing ones from the first new index. */
  append(entries: readonly Entry[]): void {
    const from = entries[0]!.index;
    const end = this.offset + this.entries.length;
    assert(from <= end, `a gap between unstable entries ${end - 1} and ${from}`);
    if (from === end) {
      this.entries.push(...entries);
    } else if (from <= this.offset) {
      this.entries = [...entries];
      this.offset = from;
      this.inProgress = from;
    } else {
      this.entries = [...this.entries.slice(0, from - this.offset), ...entries];
      this.inProgress = Math.min(this.inProgress, from);
    }
  }

  slice(from: number, to: number): readonly Entry[] {
    const end = this.offset + this.entries.length;
    assert(
      this.offset <= from && from <= to && to <= end,
      `unstable entries [${from},${to}) are out of range [${this.offset},${end})`,
    );
    return this.entries.slice(from - this.offset, to - this.offset);
  }
}
