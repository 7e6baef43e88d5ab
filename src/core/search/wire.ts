// The requests and responses of the node's search routes, with the parsers that clients use. A
// response is unverified, except what a client verifies in `proof`.
import { LIST_ENTRIES_MAX, parseSelection, type SignedList } from '../protocol/proofs/list-proof.ts';
import { type PageEncoding } from '../protocol/proofs/page-events.ts';
import {
  list,
  malformed,
  nullable,
  object,
  oneOf,
  readFields,
  readNumber,
  text,
} from '../protocol/proofs/proof.ts';
import { type TimeCounts } from './folds.ts';

/** Both routes take their parameters in the URL of a GET, or as the JSON body of a POST. */
export const SEARCH_PATH = '/search';
export const STATS_PATH = '/search/stats';

/**
 * The version of the query language. Raise it whenever a valid query can select other events than
 * before.
 */
export const LANGUAGE_VERSION = 2;

export const PAGE_EVENTS_DEFAULT = 50;
export const PAGE_EVENTS_MAX = LIST_ENTRIES_MAX;
export const BY_FIELDS_MAX = 16;
export const TOP_DEFAULT = 10;
export const TOP_MAX = 10_000;
export const BUCKETS_MAX = 1_000;
export const FIELD_NAMES_MAX = 1_000;
export const NOTES_MAX = 64;
export const CURSOR_CHARS_MAX = 256;
export const TIMEOUT_MS_DEFAULT = 10_000;
export const TIMEOUT_MS_MAX = 60_000;

/**
 * The parameters that select the matches, which are always client events with a readable payload.
 */
export interface SearchParameters {
  /** The query. Default: every event. */
  readonly q?: string | undefined;
  /**
   * The tenant to search. The empty string is the default tenant. Default: all that the credential
   * may read.
   */
  readonly tenant?: string | undefined;
  /** The inclusive start: an age such as `1h`, a timestamp, a UTC day or Unix milliseconds. */
  readonly since?: string | number | undefined;
  readonly until?: string | number | undefined;
  /** The time that the range, the histogram and `sort` refer to. Default: `event`. */
  readonly time?: 'event' | 'log' | undefined;
  /** The first and last version. */
  readonly from?: number | undefined;
  readonly to?: number | undefined;
  /** The version of the snapshot, which fixes the events and the rules. Default: the latest. */
  readonly at?: number | undefined;
  /** How long the node may search. */
  readonly timeoutMs?: number | undefined;
}

export interface PageParameters extends SearchParameters {
  /** The sort key. Equal times are in the order of their versions. Default: `version`. */
  readonly sort?: 'version' | 'time' | undefined;
  /** The direction of the sort. Default: `desc`, newest first. */
  readonly order?: 'asc' | 'desc' | undefined;
  readonly limit?: number | undefined;
  /** The `next` of the previous page. The parameters that select and sort must be the same. */
  readonly cursor?: string | undefined;
  /** Whether to add `proof` to the page. */
  readonly proofs?: boolean | undefined;
  /** The encoding of `proof`. With `compact`, only the proof has the payloads and labels. */
  readonly encoding?: PageEncoding | undefined;
}

export interface StatsOptions {
  /** The fields whose most frequent values to count. */
  readonly by?: readonly string[] | undefined;
  /** How many values to list for each field. Default: 10. */
  readonly top?: number | undefined;
  /** Adds a histogram with at most this many buckets. */
  readonly buckets?: number | undefined;
  /**
   * Adds the field names of the scope. The names stay null for an empty scope or a complete search.
   */
  readonly fields?: boolean | undefined;
}

export interface StatsParameters extends SearchParameters, StatsOptions {}

/** The events of the scope that may match but could not be searched, by cause. */
export interface Unsearched {
  readonly erased: number;
  readonly expired: number;
  /** Events that were logged as a digest only. */
  readonly notStored: number;
  /** Events whose payload the node should have, but lacks. They make the result incomplete. */
  readonly withheld: number;
  /** Events that are readable, but truncated where the query would be decided. */
  readonly undecided: number;
}

export const NOTHING_UNSEARCHED: Unsearched = {
  erased: 0,
  expired: 0,
  notStored: 0,
  withheld: 0,
  undecided: 0,
};

/** A likely mistake in the query. It can quote events, so escape it for display. */
export interface NodeNote {
  readonly kind: string;
  readonly message: string;
  /** The query to run instead, if there is one. */
  readonly query: string | null;
}

/** The members of both responses. */
export interface SearchResponse {
  /** The version of the snapshot. Null if the log is empty. */
  readonly at: number | null;
  /** The node's `LANGUAGE_VERSION`. */
  readonly language: number;
  /**
   * The events that could not be searched. A page sorted by version counts only the versions that
   * it covers, so the counts of such pages add up.
   */
  readonly unsearched: Unsearched;
  readonly notes: readonly NodeNote[];
}

/** A match as it is sent. A client that verifies reads `proof` instead. */
export interface MatchJson {
  readonly version: number;
  /** The tenant's name. Null for the default tenant. */
  readonly tenant: string | null;
  /** When the event happened according to its payload, in Unix milliseconds. */
  readonly eventTime: number;
  /** When the event was logged. */
  readonly time: number;
  readonly labels?: readonly string[];
  /** The exact payload: as text, or else in base64. */
  readonly event?: string;
  readonly eventBase64?: string;
  /** The payload again, if it is a JSON object or array. */
  readonly json?: unknown;
}

export interface PageJson extends SearchResponse {
  /**
   * The matches. There are fewer than `limit` only at the end, at the timeout, or at the size limit
   * of a response.
   */
  readonly events: readonly MatchJson[];
  /** The cursor of the next page. Only null means that there are no more matches. */
  readonly next: string | null;
}

/** A page that was requested with `proofs`. Well-formed, but not verified. */
export interface ProvenPage extends Omit<PageJson, 'events'> {
  /** The matches in order, with their inclusion proof in the snapshot. Null if the log is empty. */
  readonly proof: SignedList | null;
}

export interface TopValues {
  /** The values, most frequent first. Equally frequent ones are sorted by value. */
  readonly values: readonly { readonly value: string; readonly count: number }[];
  /** The number of occurrences of all values that are not listed. */
  readonly other: number;
  /** The number of matches without a value. */
  readonly missing: number;
  /** True if there were too many values to count: counts may be too low, and values absent. */
  readonly isApproximate: boolean;
}

export interface FieldNames {
  /**
   * Each field with the number of events in the scope and range that have it, most frequent first.
   */
  readonly names: readonly { readonly name: string; readonly count: number }[];
  /** True if there are more fields than `names` lists. */
  readonly isTruncated: boolean;
}

export interface SearchStats extends SearchResponse {
  readonly count: number;
  /** The most frequent values of each requested field. */
  readonly by: Readonly<Record<string, TopValues>>;
  /** The number of matches over time. Null unless requested. */
  readonly histogram: TimeCounts | null;
  /** The field names of the scope, which the query does not narrow. Null unless requested. */
  readonly fields: FieldNames | null;
}

/**
 * Reads any string. JSON can spell a lone surrogate, so values and names need not be valid Unicode.
 */
const readString = text(Infinity);
const readBoolean = oneOf(true, false);

/** Reads a time, which may be negative: event times can precede 1970. */
function readTime(json: unknown, what: string): number {
  if (typeof json === 'number' && new Date(json).getTime() === json) return json;
  throw malformed(what, 'is not a time');
}

const RESPONSE = {
  at: nullable(readNumber),
  language: readNumber,
  unsearched: object('unsearched', {
    erased: readNumber,
    expired: readNumber,
    notStored: readNumber,
    withheld: readNumber,
    undecided: readNumber,
  }),
  notes: list(
    object('a note', { kind: readString, message: readString, query: nullable(readString) }),
    NOTES_MAX,
  ),
};

const readPage = object('the response', {
  ...RESPONSE,
  next: nullable(text(CURSOR_CHARS_MAX)),
  proof: nullable(parseSelection),
});

/**
 * Parses a page with proofs. Drops `events`, so that nothing unverified can pass for a match.
 * Throws `proof-malformed`.
 */
export function parseProvenPage(json: unknown): ProvenPage {
  const { events: _unverified, ...page } = readFields(json, 'the response');
  return readPage(page);
}

const readTopValues = object('by', {
  values: list(object('a value', { value: readString, count: readNumber }), TOP_MAX),
  other: readNumber,
  missing: readNumber,
  isApproximate: readBoolean,
});

function readBy(json: unknown, what: string): SearchStats['by'] {
  const fields = Object.entries(readFields(json, what));
  if (fields.length > BY_FIELDS_MAX) throw malformed(what, `has more than ${BY_FIELDS_MAX} fields`);
  return Object.fromEntries(fields.map(([field, values]) => [field, readTopValues(values)]));
}

/** Parses a response with statistics, or throws `proof-malformed`. */
export const parseStats: (json: unknown) => SearchStats = object('the response', {
  ...RESPONSE,
  count: readNumber,
  by: readBy,
  histogram: nullable(
    object('histogram', {
      widthMs: readNumber,
      buckets: list(object('a bucket', { start: readTime, count: readNumber }), BUCKETS_MAX),
    }),
  ),
  fields: nullable(
    object('fields', {
      names: list(object('a field', { name: readString, count: readNumber }), FIELD_NAMES_MAX),
      isTruncated: readBoolean,
    }),
  ),
});

export type Statistics = Pick<SearchStats, 'count' | 'by' | 'histogram' | 'fields'>;
