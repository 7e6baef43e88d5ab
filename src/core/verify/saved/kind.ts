// What every kind of saved proof receives and returns. replay.ts lists the kinds.
import { QedError } from '../../base/errors.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { readTenantKey } from '../../protocol/proofs/listed-entry.ts';
import { type PayloadCounts } from '../../protocol/proofs/payloads.ts';
import { type Snapshot } from '../../protocol/proofs/proof.ts';
import { blind, tenantFromKey, type Tenant, type TenantKey } from '../../protocol/tenant.ts';
import { inclusionCheck, passed, type Check } from '../checks.ts';
import { type Caveat } from '../caveats.ts';
import { type LoggedEvent } from '../logged-event.ts';
import { type LabelQuery } from '../queries/label-run.ts';
import { type EventPage, type Query, type QueryContext } from '../queries/query.ts';

/** The caller's own request. An attacker can edit the request in a file. */
export interface Expected {
  /** SHA-256 of the expected payload. Default: taken from the file. */
  readonly eventDigest?: Uint8Array | undefined;
  /** The expected version. Default: taken from the file. */
  readonly version?: number | undefined;
  /** The label query whose whole result is expected. Default: taken from the file. */
  readonly label?: LabelQuery | undefined;
  /** The expected search. A file can prove only one that consists of labels and exact terms. */
  readonly query?: string | undefined;
  /** The first and last UTC day of that search, as YYYY-MM-DD. Default: no period. */
  readonly since?: string | undefined;
  readonly until?: string | undefined;
  /** The rules that `label` relies on, because it stands for the field terms of a search. */
  readonly rules?: readonly string[] | undefined;
  /** The tenant of that event or label. Default: the default tenant. */
  readonly tenant?: string | TenantKey | undefined;
  /** Requires the payloads that had not expired at this past date. */
  readonly payloadsAsOf?: Date | undefined;
}

export interface SavedEvents {
  /**
   * The file's events. Undefined if they take more than 32 MiB, because a file can be larger than
   * memory.
   */
  readonly events: readonly LoggedEvent[] | undefined;
  readonly eventCount: number;
  readonly payloads: PayloadCounts;
}

export interface SavedContext extends QueryContext {
  readonly snapshot: Snapshot;
  readonly expected: Expected;
  /** The events of the pages so far. */
  readonly tally: () => SavedEvents;
  /** The rules that have derived a label of those events. */
  readonly derivedNames: () => ReadonlySet<string>;
}

export interface Statement<Content> {
  readonly content: Content;
  readonly checks: readonly Check[];
  /** What the file's request decided, because the caller did not specify it. */
  readonly assumed?: 'event' | 'label' | undefined;
  /** What the file cannot prove. */
  readonly caveats?: readonly Caveat[];
}

export type SavedQuery<Content> = Query<Statement<Content>, EventPage>;

export function formatTenant(tenant: Tenant | undefined): unknown {
  return tenant ? { name: tenant.name, key: encodeHex(tenant.key) } : null;
}

export function readTenant(hash: Hash, json: unknown): Tenant | undefined {
  return json === null ? undefined : tenantFromKey(hash, readTenantKey(json));
}

/**
 * The error for a file of a named tenant, if the request names none. An intact file of a named
 * tenant neither proves nor contradicts a request without a tenant.
 */
export function tenantOmitted({ name }: Pick<Tenant, 'name'>): QedError {
  return new QedError(
    'tenant-unproven',
    `could not verify: the file is for the tenant ${JSON.stringify(name)}, but none was specified`,
    {
      hint: 'If you expect that tenant, specify it, as with --tenant.',
    },
  );
}

/** Compares only the name. `tenantChecks` compares the key. */
export function isExpectedTenant(found: Tenant | undefined, expected: Expected['tenant']): boolean {
  return found?.name === (typeof expected === 'object' ? expected.name : expected);
}

/** A rebuilt log has new tenant keys, so another key does not show that a file is false. */
export const OTHER_KEY_MEANING = 'The log may have been rebuilt since, or the file is for another tenant';

/** The digest under which the expected event is logged. */
export function expectedDigest(hash: Hash, { eventDigest, tenant }: Expected): Uint8Array | undefined {
  if (!eventDigest) return undefined;
  if (typeof tenant !== 'string') return blind(hash, eventDigest, tenant && tenantFromKey(hash, tenant));
  throw new QedError(
    'tenant-key-missing',
    "cannot verify the membership of a tenant's event without the tenant key",
    {
      hint: 'Specify an API key that is bound to the tenant, or its last part, after "~", as with --tenant-key.',
    },
  );
}

export function alreadyBlinded(): QedError {
  return new QedError('bad-request', 'cannot verify the tenant: the proof is for the digest as given', {
    hint: 'Specify the payload or its SHA-256, or verify a blinded digest without a tenant.',
  });
}

export function presenceCheck(
  event: { readonly eventDigest: Uint8Array; readonly version: number },
  last: number,
  { version = last }: Expected,
): Check {
  if (version >= event.version && version <= last) return inclusionCheck(event.eventDigest, event.version);
  // The event may also have been logged earlier, so this is not a proof of absence.
  return {
    name: 'event',
    status: 'incomplete',
    message: `the proof covers versions ${event.version} to ${last}, not ${version}`,
  };
}

/**
 * The tenant check of a file. Any invented key yields empty chains, so the key in a file cannot
 * prove an empty result.
 */
export function tenantChecks(
  tenant: Tenant | undefined,
  hasEvents: boolean,
  request: Expected,
): readonly Check[] {
  if (!tenant) return [];
  const name = JSON.stringify(tenant.name);
  if (typeof request.tenant === 'object') {
    if (equalBytes(tenant.key, request.tenant.key))
      return [passed('tenant', `${name}, by the given tenant key`)];
    const message = `the file has another tenant key for ${name} than the given one. ${OTHER_KEY_MEANING}`;
    return [{ name: 'tenant', status: 'incomplete', code: 'tenant-unproven', message }];
  }
  const message = `${name} (id ${encodeHex(tenant.id)}), unconfirmed without the tenant key`;
  return [
    hasEvents
      ? passed('tenant', message)
      : { name: 'tenant', status: 'incomplete', code: 'tenant-key-missing', message },
  ];
}
