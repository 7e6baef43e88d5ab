// Erases what was planned. The log is the only state, so another run erases what remains.
import { counted } from '../counted.ts';
import { errorTable, hasCode, QedError } from '../../core/base/errors.ts';
import { checkFromError, decideVerdict, type CheckResult } from '../../core/base/verdict.ts';
import { countVersions } from '../../core/protocol/system-events/erasure.ts';
import { type IndexReliance } from '../../core/verify/index-reliance.ts';
import { listCaveats, caveatsOf, type ScopedVerdict } from '../../core/verify/caveats.ts';
import { type Earlier, type Finder } from './finder.ts';
import { type Plan } from './plan.ts';
import { splitErasures, type Ranges } from './ranges.ts';
import { describeLocked, type ArchiveStatus, type Locked } from './requests.ts';

export interface Eraser {
  readonly reason: string;
  /**
   * Logs one erasure, and confirms it in the finder's session, so the final check cannot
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
  /**
   * If `archived` is false: whether a restore from the archive could undo the erasure, according to
   * the node. Undefined if that is unknown.
   */
  readonly revertible: boolean | undefined;
  /** Why the wait for the archive ended without a response, if it did. */
  readonly outage: string | undefined;
  readonly locked: Locked | undefined;
  /** Folders that a recovery has set aside on the node's disk, which no erasure reaches. */
  readonly oldData: readonly string[] | undefined;
  readonly indexedFields: readonly string[];
}

/** Erases only what was previewed, and then checks what remains. */
export async function erasePlanned(
  finder: Finder,
  plan: Plan,
  eraser: Eraser,
  signal: AbortSignal | undefined,
): Promise<QueryResult> {
  // An aborted request fails like one that has timed out.
  const causeOf = (error: unknown): unknown =>
    signal?.aborted && hasCode(error, 'unreachable') ? signal.reason : error;
  const earlier = await finder.earlierErasures(eraser.reason).catch((error: unknown) => {
    throw causeOf(error);
  });
  const { problems, ...logged } = await submitAll(plan, earlier, eraser, signal);
  const { verdict: found, ...left } =
    plan.erasable === 0
      ? { ...plan, verdict: finder.verdict }
      : await finder.recheck(plan).catch((error: unknown) => ({
          erasable: 0,
          blocked: plan.blocked,
          verdict: { ...finder.verdict, checks: [checkFromError('search', causeOf(error))] },
        }));
  const { reliesOnIndex } = found;
  const checks = [...found.checks, ...checkRemaining(left), ...problems];
  return {
    verdict: { ...decideVerdict(['search'], checks), ...listCaveats(caveatsOf(found)), reliesOnIndex },
    ...logged,
    guessable: logged.erased > 0 ? plan.guessable : 0,
    indexedFields: [...plan.indexedFields],
  };
}

async function submitAll(
  { versions, erasable }: Plan,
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
  let archive: ArchiveStatus | undefined;
  const [since] = earlier.withReason;
  if (requests.length === 0 && earlier.range)
    archive = await awaitArchive(since ?? earlier.range.from, earlier.range.to);
  try {
    for (const [at, { tenant, ranges }] of requests.entries()) {
      if (signal?.aborted) {
        problems.push(incomplete(`stopped with ${counted(erasable - erased, 'previewed payload')} left`));
        break;
      }
      const response = await submit(tenant, ranges, at === requests.length - 1, since ?? erasures[0]);
      archive = response;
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
  const { archived, revertible, outage, locked, oldData } = archive ?? {};
  if (archived === false) problems.push(incomplete('the purge of the archive is not confirmed'));
  if (locked) problems.push(incomplete(describeLocked(locked)));
  return { erased, erasures, archived, revertible, outage, locked, oldData, problems };
}

function checkRemaining({ blocked, erasable }: Pick<Plan, 'blocked' | 'erasable'>): readonly CheckResult[] {
  const causes = [...blocked];
  if (erasable > 0) causes.push(['repeat the erasure', erasable]);
  return causes.map(([cause, count]) => incomplete(`${counted(count, 'payload')} not erased: ${cause}`));
}

const incomplete = (message: string): CheckResult => ({ name: 'erasure', status: 'incomplete', message });
