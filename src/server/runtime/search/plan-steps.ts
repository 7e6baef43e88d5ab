// Divides a search into short steps: along a chain if few events qualify, else by version. Within
// a tenant, neither the plan nor its steps cost more than reading that tenant's chain would.
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { indexKey } from '../../../core/protocol/labels.ts';
import { chainIdOf, type ChainSelector } from '../../../core/protocol/proofs/chain-query.ts';
import { tenantIdOf, type Tenant } from '../../../core/protocol/tenant.ts';
import { plan } from '../../../core/search/plan.ts';
import { Chain } from '../../state/chains/chain.ts';
import { both, runReads } from '../../state/chains/reads.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { type StateReader } from '../../state/state-machine.ts';
import { type SearchStep } from '../../storage/column-cache/searcher.ts';
import { type Question } from '../../storage/columns/question.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { split } from '../../storage/segments/layout.ts';
import { historyOf } from './rule-histories.ts';

type Source = Pick<StateReader, 'balloon' | 'entries' | 'sealed' | 'search'>;
type Order = 'asc' | 'desc';

export interface Step extends Pick<SearchStep, 'skipped'> {
  readonly range: VersionRange;
  /** The versions in the range that can match, ascending. Undefined if any can. */
  readonly candidates?: readonly number[];
}

export interface StepPlan {
  /** The steps. Their ranges are adjacent, in the requested order, and have all of the scope. */
  readonly steps: Iterable<() => Promise<Step>>;
  /** True if the query's labels have chosen the candidates, which then are not the whole scope. */
  readonly isNarrowed: boolean;
}

/** Reading this many scattered events costs about as much as one step over columns. */
const EVENTS_PER_STEP_COST = 24;
const CHAIN_STEP_EVENTS = 64;

/** `tenant` is the one that the question's scope names, if any. */
export async function planSteps(
  source: Source,
  question: Question,
  tenant: Tenant | undefined,
  order: Order,
): Promise<StepPlan> {
  const { scope } = question;
  if (scope.first >= scope.end) return { steps: [], isNarrowed: false };
  if (scope.tenantId === undefined) return { steps: rangeSteps(source, question, order), isNarrowed: false };

  const whole = chainOf(source, { label: scope.label }, tenant);
  const span = whole.open().span();
  const range = { first: Math.max(span.first, scope.first), end: Math.min(span.end, scope.end) };
  if (range.first >= range.end) return { steps: [], isNarrowed: false };
  const spanned = { ...question, scope: { ...scope, ...range } };
  const segmentsIn = ({ first, end }: VersionRange) => Math.ceil((end - first) / source.sealed.segmentLength);

  // A narrowed plan counts only its candidates as unsearched, so a response shows this choice.
  // The choice therefore ignores the column files, which depend on the events of other tenants.
  const label = requiredLabel(source, spanned, tenant);
  const narrow = label === scope.label ? undefined : chainOf(source, { label }, tenant);
  if (narrow && narrow.length < EVENTS_PER_STEP_COST * (segmentsIn(span) - 1))
    return { steps: await chainSteps(source, narrow, range, order), isNarrowed: true };

  const isShort = whole.length < segmentsIn(range) || costsMoreByVersion(source, spanned, whole.length);
  const steps = isShort ? await chainSteps(source, whole, range, order) : rangeSteps(source, spanned, order);
  return { steps, isNarrowed: false };
}

/** True if the steps by version cost more than reading so many events. Stops once that is known. */
function costsMoreByVersion({ search }: Source, question: Question, events: number): boolean {
  // The chain takes a step too.
  let cost = -EVENTS_PER_STEP_COST;
  // The newest files come first, because the oldest have often expired, and are cheap.
  for (const { isCheap } of search.steps(question, 'desc')) {
    if (!isCheap) cost += EVENTS_PER_STEP_COST;
    if (cost > events) return true;
  }
  return false;
}

function* rangeSteps({ search }: Source, question: Question, order: Order): StepPlan['steps'] {
  for (const { first, end, skipped } of search.steps(question, order))
    yield () => Promise.resolve({ range: { first, end }, skipped });
}

/** A chain as the index has it now. */
interface IndexedChain {
  readonly length: number;
  /** Steps run concurrently, and a `Chain` remembers where it has walked, so each opens its own. */
  readonly open: () => Chain;
}

function chainOf(source: Source, selector: ChainSelector, tenant: Tenant | undefined): IndexedChain {
  const { view, index } = source.balloon;
  const id = chainIdOf(view.hash, selector, tenant);
  const head = index.latest(indexKey(view.hash, id));
  return { length: head?.count ?? 0, open: () => new Chain(source, id, head) };
}

/** The label whose chain the complete search would read. The scope's if it would read several. */
function requiredLabel(
  source: Source,
  { query, scope, histories, listsFields }: Question,
  tenant: Tenant | undefined,
): string | undefined {
  // Field names come from all events of the scope, whether or not they match.
  if (listsFields) return scope.label;
  const length = (selector: ChainSelector) => chainOf(source, selector, tenant).length;
  const whole: ChainSelector = { label: scope.label };
  const history = historyOf(histories, encodeHex(tenantIdOf(tenant)));
  const { steps } = plan(
    { query, bounds: { from: scope.first }, time: 'log' },
    { history, last: scope.end - 1, scope: whole, system: [], length },
  );
  const [one = whole, ...others] = steps.flatMap(({ chains }) => chains);
  return others.every(({ label }) => label === one.label) ? one.label : scope.label;
}

async function chainSteps(
  source: Source,
  { open }: IndexedChain,
  range: VersionRange,
  order: Order,
): Promise<StepPlan['steps']> {
  const bounds = both(open().countBefore(range.first, 0), open().countBefore(range.end, 0));
  const [start, end] = await runReads(source.entries, [], bounds);
  if (start === end) return [() => Promise.resolve({ range, candidates: [] })];

  async function stepOf(from: number, to: number): Promise<Step> {
    // The next step's first event is where this one ends.
    const positions = versionsFrom(from, Math.min(to + 1, end) - from);
    const candidates = await runReads(source.entries, [], open().versionsAt(positions));
    const first = from === start ? range.first : candidates[0]!;
    return { range: { first, end: to === end ? range.end : candidates.pop()! }, candidates };
  }
  const steps = Array.from(
    split(start, end, CHAIN_STEP_EVENTS),
    ([from, to]) =>
      () =>
        stepOf(from, to),
  );
  return order === 'asc' ? steps : steps.toReversed();
}
