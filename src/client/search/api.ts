// The options and results of `client.search` and `client.quickSearch`.
import { type QedError } from '../../core/base/errors.ts';
import { type Brief } from '../../core/base/verdict.ts';
import { type TimeCounts, type ValueCounts } from '../../core/search/folds.ts';
import { type Note, type NoteKind, type Tally } from '../../core/search/notes/note.ts';
import {
  type FieldNames,
  type NodeNote,
  type TopValues,
  type Unsearched,
  type StatsOptions,
  type Statistics,
} from '../../core/search/wire.ts';
import { type Checked } from '../../core/verify/checks.ts';
import { type WideScope } from '../../core/verify/live/read-scope.ts';
import { type Match } from '../../core/search/verify/match.ts';

export type { FieldNames, NodeNote, TopValues, Unsearched, Note, NoteKind, TimeCounts, ValueCounts };

/**
 * How a search found its matches.
 *
 * - `scan`: the client has read contiguous versions, so no match is missing.
 * - `chains`: it has followed label chains, so none is missing if the log's index is correct.
 * - `node`: the node has answered. It can omit a match, or miscount, unnoticed.
 */
export type Strategy = 'scan' | 'chains' | 'node';

export interface SearchBounds {
  /** The first version. */
  readonly from?: number | undefined;
  /** The last version, inclusive. */
  readonly to?: number | undefined;
  /**
   * The inclusive start of the time range: a date, an age such as `1h`, a timestamp or a UTC day.
   */
  readonly since?: string | Date | undefined;
  /** The inclusive end of the time range, in the same forms as `since`. */
  readonly until?: string | Date | undefined;
}

export interface SearchOptions extends SearchBounds, WideScope {
  /** Includes system events, which match `label:qed:<type>`. Default: if the query names one. */
  readonly system?: boolean | undefined;
  /**
   * Selects the same events as `qed erase`: the matches in which each word is a whole identifier,
   * and each `name:text` a whole value.
   */
  readonly strict?: boolean | undefined;
  /**
   * Reads every version even where one tenant's chain is much cheaper, so that the verdict does not
   * rely on the index. Has no effect on a query by labels or indexed fields, or with a credential
   * that is bound to a tenant. `follow` never replaces a long scan either.
   */
  readonly scan?: boolean | undefined;
  /**
   * Which time the range and order use. Writers can backdate `event` time, which each payload
   * states. Default: `event`.
   */
  readonly time?: 'event' | 'log' | undefined;
  /**
   * The sort key. With `time`, iteration reads all matches before it yields the first `limit` of
   * them, and `status.matches` counts them all. Default: `version`.
   */
  readonly sort?: 'version' | 'time' | undefined;
  /** The direction of the sort. Default: `desc`, newest first. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** Stops after this many matches. */
  readonly limit?: number | undefined;
  /** Stops after reading this many events. */
  readonly budget?: number | undefined;
  /** Counts near misses, for which a small scope is scanned despite the index. Default: true. */
  readonly notes?: boolean | undefined;
  /** Stops the search, without an error. */
  readonly signal?: AbortSignal | undefined;
  /** Called once the search is planned, and after the matches of each page are consumed. */
  readonly onProgress?: ((status: SearchStatus) => void) | undefined;
}

/** The status of a search. A search that stops early is verified for the versions in `searched`. */
export interface SearchStatus extends Checked, Required<Brief> {
  /** How the matches were found. */
  readonly strategy: Exclude<Strategy, 'node'>;
  /** The number of matches, which is a lower bound while `next` is set. */
  readonly matches: number;
  /**
   * The number of events read that match by their labels but have no payload. A node's search omits
   * them.
   */
  readonly unreadableMatches: number;
  /** The number of events that may match, but lack the data to decide. */
  readonly unknown: number;
  /**
   * With a range or order by event time: the events read that satisfy the query, but state no
   * readable time up to their log time.
   */
  readonly placedAtLogTime: number;
  /** After `histogram` by event time: the charted matches that state no time at all. */
  readonly undated: number;
  /** The number of events read so far. */
  readonly read: number;
  /** An upper bound of `read`. */
  readonly total: number;
  /** The versions whose matches were all returned. Empty if `from` exceeds `to`. */
  readonly searched: { readonly from: number; readonly to: number };
  /**
   * A verified checkpoint that covers `searched`, as a signed note. Under a witness policy, it has
   * the quorum. Undefined until the search is planned, and without verification.
   */
  readonly checkpoint: string | undefined;
  /**
   * The bounds to add to the options in order to continue. Undefined once everything is searched.
   */
  readonly next: SearchBounds | undefined;
  /** True if the log's index has no events in the scope, and the search has read none. */
  readonly isScopeEmpty: boolean;
  /**
   * The full description of the result: matches, scope, kind of time, rules, unknown events and
   * reliance on the index.
   */
  readonly summary: string;
  /** What the file proves, once `save` has finished. With `inclusion`, the verdict is `partial`. */
  readonly saved?: 'completeness' | 'inclusion' | undefined;
  /**
   * With `inclusion`: the query to save instead, without a range or limit, for a complete file.
   * Undefined if the credential cannot save one.
   */
  readonly completeQuery?: string | undefined;
  /** For a long scan: its size, and how to shorten it. */
  readonly notice: string | undefined;
  /** The label rules that gave the fields their values, such as `action = /eventName, exact`. */
  readonly rules: readonly string[];
  /** The version of the latest change to the rules of the tenants read so far. */
  readonly rulesChangedAt: number | undefined;
  /** What nearly matched among the events read, each with the query that would include it. */
  readonly notes: readonly Note[];
  /** The counts behind `notes`, for adding up the parts of a search. */
  readonly tally: Tally;
  /** Sentences that explain an empty scope, or how to save a proof of completeness. */
  readonly hints: readonly string[];
}

export interface FieldCounts extends ValueCounts {
  /** The number of matches without a value of the field. */
  readonly missing: number;
  /** The number of matches without a known value, whose payload is absent or truncated. */
  readonly unreadable: number;
}

/** A lazy search: each iteration or method call runs the search in the latest snapshot. */
export interface Search extends AsyncIterable<Match> {
  /** Describes the latest run, up to its last match. Plain data. */
  readonly status: SearchStatus;
  /**
   * Counts the matches. `status` then says what was proven.
   *
   * @example
   * const count = await log.search('outcome:failure', { tenant: 'acme' }).count();
   */
  readonly count: () => Promise<number>;
  /**
   * Counts the matches for each value of a field, most frequent first.
   *
   * @example
   * const { values } = await log.search('denied', { tenant: 'acme' }).countBy('actor.id');
   */
  readonly countBy: (field: string) => Promise<FieldCounts>;
  /** Counts the matches over time. By event time, it omits erased and expired events. */
  readonly histogram: (bucketsMax?: number) => Promise<TimeCounts>;
  /**
   * Streams a file for `verifyFile`. It proves completeness if a label query or a range has the
   * same result, and otherwise only that the matches are in the log. `status.summary` says which.
   * Exact terms of one tenant within whole UTC days qualify if rules have labelled every match.
   * An empty query over all tenants saves a range, which includes system events.
   */
  readonly save: () => AsyncGenerator<string, void>;
  /**
   * Streams matches in log order until aborted, starting at `from`, `since` or the next event.
   * `since` and `until` are log times here, so that a backdated event is not skipped. Calls
   * `onError` and retries while the log is unreachable.
   *
   * @example
   * for await (const { text } of log.search('', { tenant: 'acme' }).follow()) console.log(text);
   */
  readonly follow: (onError?: (error: QedError) => void) => AsyncGenerator<Match, void>;
}

export interface QuickSearchOptions extends Omit<
  SearchOptions,
  'sort' | 'scan' | 'budget' | 'notes' | 'onProgress'
> {
  /** The sort key: position in the log, or time. Default: `version`. */
  readonly sort?: 'version' | 'time' | undefined;
  /** Continues in the same snapshot, from the `status.cursor` of a search with the same options. */
  readonly cursor?: string | undefined;
  /** Called after the matches of each page are consumed, and as a long `stats` call advances. */
  readonly onProgress?: ((status: QuickStatus) => void) | undefined;
}

/** The status of a quick search. The verdict is at best `partial`, so `verified` is false. */
export interface QuickStatus
  extends Checked, Required<Brief>, Pick<SearchStatus, 'summary' | 'rules' | 'hints'> {
  readonly strategy: 'node';
  /** The matches returned so far or, after `stats`, the node's count. */
  readonly matches: number;
  /** During a long `stats` call or sort by time: the versions covered so far, and their total. */
  readonly counting: { readonly read: number; readonly total: number } | undefined;
  /** Where to continue once `limit` has ended the iteration. Undefined after the last page. */
  readonly cursor: string | undefined;
  /**
   * The versions in which the node reports no other match. Empty if `from` exceeds `to`, and always
   * when sorted by time.
   */
  readonly searched: SearchStatus['searched'];
  /** The last version of the snapshot that was searched. */
  readonly snapshotVersion: number;
  /**
   * False if the node has another version of the query language. Events that do not match in the
   * client's version are then dropped, and are not a sign of tampering.
   */
  readonly isSameLanguage: boolean;
  /** The events that could not be searched, according to the node. */
  readonly unsearched: Unsearched;
  /** Likely mistakes in the query, such as a field that no event has. */
  readonly notes: readonly NodeNote[];
}

/** Figures that the node reports without proof. */
export interface QuickStats extends Statistics {
  readonly status: QuickStatus;
}

/**
 * A quick search, which is lazy like `Search`. Each match is in the log and the scope, satisfies
 * the query and is returned once. There may be other matches, so the search can neither be saved
 * nor followed. System events, `strict` and `payloadsAsOf` need a complete search, and fail with
 * `search-unsupported`.
 */
export interface QuickSearch extends AsyncIterable<Match> {
  /** Describes the latest run. Plain data. */
  readonly status: QuickStatus;
  /**
   * Counts all matches, regardless of `limit` and `cursor`. A long count takes several requests,
   * and reports its progress. Rejects if the signal aborts it.
   */
  readonly stats: (options?: StatsOptions) => Promise<QuickStats>;
}
