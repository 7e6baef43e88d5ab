// What a node stores in the WAL besides its records.

/** The node's term, its vote in that term or 0, and an index up to which the log is committed. */
export interface HardState {
  readonly term: number;
  readonly vote: number;
  readonly commit: number;
}
