// The contract between a quick search and its two ways to get an answer.
import { type Match, type QuickStatus, type Statistics } from '../api.ts';
import { type SearchRequest } from '../source.ts';
import { type Cursor } from './cursor.ts';
import { type StatsOptions } from '../../../search/wire.ts';

/** Validated options. */
export interface QuickRequest extends SearchRequest {
  /** The time that ages in the options refer to. */
  readonly now: number;
  /** Where the previous page has ended. */
  readonly cursor: Cursor | undefined;
  /** Receives the status after each page. */
  readonly report: ((status: QuickStatus) => void) | undefined;
}

/** One answer: call either method, once. An error is thrown, and also shows in the verdict. */
export interface Run {
  readonly status: QuickStatus;
  /** Ends without an error once the signal is aborted. */
  matches(): AsyncGenerator<Match, void>;
  /** Never resolves with the figures of only some matches. */
  stats(options: StatsOptions): Promise<Statistics>;
}
