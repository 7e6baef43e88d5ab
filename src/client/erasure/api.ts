// The options and results of `client.previewErasure`.
import { type WideScope } from '../../verify/live/read-scope.ts';
import { type QuickStatus, type SearchStatus } from '../search/api.ts';
import { type NearMisses } from './near-misses.ts';
import { type Plan } from './plan.ts';
import { type QueryResult } from './run.ts';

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
}

export interface ErasureControl {
  /**
   * Aborting rejects the call. A run that has begun to erase stops, and its result is incomplete.
   */
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((progress: ErasureProgress) => void) | undefined;
}

export interface ErasurePreviewOptions extends WideScope, ErasureControl {
  /**
   * Lets the node select, so that nothing scans the log. Each match is verified before it is
   * erased, but the node can omit one, so the verdict is at best `partial`.
   */
  readonly quick?: boolean | undefined;
}

export interface ErasureOptions extends ErasureControl {
  /**
   * Why the events are erased. It is logged permanently, so give a case number and no personal
   * data.
   */
  readonly reason: string;
  /**
   * How long to wait for the archive, if the log has one. At most 600. Default: as long as its
   * purge advances.
   */
  readonly waitSeconds?: number | undefined;
}

/** What an erasure would remove. Everything except `run` is plain data. */
export interface ErasurePreview extends Plan {
  /** The search that found the matches. A quick one also counts those that are spared. */
  readonly status: SearchStatus | QuickStatus;
  /** The events that nearly match, and would remain. */
  readonly nearMisses: NearMisses;
  /**
   * Permanently erases the previewed events and no later ones, then checks what remains. It works
   * once: to erase the rest, take another preview. It throws unless the verdict is `verified` or
   * `partial`. With `allowIncomplete` it returns any verdict, even a failed one.
   */
  readonly run: (options: ErasureOptions) => Promise<ErasureResult>;
}

export interface ErasureResult extends QueryResult {
  /** True if the erasures are proven to be logged, and no payload matches any more. */
  readonly verified: boolean;
  /**
   * Streams a file for `verifyFile` that proves all erasures with this reason. After a quick
   * erasure, it covers and names only the tenants in which the node found matches.
   */
  readonly save: () => AsyncGenerator<string, void>;
}
