// The leader's replication state and flow control for one member.
//
// - probe: The match index is unknown. The leader sends one message at a time and waits for an
//   append or heartbeat response.
// - replicate: The logs agree. The leader sends entries before earlier ones are acknowledged,
//   within the limits on messages in flight.
// - snapshot: The entries that the member needs are compacted. Nothing is sent until a Raft
//   snapshot is reported to be in place.
//
// Invariants: match < next; everything between them is in flight; sentCommit < next while probing.
import { Inflights } from './inflights.ts';

export type ProgressState = 'probe' | 'replicate' | 'snapshot';

export interface ProgressFields {
  readonly next: number;
  readonly learner: boolean;
  readonly recentActive: boolean;
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
}

export class Progress {
  /** The member's log is known to agree with the leader's up to this index. */
  match = 0;
  /** The next entry to send. */
  next: number;
  state: ProgressState = 'probe';
  /**
   * The highest commit index that was sent to the member. It is lowered when messages seem to be
   * lost.
   */
  #sentCommit = 0;
  /** In the state `snapshot`: the index of the Raft snapshot that is in flight. */
  pendingSnapshot = 0;
  /** True if the member has responded since the last quorum check. */
  recentActive: boolean;
  /** True while appends are paused until the member responds. */
  flowPaused = false;
  learner: boolean;
  readonly inflights: Inflights;

  constructor(fields: ProgressFields) {
    this.next = fields.next;
    this.learner = fields.learner;
    this.recentActive = fields.recentActive;
    this.inflights = new Inflights(fields.maxInflightMessages, fields.maxInflightBytes);
  }

  /**
   * Probing continues after the pending Raft snapshot, if there is one, because it has probably
   * arrived.
   */
  becomeProbe(): void {
    const from = this.state === 'snapshot' ? Math.max(this.match, this.pendingSnapshot) : this.match;
    this.#enter('probe');
    this.next = from + 1;
    this.#regressCommit();
  }

  becomeReplicate(): void {
    this.#enter('replicate');
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter('snapshot');
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.#sentCommit = index;
  }

  #enter(state: ProgressState): void {
    this.flowPaused = false;
    this.pendingSnapshot = 0;
    this.state = state;
    this.inflights.clear();
  }

  #regressCommit(): void {
    this.#sentCommit = Math.min(this.#sentCommit, this.next - 1);
  }

  get paused(): boolean {
    return this.state === 'snapshot' || this.flowPaused;
  }

  /** Records that an append message with `count` entries, from `next` on, was sent. */
  sentEntries(count: number, bytes: number): void {
    if (this.state === 'probe') {
      if (count > 0) this.flowPaused = true;
      return;
    }
    if (count > 0) {
      this.next += count;
      this.inflights.add(this.next - 1, bytes);
    }
    // A message that fills the window, or is sent although it is full, counts as a probe.
    this.flowPaused = this.inflights.full;
  }

  sentCommit(index: number): void {
    this.#sentCommit = index;
  }

  /**
   * True if sending `index` can advance the member's commit index, which is capped at `next - 1`.
   */
  canBumpCommit(index: number): boolean {
    return index > this.#sentCommit && this.#sentCommit < this.next - 1;
  }

  /** The member acknowledged everything up to `index`. Returns false if that is not new. */
  acked(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.flowPaused = false;
    return true;
  }

  /**
   * The member rejected the entries after `rejected`, and the logs may agree at `hint`. Returns
   * false if the rejection is stale.
   */
  rejected(rejected: number, hint: number): boolean {
    if (this.state === 'replicate') {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
      this.#regressCommit();
      return true;
    }
    // Only one probe is in flight, so a rejection of any other index is stale.
    if (this.next - 1 !== rejected) return false;
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    this.#regressCommit();
    this.flowPaused = false;
    return true;
  }
}
