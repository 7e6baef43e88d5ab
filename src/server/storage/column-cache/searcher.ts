// What a node's search reads. It hides where the events are, and whether they have columns.
import { type ChainId } from '../../../core/protocol/labels.ts';
import type { Answer, Question } from '../columns/question.ts';
import { type VersionRange } from '../sealed/object.ts';

/** The client events that have no readable payload, by cause. */
export type UnreadableCounts = Record<'erased' | 'expired' | 'notStored' | 'withheld', number>;

export interface SearchScope {
  /** The chain of a tenant's client events, or of one of its labels. Undefined for all tenants. */
  readonly chain: ChainId | undefined;
  /** The current time, which tells an expired payload from a withheld one. */
  readonly now: number;
  /** Stops the work, also in a thread. The call then rejects with its reason. */
  readonly signal?: AbortSignal | undefined;
}

export interface SearchStep extends VersionRange {
  /** True if the step is expected to have no event in the range of time, and nothing to count. */
  readonly isCheap?: boolean;
  /**
   * Set if the step certainly has no event in the range of time. The step then needs no further
   * call, and this value is its `unreadable`.
   */
  readonly skipped?: UnreadableCounts | undefined;
}

export interface Searcher {
  /** How many calls can make progress at once. At least 1. */
  readonly concurrency: number;
  /** The number of sealed segments that searches must scan until their columns are built. */
  readonly backlog: () => number;
  /**
   * Divides the scope into adjacent steps, in this order, each of which is quick to answer: the
   * range of a column file, a few thousand versions without one, or any number of skipped files.
   * Their bounds depend on the events of all tenants, so they must not reach a client.
   */
  readonly steps: (question: Question, order: 'asc' | 'desc') => Iterable<SearchStep>;
  /**
   * Answers for the readable client events of a step, or of a list of ascending versions. The
   * answers cover disjoint events, in no particular order. None includes an event whose erasure was
   * applied before the call. Rejects with `DamageError` only for payloads and entries: damaged
   * columns cost a scan.
   */
  readonly answer: (
    question: Question,
    versions: VersionRange | readonly number[],
    signal?: AbortSignal,
  ) => Promise<Answer[]>;
  /** Counts the events of the scope that `answer` leaves out, in any range or ascending list. */
  readonly unreadable: (
    versions: VersionRange | readonly number[],
    scope: SearchScope,
  ) => Promise<UnreadableCounts>;
}
