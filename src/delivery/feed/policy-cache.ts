// Keeps the retention policies of the feeds' tenants from page to page, so that each is read once.
// They stay valid because the feeds read every later version, and report each change.
import { Lru } from '../../core/base/lru.ts';
import { type VerifiedEvent } from '../../core/protocol/proofs/payloads.ts';
import { type TenantReference } from '../../core/verify/queries/query.ts';
import { type InclusiveRange } from '../../core/verify/queries/range.ts';
import { FEEDS_MAX } from './list.ts';

type Policies = Promise<readonly VerifiedEvent[]>;
type ReadPolicies = (tenant: TenantReference, range: InclusiveRange) => Policies;

interface Chain {
  /** The tenant's policies up to version `readTo`. */
  policies: Policies;
  readTo: number;
  /** The version of the latest policy that a read has reported. */
  changedAt: number;
}

export class PolicyCache {
  /** The chains by tenant ID, including the default tenant's. */
  readonly #chains = new Lru<string, Chain>(FEEDS_MAX + 1);
  readonly #read: ReadPolicies;

  constructor(read: ReadPolicies) {
    this.#read = read;
  }

  noteChange(tenantId: string, version: number): void {
    const chain = this.#chains.peek(tenantId);
    if (chain) chain.changedAt = Math.max(chain.changedAt, version);
  }

  /** `latest` is the last verified version of the log, which no reported change may exceed. */
  policiesOf(tenant: TenantReference, latest: number): Policies {
    const chain = this.#chains.get(tenant.id, () => ({
      policies: Promise.resolve([]),
      readTo: -1,
      changedAt: 0,
    }));
    if (chain.changedAt > chain.readTo) {
      const added = this.#read(tenant, { from: chain.readTo + 1, to: latest });
      chain.policies = Promise.all([chain.policies, added]).then((parts) => parts.flat());
      chain.policies.catch(() => this.#chains.delete(tenant.id));
      chain.readTo = latest;
    }
    return chain.policies;
  }
}
