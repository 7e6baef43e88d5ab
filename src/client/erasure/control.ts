// How a caller follows and stops an erasure.

export interface ErasureProgress {
  /**
   * The current phase. A preview searches. A run erases, waits while the archive is purged, and
   * then searches what was logged since.
   */
  readonly phase: 'searching' | 'erasing' | 'purging';
  /** The number of events read, of payloads erased, or of archived segments purged so far. */
  readonly done: number;
  /** An upper bound of `done`. */
  readonly total: number;
  /** While purging: the number of leftover objects that the node has recently examined, if any. */
  readonly swept?: number | undefined;
  /** While purging: why the last request failed, if it did. The wait continues. */
  readonly outage?: string | undefined;
}

export interface ErasureControl {
  /**
   * Aborting rejects the call. A run that has begun to erase stops, and its result is incomplete.
   */
  readonly signal?: AbortSignal | undefined;
  /** Called as the preview or the run advances. */
  readonly onProgress?: ((progress: ErasureProgress) => void) | undefined;
}
