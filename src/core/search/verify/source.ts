// Where a search gets its events. A source never evaluates, and proves that it omits no match.
// A proof by chains relies on the log's index; one by contiguous versions does not.
import { PAGE_EVENTS_DEFAULT, PAGE_EVENTS_MAX, type Interval } from '../../protocol/proofs/chain-query.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { type Tenant } from '../../protocol/tenant.ts';
import { type SearchedEvent } from '../event.ts';
import { type Query } from '../parse.ts';
import { type PlanRequest } from '../plan.ts';
import { type RuleHistory } from '../rule-history.ts';
import { type Check } from '../../verify/checks.ts';
import { type Caveat } from '../../verify/caveats.ts';
import { type PageProof } from '../../verify/queries/matches.ts';
import { type EventPage } from '../../verify/queries/query.ts';
import { type SavedPart } from '../../verify/live/run-query.ts';
import { type AcceptedSnapshot, type RecordedSession } from '../../verify/live/session.ts';
import { type WideScope } from '../../verify/live/read-scope.ts';
import { type Primitives } from '../../protocol/proofs/verify.ts';
import { type ScanBlocks } from './scan/block-scan.ts';

export interface SearchSession extends RecordedSession {
  readonly primitives: SearchPrimitives;
}

export interface SearchPrimitives extends Primitives {
  /** Inflates and hashes the blocks of a search. Default: portable code, with `hash`. */
  readonly scanBlocks?: ScanBlocks | undefined;
}

/** The validated options of a search. */
export interface SearchRequest extends PlanRequest, WideScope {
  readonly signal: AbortSignal | undefined;
  readonly text: string;
  readonly strict: boolean;
  /** Whether the caller refuses a tenant's chain in place of a scan. */
  readonly scan: boolean;
  /** Whether the caller also refuses the chains of labels, if the credential can read versions. */
  readonly ignoresLabels?: boolean;
  readonly sort: 'version' | 'time';
  readonly order: 'asc' | 'desc';
  readonly limit: number;
  readonly budget: number;
  /** Whether the client looks for near misses, for which a small scope is read in full. */
  readonly notes: boolean;
  /** Labels whose chain lengths the client wants for its advice. They do not affect the result. */
  readonly extraLabels: readonly string[];
  /**
   * A scan also evaluates the events that may match this query, for its observer. It does not
   * affect the result.
   */
  readonly observed?: Query | undefined;
  /** Whether all system events are in the scope, not only those that the query names. */
  readonly system: boolean;
  /** The kinds of system events in the scope. */
  readonly kinds: readonly number[];
}

/** A budget is spread over this many pages, so that the last one exceeds it by little. */
const PAGES_PER_BUDGET = 5;

/** Maximum number of events that a search requests at a time. */
export function pageSizeOf({ budget }: Pick<SearchRequest, 'budget'>): number {
  return Math.min(PAGE_EVENTS_MAX, Math.max(PAGE_EVENTS_DEFAULT, Math.ceil(budget / PAGES_PER_BUDGET)));
}

/** A tenant with its rules. */
export interface Owner {
  readonly tenant: Tenant | undefined;
  readonly history: RuleHistory;
  /** True if the client has neither this tenant's key nor its rules. */
  readonly isUnknown?: boolean;
}

/** An event of the scope that a search has evaluated. */
export interface Hit {
  readonly event: VerifiedEvent;
  readonly searched: SearchedEvent;
  readonly owner: Owner;
}

/** A verified client event that was not parsed, because the sieve proves that it does not match. */
export interface Exclusion {
  readonly version: number;
  readonly isInScope: boolean;
}

/** What the caller does with pages. Only one that saves their events may ask for `proofs`. */
export type PageUse = 'read' | 'save';

export interface SourcePage extends EventPage {
  /** The events and the sieve's exclusions, in order. Unset if the page was not sieved. */
  readonly steps?: readonly (VerifiedEvent | Exclusion)[];
  /** Returns the owner of an event, or undefined for an event outside the scope. */
  readonly ownerOf: (event: VerifiedEvent) => Owner | undefined;
  /** Returns the proofs that together contain the page's events. */
  readonly proofs: () => readonly PageProof[];
}

/** Whose events a search covers, in one snapshot. */
export interface ProvenScope {
  readonly pinned: AcceptedSnapshot;
  /** The scope in words, which complete "3 matches in". */
  readonly scope: string;
  /** True if the scope has no events according to the index. */
  readonly isScopeEmpty: boolean;
  /** The checks that make the verdict partial. */
  readonly checks: readonly Check[];
  /** The properties of this scope that the verdict does not cover. */
  readonly caveats?: readonly Caveat[];
  /** The tenant and its rules. Undefined for a search across tenants. */
  readonly owner: Owner | undefined;
}

/**
 * What a search reads; chain-source.ts chooses. Every route but `versions` relies on the log's
 * index.
 */
export type Route =
  /** Every version of the range. */
  | 'versions'
  /** The chains of the query's labels, which skip the other events of the scope. */
  | 'label-chains'
  /** The chain of a small scope, although labels would help: they would skip the near misses. */
  | 'widened-chain'
  /** The chain of the scope: no label helps, and the credential is bound or a page suffices. */
  | 'scope-chain'
  /** The chain of the scope, only because `versions` would cost much more. */
  | 'shortcut';

export interface Source extends ProvenScope {
  readonly route: Route;
  /** The length of a label's chain, if its head was proven. */
  readonly lengthOf?: (label: string) => number | undefined;
  /** An upper bound on the number of events in `pages`. */
  readonly total: number;
  /** Yields every event that does not evaluate to false, once, in the requested order. */
  readonly pages: (use: PageUse) => AsyncIterable<SourcePage> | Iterable<SourcePage>;
  /** Set if one chain has exactly the matches. Counts them, optionally in a range of log time. */
  readonly count?: ((times?: Pick<Interval, 'since' | 'until'>) => Promise<Counted>) | undefined;
  /** Set if a saved proof of another kind has exactly the matches. */
  readonly equivalent?: (() => ProofPages) | undefined;
  /**
   * Set if a label query may have exactly the matches. Only running the label query and the
   * search shows whether it has.
   */
  readonly candidate?: (() => ProofPages) | undefined;
}

export type ProofPages = AsyncIterable<EventPage & SavedPart>;

export interface Counted {
  readonly count: number;
  /** The log times of the first and last event, if there are any. */
  readonly times: readonly number[];
}
