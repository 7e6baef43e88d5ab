// Decides which matches of a search can be erased. It changes nothing.
import { QedError, usage } from '../../base/errors.ts';
import { fieldsOf } from '../../search/display.ts';
import { ValueCounter, type ValueCounts } from '../../search/folds.ts';
import { requireComplete, type Requirements } from '../../verify/checks.ts';
import { readPolicies } from '../admin/retention-policies.ts';
import { type LabelReader } from '../find.ts';
import { tenantOrAll } from '../read-scope.ts';
import { type Search, type SearchOptions, type SearchStatus } from '../search/api.ts';
import { type Match } from '../../search/verify/match.ts';
import { tenantName, type TenantOption } from '../../verify/live/session.ts';
import { hasSalt } from './guessable.ts';

/** The fields or labels that name who acted. The first one that an event has counts. */
const ACTOR_FIELDS = ['actor.id', 'actor', 'user.id', 'user.name', 'user'];
export const SAMPLES_MAX = 5;
const FIELDS_MAX = 100;
export const VERSIONS_MAX = 10_000_000;
export const INCOMPLETE_HINT =
  'An incomplete search erases nothing. Try another node, or erase lost payloads with qed erase --version.';

/** The part of a client that an erasure reads with. */
interface Reader extends LabelReader, Pick<Requirements, 'trust'> {
  readonly search: (query: string, options: SearchOptions) => Search;
}

export interface Selection {
  /** The client to read with. It must have no tenant of its own, because policies are inherited. */
  readonly client: Reader;
  /** The tenant to erase from: undefined for all tenants, and null for the default tenant. */
  readonly tenant: TenantOption | null | undefined;
  readonly query: string;
  readonly now: number;
  /**
   * Aborting ends the searches of `client` early, so the signal must be checked before their
   * results are used.
   */
  readonly signal?: AbortSignal | undefined;
}

export interface ActorCounts extends ValueCounts {
  /** The number of events that name no actor. */
  readonly missing: number;
}

export interface Plan {
  /** The search that found the matches. */
  readonly status: SearchStatus;
  /** The first `VERSIONS_MAX` matches, erasable or not, in ascending order. */
  readonly matched: readonly number[];
  /** The number of payloads to erase. */
  readonly erasable: number;
  /** The erasable events by who acted. A person is also named in what others did to them. */
  readonly actors: ActorCounts;
  /** How many of the erasable events are unsalted, and in the default tenant. */
  readonly guessable: number;
  /** The erasable versions in ascending order, by tenant. */
  readonly versions: ReadonlyMap<string | undefined, readonly number[]>;
  /** Counts the other matches that have a payload, by cause. */
  readonly blocked: ReadonlyMap<string, number>;
  /** The first erasable events. */
  readonly samples: readonly Match[];
  /** The names of labels, whose values remain searchable after the erasure. */
  readonly indexedFields: ReadonlySet<string>;
}

export async function planErasure(selection: Selection): Promise<Plan> {
  const { client, query, now, signal } = selection;
  const tenant = selection.tenant ?? undefined;
  const search = client.search(query, {
    ...tenantOrAll(selection.tenant),
    order: 'asc',
    system: false,
    strict: true,
  });
  const policies = new Map<string | undefined, Policies>();
  const versions = new Map<string | undefined, number[]>();
  const blocked = new Map<string, number>();
  const indexedFields = new Set<string>();
  const samples: Match[] = [];
  const matched: number[] = [];
  const byActor = new ValueCounter();
  let missing = 0;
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
    const actor = actorOf(match);
    if (actor === undefined) missing++;
    else byActor.add([actor]);
    if (++erasable <= SAMPLES_MAX) samples.push(match);
    if (indexedFields.size < FIELDS_MAX) for (const field of labelNamesOf(match)) indexedFields.add(field);
  }
  signal?.throwIfAborted();
  requireComplete({ trust: client.trust }, search.status.verdict.checks, INCOMPLETE_HINT);
  // An unproven empty result must not pass for a completed erasure.
  if (search.status.verdict.checks.some(({ code }) => code === 'log-empty'))
    throw new QedError('log-empty', `cannot erase: ${search.status.headline}`);
  if (tenant !== undefined && search.status.isScopeEmpty)
    throw usage(`the tenant ${JSON.stringify(tenantName(tenant))} has no events`, {
      hint: 'Check the name of the tenant.',
    });
  const actors = { ...byActor.result(), missing };
  return {
    status: search.status,
    matched,
    erasable,
    actors,
    guessable,
    versions,
    blocked,
    samples,
    indexedFields,
  };
}

type Policies = Awaited<ReturnType<typeof readPolicies>>;

function obstacleTo({ time }: Match, { heldBy, minimumAgeInForceMs: age }: Policies, now: number) {
  if (heldBy !== null) return `legal hold of version ${heldBy}`;
  return age > 0 && time + age > now ? 'minimum age (see qed retention show)' : undefined;
}

function actorOf(match: Match): string | undefined {
  const fields = new Map(fieldsOf(match));
  return ACTOR_FIELDS.map((name) => fields.get(name)).find(Boolean);
}

function labelNamesOf({ labels = [] }: Match): readonly string[] {
  return labels.map((label) => label.split(':', 1)[0]!).filter((name) => name !== 'qed');
}
