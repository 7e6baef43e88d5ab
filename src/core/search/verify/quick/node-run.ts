// Asks the node's search routes, and verifies what can be verified: that each returned event is in
// the log and the scope, satisfies the query, and comes in order.
import { QedError } from '../../../base/errors.ts';
import { type SignedList } from '../../../protocol/proofs/list-proof.ts';
import { checkListedEntries } from '../../../protocol/proofs/listed-entry.ts';
import { accountPayloads } from '../../../protocol/proofs/payloads.ts';
import { matcher } from '../../evaluate.ts';
import { Histogram } from '../../folds.ts';
import {
  LANGUAGE_VERSION,
  NOTHING_UNSEARCHED,
  PAGE_EVENTS_MAX,
  parseProvenPage,
  parseStats,
  SEARCH_PATH,
  STATS_PATH,
  TIMEOUT_MS_DEFAULT,
  TIMEOUT_MS_MAX,
  type PageParameters,
  type ProvenPage,
  type SearchStats,
  type StatsParameters,
  type StatsOptions,
  type Statistics,
} from '../../wire.ts';
import { acceptSnapshot, checkPinned, EmptyLogError } from '../../../verify/live/accept-snapshot.ts';
import { deadline } from '../../../verify/live/session.ts';
import { postJson } from '../../../verify/live/caller.ts';
import { type Match, matchOf } from '../match.ts';
import { createOpener } from '../evaluate-pages.ts';
import { follows } from './cursor.ts';
import { NodeProgress, type NodeResult } from './node-progress.ts';
import { openNodeScope, type NodeScope } from './node-scope.ts';
import { requireNodeCanAnswer, type QuickRequest } from './request.ts';
import { readSlicedPage, type PageSlice, type SortedPage } from './sliced-page.ts';
import { readWhole, type NodeReport, type SliceControl } from './slices.ts';
import { readSlicedStats } from './sliced-stats.ts';
import { type SearchSession } from '../source.ts';
import { withRecord } from '../../../verify/live/recorded-session.ts';

const mismatch = (finding: string) => new QedError('query-mismatch', `the node ${finding}`);

/** Stands for the node's cursor after a page that was read in slices. No node sends it. */
const SLICED = '.';

const NO_MATCHES: SortedPage<Match> = {
  matches: [],
  isLast: true,
  report: { language: LANGUAGE_VERSION, unsearched: NOTHING_UNSEARCHED, notes: [] },
};

/** The verified matches of a page, and the cursor after it. */
interface Page {
  readonly matches: readonly Match[];
  readonly next: string | null;
}

/** The statistics of a scope without events. */
function emptyStats({ by = [], buckets }: StatsOptions): Statistics {
  return {
    count: 0,
    by: Object.fromEntries(
      by.map((field) => [field, { values: [], other: 0, missing: 0, isApproximate: false }]),
    ),
    histogram: buckets === undefined ? null : new Histogram(buckets).result(),
    fields: null,
  };
}

/**
 * One run of a quick search. Call either `matches` or `stats`, once. An error is thrown, and also
 * shows in the verdict.
 */
export class NodeRun {
  readonly #session: SearchSession;
  readonly #request: QuickRequest;
  readonly #progress: NodeProgress;
  /**
   * The versions returned by a node that may date events differently. Their order cannot be
   * checked, so this set detects repeats.
   */
  readonly #unordered = new Set<number>();

  constructor(session: Omit<SearchSession, 'record' | 'holds'>, request: QuickRequest) {
    this.#session = withRecord(session);
    this.#request = request;
    this.#progress = new NodeProgress(this.#session, request);
  }

  get result(): NodeResult {
    return this.#progress;
  }

  /** Yields the verified matches. Ends without an error once the signal is aborted. */
  async *matches(): AsyncGenerator<Match, void> {
    try {
      yield* this.#readPages();
    } catch (error) {
      const isFinding = error instanceof QedError && error.kind === 'verification';
      if (this.#request.signal?.aborted && !isFinding) return;
      this.#progress.fail(error);
      throw error;
    }
  }

  /** Fetches the node's statistics. Never resolves with figures that cover only some matches. */
  async stats(options: StatsOptions): Promise<Statistics> {
    try {
      const scope = await this.#open();
      const stats = scope ? await this.#readStats(scope, options) : emptyStats(options);
      this.#request.signal?.throwIfAborted();
      this.#progress.finishCount(stats.count);
      return stats;
    } catch (error) {
      this.#progress.fail(error);
      throw error;
    }
  }

  /**
   * Proves the scope. Undefined if there is nothing to search. A scope can also look empty under a
   * wrong tenant key, and the node's honest answer would then look forged.
   */
  async #open(): Promise<NodeScope | undefined> {
    requireNodeCanAnswer(this.#session, this.#request);
    let scope: NodeScope;
    try {
      scope = await openNodeScope(this.#session, this.#request);
    } catch (error) {
      // A cursor shows that the log had events.
      if (!(error instanceof EmptyLogError) || this.#request.cursor) throw error;
      this.#progress.finishEmptyLog();
      return undefined;
    }
    this.#progress.begin(scope);
    const { from, to } = this.#progress.versions;
    return scope.isScopeEmpty || from > to ? undefined : scope;
  }

  get #sliceControl(): SliceControl {
    return {
      now: () => this.#session.now(),
      onProgress: (covered) => {
        this.#progress.advanceCount(covered);
        this.#request.report();
        this.#request.signal?.throwIfAborted();
      },
    };
  }

  async #readStats(scope: NodeScope, options: StatsOptions): Promise<Statistics> {
    const progress = this.#progress;
    const response = await readSlicedStats(progress.versions, options, {
      read: (parameters) => this.#readSlice(scope, parameters),
      ...this.#sliceControl,
    });
    progress.receive(response);
    const { count, by, histogram, fields } = response;
    return { count, by, histogram, fields };
  }

  async #readSlice(scope: NodeScope, options: StatsParameters): Promise<SearchStats> {
    const response = parseStats(await this.#ask(STATS_PATH, scope, options));
    const { at, by, histogram, fields } = response;
    const lacksPart =
      options.by?.some((field) => !Object.hasOwn(by, field)) === true ||
      (options.buckets !== undefined && !histogram) ||
      (options.fields === true && !fields);
    if (at !== this.#progress.at || lacksPart) throw mismatch('returned the statistics of another request');
    return response;
  }

  async *#readPages(): AsyncGenerator<Match, void> {
    const progress = this.#progress;
    const { limit, signal, report } = this.#request;
    const scope = await this.#open();
    if (!scope) {
      progress.endPage(null);
      return;
    }
    let cursor: string | null | undefined = this.#request.cursor?.next;
    for (let pages = 0; cursor !== null && progress.matches < limit; pages++) {
      const page: Page = await this.#readPage(scope, cursor);
      // Every page covers at least one version.
      const isRepeated = page.next === cursor && cursor !== SLICED;
      if (isRepeated || pages > progress.at + 1) throw mismatch('returns pages without progress');
      for (const match of page.matches) {
        if (signal?.aborted) return;
        progress.advance(match);
        yield match;
      }
      cursor = page.next;
      progress.endPage(cursor);
      report();
    }
  }

  get #pageLimit(): number {
    return Math.min(PAGE_EVENTS_MAX, this.#request.limit - this.#progress.matches);
  }

  async #readPage(scope: NodeScope, cursor: string | undefined): Promise<Page> {
    const { sort, time } = this.#request;
    if (cursor === SLICED) return this.#readPageInSlices(scope);
    const read = (timeout = {}) => this.#fetchPage(scope, { cursor, ...timeout });
    // A page in the order of the log needs no slices, because the node ends it at the timeout.
    const page = await (sort === 'time' && time === 'event'
      ? readWhole(this.#progress.versions, read)
      : read());
    if (!page) return this.#readPageInSlices(scope);
    this.#progress.receive(page);
    return { matches: await this.#verify(scope, page.proof), next: page.next };
  }

  async #readPageInSlices(scope: NodeScope): Promise<Page> {
    const progress = this.#progress;
    const { matches, isLast, report } = await readSlicedPage(
      progress.versions,
      { order: this.#request.order, limit: this.#pageLimit, after: progress.last },
      (slice) => this.#readPageSlice(scope, slice),
      this.#sliceControl,
    );
    progress.receive(report);
    // Two slices must not have returned the same event.
    for (const [i, match] of matches.entries()) this.#checkPlace(match, matches[i - 1]);
    return { matches, next: isLast ? null : SLICED };
  }

  async #readPageSlice(scope: NodeScope, slice: PageSlice): Promise<SortedPage<Match>> {
    const { since = -Infinity, until = Infinity } = { ...this.#request.bounds, ...slice };
    if (since > until) return NO_MATCHES;
    let report: NodeReport | undefined;
    let cursor: string | undefined;
    // A page can lose its matches to an erasure, and then does not show where it ends.
    for (let pages = slice.from; pages <= slice.to + 1; pages++) {
      const page = await this.#fetchPage(scope, { ...slice, cursor });
      // Such a node may date events differently, so that its slices cannot be merged.
      if (page.language !== LANGUAGE_VERSION)
        throw new QedError('search-unsupported', 'the node cannot sort that many events in time', {
          hint: 'Narrow the time range, or upgrade so that the client and the node have the same release.',
        });
      report ??= page;
      const matches = await this.#verify(scope, page.proof);
      if (matches.length > 0 || page.next === null) return { matches, isLast: page.next === null, report };
      cursor = page.next;
    }
    throw mismatch('returns pages without progress');
  }

  async #fetchPage(scope: NodeScope, own: PageParameters): Promise<ProvenPage & { proof: SignedList }> {
    const { sort, order } = this.#request;
    const limit = this.#pageLimit;
    const parameters = { sort, order, limit, ...own, proofs: true, encoding: 'compact' } as const;
    const { proof, ...page } = parseProvenPage(await this.#ask(SEARCH_PATH, scope, parameters));
    if (!proof) throw mismatch('returned a page without a proof');
    if (proof.proof.entries.length > limit) throw mismatch(`returned over ${limit} events`);
    return { ...page, proof };
  }

  /** Sends a search request. The query travels in the body, so that no proxy logs it. */
  #ask(path: string, { owner }: NodeScope, own: PageParameters & StatsParameters): Promise<unknown> {
    const { caller } = this.#session;
    const { text: q, bounds, time, signal } = this.#request;
    // Wait for half of the deadline, and keep the other half for failing over.
    const waitMs = Math.min(Math.ceil(this.#session.timeoutMs / 2), TIMEOUT_MS_MAX);
    const timeoutMs = Math.max(waitMs, TIMEOUT_MS_DEFAULT);
    const tenant = owner && (owner.tenant?.name ?? '');
    const body = { q, tenant, ...bounds, time, at: this.#progress.at, timeoutMs, ...own };
    return caller.callJson({ ...postJson(path, body), waitMs, signal }, deadline(this.#session));
  }

  /** Verifies a whole page before any of its matches is returned. */
  async #verify(scope: NodeScope, page: SignedList): Promise<readonly Match[]> {
    const session = this.#session;
    const request = this.#request;
    const progress = this.#progress;
    const events = await this.#proveInclusion(scope, page);
    const owners = await scope.ownersOf(events);
    const open = createOpener(session.primitives.hash, progress.at);
    const isMatch = matcher(request);
    const matches: Match[] = [];
    for (const [i, event] of events.entries()) {
      const owner = owners[i]!;
      const searched = open(event, owner);
      const truth = event.payload && isMatch(searched);
      if (truth === true) {
        const match = matchOf(session, { event, searched, owner }, request);
        this.#checkPlace(match, matches.at(-1));
        request.observe?.({ event, searched, owner });
        matches.push(match);
      } else if (truth === undefined) {
        // A large event can come without the label names by which the node has decided it.
        progress.skip(event.payload ? 'undecided' : 'withheld');
      } else if (progress.isSameLanguage) {
        throw mismatch(`returned version ${event.version}, which does not match the query`);
      }
    }
    return matches;
  }

  async #proveInclusion({ pinned }: NodeScope, { proof, signedSnapshot }: SignedList) {
    const session = this.#session;
    const { at } = this.#progress;
    const { hash } = session.primitives;
    const { snapshot } = signedSnapshot;
    // A cursor can be from an earlier snapshot.
    if (at === pinned.signedSnapshot.snapshot.version)
      await checkPinned(session, signedSnapshot, pinned.signedSnapshot);
    else await acceptSnapshot(session, signedSnapshot, -1, deadline(session));
    if (snapshot.version !== at)
      throw mismatch(`returned a page from version ${snapshot.version}, not ${at}`);
    const events = checkListedEntries(hash, proof.entries, proof.history, snapshot);
    return accountPayloads({ events, erasures: null, snapshot, isRequested: () => true }, {}, hash);
  }

  #checkPlace(match: Match, previous: Match | undefined): void {
    const { versions, last, isSameLanguage } = this.#progress;
    const { version } = match;
    const isOrderKnown = isSameLanguage || this.#request.sort === 'version';
    const isNext = isOrderKnown
      ? follows(match, previous ?? last, this.#request)
      : !this.#unordered.has(version);
    if (!isNext || version < versions.from || version > versions.to)
      throw mismatch(`returned version ${version} twice, out of order or out of range`);
    if (!isOrderKnown) this.#unordered.add(version);
  }
}
