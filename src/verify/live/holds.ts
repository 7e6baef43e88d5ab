// Reads from the logged retention policies whose expiry is suspended, by a legal hold or a longer
// lifetime. The policies come from the index, so those that a scan finds are compared with it.
import { hasCode, QedError, reasonOf, assert } from '../../base/errors.ts';
import { Lru, shared } from '../../base/lru.ts';
import { decodeHex, encodeHex } from '../../crypto/encoding.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { PAGE_EVENTS_MAX } from '../../protocol/proofs/chain-query.ts';
import { type ChainQuery } from '../../protocol/proofs/chain-verify.ts';
import { headerOf } from '../../protocol/proofs/listed-entry.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { EMPTY_VIEW, type LogView } from '../../protocol/system-events/log-view.ts';
import { suspensionOf, retentionEvent } from '../../protocol/system-events/retention.ts';
import { DEFAULT_TENANT_ID, TENANT_ID_BYTES, tenantIdOf } from '../../protocol/tenant.ts';
import { chainPages } from '../queries/chain.ts';
import { type TenantReference, type ScannedPolicy } from '../queries/query.ts';
import { queryContext, runPages } from './run-query.ts';
import { mapConcurrently } from './map-concurrently.ts';
import { type AcceptedSnapshot, type HoldReader, type RecordedSession } from './session.ts';

const DEFAULT_TENANT: TenantReference = { id: encodeHex(DEFAULT_TENANT_ID), tenant: undefined };
const TENANTS_CACHED_MAX = 10_000;

type PolicyChains = Lru<string, Promise<readonly VerifiedEvent[]>>;

export function createHoldReader(sessionOf: () => RecordedSession): HoldReader {
  /** The policies by tenant ID. All pages of a read share them, because they share a snapshot. */
  const caches = new WeakMap<AcceptedSnapshot, PolicyChains>();
  /** The scanned policies that are not compared yet. Most calls never need a hold. */
  const unchecked: ScannedPolicy[] = [];
  let isUsed = false;

  function policiesOf(tenant: TenantReference, pinned: AcceptedSnapshot, signal: AbortSignal | undefined) {
    const cache: PolicyChains = caches.get(pinned) ?? new Lru(TENANTS_CACHED_MAX);
    caches.set(pinned, cache);
    const to = pinned.signedSnapshot.snapshot.version;
    return shared(cache, tenant.id, () => readChain(sessionOf(), { ...policyChain(tenant), to }, signal));
  }

  async function compare(pinned: AcceptedSnapshot, signal: AbortSignal | undefined): Promise<void> {
    await mapConcurrently(unchecked, async (policy) => {
      const chain = await policiesOf(await tenantOfPolicy(sessionOf(), policy), pinned, signal);
      if (!chain.some(({ version }) => version === policy.version))
        throw new QedError(
          'log-invalid',
          `the retention policy of version ${policy.version} is missing from its chain`,
        );
    });
    // Clear the list only after success: a search that follows the log retries after an outage, and
    // must then compare the same policies.
    unchecked.length = 0;
  }

  return {
    async suspensionsOf(tenants, pinned, signal) {
      isUsed = true;
      await compare(pinned, signal);
      const logWide = await policiesOf(DEFAULT_TENANT, pinned, signal);
      const suspensions = await mapConcurrently(tenants, async (tenant) => {
        const own = tenant.id === DEFAULT_TENANT.id ? [] : await policiesOf(tenant, pinned, signal);
        const view = [...logWide, ...own]
          .sort((a, b) => a.version - b.version)
          .reduce(applyPolicy, EMPTY_VIEW);
        return [tenant.id, suspensionOf(view, decodeHex(tenant.id, TENANT_ID_BYTES)!)] as const;
      });
      return new Map(suspensions);
    },
    async crossCheck(policies, pinned, signal) {
      unchecked.push(...policies);
      if (isUsed) await compare(pinned, signal);
    },
  };
}

/**
 * The tenant that a policy's payload names. The header is not used, because the log could file a
 * hold under another ID.
 */
async function tenantOfPolicy(session: RecordedSession, policy: ScannedPolicy): Promise<TenantReference> {
  const { tenant: name } = decodePolicy(policy);
  if (name === null) return DEFAULT_TENANT;
  const tenant = await session.resolveTenant(name);
  return { id: encodeHex(tenantIdOf(tenant)), tenant };
}

/**
 * The query for a tenant's retention policies. A bound credential may not select by ID, but it
 * always has the name.
 */
function policyChain({ id, tenant }: TenantReference): ChainQuery {
  if (tenant || id === DEFAULT_TENANT.id) return { tenant, chains: [{ kind: KIND.retention }] };
  return { chains: [{ kind: KIND.retention, tenantId: id }] };
}

async function readChain(
  session: RecordedSession,
  chain: ChainQuery,
  signal: AbortSignal | undefined,
): Promise<readonly VerifiedEvent[]> {
  const query = chainPages(chain, PAGE_EVENTS_MAX, queryContext(session));
  const policies: VerifiedEvent[] = [];
  try {
    for await (const { events } of runPages(session, query, { signal })) policies.push(...events);
  } catch (cause) {
    // The caller did not write this request, so a refusal is not their mistake.
    if (!hasCode(cause, 'bad-request', 'forbidden')) throw cause;
    throw new QedError(
      'result-incomplete',
      `cannot check expired payloads for a legal hold or extension: ${reasonOf(cause)}`,
      {
        hint: 'Try another node.',
        cause,
      },
    );
  }
  return policies;
}

function applyPolicy(view: LogView, event: VerifiedEvent): LogView {
  const { version, time } = event;
  const after = retentionEvent.apply!(
    decodePolicy(event),
    { version, time, tenantId: headerOf(event).tenantId },
    view,
  );
  assert(typeof after === 'object', 'no retention policy is refused when it is applied');
  return after;
}

function decodePolicy({ version, payload }: Pick<VerifiedEvent, 'version' | 'payload'>) {
  const subject = `the retention policy of version ${version}`;
  if (!payload) throw new QedError('payload-withheld', `the log withheld ${subject}`);
  const policy = retentionEvent.decode(payload);
  if (!policy) throw new QedError('log-invalid', `${subject} is malformed`);
  return policy;
}
