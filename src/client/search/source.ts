// Where a search gets its events. A source never evaluates, and proves that it omits no match.
// A proof by chains relies on the log's index; one by contiguous versions does not.
import { type Interval } from '../../protocol/proofs/chain-query.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { type Tenant } from '../../protocol/tenant.ts';
import { type Equality } from '../../search/notes/query-notes.ts';
import { type PlanRequest } from '../../search/plan.ts';
import { type RuleHistory } from '../../search/rule-history.ts';
import { type Check } from '../../verify/checks.ts';
import { type PageProof } from '../../verify/queries/matches.ts';
import { type EventPage } from '../../verify/queries/query.ts';
import { type SavedPart } from '../../verify/live/run-query.ts';
import { type AcceptedSnapshot } from '../../verify/live/session.ts';
import { type SearchOptions } from './api.ts';
import { type Strategy } from './strategy.ts';

/** Validated options. */
export interface SearchRequest
  extends PlanRequest, Pick<SearchOptions, 'tenant' | 'allTenants' | 'signal' | 'onProgress'> {
  readonly text: string;
  readonly strict: boolean;
  readonly sort: 'version' | 'time';
  readonly order: 'asc' | 'desc';
  readonly limit: number;
  readonly budget: number;
  readonly notes: boolean;
  /** Whether all system events are in the scope, not only those that the query names. */
  readonly system: boolean;
  /** The kinds of system events in the scope. */
  readonly kinds: readonly number[];
}

/** A tenant with its rules. */
export interface Owner {
  readonly tenant: Tenant | undefined;
  readonly history: RuleHistory;
  /** True if the client has neither this tenant's key nor its rules. */
  readonly isUnknown?: boolean;
}

/** A verified client event that was not parsed, because the sieve proves that it does not match. */
export interface Exclusion {
  readonly version: number;
  readonly isInScope: boolean;
}

export interface SourcePage extends EventPage {
  /** The events with the exclusions between them, if there are any. */
  readonly steps?: readonly (VerifiedEvent | Exclusion)[];
  /** Undefined for an event outside the scope. */
  readonly ownerOf: (event: VerifiedEvent) => Owner | undefined;
  /** Together they contain the events. */
  readonly proofs: () => readonly PageProof[];
}

/** Whose events a search covers, in one snapshot. */
export interface ProvenScope {
  readonly pinned: AcceptedSnapshot;
  /** Completes "3 matches in". */
  readonly scope: string;
  /** According to the index. */
  readonly isScopeEmpty: boolean;
  /** The checks that make the verdict partial. */
  readonly checks: readonly Check[];
  /** Undefined across tenants. */
  readonly owner: Owner | undefined;
}

export interface Source extends ProvenScope {
  /** How `pages` proves that it omits no match. The node's answer has no such proof. */
  readonly strategy: Exclude<Strategy, 'node'>;
  /** True if `pages` skips events of the scope by their labels. */
  readonly isNarrowed?: boolean;
  /** The other spellings of the query's numbers that have a chain, which `pages` may skip. */
  readonly indexedSpellings?: readonly Equality[];
  /** At least the number of events in `pages`. */
  readonly total: number;
  /** Every event that does not evaluate to false, once, in the requested order. */
  readonly pages: () => AsyncIterable<SourcePage> | Iterable<SourcePage>;
  /** Set if one chain has exactly the matches. Counts them, optionally in a range of log time. */
  readonly count?: ((times?: Pick<Interval, 'since' | 'until'>) => Promise<Counted>) | undefined;
  /** Set if a saved proof of another kind has exactly the matches. */
  readonly equivalent?: (() => ProofPages) | undefined;
  /** Set if a label query may have exactly the matches. Only running both shows whether it has. */
  readonly candidate?: (() => ProofPages) | undefined;
}

export type ProofPages = AsyncIterable<EventPage & SavedPart>;

export interface Counted {
  readonly count: number;
  /** The log times of the first and last event, if there are any. */
  readonly times: readonly number[];
}
