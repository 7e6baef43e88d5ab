// One query, from the node's first rows to the end of the complete search. It has two lanes, each
// with at most one request in flight: `search` advances the phases, and `window` loads more rows.
import { QedError, reasonOf } from '../../base/errors.ts';
import { type QuickStats } from '../../client/search/api.ts';
import { type Snapshot } from '../../protocol/proofs/proof.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { sentence } from '../console/format.ts';
import { defaultColumns } from '../../client/display/columns.ts';
import {
  claimOf,
  compareCounts,
  contradicts,
  rejectOmission,
  type Claim,
  type Remark,
} from './comparison.ts';
import { BUCKETS_MAX } from './histogram/buckets.ts';
import { searchOptionsOf, type ExplorerQuery } from './query.ts';
import { firstRequest, isUseful, moveRequest, quickResults, withStats, type QuickPage } from './quick.ts';
import {
  addPage,
  addVerdict,
  awaitsFirstEvent,
  hasOlder,
  isGap,
  LIMITS,
  moveWindow,
  pageRequest,
  type Limits,
  type Move,
  type PageRequest,
  type Results,
  type Step,
} from './results.ts';
import { isUnused } from './summary.ts';
import { type Progress, type RunJob } from './worker/jobs.ts';

/** For the estimate, until the complete search has measured its own rate. */
const EVENTS_PER_MS = 10;
/** Of the node's pages, so many are compared with the complete search. */
const CLAIMS_MAX = 200;

/** A snapshot that the page has verified. */
type Head = Pick<Snapshot, 'version' | 'time'>;
type Lane = 'search' | 'window';

/** The node's answer. */
interface Quick {
  /** The last version that its statistics and the complete search cover. */
  readonly to: number;
  /** The head before its first request. */
  readonly head: Head;
  results: Results;
  stats?: QuickStats | undefined;
  readonly claims: Set<Claim>;
}

export interface Scan {
  readonly state: 'running' | 'paused' | 'done';
  /** The search that runs or is paused. Undefined if the node has no answer. */
  readonly kind?: 'quick' | 'complete' | undefined;
  readonly read: number;
  readonly total: number;
  /** An estimate. */
  readonly remainingMs: number;
}

export class SearchRun {
  /** Stops both lanes. A failed verification is final. */
  error: QedError | undefined;
  /** Why the node gave no answer, or how its count differed. */
  remark: Remark | undefined;
  /** True once the node has returned rows, so that it can be asked for more statistics. */
  hasNodeAnswer = false;
  /** Chosen once, so that they do not move while the user scrolls. */
  columns: readonly string[] | undefined;
  readonly #runJob: RunJob;
  readonly #query: ExplorerQuery;
  readonly #onChange: () => void;
  readonly #limits: Limits;
  readonly #inFlight = new Map<Lane, AbortController>();
  /** What the `search` lane requests next. */
  #phase: 'rows' | 'stats' | 'plan' | 'complete' = 'rows';
  /** Shown instead of `#complete`, until that has finished and was compared with it. */
  #quick: Quick | undefined;
  #complete: Results | undefined;
  /** The first verdict of another read that was not verified. */
  #gap: ClientVerdict | undefined;
  /** The search is paused once it has read this many events. */
  #budget: number;
  /** How many events the complete search reads at most, according to its plan. */
  #planned = 0;
  /** Of the step of the complete search that is in flight. */
  #progress: Progress | undefined;
  /** The time that its finished steps took. */
  #scanMs = 0;
  /** The version of the head before the last request for the newest rows. */
  #seen = -1;

  constructor(runJob: RunJob, query: ExplorerQuery, onChange: () => void, limits = LIMITS) {
    this.#runJob = runJob;
    this.#query = query;
    this.#onChange = onChange;
    this.#limits = limits;
    this.#budget = limits.unasked;
  }

  /** What the page shows. */
  get results(): Results | undefined {
    const [quick, complete] = [this.#quick, this.#complete];
    const shown = quick ? withStats(this.#query, quick.results, quick.stats) : complete;
    const gap = [complete?.verdict, this.#gap].find((verdict) => verdict && isGap(verdict));
    return shown && gap ? addVerdict(shown, gap) : shown;
  }

  get scan(): Scan {
    const [complete, progress] = [this.#complete, this.#progress];
    const read = complete?.read ?? 0;
    if (complete && !complete.scan.next && !this.#quick)
      return { state: 'done', read, total: read, remainingMs: 0 };
    const left = progress?.total ?? (complete ? complete.scan.total - complete.scan.read : this.#planned);
    // The time of a short step is mostly latency.
    const rate = read < this.#limits.step ? EVENTS_PER_MS : read / this.#scanMs;
    return {
      state: read < this.#budget ? 'running' : 'paused',
      kind: this.#phase === 'rows' || this.#phase === 'stats' ? 'quick' : this.#quick && 'complete',
      read: read + (progress?.read ?? 0),
      total: read + left,
      remainingMs: (left - (progress?.read ?? 0)) / rate,
    };
  }

  /** Starts the requests that are due, and resolves when they end. Call it on each change. */
  async advance(head: Head, isLive: boolean): Promise<void> {
    const shown = this.#quick?.results ?? this.#complete;
    const hasGrown = head.version > this.#seen;
    const isWaiting = shown !== undefined && isUnused(shown);
    const lanes: Promise<void>[] = [];
    if (this.scan.state === 'running' || (isWaiting && hasGrown))
      lanes.push(this.#inLane('search', (signal) => this.#search(head, signal)));
    const isFollowing = isLive || awaitsFirstEvent(this.#query, shown);
    if (isFollowing && !isWaiting && shown?.skipped === 0 && (shown.isBehind || hasGrown))
      lanes.push(this.#inLane('window', (signal) => this.#loadProvenRows('live', head, signal)));
    await Promise.all(lanes);
  }

  /** Loads the rows beyond one end of the window. */
  move(move: Move, head: Head): Promise<void> {
    return this.#inLane('window', (signal) =>
      this.#quick ? this.#loadQuickRows(this.#quick, move, signal) : this.#loadProvenRows(move, head, signal),
    );
  }

  pause(): void {
    this.#inFlight.get('search')?.abort();
    this.#budget = 0;
    this.#onChange();
  }

  /** To continue a quick search is not to ask for a long complete one. */
  resume(): void {
    this.#budget = this.#phase === 'complete' ? Infinity : this.#limits.unasked;
    this.#onChange();
  }

  /** Ends the requests in flight, which also ends the node's work on them. */
  cancel(): void {
    for (const stop of this.#inFlight.values()) stop.abort();
  }

  /** Only transient errors are retried. */
  retry(): void {
    if (this.error?.kind !== 'unavailable') return;
    this.error = undefined;
    this.#onChange();
  }

  /** Takes the verdict of another read, such as the proof of one row. */
  addVerdict(verdict: ClientVerdict): void {
    if (!isGap(verdict) || !this.results) return;
    this.#gap ??= verdict;
    this.#onChange();
  }

  async #inLane(lane: Lane, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    if (this.#inFlight.has(lane) || this.error) return;
    const stop = new AbortController();
    this.#inFlight.set(lane, stop);
    try {
      await work(stop.signal);
      const rows = this.results?.rows ?? [];
      if (rows.length > 0) this.columns ??= defaultColumns(rows);
    } catch (caught) {
      this.#fail(caught, stop.signal);
    } finally {
      this.#inFlight.delete(lane);
      if (lane === 'search') this.#progress = undefined;
      this.#onChange();
    }
  }

  #fail(caught: unknown, { aborted }: AbortSignal): void {
    const error = caught instanceof QedError ? caught : new QedError('bug', reasonOf(caught));
    if (this.error?.kind !== 'verification' && (!aborted || error.kind === 'verification'))
      this.error = error;
  }

  async #search(head: Head, signal: AbortSignal): Promise<void> {
    const quick = this.#quick;
    if (this.#phase === 'rows') return this.#askForRows(head, signal);
    if (!quick) return this.#scanAlone(head, signal);
    if (this.#phase === 'stats') return this.#askForStats(quick, signal);
    return this.#phase === 'plan' ? this.#plan(quick, signal) : this.#scanBehind(quick, signal);
  }

  /** Undefined if the node declines, as at its deadline. The complete search needs no answer. */
  async #ask<Answer>(request: Promise<Answer>, signal: AbortSignal): Promise<Answer | undefined> {
    const answer = await request.catch((error: unknown) => {
      if (!(error instanceof QedError) || error.kind !== 'caller') throw error;
      this.remark = remarkOf(error);
      return undefined;
    });
    signal.throwIfAborted();
    return answer;
  }

  async #askForRows(head: Head, signal: AbortSignal): Promise<void> {
    const request = firstRequest(this.#query, this.#limits);
    const page = await this.#ask(this.#runJob('readQuick', request, { signal }), signal);
    this.#phase = 'complete';
    if (!page || !isUseful(this.#query, page)) return;
    const results = quickResults(this.#query, page, head.time);
    this.#quick = { to: results.to, head, results, claims: new Set() };
    this.#addClaim(this.#quick, page);
    this.#seen = head.version;
    this.hasNodeAnswer = true;
    this.#phase = 'stats';
  }

  async #askForStats(quick: Quick, signal: AbortSignal): Promise<void> {
    const request = { query: this.#query, to: quick.to, buckets: BUCKETS_MAX };
    quick.stats = await this.#ask(this.#runJob('readStats', request, { signal }), signal);
    if (quick.stats) quick.results = addVerdict(quick.results, quick.stats.status.verdict);
    this.#phase = 'plan';
  }

  /** A short complete search starts by itself. In a small log, every one is short. */
  async #plan({ to }: Quick, signal: AbortSignal): Promise<void> {
    if (to >= this.#limits.unasked) {
      const { status } = await this.#read({ to, limit: 0 }, signal);
      this.#planned = status.total;
    }
    this.#budget = this.#planned > this.#limits.unasked ? 0 : Infinity;
    this.#phase = 'complete';
  }

  /** Without a quick result. An unused scope starts afresh: its first event changes the verdict. */
  async #scanAlone(head: Head, signal: AbortSignal): Promise<void> {
    const isFirst = !this.#complete || isUnused(this.#complete);
    const before = () => (isFirst ? undefined : this.#complete);
    const page = await this.#readStep(pageRequest(this.#query, before(), 'scan', this.#limits), signal);
    if (isFirst) this.#seen = head.version;
    this.#complete = addPage(before(), page, 'scan', head.time, this.#limits);
  }

  /** Behind a quick result, the complete search also lists the range of the node's rows. */
  async #scanBehind(quick: Quick, signal: AbortSignal): Promise<void> {
    const listed = () => ({ from: Math.min(...[...quick.claims].map(({ from }) => from)), to: quick.to });
    const nextStep = (complete = this.#complete): Step | undefined => {
      if (!complete || complete.scan.next) return 'scan';
      return hasOlder(complete) && complete.rowsFrom > listed().from ? 'older' : undefined;
    };
    const step = nextStep();
    if (step) {
      const request = pageRequest({ ...this.#query, listed: listed() }, this.#complete, step, this.#limits);
      const page = await this.#readStep(request, signal);
      this.#complete = addPage(this.#complete, page, step, quick.head.time, this.#limits);
    }
    await this.#checkClaims(quick, signal);
    if (nextStep()) return;
    this.remark = quick.stats && compareCounts(quick.stats, this.#complete!);
    this.#inFlight.get('window')?.abort();
    this.#seen = quick.head.version;
    this.#quick = undefined;
  }

  async #readStep(request: PageRequest, signal: AbortSignal) {
    const start = performance.now();
    const onProgress = (progress: Progress): void => {
      this.#progress = progress;
      this.#onChange();
    };
    const page = await this.#runJob('readPage', request, { signal, onProgress });
    // A step that was stopped before its first response has proven nothing.
    if (page.status.read === 0) signal.throwIfAborted();
    this.#scanMs += performance.now() - start;
    return page;
  }

  #addClaim({ claims }: Quick, page: QuickPage): void {
    const claim = claimOf(page, this.#query.sort);
    if (claim && claims.size < CLAIMS_MAX) claims.add(claim);
  }

  /** A proven row can be older than the claim that denies it, so it is read again to decide. */
  async #checkClaims({ claims }: Quick, signal: AbortSignal): Promise<void> {
    for (const claim of claims) {
      const now = Date.now();
      const denied = this.#complete?.rows.find((row) => contradicts(claim, row, now));
      if (!denied) continue;
      const { version } = denied;
      const { events, status } = await this.#read({ from: version, to: version, limit: 1 }, signal);
      rejectOmission(claim, events, status, Date.now());
      this.addVerdict(status.verdict);
      // The log has changed in between, so the two searches are not comparable here.
      claims.delete(claim);
    }
  }

  /** A complete search that adds nothing to the results. */
  async #read(bounds: { from?: number; to: number; limit: number }, signal: AbortSignal) {
    signal.throwIfAborted();
    const options = { ...searchOptionsOf(this.#query), ...bounds };
    const page = await this.#runJob('readPage', { text: this.#query.text, options }, { signal });
    signal.throwIfAborted();
    return page;
  }

  async #loadQuickRows(quick: Quick, move: Move, signal: AbortSignal): Promise<void> {
    const request = moveRequest(this.#query, quick.results, move, this.#limits);
    const page = await this.#runJob('readQuick', request, { signal });
    signal.throwIfAborted();
    const { events, status } = page;
    quick.results = moveWindow(
      addVerdict(quick.results, status.verdict),
      move,
      events,
      status.searched,
      this.#limits,
    );
    this.#addClaim(quick, page);
  }

  /** New events are few, so the complete search finds them for a quick result too. */
  async #loadProvenRows(step: Move | 'live', head: Head, signal: AbortSignal): Promise<void> {
    const quick = this.#quick;
    const shown = () => quick?.results ?? this.#complete;
    const page = await this.#runJob('readPage', pageRequest(this.#query, shown(), step, this.#limits), {
      signal,
    });
    signal.throwIfAborted();
    if (step === 'live') this.#seen = head.version;
    const results = addPage(shown(), page, step, head.time, this.#limits);
    if (quick) quick.results = results;
    else this.#complete = results;
  }
}

/** A query for system events needs no remark: it has only a complete search. */
function remarkOf({ code, message }: QedError): Remark | undefined {
  if (code === 'search-unsupported') return undefined;
  const text =
    code === 'search-timeout'
      ? 'The node could not search all events in time. Narrow the time range, or use the complete search.'
      : `The node declined the quick search. ${sentence(message)}`;
  return { text, isWarning: false };
}
