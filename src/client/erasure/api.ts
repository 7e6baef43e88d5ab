// The options and results of `client.previewErasure`.
import { type WideScope } from '../../verify/live/read-scope.ts';
import { type NearMisses } from './near-misses.ts';
import { type Plan } from './plan.ts';
import { type QueryResult } from './run.ts';

export interface ErasureProgress {
  /**
   * The current phase. A preview has several searches. A run searches before and after it erases.
   */
  readonly phase: 'searching' | 'erasing';
  /** The number of events that the current search has read, or the payloads erased so far. */
  readonly done: number;
  /** An upper bound of `done`. */
  readonly total: number;
}

export interface ErasureControl {
  /**
   * Aborting rejects the call. A run that has begun to erase stops, and its result is incomplete.
   */
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((progress: ErasureProgress) => void) | undefined;
}

export interface ErasurePreviewOptions extends WideScope, ErasureControl {}

export interface ErasureOptions extends ErasureControl {
  /**
   * Why the events are erased. It is logged permanently, so give a case number and no personal
   * data.
   */
  readonly reason: string;
  /** How long to wait for the archive, if the log has one. At most 600. Default: 30. */
  readonly waitSeconds?: number | undefined;
}

/** What an erasure would remove. Everything except `run` is plain data. */
export interface ErasurePreview extends Omit<Plan, 'matched'> {
  /** The events that nearly match, and would remain. */
  readonly nearMisses: NearMisses;
  /**
   * Permanently erases the previewed events and no later ones, then searches again. It works once:
   * to erase what remains, take another preview. It throws unless the result is verified. With
   * `allowIncomplete` it returns any verdict, even a failed one.
   */
  readonly run: (options: ErasureOptions) => Promise<ErasureResult>;
}

export interface ErasureResult extends QueryResult {
  /** True if the erasures are proven to be logged, and no payload matches any more. */
  readonly verified: boolean;
  /** Streams a file for `verifyFile` that proves all erasures with this reason. */
  readonly save: () => AsyncGenerator<string, void>;
}
