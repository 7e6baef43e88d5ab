// The transitions of a search. `step` is pure: it applies one input, decides which requests are
// due, and returns them as actions for search-run.ts to perform.
import { QedError } from '../../core/base/errors.ts';
import { defaultColumns } from '../../client/display/columns.ts';
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { sentence } from '../shared/format.ts';
import { claimOf, compareCounts, contradicts, rejectOmission, type Remark } from './comparison.ts';
import { searchOptionsOf, type ExplorerQuery } from './query.ts';
import {
  firstRequest,
  isCutShort,
  isUseful,
  moveRequest,
  quickResults,
  statsRequest,
  type QuickPage,
} from './quick.ts';
import {
  addPage,
  addVerdict,
  adjoins,
  awaitsFirstEvent,
  hasOlder,
  isGap,
  moveWindow,
  pageRequest,
  type Limits,
  type Move,
  type Page,
  type PageRequest,
  type Results,
} from './results.ts';
import {
  bytesLeft,
  bytesPerEvent,
  completeOf,
  isPaused,
  scanOf,
  startScan,
  windowOf,
  workOf,
  type Head,
  type Phase,
  type Quick,
  type Request,
  type ScanPhase,
  type SearchState,
  type Task,
} from './search-state.ts';
import { isUnused } from './summary.ts';
import { startUnaskedCheck } from './unasked-check.ts';
import { type JobResult, type Progress } from './worker/jobs.ts';

/** Maximum number of the node's pages to compare with the complete search. */
const CLAIMS_MAX = 200;
/** The smallest events take this share of the assumed size. */
const SMALL_EVENT_SHARE = 1 / 3;

export type Input =
  /** The page has verified a newer head, or the reader has switched Live on or off. */
  | { readonly type: 'follow'; readonly head: Head | undefined; readonly isLive: boolean }
  /** The reader has scrolled to one end of the rows. */
  | { readonly type: 'move'; readonly move: Move }
  | { readonly type: 'pause' | 'resume' | 'retry' | 'cancel' }
  /** The page has read something else, such as the proof of one row. */
  | { readonly type: 'verdict'; readonly verdict: ClientVerdict }
  | { readonly type: 'progress'; readonly id: number; readonly progress: Progress }
  | {
      readonly type: 'response';
      readonly id: number;
      readonly isAborted: boolean;
      readonly value: JobResult<Task['job']>;
    }
  | { readonly type: 'error'; readonly id: number; readonly isAborted: boolean; readonly error: QedError };

export type Action =
  | { readonly type: 'start'; readonly request: Request }
  | { readonly type: 'abort'; readonly id: number };

/** A request with the result of its job. */
type Response<One = Request> = One extends Request ? One & { readonly value: JobResult<One['job']> } : never;

type PhaseOf<Name> = Extract<Phase, { readonly name: Name }>;

/** Returns the same `state` object if the input changes nothing. */
export function step(
  before: SearchState,
  input: Input,
  now: number,
): { readonly state: SearchState; readonly actions: readonly Action[] } {
  const applied = apply(before, input, now);
  if (applied === before) return { state: before, actions: [] };
  const settled = dropDetachedMove(finishComparison(applied, now));
  const state = startDue(startUnaskedCheck(chooseColumns(settled)), now);

  const hasEnded = ({ id }: Request) => 'isAborted' in input && input.id === id;
  const aborted = requestsOf(before).filter((one) => !hasEnded(one) && !findRequest(state, one.id));
  // A paused request stays in flight, because a step that is cut short still returns its progress.
  if (input.type === 'pause' && state.searching) aborted.push(state.searching);
  const started = requestsOf(state).filter(({ id }) => id >= before.nextId);
  const actions = [
    ...aborted.map(({ id }): Action => ({ type: 'abort', id })),
    ...started.map((request): Action => ({ type: 'start', request })),
  ];
  return { state, actions };
}

function requestsOf({ searching, loading }: SearchState): readonly Request[] {
  return [searching, loading].filter((request) => request !== undefined);
}

function findRequest(state: SearchState, id: number): Request | undefined {
  return requestsOf(state).find((request) => request.id === id);
}

function withoutRequest(state: SearchState, id: number): SearchState {
  if (state.searching?.id === id) return { ...state, searching: undefined };
  return state.loading?.id === id ? { ...state, loading: undefined } : state;
}

// Inputs

function apply(state: SearchState, input: Input, now: number): SearchState {
  const { searching, limits } = state;
  switch (input.type) {
    case 'follow':
      return { ...state, head: input.head, isLive: input.isLive };
    case 'move':
      return startMove(state, input.move, now);
    case 'pause':
      return stop(state);
    case 'resume':
      // To continue a count or the first page is not to ask for a long complete search.
      return { ...state, budget: isCheckOffered(state) ? Infinity : limits.unaskedBytes };
    case 'retry':
      return state.error?.kind === 'unavailable' ? { ...state, error: undefined } : state;
    case 'cancel':
      return { ...state, head: undefined, searching: undefined, loading: undefined };
    case 'verdict':
      return addGap(state, input.verdict);
    case 'progress':
      return searching?.id === input.id && (searching.type === 'step' || searching.type === 'stats')
        ? { ...state, searching: { ...searching, progress: input.progress } }
        : state;
    case 'response':
      return onResponse(state, input, now);
    case 'error':
      return onError(state, input);
  }
}

const stop = (state: SearchState): SearchState => ({ ...state, budget: 0, unaskedCheck: 'off' });

const isCheckOffered = (state: SearchState): boolean =>
  'complete' in state.phase && scanOf(state).kind === 'complete';

function addGap(state: SearchState, verdict: ClientVerdict): SearchState {
  return isGap(verdict) && !state.gap && windowOf(state.phase) ? { ...state, gap: verdict } : state;
}

function fail(state: SearchState, error: QedError): SearchState {
  return state.error?.kind === 'verification' ? state : { ...state, error };
}

function onError(
  before: SearchState,
  { id, error, isAborted }: Extract<Input, { type: 'error' }>,
): SearchState {
  const state = withoutRequest(before, id);
  // A failed verification counts even if its request is no longer wanted.
  if (error.kind === 'verification') return fail(state, error);
  const request = findRequest(before, id);
  if (!request || isAborted) return state;
  // The node may decline a quick search, as at its deadline. The complete search needs no answer.
  if (error.kind === 'caller' && request.type === 'rows')
    return { ...withoutQuick(state), remark: remarkOf(error) };
  if (error.kind === 'caller' && request.type === 'stats' && state.phase.name === 'stats')
    return { ...afterStats(state, state.phase.quick), remark: remarkOf(error) };
  if (error.kind === 'caller' && request.type === 'stats' && state.phase.name === 'scan')
    return { ...state, phase: { ...state.phase, stats: 'declined' }, remark: remarkOf(error) };
  // A failed step does not report its bytes, so retries could download the large budget many times.
  const isUnasked = state.unaskedCheck === 'started' && state.budget !== Infinity;
  return fail(request.type === 'step' && isUnasked ? stop(state) : state, error);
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

function onResponse(
  before: SearchState,
  { id, value, isAborted }: Extract<Input, { type: 'response' }>,
  now: number,
): SearchState {
  const request = findRequest(before, id);
  if (!request) return before;
  const state = withoutRequest(before, id);
  const response = { ...request, value } as Response;
  // An aborted step proves the versions that it has read. Any other aborted job proves nothing.
  if (isAborted && !(response.type === 'step' && response.value.status.read > 0)) return state;
  try {
    return addResponse(state, response, now);
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    return fail(state, error);
  }
}

/** Throws if the response proves that the node has omitted a row. */
function addResponse(state: SearchState, response: Response, now: number): SearchState {
  const { phase, query, limits } = state;
  if (response.type === 'rows') return addFirstRows(state, response.value, response.head);
  if (response.type === 'stats' && phase.name === 'stats') {
    const results = addVerdict(phase.quick.results, response.value.status.verdict);
    return afterStats(state, { ...phase.quick, results, stats: response.value });
  }
  if (response.type === 'stats' && phase.name === 'scan') {
    const stats = response.value;
    return addGap({ ...state, phase: { ...phase, stats }, hasNodeAnswer: true }, stats.status.verdict);
  }
  if (response.type === 'plan' && phase.name === 'plan')
    return startComparison(state, phase.quick, response.value.status.total);
  if (response.type === 'step') {
    const scanMs = state.scanMs + Math.max(0, now - response.startedAt);
    if (phase.name !== 'compare') return addScanStep({ ...state, scanMs }, response.value, response.head);
    const added = addPage(phase.complete, response.value, response.step, phase.quick.head.time, limits);
    // A step that only lists rows spends the budget too, or one that does not fit would repeat.
    const complete = { ...added, bytes: (phase.complete?.bytes ?? 0) + response.value.bytes };
    return { ...state, scanMs, phase: { ...phase, complete } };
  }
  if (response.type === 'recheck' && phase.name === 'compare') {
    const { events, status } = response.value;
    rejectOmission(response.claim, events, status, now);
    // The log has changed in between, so the two searches are not comparable here.
    const claims = phase.quick.claims.filter((claim) => claim !== response.claim);
    return addGap({ ...state, phase: { ...phase, quick: { ...phase.quick, claims } } }, status.verdict);
  }
  if (response.type === 'quick-rows' && 'quick' in phase) {
    const { events, status } = response.value;
    const checked = {
      ...addVerdict(phase.quick.results, status.verdict),
      isCut: response.step === 'older' && isCutShort(response.value, limits),
    };
    const results = moveWindow(checked, response.step, events, status.searched, limits);
    return {
      ...state,
      phase: { ...phase, quick: addClaim({ ...phase.quick, results }, response.value, query) },
    };
  }
  if (response.type === 'proven-rows' && phase.name !== 'rows') {
    const results = addPage(windowOf(phase), response.value, response.step, response.head.time, limits);
    return {
      ...state,
      phase:
        'quick' in phase ? { ...phase, quick: { ...phase.quick, results } } : { ...phase, complete: results },
      seen: response.step === 'live' ? response.head.version : state.seen,
    };
  }
  throw new QedError('bug', `the search received a "${response.type}" response in phase "${phase.name}"`);
}

// Changes of phase

function addFirstRows(state: SearchState, page: QuickPage, newest: Head): SearchState {
  const { query, limits } = state;
  if (!isUseful(query, page)) return withoutQuick(state);
  const above = windowOf(state.phase);
  const head = above ? { version: Math.min(state.seen, above.to), time: above.upTo } : newest;
  const isCut = isCutShort({ ...page, bytes: page.bytes + (above?.bytes ?? 0) }, limits);
  const results = { ...quickResults(query, page, above, head.time), isCut };
  const quick = addClaim(
    { to: results.to, head, results, stats: undefined, bytes: page.bytes, above, claims: [] },
    page,
    query,
  );
  return { ...state, phase: { name: 'stats', quick }, seen: head.version, hasNodeAnswer: true };
}

function addClaim(quick: Quick, page: QuickPage, { sort }: ExplorerQuery): Quick {
  const claim = claimOf(page, sort);
  return claim && quick.claims.length < CLAIMS_MAX ? { ...quick, claims: [...quick.claims, claim] } : quick;
}

function withoutQuick(state: SearchState): SearchState {
  const { query, limits, phase } = state;
  return { ...state, phase: { ...startScan(query, limits, 'declined'), complete: windowOf(phase) } };
}

/** A scan that has spent its budget needs no plan, and neither does the search of a small log. */
function afterStats(state: SearchState, quick: Quick): SearchState {
  const { limits } = state;
  if (quick.above) return { ...state, phase: { name: 'compare', quick, complete: quick.above, planned: 0 } };
  return quick.to * limits.eventBytes < limits.unaskedBytes - quick.bytes
    ? startComparison(state, quick, 0)
    : { ...state, phase: { name: 'plan', quick } };
}

/** The complete search starts by itself if its bytes may suffice to prove the node's rows. */
function startComparison(state: SearchState, quick: Quick, planned: number): SearchState {
  const { query, limits } = state;
  const { to, results, stats } = quick;
  const share = query.sort ? 1 : limits.first / Math.max(limits.first, stats?.count ?? 0);
  const events = Math.min(planned * share, to + 1 - results.rowsFrom);
  const budget = firstBudget(state, quick.bytes + events * limits.eventBytes * SMALL_EVENT_SHARE, quick);
  const unaskedCheck = budget === 0 ? 'off' : state.unaskedCheck;
  return { ...state, budget, unaskedCheck, phase: { name: 'compare', quick, complete: undefined, planned } };
}

/** The budget of a complete search that takes at least `bytesMin`, with the node's first page. */
function firstBudget({ limits, unaskedCheck }: SearchState, bytesMin: number, quick: Quick): number {
  if (bytesMin <= limits.unaskedBytes) return limits.unaskedBytes - quick.bytes;
  // Only a first step shows how large the events are, and so whether the whole check fits.
  return unaskedCheck === 'allowed' && bytesMin <= limits.checkBytes ? limits.unaskedBytes : 0;
}

/** The results to continue. An unused scope starts afresh: its first event changes the verdict. */
function scannedSoFar(phase: Phase): Results | undefined {
  const complete = completeOf(phase);
  return complete && isUnused(complete) ? undefined : complete;
}

function addScanStep(state: SearchState, page: Page, head: Head): SearchState {
  const { query, limits } = state;
  const before = scannedSoFar(state.phase);
  const scan = state.phase.name === 'scan' ? state.phase : startScan(query, limits, 'unasked');
  const complete = addPage(before, page, 'scan', head.time, limits);
  const lacking = Math.max(0, scan.lacking - page.status.matches);
  const phase = { ...scan, complete, lacking, total: scan.total ?? page.total };
  const next = { ...state, phase, seen: before ? state.seen : head.version };
  if (!complete.scan.next) return finish(next, complete, scan.stats);
  if (!needsNodeRows(next, phase, page)) return next;
  return addGap({ ...next, phase: { name: 'rows', above: complete }, loading: undefined }, complete.verdict);
}

/**
 * True if the page has spent its bytes on other events, or before it could merge its chains. Large
 * matches need no quick search.
 */
function needsNodeRows(state: SearchState, { lacking, stats }: ScanPhase, { status }: Page): boolean {
  const isSpent = lacking > 0 && state.budget > 0 && isPaused(state);
  return (
    isSpent &&
    (status.read === 0 || status.matches < status.read) &&
    stats !== 'declined' &&
    !state.query.sort
  );
}

function finish(state: SearchState, complete: Results, stats: ScanPhase['stats']): SearchState {
  const done: SearchState = { ...state, phase: { name: 'done', complete } };
  if (stats === 'declined') return done;
  const isComparable = stats !== 'unasked' && !stats.recent && complete.live.count === 0;
  return { ...done, hasNodeAnswer: true, remark: isComparable ? compareCounts(stats, complete) : undefined };
}

/** True if an unasked search has listed a page, and every version that the node's rows span. */
function coversQuickRows({ query, limits, budget }: SearchState, quick: Quick, complete: Results): boolean {
  if (query.sort || budget === 0 || budget === Infinity) return false;
  return complete.count >= limits.first && complete.rowsFrom <= quick.results.rowsFrom;
}

/**
 * The only way from a quick result to a proven one: the complete search has read everything, or at
 * least the node's rows, and nothing is left to compare.
 */
function finishComparison(state: SearchState, now: number): SearchState {
  const { phase } = state;
  if (phase.name !== 'compare' || !phase.complete || state.searching || state.error) return state;
  const { quick, complete } = phase;
  const isProven = complete.scan.next
    ? coversQuickRows(state, quick, complete)
    : !comparisonStep(state, phase);
  if (!isProven || recheck(state, phase, now)) return state;
  const stats = quick.stats ?? 'declined';
  const proven: SearchState = complete.scan.next
    ? { ...state, phase: { name: 'scan', complete, lacking: 0, stats } }
    : finish({ ...state, remark: undefined }, complete, stats);
  return {
    ...proven,
    // Rows that were loaded for the quick result, live ones included, are dropped with it.
    loading: undefined,
    seen: quick.head.version,
  };
}

/**
 * A step of the search can evict the rows that a page in flight was to join. That page is dropped,
 * and the table asks again from the new end of the rows.
 */
function dropDetachedMove(state: SearchState): SearchState {
  const { phase, loading } = state;
  const shown = windowOf(phase);
  if (!shown || loading?.type !== 'proven-rows' || loading.step === 'live') return state;
  return adjoins(shown, loading.step, loading.input.options) ? state : { ...state, loading: undefined };
}

function chooseColumns(state: SearchState): SearchState {
  const rows = windowOf(state.phase)?.rows ?? [];
  return state.columns || rows.length === 0 ? state : { ...state, columns: defaultColumns(rows) };
}

// Requests

function start(
  state: SearchState,
  slot: 'searching' | 'loading',
  task: Task | undefined,
  now: number,
): SearchState {
  const { head, error, nextId: id } = state;
  if (!task || !head || error) return state;
  return { ...state, [slot]: { ...task, id, head, startedAt: now }, nextId: id + 1 };
}

function startDue(state: SearchState, now: number): SearchState {
  const next = state.searching ? state : start(state, 'searching', searchTask(state, now), now);
  return next.loading ? next : start(next, 'loading', liveTask(next), now);
}

const hasGrown = ({ head, seen }: SearchState): boolean => head !== undefined && head.version > seen;

function searchTask(state: SearchState, now: number): Task | undefined {
  const { phase, query, limits } = state;
  if (phase.name === 'done')
    return isUnused(phase.complete) && hasGrown(state) ? scanStep(state, 'page') : undefined;
  if (state.budget === 0) return undefined;
  switch (phase.name) {
    case 'rows':
      return {
        type: 'rows',
        job: 'readQuick',
        input: firstRequest(query, phase.above, (phase.above?.bytes ?? 0) - state.budget, limits),
      };
    case 'stats':
      return statsTask(state, phase.quick.results);
    case 'plan':
      return {
        type: 'plan',
        job: 'readPage',
        input: sideRequest(query, { to: phase.quick.to, limit: 0, budget: stepLimits(state).step }),
      };
    case 'compare':
      return recheck(state, phase, now) ?? (isPaused(state) ? undefined : comparisonStep(state, phase));
    case 'scan': {
      const work = workOf(state, phase);
      return work === 'stats' ? statsTask(state, phase.complete!) : work && scanStep(state, work);
    }
  }
}

function statsTask({ query, limits }: SearchState, results: Results): Task {
  return { type: 'stats', job: 'readStats', input: statsRequest(query, results, limits) };
}

function scanStep(state: SearchState, work: 'page' | 'rest'): Task {
  const { query, phase, limits } = state;
  const complete = scannedSoFar(phase);
  const listed = work === 'page' && complete && { listed: { from: 0, to: complete.to } };
  const request = pageRequest(
    { ...query, ...listed },
    complete,
    'scan',
    stepLimits(state, limits.wholeBytes),
  );
  const input = { ...request, bytesMax: bytesLeft(state), wantsTotal: !complete && !query.sort };
  return { type: 'step', job: 'readPage', input, step: 'scan' };
}

/**
 * The limits of a step. Unless the reader has asked for it, a step ends with the first page, and
 * reads only the events that `bytesMax` and the budget are likely to pay for. The budget of an
 * unasked check is spent in long steps, which only the bytes received end.
 */
function stepLimits(state: SearchState, bytesMax = Infinity): Limits {
  const { query, phase, limits, budget } = state;
  if (budget === Infinity) return limits;
  const complete = completeOf(phase);
  const bytes = state.unaskedCheck === 'started' ? bytesMax : Math.min(bytesMax, bytesLeft(state));
  const events = Math.ceil(bytes / bytesPerEvent(complete, limits));
  const isFirstPage = !query.sort && (complete?.count ?? 0) < limits.first;
  return {
    ...limits,
    step: Math.min(limits.step, Math.max(limits.first, events)),
    page: isFirstPage ? limits.first : limits.page,
  };
}

/** Behind a quick result, the complete search also lists the range of the node's rows. */
function comparisonStep(state: SearchState, { quick, complete }: PhaseOf<'compare'>): Task | undefined {
  const listed = { from: Math.min(...quick.claims.map(({ from }) => from)), to: quick.to };
  const isCounted = complete !== undefined && !complete.scan.next;
  if (isCounted && !(hasOlder(complete) && complete.rowsFrom > listed.from)) return undefined;
  const step = isCounted ? 'older' : 'scan';
  const request = pageRequest({ ...state.query, listed }, complete, step, stepLimits(state));
  return { type: 'step', job: 'readPage', input: { ...request, bytesMax: bytesLeft(state) }, step };
}

/** A proven row can be older than the claim that denies it, so it is read again to decide. */
function recheck(
  { query }: SearchState,
  { quick, complete }: PhaseOf<'compare'>,
  now: number,
): Task | undefined {
  for (const claim of quick.claims) {
    const denied = complete?.rows.find((row) => contradicts(claim, row, now));
    if (!denied) continue;
    const input = sideRequest(query, { from: denied.version, to: denied.version, limit: 1 });
    return { type: 'recheck', job: 'readPage', input, claim };
  }
  return undefined;
}

/** A complete search that adds nothing to the results. */
function sideRequest(query: ExplorerQuery, bounds: PageRequest['options']): PageRequest {
  return { text: query.text, options: { ...searchOptionsOf(query), ...bounds } };
}

/** New events are few, so the complete search finds them for a quick result too. */
function liveTask(state: SearchState): Task | undefined {
  const { query, phase, limits, isLive } = state;
  const shown = windowOf(phase);
  if (!shown || phase.name === 'rows' || shown.skipped > 0 || isUnused(shown)) return undefined;
  const isFollowing = isLive || awaitsFirstEvent(query, shown);
  if (!isFollowing || !(shown.isBehind || hasGrown(state))) return undefined;
  return {
    type: 'proven-rows',
    job: 'readPage',
    input: pageRequest(query, shown, 'live', limits),
    step: 'live',
  };
}

/** A move replaces a live request, so that a busy log cannot keep the reader from scrolling. */
function startMove(state: SearchState, move: Move, now: number): SearchState {
  const { query, phase, limits, loading } = state;
  const shown = windowOf(phase);
  const isMoving = loading !== undefined && !(loading.type === 'proven-rows' && loading.step === 'live');
  if (!shown || isMoving || phase.name === 'rows') return state;
  if (phase.name === 'scan' && move === 'older' && !hasOlder(shown)) return startPage(state, phase, shown);
  if (!(move === 'older' ? hasOlder(shown) : shown.skipped > 0)) return state;
  const task: Task =
    'quick' in phase
      ? { type: 'quick-rows', job: 'readQuick', input: moveRequest(query, shown, move, limits), step: move }
      : { type: 'proven-rows', job: 'readPage', input: pageRequest(query, shown, move, limits), step: move };
  return start(state, 'loading', task, now);
}

/** Extends a scan by a page, with bytes of its own. The node's count starts again afterwards. */
function startPage(state: SearchState, phase: ScanPhase, { bytes }: Results): SearchState {
  const { query, limits, searching, head, error } = state;
  if (query.sort || searching?.type === 'step' || !head || error) return state;
  const budget = bytes + limits.unaskedBytes;
  const unaskedCheck = state.unaskedCheck === 'started' ? 'allowed' : state.unaskedCheck;
  return { ...state, phase: { ...phase, lacking: limits.first }, budget, unaskedCheck, searching: undefined };
}
