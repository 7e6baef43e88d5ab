// Erases what was planned. The log is the only state, so another run erases what remains.
import { counted } from '../counted.ts';
import { errorTable, QedError } from '../../base/errors.ts';
import { checkFromError, decideVerdict, type CheckResult, type ScopedVerdict } from '../../base/verdict.ts';
import { countVersions, erasureEvent } from '../../protocol/system-events/erasure.ts';
import { requireComplete } from '../../verify/checks.ts';
import { type IndexReliance } from '../../verify/index-reliance.ts';
import { tenantOrAll } from '../read-scope.ts';
import { INCOMPLETE_HINT, planErasure, type Plan, type Selection } from './plan.ts';
import { splitErasures, type Ranges } from './ranges.ts';
import { describeLocked, type ArchiveStatus, type Locked } from './requests.ts';

export interface Eraser {
  readonly reason: string;
  /**
   * Logs one erasure, and confirms it through the selection's client, so the final search cannot
   * precede it. Only the last erasure needs to wait for the archive, and it reports the locks for
   * all erasures from the version `since`.
   */
  readonly submit: (
    tenant: string | undefined,
    ranges: Ranges,
    isLast: boolean,
    since: number | undefined,
  ) => Promise<ArchiveStatus & { readonly version: number; readonly checks: readonly CheckResult[] }>;
  /** Waits for the erasures up to `version`, and reports the locks of those from `since`. */
  readonly awaitArchive: (since: number, version: number) => Promise<ArchiveStatus>;
  /** Receives the number of payloads erased so far. */
  readonly onErased?: (count: number) => void;
}

export interface QueryResult {
  readonly verdict: ScopedVerdict & IndexReliance;
  /** The number of erased payloads. */
  readonly erased: number;
  /** How many of the erased payloads were unsalted, and in the default tenant. */
  readonly guessable: number;
  /** The versions of the confirmed erasure events. */
  readonly erasures: readonly number[];
  /**
   * Whether the erasure has reached the archive. Null without an archive; undefined if it was not
   * checked.
   */
  readonly archived: boolean | null | undefined;
  readonly locked: Locked | undefined;
  readonly indexedFields: readonly string[];
}

/** Erases only what was previewed, and then searches again. */
export async function erasePlanned(selection: Selection, plan: Plan, eraser: Eraser): Promise<QueryResult> {
  const { problems, ...logged } = await submitAll(
    plan,
    await earlierErasures(selection, eraser.reason),
    eraser,
    selection.signal,
  );
  const remaining =
    plan.erasable === 0
      ? checkRemaining(plan)
      : await planErasure(selection).then(checkRemaining, (error: unknown) => [
          checkFromError('search', error),
        ]);
  const { notChecked, reliesOnIndex } = plan.status.verdict;
  const verdict = { ...decideVerdict(['search'], [...remaining, ...problems]), notChecked, reliesOnIndex };
  return {
    verdict,
    ...logged,
    guessable: logged.erased > 0 ? plan.guessable : 0,
    indexedFields: [...plan.indexedFields],
  };
}

/** Versions of erasure events in the selected tenants. */
interface Earlier {
  readonly first?: number;
  readonly firstWithReason?: number;
  readonly last?: number;
}

/**
 * Finds the erasures of earlier runs. No query finds the payloads of an earlier run any more, but
 * the archive may still have them.
 */
async function earlierErasures({ client, tenant, signal }: Selection, reason: string): Promise<Earlier> {
  const search = client.search('label:qed:erasure', { ...tenantOrAll(tenant), order: 'asc' });
  let earlier: Earlier = {};
  for await (const { version, event } of search) {
    const isSame = event !== undefined && erasureEvent.decode(event)?.reason === reason;
    earlier = { first: version, ...(isSame && { firstWithReason: version }), ...earlier, last: version };
  }
  signal?.throwIfAborted();
  requireComplete({ trust: client.trust }, search.status.verdict.checks, INCOMPLETE_HINT);
  return earlier;
}

async function submitAll(
  { versions }: Plan,
  earlier: Earlier,
  { submit, awaitArchive, onErased }: Eraser,
  signal: AbortSignal | undefined,
) {
  const requests = [...versions].flatMap(([tenant, own]) =>
    splitErasures(own).map((ranges) => ({ tenant, ranges })),
  );
  const problems: CheckResult[] = [];
  const erasures: number[] = [];
  let erased = 0;
  let archived: QueryResult['archived'];
  let locked: Locked | undefined;
  const since = earlier.firstWithReason;
  if (requests.length === 0 && earlier.last !== undefined)
    ({ archived, locked } = await awaitArchive(since ?? earlier.first!, earlier.last));
  try {
    for (const [at, { tenant, ranges }] of requests.entries()) {
      if (signal?.aborted) break;
      const response = await submit(tenant, ranges, at === requests.length - 1, since ?? erasures[0]);
      ({ archived, locked } = response);
      problems.push(...response.checks.filter(({ status }) => status !== 'verified'));
      if (problems.length > 0) break;
      erasures.push(response.version);
      erased += countVersions(ranges);
      onErased?.(erased);
    }
  } catch (error) {
    // The policy has just changed, or the log's clock is behind.
    if (!(error instanceof QedError) || errorTable[error.code].status !== 409) throw error;
    problems.push(incomplete(`the request was rejected: ${error.message}`));
  }
  if (archived === false) problems.push(incomplete('the archive is behind'));
  if (locked) problems.push(incomplete(describeLocked(locked)));
  return { erased, erasures, archived, locked, problems };
}

function checkRemaining({ status, blocked, erasable }: Plan): readonly CheckResult[] {
  const causes = [...blocked];
  if (erasable > 0) causes.push(['repeat the erasure', erasable]);
  return [
    ...status.verdict.checks,
    ...causes.map(([cause, count]) => incomplete(`${counted(count, 'payload')} not erased: ${cause}`)),
  ];
}

const incomplete = (message: string): CheckResult => ({ name: 'erasure', status: 'incomplete', message });
