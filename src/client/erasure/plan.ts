// Decides which matches of a search can be erased. It changes nothing.
import { fieldsOf } from '../../core/search/display.ts';
import { ValueCounter, type ValueCounts } from '../../core/search/folds.ts';
import { readPolicies } from '../admin/retention-policies.ts';
import { type LabelReader } from '../find.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { tenantName, type TenantOption } from '../../core/verify/live/session.ts';
import { hasSalt } from './guessable.ts';

/** The fields or labels that name who acted. The first one that an event has counts. */
const ACTOR_FIELDS = ['actor.id', 'actor', 'user.id', 'user.name', 'user'];
export const SAMPLES_MAX = 5;
const FIELDS_MAX = 100;
const VERSIONS_MAX = 10_000_000;

export interface ActorCounts extends ValueCounts {
  /** The number of events that name no actor. */
  readonly missing: number;
}

export interface Plan {
  /** The number of selected events, erasable or not. */
  readonly matches: number;
  /** How many of the selected events an earlier erasure has erased. */
  readonly alreadyErased: number;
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

/**
 * Plans the erasure of the selected events, which must come in ascending order. `client` must have
 * no tenant of its own, because policies are inherited. `tenant` is the scope, if it is a named
 * tenant.
 */
export async function planErasure(
  selected: AsyncIterable<Match>,
  client: LabelReader,
  tenant: TenantOption | undefined,
  now: number,
): Promise<Plan> {
  const policies = new Map<string | undefined, Policies>();
  const versions = new Map<string | undefined, number[]>();
  const blocked = new Map<string, number>();
  const indexedFields = new Set<string>();
  const samples: Match[] = [];
  const byActor = new ValueCounter();
  let matches = 0;
  let alreadyErased = 0;
  let missing = 0;
  let erasable = 0;
  let guessable = 0;
  for await (const match of selected) {
    matches++;
    if (match.payloadStatus === 'erased') alreadyErased++;
    // An expired payload may still be on a disk.
    if (match.payloadStatus === 'erased' || match.payloadStatus === 'not-stored') continue;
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
    if (name === undefined && !hasSalt(match.payload)) guessable++;
    const actor = actorOf(match);
    if (actor === undefined) missing++;
    else byActor.add([actor]);
    if (++erasable <= SAMPLES_MAX) samples.push(match);
    if (indexedFields.size < FIELDS_MAX) for (const field of labelNamesOf(match)) indexedFields.add(field);
  }
  const actors = { ...byActor.result(), missing };
  return {
    matches,
    alreadyErased,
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
