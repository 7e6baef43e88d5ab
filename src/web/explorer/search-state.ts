// The states of one query's search, and what the page shows in each. search-step.ts has the
// transitions.
//
//   scan → done                              chains prove the rows, one page at a time
//   rows → stats → plan → compare → done     the node answers first: words, or an order by time
//
// A scan that finds too few matches within its bytes continues with `rows`. The second path joins
// `scan` if the node has no answer, or once the rows that it has sent are proven.
//
// A search pauses when its budget is spent. unasked-check.ts decides whether it gets a larger one.
import { type QedError } from '../../core/base/errors.ts';
import { type Snapshot } from '../../core/protocol/proofs/proof.ts';
import { parseQuery } from '../../core/search/parse.ts';
import { labelClauses } from '../../core/search/plan.ts';
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { type Claim, type Remark } from './comparison.ts';
import { readQuery } from './query-text.ts';
import { isUnfiltered, type ExplorerQuery } from './query.ts';
import { withNodeFigures, withStats, type QuickRequest, type Stats, type StatsRequest } from './quick.ts';
import {
  addVerdict,
  isGap,
  type Limits,
  type Move,
  type PageRequest,
  type Results,
  type Total,
} from './results.ts';
import { type Progress } from './worker/jobs.ts';

/** Assumed speed of the complete search, until it has measured its own. */
const EVENTS_PER_MS = 10;

/** A snapshot that the page has verified. */
export type Head = Pick<Snapshot, 'version' | 'time'>;

/** The node's answer. Its rows are authentic, but nothing proves that they are all the matches. */
export interface Quick {
  /** The last version that the statistics and the complete search cover. */
  readonly to: number;
  /** The head before the first request. */
  readonly head: Head;
  readonly results: Results;
  /** Undefined until the node has counted, and if it declines to. */
  readonly stats: Stats | undefined;
  /** The bytes of the node's first page, which count towards the limits of the search. */
  readonly bytes: number;
  /** What a scan had proven before the node was asked. The complete search continues from there. */
  readonly above: Results | undefined;
  /** What the node's pages assert, for comparison with the complete search. */
  readonly claims: readonly Claim[];
}

/** The complete search lists the rows itself, and rests once it has a page of them. */
export interface ScanPhase {
  readonly name: 'scan';
  readonly complete: Results | undefined;
  /** The number of matches that the current page still lacks. */
  readonly lacking: number;
  readonly total?: Total | undefined;
  readonly stats: Stats | 'unasked' | 'declined';
}

/** A phase with `quick` shows that, and so is never verified. */
export type Phase =
  /** The node is asked for its first rows, below those that a scan has proven. */
  | { readonly name: 'rows'; readonly above?: Results }
  /** The node is asked for its totals. */
  | { readonly name: 'stats'; readonly quick: Quick }
  /** The complete search is sized, to decide whether it starts by itself. */
  | { readonly name: 'plan'; readonly quick: Quick }
  /** The complete search runs behind the quick result, and is compared with it. */
  | {
      readonly name: 'compare';
      readonly quick: Quick;
      readonly complete: Results | undefined;
      /** Maximum number of events that the complete search reads, or 0 in a small log. */
      readonly planned: number;
    }
  | ScanPhase
  /** The complete search has read every version. */
  | { readonly name: 'done'; readonly complete: Results };

/** A job for the worker, and its purpose. */
export type Task =
  | { readonly type: 'rows'; readonly job: 'readQuick'; readonly input: QuickRequest }
  | { readonly type: 'stats'; readonly job: 'readStats'; readonly input: StatsRequest }
  | { readonly type: 'plan'; readonly job: 'readPage'; readonly input: PageRequest }
  /** One step of the complete search. */
  | {
      readonly type: 'step';
      readonly job: 'readPage';
      readonly input: PageRequest;
      readonly step: 'scan' | 'older';
    }
  /** Reads a proven row again that one of the node's pages denies. */
  | { readonly type: 'recheck'; readonly job: 'readPage'; readonly input: PageRequest; readonly claim: Claim }
  | {
      readonly type: 'quick-rows';
      readonly job: 'readQuick';
      readonly input: QuickRequest;
      readonly step: Move;
    }
  | {
      readonly type: 'proven-rows';
      readonly job: 'readPage';
      readonly input: PageRequest;
      readonly step: Move | 'live';
    };

/** A task that is in flight. */
export type Request = Task & {
  readonly id: number;
  /** The newest head when the request started. */
  readonly head: Head;
  readonly startedAt: number;
  readonly progress?: Progress;
};

export interface SearchState {
  readonly query: ExplorerQuery;
  readonly limits: Limits;
  readonly phase: Phase;

  /** The newest head. No request starts without one. */
  readonly head: Head | undefined;
  /** True if the reader follows new events. */
  readonly isLive: boolean;
  /** The search is paused once it has downloaded this many bytes. Stop sets it to 0. */
  readonly budget: number;
  /** Whether the search may raise its budget to `limits.checkBytes`, or has done so. */
  readonly unaskedCheck: 'allowed' | 'started' | 'off';

  /** The request that advances the phase. */
  readonly searching: Request | undefined;
  /** The request that loads further rows beside the search. */
  readonly loading: Request | undefined;
  readonly nextId: number;
  /** The version of the head before the last request for the newest rows. */
  readonly seen: number;

  /** No request starts while there is an error. A failed verification is final. */
  readonly error: QedError | undefined;
  /** The first verdict of any other read that was not verified. It weakens every later result. */
  readonly gap: ClientVerdict | undefined;

  /** Why the node gave no answer, or how its count differed. */
  readonly remark: Remark | undefined;
  /** True once the node can be asked for more statistics. */
  readonly hasNodeAnswer: boolean;
  /** The default columns. They are chosen once, so that they do not move while the user scrolls. */
  readonly columns: readonly string[] | undefined;
  /** The time that the finished steps of the complete search took, for the estimate. */
  readonly scanMs: number;
}

export interface Scan {
  readonly state: 'running' | 'paused' | 'done';
  /** The search that runs or is paused. Undefined while a scan fills its page. */
  readonly kind?: 'quick' | 'complete' | undefined;
  readonly read: number;
  readonly total: number;
  /** Estimated time until the complete search is done. */
  readonly remainingMs: number;
}

/** True for a query of exact values in log order. Only its search shows if they are indexed. */
function mayHaveChains({ text, sort }: ExplorerQuery): boolean {
  return !sort && !readQuery(text).problem && labelClauses(parseQuery(text)) !== undefined;
}

/** In an order by time, any unread match may belong on the first page. */
export function startScan({ sort }: ExplorerQuery, { first }: Limits, stats: ScanPhase['stats']): ScanPhase {
  return { name: 'scan', complete: undefined, lacking: sort ? Infinity : first, stats };
}

export function initialState(query: ExplorerQuery, limits: Limits): SearchState {
  return {
    query,
    limits,
    phase: mayHaveChains(query) ? startScan(query, limits, 'unasked') : { name: 'rows' },
    head: undefined,
    isLive: false,
    budget: limits.unaskedBytes,
    unaskedCheck: limits.checkBytes > 0 && !isUnfiltered(query) ? 'allowed' : 'off',
    searching: undefined,
    loading: undefined,
    nextId: 0,
    seen: -1,
    error: undefined,
    gap: undefined,
    remark: undefined,
    hasNodeAnswer: false,
    columns: undefined,
    scanMs: 0,
  };
}

/** What the complete search has proven so far. */
export const completeOf = (phase: Phase): Results | undefined =>
  'complete' in phase ? phase.complete : undefined;

/** The results whose rows are on the screen. */
export function windowOf(phase: Phase): Results | undefined {
  if (phase.name === 'rows') return phase.above;
  return 'quick' in phase ? phase.quick.results : phase.complete;
}

/** What the page shows, and derives the badge from. A gap in any read replaces the verdict. */
export function resultsOf(state: SearchState): Results | undefined {
  const shown = shownOf(state);
  const firstGap = [completeOf(state.phase)?.verdict, state.gap].find((verdict) => verdict && isGap(verdict));
  return shown && firstGap ? addVerdict(shown, firstGap) : shown;
}

function shownOf(state: SearchState): Results | undefined {
  const { query, phase, limits } = state;
  if ('quick' in phase) return withStats(query, phase.quick.results, phase.quick.stats);
  if (phase.name !== 'scan' || !phase.complete?.count || query.sort) return windowOf(phase);
  const { complete, lacking, total, stats } = phase;
  const listing = complete.count < limits.first ? 'short' : 'newest';
  const listed: Results = { ...complete, listing, from: 0, isCut: lacking > 0 && isPaused(state) };
  // The node does not count events without a payload, of which a log of digests consists.
  const hasFigures = typeof stats === 'object' && stats.count + complete.live.count >= complete.count;
  const results = hasFigures ? withNodeFigures(query, listed, stats) : listed;
  if (!total) return results;
  // A count has checked no payload, so its verdict is shown only if it adds something.
  const isWeaker = total.verdict.status !== 'verified' || !results.verdict.reliesOnIndex;
  const checked = isWeaker ? addVerdict(results, total.verdict) : results;
  return { ...checked, count: total.matches + complete.live.count, countedBy: 'chain' };
}

export const bytesLeft = ({ phase, budget }: SearchState): number => budget - (completeOf(phase)?.bytes ?? 0);

export const isPaused = (state: SearchState): boolean => bytesLeft(state) <= 0;

/** The average download for each event that the scan has read. */
export const bytesPerEvent = (complete: Results | undefined, limits: Limits): number =>
  complete?.read ? complete.bytes / complete.read : limits.eventBytes;

/** The number of events that the scan has yet to read, by the node's word. */
export const eventsLeft = ({ scan }: Results): number => scan.total - scan.read;

/** What a scan does next: fill the page, check the rest, have the node count, or nothing. */
export function workOf(state: SearchState, phase: ScanPhase): 'page' | 'rest' | 'stats' | undefined {
  const { query, limits, budget } = state;
  const { complete, lacking, total, stats } = phase;
  if (!complete) return 'page';
  if (!isPaused(state)) {
    if (lacking > 0) return 'page';
    const whole = complete.bytes + eventsLeft(complete) * bytesPerEvent(complete, limits);
    const wholeMax = state.unaskedCheck === 'started' ? budget : limits.wholeBytes;
    if (budget === Infinity || whole <= wholeMax) return 'rest';
  }
  return stats === 'unasked' && !(total && query.omitsChart) ? 'stats' : undefined;
}

const KINDS = {
  rows: 'quick',
  stats: 'quick',
  plan: 'complete',
  compare: 'complete',
  page: undefined,
  rest: 'complete',
} as const;

export function scanOf(state: SearchState): Scan {
  const { phase, searching, limits, scanMs } = state;
  const complete = completeOf(phase);
  const read = complete?.read ?? 0;
  if (phase.name === 'done') return { state: 'done', read, total: read, remainingMs: 0 };
  const planned = phase.name === 'compare' ? phase.planned : 0;
  const { read: readInStep, total: left } = searching?.progress ?? {
    read: 0,
    total: complete ? eventsLeft(complete) : planned,
  };
  // The time of a short step is mostly latency.
  const rate = read < limits.step ? EVENTS_PER_MS : read / scanMs;
  const work = phase.name === 'scan' ? workOf(state, phase) : phase.name;
  const isRunning = phase.name === 'scan' ? work !== undefined && state.budget > 0 : !isPaused(state);
  const activity = { state: isRunning ? 'running' : 'paused', kind: KINDS[work ?? 'rest'] } as const;
  if (work === 'stats') return { ...activity, read: 0, total: 0, ...searching?.progress, remainingMs: 0 };
  return {
    ...activity,
    read: read + readInStep,
    total: read + left,
    remainingMs: (left - readInStep) / rate,
  };
}
