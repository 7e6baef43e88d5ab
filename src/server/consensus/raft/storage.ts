// The core's synchronous, read-only view of stable storage. Writes are requested through Ready and
// performed by the driver.
//
// An entry counts as stored only after the driver has reported the write that contains it as done.
import type { Membership } from './membership.ts';
import type { Entry, HardState, RaftSnapshot } from './message.ts';

export interface LogStorage {
  /**
   * What was saved before the last stop. For a new node: term 0, vote 0, commit 0 and no members.
   */
  initialState(): { readonly hardState: HardState; readonly membership: Membership };
  /**
   * The index of the first entry that is still stored. It follows the last compaction or Raft
   * snapshot.
   */
  firstIndex(): number;
  /** The index of the last stored entry, or firstIndex() - 1 if there is none. */
  lastIndex(): number;
  /**
   * The term of an entry from firstIndex() - 1 to lastIndex(), undefined for all others. The term
   * of the entry before the first one must be kept when that entry is compacted.
   */
  term(index: number): number | undefined;
  /**
   * The entries from `from` (inclusive) to `to` (exclusive): as many as fit into `maxSize` (see
   * `limitSize`), but at least one. Undefined if `from` is compacted. The caller changes
   * neither the array nor the entries.
   */
  entries(from: number, to: number, maxSize: number): readonly Entry[] | undefined;
  /**
   * A Raft snapshot for a member that needs compacted entries. Undefined while there is none.
   *
   * Preferably of the newest applied state. A member rejects a snapshot whose membership does not
   * include it, so one from before it joined would never help it.
   */
  snapshot(): RaftSnapshot | undefined;
}
