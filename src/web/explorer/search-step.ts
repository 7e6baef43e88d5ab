// The transitions of a search. `step` is pure: it applies one input, decides which requests are
// due, and returns them as actions for search-run.ts to perform.
import { QedError } from '../../base/errors.ts';
import { defaultColumns } from '../../client/display/columns.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { sentence } from '../console/format.ts';
import { claimOf, compareCounts, contradicts, rejectOmission, type Remark } from './comparison.ts';
import { BUCKETS_MAX } from './histogram/buckets.ts';
import { searchOptionsOf, type ExplorerQuery } from './query.ts';
import { firstRequest, isUseful, moveRequest, quickResults, type QuickPage } from './quick.ts';
import {
  addPage,
  addVerdict,
  awaitsFirstEvent,
  hasOlder,
  isGap,
  moveWindow,
  pageRequest,
  type Move,
  type Page,
  type PageRequest,
  type Results,
} from './results.ts';
import {
  completeOf,
  isPaused,
  windowOf,
  type Head,
  type Phase,
  type Quick,
  type Request,
  type SearchState,
  type Task,
} from './search-state.ts';
import { isUnused } from './summary.ts';
import { type JobResult, type Progress } from './worker/jobs.ts';

/** Maximum number of the node's pages to compare with the complete search. */
const CLAIMS_MAX = 200;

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
  const state = startDue(chooseColumns(finishComparison(applied, now)), now);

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
  const { phase, searching, limits } = state;
  switch (input.type) {
    case 'follow':
      return { ...state, head: input.head, isLive: input.isLive };
    case 'move':
      return startMove(state, input.move, now);
    case 'pause':
      return { ...state, budget: 0 };
    case 'resume':
      // To continue a quick search is not to ask for a long complete one.
      return { ...state, budget: 'complete' in phase ? Infinity : limits.unasked };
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
  return fail(state, error);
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
  if (response.type === 'plan' && phase.name === 'plan')
    return startComparison(state, phase.quick, response.value.status.total);
  if (response.type === 'step') {
    const scanMs = state.scanMs + Math.max(0, now - response.startedAt);
    if (phase.name !== 'compare') return addScanStep({ ...state, scanMs }, response.value, response.head);
    const complete = addPage(phase.complete, response.value, response.step, phase.quick.head.time, limits);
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
    const checked = addVerdict(phase.quick.results, status.verdict);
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

function addFirstRows(state: SearchState, page: QuickPage, head: Head): SearchState {
  const { query } = state;
  if (!isUseful(query, page)) return withoutQuick(state);
  const results = quickResults(query, page, head.time);
  const quick = addClaim({ to: results.to, head, results, stats: undefined, claims: [] }, page, query);
  return {
    ...state,
    phase: { name: 'stats', quick },
    recent: page.recent,
    seen: head.version,
    hasNodeAnswer: true,
  };
}

function addClaim(quick: Quick, page: QuickPage, { sort }: ExplorerQuery): Quick {
  const claim = claimOf(page, sort);
  return claim && quick.claims.length < CLAIMS_MAX ? { ...quick, claims: [...quick.claims, claim] } : quick;
}

function withoutQuick(state: SearchState): SearchState {
  return { ...state, phase: { name: 'scan', complete: undefined } };
}

/** In a small log, every complete search is short, and so needs no plan. */
function afterStats(state: SearchState, quick: Quick): SearchState {
  return quick.to < state.limits.unasked
    ? startComparison(state, quick, 0)
    : { ...state, phase: { name: 'plan', quick } };
}

/** A short complete search starts by itself, and a long one waits for the reader. */
function startComparison(state: SearchState, quick: Quick, planned: number): SearchState {
  const budget = planned > state.limits.unasked ? 0 : Infinity;
  return { ...state, budget, phase: { name: 'compare', quick, complete: undefined, planned } };
}

/** The results to continue. An unused scope starts afresh: its first event changes the verdict. */
function scannedSoFar(phase: Phase): Results | undefined {
  const complete = completeOf(phase);
  return complete && isUnused(complete) ? undefined : complete;
}

function addScanStep(state: SearchState, page: Page, head: Head): SearchState {
  const before = scannedSoFar(state.phase);
  const complete = addPage(before, page, 'scan', head.time, state.limits);
  const phase: Phase = { name: complete.scan.next ? 'scan' : 'done', complete };
  return { ...state, phase, seen: before ? state.seen : head.version };
}

/** The only way from a quick result to a proven one: nothing is left to read or to compare. */
function finishComparison(state: SearchState, now: number): SearchState {
  const { phase } = state;
  if (phase.name !== 'compare' || !phase.complete || state.searching || state.error) return state;
  if (comparisonStep(state, phase) ?? recheck(state, phase, now)) return state;
  const { quick, complete } = phase;
  return {
    ...state,
    phase: { name: 'done', complete },
    remark: quick.stats && compareCounts(quick.stats, complete),
    // Rows that were loaded for the quick result, live ones included, are dropped with it.
    loading: undefined,
    seen: quick.head.version,
  };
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
  const from = state.recent?.from;
  if (phase.name === 'done') return isUnused(phase.complete) && hasGrown(state) ? scanStep(state) : undefined;
  if (isPaused(state)) return undefined;
  switch (phase.name) {
    case 'rows':
      return { type: 'rows', job: 'readQuick', input: firstRequest(query, limits) };
    case 'stats':
      return {
        type: 'stats',
        job: 'readStats',
        input: { query, from, to: phase.quick.to, buckets: BUCKETS_MAX },
      };
    case 'plan':
      return {
        type: 'plan',
        job: 'readPage',
        input: sideRequest(query, { from, to: phase.quick.to, limit: 0 }),
      };
    case 'compare':
      return recheck(state, phase, now) ?? comparisonStep(state, phase);
    case 'scan':
      return scanStep(state);
  }
}

function scanStep({ query, phase, limits }: SearchState): Task {
  const input = pageRequest(query, scannedSoFar(phase), 'scan', limits);
  return { type: 'step', job: 'readPage', input, step: 'scan' };
}

/** Behind a quick result, the complete search also lists the range of the node's rows. */
function comparisonStep(
  { query, limits, recent }: SearchState,
  { quick, complete }: PhaseOf<'compare'>,
): Task | undefined {
  const listed = { from: Math.min(...quick.claims.map(({ from }) => from)), to: quick.to };
  const isCounted = complete !== undefined && !complete.scan.next;
  if (isCounted && !(hasOlder(complete) && complete.rowsFrom > listed.from)) return undefined;
  const step = isCounted ? 'older' : 'scan';
  return {
    type: 'step',
    job: 'readPage',
    input: pageRequest({ ...query, listed, recent }, complete, step, limits),
    step,
  };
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
  if (!shown || shown.skipped > 0 || isUnused(shown)) return undefined;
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
  if (!shown || isMoving || !(move === 'older' ? hasOlder(shown) : shown.skipped > 0)) return state;
  const task: Task =
    'quick' in phase
      ? { type: 'quick-rows', job: 'readQuick', input: moveRequest(query, shown, move, limits), step: move }
      : { type: 'proven-rows', job: 'readPage', input: pageRequest(query, shown, move, limits), step: move };
  return start(state, 'loading', task, now);
}
