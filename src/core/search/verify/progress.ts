// What one run of a search has proven so far, and the verdict that follows from it.
import { checkFromError } from '../../base/verdict.ts';
import { countPayload, countPayloads, labelsOf, type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { conclude, passed, requireComplete, type Check, type Checked } from '../../verify/checks.ts';
import { countsCheck } from '../../verify/logged-event.ts';
import { INCLUSION_ONLY } from '../../verify/queries/matches.ts';
import { type InclusiveRange } from '../../verify/queries/range.ts';
import { type SearchedEvent } from '../event.ts';
import { dependsOnRules } from '../plan.ts';
import { isByEventTime } from '../time.ts';
import { NOTHING_UNSEARCHED, type Unsearched } from '../wire.ts';
import { acceptEmptyLog, EMPTY_LOG_CHECKS } from './empty-log.ts';
import { type Hit, type Exclusion, type SearchRequest, type SearchSession, type Source } from './source.ts';
import { totalOf } from './unsearched.ts';

/** An observer gathers advice from what a search reads. It has no way to change the result. */
export interface SearchObserver {
  /** Called with each source. A search that follows the log has one for each poll. */
  readonly begin: (source: Source) => void;
  /** Called only with events of the scope, so that advice tells nothing of other tenants. */
  readonly observe: (read: Hit, isMatch: boolean) => void;
  /** Called with each system event that a scan reads, but that is outside the scope. */
  readonly pass: (event: VerifiedEvent) => void;
  /** Called for each event of the scope that the sieve has excluded. */
  readonly skip: () => void;
  /** Called once the search is planned, and after the matches of each page are consumed. */
  readonly report: () => void;
}

/** The read-only view of a run, from which the client builds its status. */
export interface SearchResult {
  readonly request: SearchRequest;
  /** The latest source. Undefined until the search is planned, and for an empty log. */
  readonly source: Source | undefined;
  /** How the matches were found: `chains` once any part of the result comes from chains. */
  readonly strategy: 'scan' | 'chains';
  readonly matches: number;
  /** The number of matches without a payload, among the events read. */
  readonly unreadableMatches: number;
  /** The counts of the events that may match, but lack the data to decide. */
  readonly unsearched: Readonly<Unsearched>;
  /** True once an event could not be searched whose tenant is unknown. */
  readonly hasUnknownTenant: boolean;
  /** The number of events that a range or order by event time has placed at their log time. */
  readonly placedAtLogTime: number;
  /** The number of matches that a histogram by event time shows at their log time. */
  readonly chartedAtLogTime: number;
  /** The number of matches in a histogram by event time that state no time. */
  readonly undated: number;
  /** The number of events read so far. */
  readonly read: number;
  /** An upper bound of `read`. */
  readonly total: number;
  /** The first version to search. */
  readonly from: number;
  /** The version of the snapshot, or -1 until the search is planned. */
  readonly snapshotVersion: number;
  /** The verified signed note that covers the snapshot, with the quorum if one is required. */
  readonly checkpoint: string | undefined;
  /** The versions whose matches were all returned. */
  readonly searched: InclusiveRange;
  /** The requested versions of the snapshot that are still to be searched, if there are any. */
  readonly unread: InclusiveRange | undefined;
  /** True if the node reports an empty log. */
  readonly isLogEmpty: boolean;
  /** True if the index has no events in the scope, and the search has read none. */
  readonly isScopeEmpty: boolean;
  /** True if the search has read every version of the log. */
  readonly hasReadAll: boolean;
  /** What the saved file proves, once it is written. */
  readonly saved: 'completeness' | 'inclusion' | undefined;
  /** True once the limit, the budget or the signal has ended the search. */
  readonly mustStop: () => boolean;
  /** Returns the verdict. `summary` becomes the message of its `search` check. */
  readonly conclude: (summary: string) => SearchConclusion;
}

export interface SearchConclusion extends Checked {
  /** True if every match of the request was returned. Only then may a result say "complete". */
  readonly isComplete: boolean;
}

/**
 * The mutable state of a run. Only the files of this folder may change a `Progress`. Others get it
 * as a `SearchResult`.
 */
export class Progress implements SearchResult {
  readonly session: SearchSession;
  readonly request: SearchRequest;
  readonly observer: SearchObserver;
  source: Source | undefined;
  matches = 0;
  unreadableMatches = 0;
  readonly unsearched = { ...NOTHING_UNSEARCHED };
  hasUnknownTenant = false;
  placedAtLogTime = 0;
  chartedAtLogTime = 0;
  undated = 0;
  read = 0;
  total = 0;
  from: number;
  isLogEmpty = false;
  saved: SearchResult['saved'];
  readonly #payloads = countPayloads();
  /** Every version up to this one, in the order of the search, is evaluated. */
  #reached: number | undefined;
  /** The number of events of the scope that the sieve has excluded. */
  #excluded = 0;
  #failure: Check | undefined;

  constructor(session: SearchSession, request: SearchRequest, observer: SearchObserver) {
    this.session = session;
    this.request = request;
    this.observer = observer;
    this.from = request.bounds.from ?? 0;
  }

  begin(source: Source): void {
    this.source = source;
    this.total = this.read + source.total;
    this.observer.begin(source);
    this.observer.report();
  }

  /** Counts an event's payload. Throws for a withheld one, before the search moves past it. */
  countPayload(event: VerifiedEvent): void {
    if (event.status) countPayload(this.#payloads, event.status, labelsOf(event));
    if (event.status === 'withheld') requireComplete(this.session, [countsCheck(this.#payloads)]);
  }

  /**
   * Counts an event that is placed at its log time. Reads the time only where it decides the
   * result, because that parses the payload.
   */
  countTime(event: SearchedEvent): void {
    const { request } = this;
    const isDecisive = isByEventTime(request) || (request.sort === 'time' && request.time === 'event');
    if (isDecisive && event.isPlacedAtLogTime()) this.placedAtLogTime++;
  }

  exclude({ version, isInScope }: Exclusion): void {
    if (isInScope) {
      this.#excluded++;
      this.#payloads.present++;
      this.observer.skip();
    }
    this.advance(version);
  }

  advance(version: number): void {
    this.#reached = version;
    if (++this.read === this.total) this.finish();
  }

  finish(): void {
    const { from, to } = this.#requested;
    this.#reached = this.request.order === 'asc' ? to : from;
  }

  finishEmptyLog(): void {
    this.isLogEmpty = true;
    acceptEmptyLog(this.session);
  }

  fail(error: unknown): void {
    this.#failure = checkFromError('search', error);
  }

  mustStop(): boolean {
    const { limit, budget, signal } = this.request;
    return this.matches >= limit || this.read >= budget || signal?.aborted === true;
  }

  get snapshotVersion(): number {
    return this.source?.pinned.signedSnapshot.snapshot.version ?? -1;
  }

  get checkpoint(): string | undefined {
    const pinned = this.session.trust && this.source?.pinned;
    return (pinned?.cosigned ?? pinned?.signedSnapshot)?.checkpoint;
  }

  get searched(): InclusiveRange {
    const { from, to } = this.#requested;
    if (this.request.order === 'asc') return { from, to: this.#reached ?? from - 1 };
    return { from: this.#reached ?? to + 1, to };
  }

  get unread(): InclusiveRange | undefined {
    const { searched } = this;
    const rest = {
      ...this.#requested,
      ...(this.request.order === 'asc' ? { from: searched.to + 1 } : { to: searched.from - 1 }),
    };
    return rest.from > rest.to ? undefined : rest;
  }

  /**
   * True if neither the index nor the search found an event in the scope. A scan by version can
   * find events that the index lacks.
   */
  get isScopeEmpty(): boolean {
    if (this.isLogEmpty) return true;
    return this.source?.isScopeEmpty === true && Object.values(this.#payloads).every((count) => count === 0);
  }

  get strategy(): SearchResult['strategy'] {
    return !this.source || this.session.record.isCovered(this.searched) ? 'scan' : 'chains';
  }

  get hasReadAll(): boolean {
    return this.source !== undefined && this.session.record.isScannedTo(this.snapshotVersion);
  }

  conclude(summary: string): SearchConclusion {
    const { source } = this;
    const checks = source
      ? [
          ...source.pinned.checks,
          passed('search', summary),
          ...source.checks,
          ...(this.#excluded > 0 ? [sieveCheck(this.#excluded)] : []),
          countsCheck(this.#payloads),
          ...(this.saved === 'inclusion' ? [INCLUSION_ONLY] : []),
        ]
      : [];
    if (this.isLogEmpty) checks.push(...EMPTY_LOG_CHECKS);
    const claim = {
      complete: source && this.searched,
      usesRules: dependsOnRules(this.request),
      last: this.snapshotVersion,
    };
    const checked = conclude(
      this.session,
      ['search'],
      checks.concat(this.#failure ?? []),
      source?.caveats,
      claim,
    );
    return { ...checked, isComplete: checked.verified && !this.unread && totalOf(this.unsearched) === 0 };
  }

  /** The versions of the request that the snapshot has. */
  get #requested(): InclusiveRange {
    const { from } = this;
    const { to = Infinity } = this.request.bounds;
    return { from, to: Math.max(from - 1, Math.min(to, this.snapshotVersion)) };
  }
}

function sieveCheck(excluded: number): Check {
  const events = excluded === 1 ? '1 event was' : `${excluded} events were`;
  return passed(
    'sieve',
    `${events} hashed and excluded without parsing; derived labels were checked against the rules only on the other events`,
  );
}
