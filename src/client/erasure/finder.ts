// What an erasure needs to read, and the parts that its complete and quick modes share.
import { QedError, usage } from '../../core/base/errors.ts';
import { erasureEvent } from '../../core/protocol/system-events/erasure.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { requireComplete, type Checked } from '../../core/verify/checks.ts';
import { type ScopedVerdict } from '../../core/verify/caveats.ts';
import { type IndexReliance } from '../../core/verify/index-reliance.ts';
import { tenantName, type TenantOption } from '../../core/verify/live/session.ts';
import { type InclusiveRange } from '../../core/verify/queries/range.ts';
import { findByLabel, type LabelReader } from '../find.ts';
import { tenantOrAll } from '../read-scope.ts';
import { type QuickStatus, type SearchStatus } from '../search/api.ts';
import { search } from '../search/search.ts';
import { type Session } from '../session.ts';
import { type ErasureControl } from './control.ts';
import { type NearMisses } from './near-misses.ts';
import { planErasure, type Plan } from './plan.ts';
import { countUnerased } from './reread.ts';

const INCOMPLETE_HINT =
  'An incomplete search erases nothing. Try another node, or erase lost payloads with qed erase --version.';

export interface Selection {
  /** The session to read with. It has no tenant of its own, because policies are inherited. */
  readonly session: Session;
  /** The tenant to erase from: undefined for all tenants, and null for the default tenant. */
  readonly tenant: TenantOption | null | undefined;
  readonly query: string;
  /**
   * Returns the signal and the callback of the current step: the preview, and later its run.
   * Aborting ends a search early, so the signal must be checked before its result is used.
   */
  readonly control: () => ErasureControl;
}

export interface Findings extends Plan {
  /** The search that found the matches. A quick one also counts those that are spared. */
  readonly status: SearchStatus | QuickStatus;
  /** The events that nearly match, and would remain. */
  readonly nearMisses: NearMisses;
}

/** The reader of one erasure. Call `preview` first, and each method once. */
export interface Finder {
  readonly preview: () => Promise<Findings>;
  /** The verdict of the preview's search. */
  readonly verdict: ScopedVerdict & IndexReliance;
  readonly earlierErasures: (reason: string) => Promise<Earlier>;
  /** Finds what remains after the plan's erasures. Reads only what can have changed. */
  readonly recheck: (plan: Plan) => Promise<Remaining>;
  /** Streams the proof of the erasures with this reason, among which must be the run's `own`. */
  readonly save: (reason: string, own: readonly number[]) => AsyncGenerator<string, void>;
}

export interface Remaining extends Pick<Plan, 'erasable' | 'blocked'>, Pick<Finder, 'verdict'> {}

/** The erasures of earlier runs. No query finds their payloads, but the archive may have them. */
export interface Earlier {
  /** Versions that include all erasure events of the scope. Undefined if there is none. */
  readonly range: InclusiveRange | undefined;
  /** The versions of the erasure events with the same reason, in ascending order. */
  readonly withReason: readonly number[];
}

export interface LoggedReason {
  readonly version: number;
  readonly reason: string | undefined;
}

/** `erasures` must be in ascending order. */
export function earlierAmong(erasures: readonly LoggedReason[], reason: string): Earlier {
  const first = erasures[0];
  const last = erasures.at(-1);
  return {
    range: first && last && { from: first.version, to: last.version },
    withReason: erasures.filter((one) => one.reason === reason).map(({ version }) => version),
  };
}

/** Reads the erasure events of a scope: one chain, unless the scope has several tenants. */
export async function readErasures({ session, tenant, control }: Selection): Promise<LoggedReason[]> {
  const { signal } = control();
  const found = search(session, 'label:qed:erasure', { ...tenantOrAll(tenant), order: 'asc', signal });
  const erasures: LoggedReason[] = [];
  for await (const { version, payload } of found)
    erasures.push({ version, reason: payload && erasureEvent.decode(payload)?.reason });
  signal?.throwIfAborted();
  requireComplete({ trust: session.trust }, found.status.verdict.checks, INCOMPLETE_HINT);
  return erasures;
}

export function labelReaderOf(session: Session): LabelReader {
  return { tenant: undefined, findByLabel: (labels, options) => findByLabel(session, labels, options) };
}

/** Plans the erasure of these matches. Throws if the signal has ended them early. */
export async function planOf(selection: Selection, selected: AsyncIterable<Match>): Promise<Plan> {
  const { session, tenant, control } = selection;
  const plan = await planErasure(selected, labelReaderOf(session), tenant ?? undefined, session.now());
  control().signal?.throwIfAborted();
  return plan;
}

/** Throws unless an erasure may be based on this search. */
export function requireUsable(
  { session, tenant }: Selection,
  { verdict, headline }: Checked & { readonly headline: string },
  isScopeEmpty: boolean,
): void {
  requireComplete({ trust: session.trust }, verdict.checks, INCOMPLETE_HINT);
  // An unproven empty result must not pass for a completed erasure.
  if (verdict.checks.some(({ code }) => code === 'log-empty'))
    throw new QedError('log-empty', `cannot erase: ${headline}`);
  if (tenant && isScopeEmpty)
    throw usage(`the tenant ${JSON.stringify(tenantName(tenant))} has no events`, {
      hint: 'Check the name of the tenant.',
    });
}

/** Adds up what is left of a plan, and the `later` matches, which were logged after its preview. */
export async function countRemaining(
  selection: Selection,
  plan: Plan,
  later: Plan,
): Promise<Pick<Plan, 'erasable' | 'blocked'>> {
  const blocked = new Map(plan.blocked);
  for (const [cause, count] of later.blocked) blocked.set(cause, (blocked.get(cause) ?? 0) + count);
  const { session, tenant, control } = selection;
  const versions = [...plan.versions.values()].flat().sort((a, b) => a - b);
  const unerased = await countUnerased(session, tenant, versions, control().signal);
  return { erasable: later.erasable + unerased, blocked };
}
