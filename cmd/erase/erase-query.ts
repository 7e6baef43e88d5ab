// Erases the matches of a search. The log is the only state, so another run erases what remains.
import { errorTable, QedError, usage } from '../../src/base/errors.ts';
import {
  checkFromError,
  decideVerdict,
  type CheckResult,
  type ScopedVerdict,
  type Verdict,
} from '../../src/base/verdict.ts';
import { type Client } from '../../src/client/client.ts';
import { tenantOrAll } from '../../src/client/read-scope.ts';
import { type Match, type SearchStatus } from '../../src/client/search/api.ts';
import { tenantName, type TenantOption } from '../../src/client/session.ts';
import { countVersions, erasureEvent } from '../../src/protocol/system-events/erasure.ts';
import { requireComplete } from '../../src/verify/checks.ts';
import { type IndexReliance } from '../../src/verify/index-reliance.ts';
import { counted } from '../client/print-events.ts';
import { readPolicies } from '../retention/retention-policies.ts';
import { hasSalt } from './guessable.ts';
import { splitErasures, type Ranges } from './ranges.ts';

export const SAMPLES_MAX = 5;
const FIELDS_MAX = 100;
export const VERSIONS_MAX = 10_000_000;
export const INCOMPLETE_HINT =
  'An incomplete search erases nothing. Try another node, or erase lost payloads with --version.';

export interface Selection {
  /** Must have no tenant of its own, because policies are inherited. */
  readonly client: Client;
  /** Undefined for all tenants. */
  readonly tenant: TenantOption | undefined;
  readonly query: string;
  readonly now: number;
}

export interface Plan {
  readonly status: SearchStatus;
  /** The first `VERSIONS_MAX` matches, erasable or not, in ascending order. */
  readonly matched: readonly number[];
  readonly erasable: number;
  /** How many of the erasable events are unsalted, and in the default tenant. */
  readonly guessable: number;
  /** The erasable versions in ascending order, by tenant. */
  readonly versions: ReadonlyMap<string | undefined, readonly number[]>;
  /** Counts the other matches that have a payload, by cause. */
  readonly blocked: ReadonlyMap<string, number>;
  readonly samples: readonly Match[];
  readonly indexedFields: ReadonlySet<string>;
}

export async function planErasure({ client, tenant, query, now }: Selection): Promise<Plan> {
  const search = client.search(query, { ...tenantOrAll(tenant), order: 'asc', system: false, strict: true });
  const policies = new Map<string | undefined, Policies>();
  const versions = new Map<string | undefined, number[]>();
  const blocked = new Map<string, number>();
  const indexedFields = new Set<string>();
  const samples: Match[] = [];
  const matched: number[] = [];
  let erasable = 0;
  let guessable = 0;
  for await (const match of search) {
    if (matched.length < VERSIONS_MAX) matched.push(match.version);
    // An expired payload may still be on a disk.
    if (match.payload === 'erased' || match.payload === 'not-stored') continue;
    const name = tenantName(tenant) ?? match.tenant;
    if (!policies.has(name)) policies.set(name, await readPolicies(client, tenant ?? name, now));
    const cause =
      erasable < VERSIONS_MAX ? obstacleTo(match, policies.get(name)!, now) : 'too many for one run';
    if (cause !== undefined) {
      blocked.set(cause, (blocked.get(cause) ?? 0) + 1);
      continue;
    }
    if (!versions.has(name)) versions.set(name, []);
    versions.get(name)!.push(match.version);
    if (name === undefined && !hasSalt(match.event)) guessable++;
    if (++erasable <= SAMPLES_MAX) samples.push(match);
    if (indexedFields.size < FIELDS_MAX) for (const field of fieldsOf(match)) indexedFields.add(field);
  }
  requireComplete({ trust: client.trust }, search.status.verdict.checks, INCOMPLETE_HINT);
  if (tenant !== undefined && search.status.isScopeEmpty)
    throw usage(`the tenant ${JSON.stringify(tenantName(tenant))} has no events`, {
      hint: 'Check --tenant.',
    });
  return { status: search.status, matched, erasable, guessable, versions, blocked, samples, indexedFields };
}

type Policies = Awaited<ReturnType<typeof readPolicies>>;

function obstacleTo({ time }: Match, { heldBy, minimumAgeInForceMs: age }: Policies, now: number) {
  if (heldBy !== null) return `legal hold of version ${heldBy}`;
  return age > 0 && time + age > now ? 'minimum age (see qed retention show)' : undefined;
}

function fieldsOf({ labels = [] }: Match): readonly string[] {
  return labels.map((label) => label.split(':', 1)[0]!).filter((name) => name !== 'qed');
}

interface ArchiveStatus {
  readonly archived: boolean | null;
  readonly locked?: Locked | undefined;
}

interface Eraser {
  readonly reason: string;
  /**
   * Logs one erasure, and confirms it through the selection's client, so the final search cannot
   * precede it. Only the last one needs to wait for the archive, and it reports the locks for all
   * erasures from the version `since`.
   */
  readonly submit: (
    tenant: string | undefined,
    ranges: Ranges,
    isLast: boolean,
    since: number | undefined,
  ) => Promise<ArchiveStatus & { readonly version: number; readonly verdict: Verdict }>;
  /** Waits for the erasures up to `version`, and reports the locks of those from `since`. */
  readonly awaitArchive: (since: number, version: number) => Promise<ArchiveStatus>;
}

/** Objects of the archive that may still have the payloads. `until` is null under a legal hold. */
export interface Locked {
  readonly objects: number;
  readonly until: number | null;
}

export function describeLocked({ objects, until }: Locked): string {
  const end = until === null ? 'its legal hold is lifted' : new Date(until).toISOString();
  return `Object Lock retains ${counted(objects, 'object')} of the archive that may contain the payloads, until ${end}. The leader's daily sweep then deletes them`;
}

export interface QueryResult {
  readonly verdict: ScopedVerdict & IndexReliance;
  /** The number of payloads. */
  readonly erased: number;
  /** See `Plan`. */
  readonly guessable: number;
  /** The versions of the confirmed erasure events. */
  readonly erasures: readonly number[];
  /** Null without an archive; undefined if it was not checked. */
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

/** No query finds the payloads of an earlier run any more, but the archive may still have them. */
async function earlierErasures({ client, tenant }: Selection, reason: string): Promise<Earlier> {
  const search = client.search('label:qed:erasure', { ...tenantOrAll(tenant), order: 'asc' });
  let earlier: Earlier = {};
  for await (const { version, event } of search) {
    const isSame = event !== undefined && erasureEvent.decode(event)?.reason === reason;
    earlier = { first: version, ...(isSame && { firstWithReason: version }), ...earlier, last: version };
  }
  requireComplete({ trust: client.trust }, search.status.verdict.checks, INCOMPLETE_HINT);
  return earlier;
}

async function submitAll({ versions }: Plan, earlier: Earlier, { submit, awaitArchive }: Eraser) {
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
      const response = await submit(tenant, ranges, at === requests.length - 1, since ?? erasures[0]);
      ({ archived, locked } = response);
      problems.push(...response.verdict.checks.filter(({ status }) => status !== 'verified'));
      if (problems.length > 0) break;
      erasures.push(response.version);
      erased += countVersions(ranges);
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
  if (erasable > 0) causes.push(['repeat the command', erasable]);
  return [
    ...status.verdict.checks,
    ...causes.map(([cause, count]) => incomplete(`${counted(count, 'payload')} not erased: ${cause}`)),
  ];
}

const incomplete = (message: string): CheckResult => ({ name: 'erasure', status: 'incomplete', message });
