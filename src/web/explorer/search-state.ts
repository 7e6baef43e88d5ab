// The states of one query's search, from the node's first rows to the end of the complete search,
// and what the page shows in each. search-step.ts has the transitions.
//
//   rows → stats → plan → compare → done     with the node's quick result
//   rows → scan → done                       without one
import { type QedError } from '../../base/errors.ts';
import { type QuickStats } from '../../client/search/api.ts';
import { type Snapshot } from '../../protocol/proofs/proof.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { type Claim, type Remark } from './comparison.ts';
import { type ExplorerQuery } from './query.ts';
import { withStats, type QuickRequest, type StatsRequest } from './quick.ts';
import { type Recent } from './recent.ts';
import { addVerdict, isGap, type Limits, type Move, type PageRequest, type Results } from './results.ts';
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
  readonly stats: QuickStats | undefined;
  /** What the node's pages assert, for comparison with the complete search. */
  readonly claims: readonly Claim[];
}

/** A phase with `quick` shows that, and so is never verified. */
export type Phase =
  /** The node is asked for its first rows. */
  | { readonly name: 'rows' }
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
  /** The complete search runs alone, because the node gave no useful answer. */
  | { readonly name: 'scan'; readonly complete: Results | undefined }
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
  /** Set with the node's first rows, if the search covers only the latest events. */
  readonly recent: Recent | undefined;

  /** The newest head. No request starts without one. */
  readonly head: Head | undefined;
  /** True if the reader follows new events. */
  readonly isLive: boolean;
  /** The search is paused once it has read this many events. */
  readonly budget: number;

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
  /** True once the node has returned rows, so that it can be asked for more statistics. */
  readonly hasNodeAnswer: boolean;
  /** The default columns. They are chosen once, so that they do not move while the user scrolls. */
  readonly columns: readonly string[] | undefined;
  /** The time that the finished steps of the complete search took, for the estimate. */
  readonly scanMs: number;
}

export interface Scan {
  readonly state: 'running' | 'paused' | 'done';
  /** The search that runs or is paused. Undefined if the node has no answer. */
  readonly kind?: 'quick' | 'complete' | undefined;
  readonly read: number;
  readonly total: number;
  /** Estimated time until the complete search is done. */
  readonly remainingMs: number;
}

export function initialState(query: ExplorerQuery, limits: Limits): SearchState {
  return {
    query,
    limits,
    phase: { name: 'rows' },
    recent: undefined,
    head: undefined,
    isLive: false,
    budget: limits.unasked,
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
export const windowOf = (phase: Phase): Results | undefined =>
  'quick' in phase ? phase.quick.results : completeOf(phase);

/** What the page shows, and derives the badge from. A gap in any read replaces the verdict. */
export function resultsOf({ query, phase, gap, recent }: SearchState): Results | undefined {
  const complete = completeOf(phase);
  const shown = 'quick' in phase ? withStats(query, phase.quick.results, phase.quick.stats) : complete;
  const firstGap = [complete?.verdict, gap].find((verdict) => verdict && isGap(verdict));
  const results = shown && firstGap ? addVerdict(shown, firstGap) : shown;
  return results && recent ? { ...results, recent } : results;
}

export const isPaused = ({ phase, budget }: SearchState): boolean => (completeOf(phase)?.read ?? 0) >= budget;

const KINDS = {
  rows: 'quick',
  stats: 'quick',
  plan: 'complete',
  compare: 'complete',
  scan: undefined,
} as const;

export function scanOf(state: SearchState): Scan {
  const { phase, searching, limits, scanMs } = state;
  const complete = completeOf(phase);
  const read = complete?.read ?? 0;
  if (phase.name === 'done') return { state: 'done', read, total: read, remainingMs: 0 };
  const planned = phase.name === 'compare' ? phase.planned : 0;
  const { read: readInStep, total: left } = searching?.progress ?? {
    read: 0,
    total: complete ? complete.scan.total - complete.scan.read : planned,
  };
  // The time of a short step is mostly latency.
  const rate = read < limits.step ? EVENTS_PER_MS : read / scanMs;
  return {
    state: isPaused(state) ? 'paused' : 'running',
    kind: KINDS[phase.name],
    read: read + readInStep,
    total: read + left,
    remainingMs: (left - readInStep) / rate,
  };
}
