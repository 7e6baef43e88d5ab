// Divides a search into short steps: along a label chain if few events qualify, else by version.
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { indexKey, type ChainId } from '../../../core/protocol/labels.ts';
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

type Source = Pick<StateReader, 'balloon' | 'entries' | 'search'>;
type Order = 'asc' | 'desc';

export interface Step extends Pick<SearchStep, 'skipped'> {
  readonly range: VersionRange;
  /** The versions in the range that can match, ascending. Undefined if any can. */
  readonly candidates?: readonly number[];
}

export interface StepPlan {
  /** The steps. Their ranges are adjacent, in the requested order, and cover the scope. */
  readonly steps: Iterable<() => Promise<Step>>;
  /** True if the query's labels have chosen the candidates, which then are not the whole scope. */
  readonly isNarrowed: boolean;
}

/** Reading this many scattered events costs about as much as one step over columns. */
const EVENTS_PER_STEP_COST = 24;
const CHAIN_STEP_EVENTS = 64;
/** The unreadable events of so many segments can be counted in time, even from the archive. */
const COUNTED_SEGMENTS = 4;

/** `tenant` is the one that the question's scope names, if any. */
export async function planSteps(
  source: Source,
  question: Question,
  tenant: Tenant | undefined,
  order: Order,
): Promise<StepPlan> {
  const { first, end, tenantId, label } = question.scope;
  const range = { first, end };
  if (first >= end) return { steps: [], isNarrowed: false };
  if (tenantId !== undefined) {
    const { selector, id, length } = shortestChain(source, question, tenant);
    const costly = [...source.search.steps(question, order)].filter(({ isCheap }) => !isCheap);
    if (length < EVENTS_PER_STEP_COST * (costly.length - 1))
      return { steps: await chainSteps(source, id, range, order), isNarrowed: selector.label !== label };
  }
  return { steps: rangeSteps(source, question, order), isNarrowed: false };
}

/**
 * Divides a step of a narrowed plan. A few candidates can span the whole log, whose unreadable
 * events take long to count without columns. A page that times out ends after a part.
 */
export function divideStep({ sealed }: Pick<StateReader, 'sealed'>, step: Step, order: Order): Step[] {
  const { range, candidates = [] } = step;
  const parts = Array.from(
    split(range.first, range.end, COUNTED_SEGMENTS * sealed.segmentLength),
    ([first, end]) => ({
      range: { first, end },
      candidates: candidates.filter((version) => version >= first && version < end),
    }),
  );
  return order === 'asc' ? parts : parts.reverse();
}

function* rangeSteps({ search }: Source, question: Question, order: Order): StepPlan['steps'] {
  for (const { first, end, skipped } of search.steps(question, order))
    yield () => Promise.resolve({ range: { first, end }, skipped });
}

const headOf = ({ balloon }: Source, id: ChainId) => balloon.index.latest(indexKey(balloon.view.hash, id));

/** The chain that the complete search would read, or that of the scope if it would read several. */
function shortestChain(
  source: Source,
  { query, scope, histories, listsFields }: Question,
  tenant: Tenant | undefined,
) {
  const idOf = (selector: ChainSelector) => chainIdOf(source.balloon.view.hash, selector, tenant);
  const length = (selector: ChainSelector) => headOf(source, idOf(selector))?.count ?? 0;
  const whole: ChainSelector = { label: scope.label };
  const history = historyOf(histories, encodeHex(tenantIdOf(tenant)));
  const { steps } = plan(
    { query, bounds: { from: scope.first }, time: 'log' },
    { history, last: scope.end - 1, scope: whole, system: [], length },
  );
  const [one = whole, ...others] = steps.flatMap(({ chains }) => chains);
  // Field names come from all events of the scope, whether or not they match.
  const selector = !listsFields && others.every(({ label }) => label === one.label) ? one : whole;
  return { selector, id: idOf(selector), length: length(selector) };
}

async function chainSteps(
  source: Source,
  id: ChainId,
  range: VersionRange,
  order: Order,
): Promise<StepPlan['steps']> {
  const head = headOf(source, id);
  // Steps run concurrently, and a `Chain` remembers where it has walked.
  const open = () => new Chain(source, id, head);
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
