// Finds out whether a range of versions has an event whose expiry a retention policy can postpone.
import { setImmediate } from 'node:timers/promises';
import { encodeHex, equalBytes, readU64 } from '../../../core/crypto/encoding.ts';
import { HEADER_EXPIRES_AT } from '../../../core/protocol/header.ts';
import { tenantIdOf } from '../../../core/protocol/tenant.ts';
import { type ChainProof } from '../../../core/protocol/proofs/chain-proof.ts';
import { type ChainRequest } from '../../../core/protocol/proofs/chain-query.ts';
import { tenantIdIn } from '../../state/retention.ts';
import { type StateReader } from '../../state/state-machine.ts';

const HEADERS_PER_STEP = 500;
const HEADERS_MAX = 100_000;

export interface PolicyRange {
  /** Undefined for the default policy, which covers every tenant that has none of its own. */
  readonly tenant: string | undefined;
  readonly from: number;
  /** The last version, which may be beyond the end of the log. */
  readonly to: number;
}

/** Also true after `headersMax` headers without such an event, because keeping is safer. */
export async function mayHaveExpiringEvents(
  state: StateReader,
  prover: { readonly chain: (request: ChainRequest) => Promise<{ readonly proof: ChainProof }> },
  range: PolicyRange,
  headersMax = HEADERS_MAX,
): Promise<boolean> {
  const { tenant } = range;
  const { policies, tenantSecret } = state.view;
  const to = Math.min(range.to, state.balloon.size - 1);
  if (tenant !== undefined && !tenantSecret) return false;
  const ownId = tenantIdOf(state.tenantOf(tenant));
  function isExpiring(version: number): boolean {
    const header = state.entries.header(version);
    if (readU64(header, HEADER_EXPIRES_AT) === 0) return false;
    const id = tenantIdIn(header);
    return equalBytes(id, ownId) || (tenant === undefined && !policies.get(encodeHex(id)));
  }
  for (let first = range.from, read = 0; first <= to; first += HEADERS_PER_STEP, read += HEADERS_PER_STEP) {
    if (tenant !== undefined) {
      // Skip to the tenant's next event, so that the cost does not follow other tenants' events.
      const { bounds } = (await prover.chain({ tenant, from: first, to, limit: 0, payloads: false })).proof;
      if (!bounds?.first) return false;
      first = bounds.first.version;
    }
    if (read >= headersMax) return true;
    const versions = Array.from({ length: Math.min(HEADERS_PER_STEP, to - first + 1) }, (_, i) => first + i);
    if (await state.entries.loadHeaders(versions, () => versions.some(isExpiring))) return true;
    await setImmediate();
  }
  return false;
}
