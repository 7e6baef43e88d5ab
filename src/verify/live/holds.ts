// Reads from the logged retention policies which tenants are under a legal hold.
import { hasCode, QedError, reasonOf } from '../../base/errors.ts';
import { Lru, shared } from '../../base/lru.ts';
import { decodeHex, encodeHex } from '../../crypto/encoding.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { PAGE_EVENTS_MAX } from '../../protocol/proofs/chain-query.ts';
import { type ChainQuery } from '../../protocol/proofs/chain-verify.ts';
import { headerOf } from '../../protocol/proofs/listed-entry.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { EMPTY_VIEW, type LogView } from '../../protocol/system-events/log-view.ts';
import { heldSince, retentionEvent } from '../../protocol/system-events/retention.ts';
import { DEFAULT_TENANT_ID, TENANT_ID_BYTES } from '../../protocol/tenant.ts';
import { chainPages } from '../queries/chain.ts';
import { type HoldStarts, type TenantReference } from '../queries/query.ts';
import { queryContext, runPages } from './run-query.ts';
import { mapConcurrently } from './map-concurrently.ts';
import { type AcceptedSnapshot, type VerifierSession } from './session.ts';

const DEFAULT_TENANT: TenantReference = { id: encodeHex(DEFAULT_TENANT_ID), tenant: undefined };
const TENANTS_CACHED_MAX = 10_000;

/** The policies by tenant ID. All pages of a read share them, because they share a snapshot. */
const caches = new WeakMap<AcceptedSnapshot, Lru<string, Promise<readonly VerifiedEvent[]>>>();

/** The holds that are in force in `pinned`. */
export async function readHolds(
  session: VerifierSession,
  tenants: readonly TenantReference[],
  pinned: AcceptedSnapshot,
  signal: AbortSignal | undefined,
): Promise<HoldStarts> {
  const cache = caches.get(pinned) ?? new Lru(TENANTS_CACHED_MAX);
  caches.set(pinned, cache);
  const to = pinned.signedSnapshot.snapshot.version;
  const policiesOf = (tenant: TenantReference) =>
    shared(cache, tenant.id, () => readChain(session, { ...policyChain(tenant), to }, signal));

  const logWide = await policiesOf(DEFAULT_TENANT);
  const starts = await mapConcurrently(tenants, async (tenant) => {
    const own = tenant.id === DEFAULT_TENANT.id ? [] : await policiesOf(tenant);
    const view = [...logWide, ...own].sort((a, b) => a.version - b.version).reduce(applyPolicy, EMPTY_VIEW);
    return [tenant.id, heldSince(view, decodeHex(tenant.id, TENANT_ID_BYTES)!)] as const;
  });
  return new Map(starts);
}

/** A bound credential may not select by ID, but it always has the name. */
function policyChain({ id, tenant }: TenantReference): ChainQuery {
  if (tenant || id === DEFAULT_TENANT.id) return { tenant, chains: [{ kind: KIND.retention }] };
  return { chains: [{ kind: KIND.retention, tenantId: id }] };
}

async function readChain(
  session: VerifierSession,
  chain: ChainQuery,
  signal: AbortSignal | undefined,
): Promise<readonly VerifiedEvent[]> {
  const query = chainPages(chain, PAGE_EVENTS_MAX, queryContext(session));
  const policies: VerifiedEvent[] = [];
  try {
    for await (const { events } of runPages(session, query, { signal })) policies.push(...events);
  } catch (cause) {
    // The caller did not write this request, so a refusal is no mistake of theirs.
    if (!hasCode(cause, 'bad-request', 'forbidden')) throw cause;
    throw new QedError(
      'result-incomplete',
      `cannot check expired payloads for a legal hold: ${reasonOf(cause)}`,
      {
        hint: 'Try another node, or upgrade this one.',
        cause,
      },
    );
  }
  return policies;
}

function applyPolicy(view: LogView, event: VerifiedEvent): LogView {
  const { version, time, payload } = event;
  const subject = `the retention policy of version ${version}`;
  if (!payload) throw new QedError('payload-withheld', `the log withheld ${subject}`);
  const policy = retentionEvent.decode(payload);
  const after =
    policy && retentionEvent.apply!(policy, { version, time, tenantId: headerOf(event).tenantId }, view);
  if (typeof after !== 'object') throw new QedError('log-invalid', `${subject} is malformed`);
  return after;
}
