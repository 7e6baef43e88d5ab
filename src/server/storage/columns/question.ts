// What a search asks of one part of the log, and what it gets back. A part is a payloads file, or a
// run of the open segment. Questions and answers are plain data, so they can cross threads.
import { type ChainId } from '../../../core/protocol/labels.ts';
import { type Query } from '../../../core/search/parse.ts';
import { type RuleHistory } from '../../../core/search/rule-history.ts';
import { type TimeRange } from '../../../core/search/time.ts';

/** Each tenant's own changes of rules up to the snapshot, by its id in hex. */
export type RuleHistories = ReadonlyMap<string, RuleHistory>;

/** The events that may influence an answer in any way. */
export interface Scope {
  /** The versions from `first` up to, but excluding, `end`. */
  readonly first: number;
  readonly end: number;
  /** The id of the only tenant, in hex. Undefined for all tenants. */
  readonly tenantId?: string | undefined;
  /** A label that every event must carry, such as that of a viewer token. */
  readonly label?: string | undefined;
  /** The chain of that tenant and label. A scan reads no payload whose header is not in it. */
  readonly chain?: ChainId | undefined;
}

export interface Match {
  readonly version: number;
  /**
   * The event time or the log time, whichever the question asks for. 0 in a page that is sorted by
   * version.
   */
  readonly time: number;
}

export interface PageRequest {
  /** What orders the matches. Those of equal time are sorted by version. */
  readonly sort: 'version' | 'time';
  readonly order: 'asc' | 'desc';
  readonly limit: number;
  /** Only the matches that follow this one in the order. By version, narrow the scope instead. */
  readonly after?: Match | undefined;
}

export interface Question {
  readonly query: Query;
  readonly scope: Scope;
  /** The times to search. Its kind of time also applies to sorting and to the histogram. */
  readonly range: TimeRange;
  readonly histories: RuleHistories;
  /** Asks for the first matches, instead of their count, values and histogram. */
  readonly page?: PageRequest | undefined;
  /** The fields whose values to count. */
  readonly by?: readonly string[] | undefined;
  /** Asks for a histogram with at most so many buckets. */
  readonly buckets?: number | undefined;
  /** Asks for the field names of the events in the scope and range, whether or not they match. */
  readonly listsFields?: boolean | undefined;
  /** Asks which of these fields any event in the scope and range has. */
  readonly soughtFields?: readonly string[] | undefined;
}

/** How many events have each value. */
export interface Counts {
  readonly values: readonly string[];
  readonly counts: readonly number[];
  /** The occurrences of the rare values that were dropped to bound the memory. */
  readonly dropped: number;
  /** True if any were dropped, so that counts may be too low. */
  readonly isApproximate: boolean;
}

export interface FieldCounts extends Counts {
  /** The number of matches without the field. */
  readonly missing: number;
}

/** Answers for disjoint sets of events can be merged in any order, by `AnswerMerger`. */
export interface Answer {
  /** The page, in its order. */
  readonly matches: readonly Match[];
  /** The number of matches. 0 for a page. */
  readonly count: number;
  /** The counts for each field of `Question.by`. */
  readonly by: readonly FieldCounts[];
  /** The histogram, as arguments for `Histogram.add`. */
  readonly times: readonly (readonly [time: number, count: number])[];
  readonly fields: Counts;
  /**
   * The fields of `Question.soughtFields` that were found. A full page may not have looked further.
   */
  readonly foundFields: readonly string[];
  /** The versions for which the query is neither true nor false, such as truncated records. */
  readonly undecided: readonly number[];
}

export interface ColumnsAnswer extends Answer {
  /** The versions that only their payloads can decide, ascending. The answer leaves them out. */
  readonly ask: readonly number[];
}

/** A client event with its payload. */
export interface Row {
  readonly version: number;
  /** The event's log time. */
  readonly time: number;
  /** The encoded header. It decides the tenant, because names beside a payload are not verified. */
  readonly header: Uint8Array;
  readonly payload: Uint8Array;
  /** The given labels, then the derived ones. */
  readonly labels: readonly string[];
}

/** Encoded columns, in a file or in memory. */
export interface ColumnsSource {
  /** 32 bits that identify the payloads. Columns that were built with another seed are damaged. */
  readonly seed: number;
  /** Returns fewer bytes at the end. The caller does not change them. */
  readonly read: (offset: number, length: number) => Uint8Array;
}

/** Is called at least every few milliseconds. It may sleep, or throw to stop the work. */
export type Checkpoint = () => void;
