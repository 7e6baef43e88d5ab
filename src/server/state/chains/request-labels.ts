// Counts the labels of a request before it is proposed. Afterwards it is too late: every node must
// apply a committed record, whatever it costs.
//
// Counting derives the labels. They are kept for the batch builder, so that the proposing node
// scans each payload only once.
import { type Hash } from '../../../core/crypto/hash.ts';
import { candidateLabels, RULE_LABELS_MAX } from '../../../core/protocol/label-rules/derive.ts';
import { LABEL_BYTES_MAX, labelDigest } from '../../../core/protocol/labels.ts';
import { DISTINCT_LABELS_MAX, REQUEST_LABELS_MAX } from '../../../core/protocol/limits.ts';
import { effectiveRules } from '../../../core/protocol/system-events/label-rules.ts';
import { type LogView } from '../../../core/protocol/system-events/log-view.ts';
import { type TenantOf } from '../../../core/protocol/tenant-cache.ts';
import { tenantIdOf } from '../../../core/protocol/tenant.ts';
import { entryCountOf, labelCountOf } from '../request-codec.ts';
import { isChecked, type AppendRequest } from '../request.ts';

interface LabelContext {
  readonly hash: Hash;
  readonly view: LogView;
  readonly tenantOf: TenantOf;
}

/** The result of `candidateLabels` for each event. */
type Candidates = readonly (readonly string[])[];

/** With everything but the payloads on which they depend. */
interface Derived extends Pick<AppendRequest, 'tenants' | 'gateway'> {
  readonly view: LogView;
  readonly candidates: Candidates;
}

/** By the digests of checked requests, which determine their payloads. */
const derived = new WeakMap<Uint8Array, Derived>();

/**
 * At least the number of labels that a client request gives, or that rules derive from it. A long
 * label counts once more for every 256 characters. Infinity if there are more than
 * REQUEST_LABELS_MAX, or than DISTINCT_LABELS_MAX distinct ones. No single event has that many.
 */
export function countLabels(context: LabelContext, request: AppendRequest): number {
  const { view } = context;
  const { events, tenants, gateway } = request;
  let count = labelCountOf(request);
  if (view.rules.size === 0)
    return count > DISTINCT_LABELS_MAX && hasTooManyDistinct(request) ? Infinity : count;
  const length = entryCountOf(request);
  let { rules, digestOf } = rulesOf(context, tenants?.[0]);
  // Single appends are frequent, and even at this bound a record holds hundreds of them.
  if (length === 1) return count + rules.length * (RULE_LABELS_MAX + weightOf(events?.[0] ?? ''));
  const candidates: (readonly string[])[] = [];
  for (let i = 0; i < length; i++) {
    if (i > 0 && tenants?.[i] !== tenants?.[i - 1]) ({ rules, digestOf } = rulesOf(context, tenants?.[i]));
    const names = candidateLabels(
      { rules, payload: events?.[i] ?? undefined, range: gateway?.range },
      digestOf,
    );
    for (const name of names) count += weightOf(name);
    // A request that a node would accept must also be deliverable with a gateway's label.
    if (gateway) count -= 1;
    if (count > REQUEST_LABELS_MAX) return Infinity;
    candidates.push(names);
  }
  if (count > DISTINCT_LABELS_MAX && hasTooManyDistinct(request, candidates)) return Infinity;
  if (isChecked(request)) derived.set(request.eventDigests, { view, tenants, gateway, candidates });
  return count;
}

/** What `countLabels` has derived for this request, unless the configuration has changed since. */
export function countedLabels(view: LogView, request: AppendRequest): Candidates | undefined {
  const known = derived.get(request.eventDigests);
  const isValid =
    known?.view === view && known.tenants === request.tenants && known.gateway === request.gateway;
  return isValid ? known.candidates : undefined;
}

function hasTooManyDistinct(request: AppendRequest, candidates?: Candidates): boolean {
  const byTenant = new Map<string | undefined, Set<string>>();
  let distinct = 0;
  for (let i = 0; i < entryCountOf(request) && distinct <= DISTINCT_LABELS_MAX; i++) {
    const tenant = request.tenants?.[i];
    const seen = byTenant.get(tenant) ?? new Set<string>();
    byTenant.set(tenant, seen);
    distinct -= seen.size;
    for (const name of request.labels?.[i] ?? []) seen.add(name);
    for (const name of candidates?.[i] ?? []) seen.add(name);
    distinct += seen.size;
  }
  return distinct > DISTINCT_LABELS_MAX;
}

function rulesOf({ hash, view, tenantOf }: LabelContext, name: string | undefined) {
  const tenant = tenantOf(name);
  const digestOf = (label: string) => labelDigest(hash, label, tenant);
  return { rules: effectiveRules(view, tenantIdOf(tenant)), digestOf };
}

const weightOf = ({ length }: string | Uint8Array): number => 1 + Math.floor(length / LABEL_BYTES_MAX);
