// One search on a node: fixes its snapshot and scope, and runs its steps until the timeout.
import { setMaxListeners } from 'node:events';
import { withAnySignal } from '../../../core/base/clock.ts';
import { QedError } from '../../../core/base/errors.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { type ChainId } from '../../../core/protocol/labels.ts';
import { chainIdOf } from '../../../core/protocol/proofs/chain-query.ts';
import { type Tenant } from '../../../core/protocol/tenant.ts';
import { type Query } from '../../../core/search/parse.ts';
import { type TimeRange } from '../../../core/search/time.ts';
import { NOTHING_UNSEARCHED, TIMEOUT_MS_MAX, type Unsearched } from '../../../core/search/wire.ts';
import { versionAtTime } from '../../state/chains/chain-prover.ts';
import { both, runReads } from '../../state/chains/reads.ts';
import { pinSnapshot } from '../../state/event-page.ts';
import { type StateReader } from '../../state/state-machine.ts';
import { type UnreadableCounts } from '../../storage/column-cache/searcher.ts';
import { type Answer, type Question } from '../../storage/columns/question.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { type ReadOptions } from '../read/read-scheduler.ts';
import { planSteps, type Step } from './plan-steps.ts';
import { type ReadRuleHistories } from './rule-histories.ts';

export interface SearchSource {
  readonly state: Pick<
    StateReader,
    'balloon' | 'entries' | 'payloads' | 'sealed' | 'search' | 'systemPayload' | 'tenantOf'
  >;
  readonly histories: ReadRuleHistories;
}

/** Selects events. The caller has authorized `owner`; no other member can widen the scope. */
export interface SearchRequest {
  readonly query: Query;
  readonly range: TimeRange;
  /** One tenant, and optionally one of its labels. Undefined for all tenants. */
  readonly owner: { readonly tenant: string | undefined; readonly label: string | undefined } | undefined;
  /** The first and last version. */
  readonly from: number;
  readonly to: number;
  /** The version of the snapshot. */
  readonly at: number;
}

/** The time that a search may use. */
export interface SearchControl {
  /** Runs a part of the search when the caller is next. */
  readonly schedule: <Result>(read: () => Result | Promise<Result>, options: ReadOptions) => Promise<Result>;
  /** Aborts when nobody waits for the result. */
  readonly cancelled: AbortSignal;
  /** Aborts with `cancelled`, and at the timeout with a `searchTimeout`. */
  readonly deadline: AbortSignal;
  /** The current time, which tells an expired payload from a withheld one. */
  readonly now: () => number;
}

export interface SearchRun extends SearchControl, Pick<SearchSource, 'state'> {
  /** What the questions of all steps have in common. */
  readonly question: Question;
  /** The named tenant of the scope, if any. */
  readonly tenant: Tenant | undefined;
  /** The chain that has exactly the events of the scope. Undefined for all tenants. */
  readonly chain: ChainId | undefined;
}

export interface StepResult {
  readonly range: VersionRange;
  /** The events that the step has examined, if they were not all of its range. */
  readonly candidates: Step['candidates'];
  readonly answers: readonly Answer[];
  readonly unreadable: UnreadableCounts;
  /** True if the answers have seen only the events with a label of the query. */
  readonly isNarrowed: boolean;
}

export function searchTimeout(timeoutMs: number, isBuildingColumns: boolean): QedError {
  const cause = isBuildingColumns
    ? 'This node is still building its search columns, and is slow until its metric qed_column_backlog_files is 0. Use another node, or retry later. '
    : '';
  const longer = timeoutMs < TIMEOUT_MS_MAX ? ` Or raise timeoutMs, up to ${TIMEOUT_MS_MAX}.` : '';
  return new QedError('search-timeout', `the search did not finish in ${timeoutMs} ms`, {
    hint: `${cause}Narrow the range with since and until, or select a tenant.${longer} A long count or sort can be split by from and to, as qed search --quick does.`,
  });
}

export function openSearch(
  source: SearchSource,
  request: SearchRequest,
  control: SearchControl,
): Promise<SearchRun> {
  const { state } = source;
  const { query, range, owner, at } = request;
  const tenant = state.tenantOf(owner?.tenant);
  const chain = owner && chainIdOf(state.balloon.view.hash, { label: owner.label }, tenant);
  const tenantId = chain && encodeHex(chain.tenantId);
  // Until a named tenant has events, names have no ids, and would select the default tenant.
  const isEmpty = owner?.tenant !== undefined && !tenant;

  async function open(): Promise<SearchRun> {
    const { first, end } = await versionsOf(state, request);
    const scope = { first, end: isEmpty ? first : end, tenantId, label: owner?.label, chain };
    const histories = isEmpty ? new Map() : await source.histories(at, tenantId);
    return { ...control, state, tenant, chain, question: { query, range, scope, histories } };
  }
  return control.schedule(open, { signal: control.deadline });
}

/** Event time is never after log time, so `since` bounds the versions for both. */
async function versionsOf(
  state: SearchSource['state'],
  { from, to, at, range }: SearchRequest,
): Promise<VersionRange> {
  const { since = 0, until = Infinity } = range.bounds;
  const loggedUntil = range.time === 'log' ? until : Infinity;
  const snapshot = await state.entries.load([at, at + 1], () => pinSnapshot(state, at));
  const firstAt = (time: number) => versionAtTime(state, Math.max(0, time), snapshot);
  const [earliest, after] = await runReads(state.entries, [], both(firstAt(since), firstAt(loggedUntil + 1)));
  const first = Math.max(from, earliest);
  return { first, end: Math.max(first, Math.min(to + 1, after)) };
}

export interface StepVisitor {
  readonly order: 'asc' | 'desc';
  /** What to ask besides `run.question`. Called as each step starts, to use earlier results. */
  readonly ask: () => Partial<Question>;
  /** Receives the results in order. */
  readonly visit: (result: StepResult) => void;
  /** Ends the search early. */
  readonly isDone?: () => boolean;
}

/** Rejects at the deadline. No step continues after this has returned. */
export async function runSteps(run: SearchRun, { order, ask, visit, isDone }: StepVisitor): Promise<void> {
  const { state, question, tenant, chain, now, schedule, deadline } = run;
  const planned = () => planSteps(state, question, tenant, order);
  const { steps, isNarrowed } = await schedule(planned, { signal: deadline });

  async function answer({ range, candidates, skipped }: Step, signal: AbortSignal): Promise<StepResult> {
    if (skipped) return { range, candidates, answers: [], unreadable: skipped, isNarrowed };
    // Counted first: in the other order, a payload that is refilled in between would be in neither.
    const unreadable = await state.search.unreadable(candidates ?? range, {
      chain,
      now: now(),
      signal,
    });
    const answers = await state.search.answer({ ...question, ...ask() }, candidates ?? range, signal);
    return { range, candidates, answers, unreadable, isNarrowed };
  }

  const ended = new AbortController();
  await withAnySignal([deadline, ended.signal], async (signal) => {
    // Each step in flight adds a listener to this signal.
    setMaxListeners(0, signal);
    const started: Promise<StepResult>[] = [];
    const options = { lane: 'threads', signal } as const;

    // The first step alone often fills a page.
    let ahead = isDone ? 0 : state.search.concurrency;
    try {
      for (const step of steps) {
        const result = schedule(async () => answer(await step(), signal), options);
        // The result is awaited later, or abandoned.
        result.catch(() => undefined);
        if (started.push(result) <= ahead) continue;
        visit(await started.shift()!);
        if (isDone?.()) return;
        ahead = state.search.concurrency;
      }
      while (started.length > 0 && !isDone?.()) visit(await started.shift()!);
    } finally {
      if (started.length > 0) ended.abort();
    }
  });
}

export function addUnsearched(sum: Unsearched, more: Partial<Unsearched>): Unsearched {
  const added = { ...NOTHING_UNSEARCHED, ...more };
  return {
    erased: sum.erased + added.erased,
    expired: sum.expired + added.expired,
    notStored: sum.notStored + added.notStored,
    withheld: sum.withheld + added.withheld,
    undecided: sum.undecided + added.undecided,
  };
}

export function unsearchedIn({ unreadable, answers }: StepResult): Unsearched {
  return { ...unreadable, undecided: answers.reduce((sum, { undecided }) => sum + undecided.length, 0) };
}
