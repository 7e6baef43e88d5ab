// Compares a successor's configuration with its predecessor's.
import { encodeHex } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { credentialStatus } from '../protocol/system-events/credential.ts';
import { type LogView } from '../protocol/system-events/index.ts';
import { effectivePolicy, minimumAgeAt } from '../protocol/system-events/retention.ts';
import { type LoggedPolicy } from '../protocol/system-events/log-view.ts';
import { tenantIdOf } from '../protocol/tenant.ts';
import { createTenantCache } from '../protocol/tenant-cache.ts';

/** Names a part of the predecessor's configuration that is not in force at this time. */
export type Difference = (config: LogView, time: number) => string | undefined;

export function differenceFrom(hash: Hash, expected: LogView): Difference {
  const parts = partsOf(hash, expected);
  let next = 0;
  return (config, time) => {
    // Resuming at the last difference keeps a take-over of many events linear.
    for (let left = parts.length; left > 0; left--, next = (next + 1) % parts.length) {
      const difference = parts[next]!(config, time);
      if (difference !== undefined) return difference;
    }
    return undefined;
  };
}

function partsOf(hash: Hash, expected: LogView): readonly Difference[] {
  const tenantOf = createTenantCache(hash, () => expected.tenantSecret);
  const idOf = ({ tenant }: { readonly tenant: string | null }) => tenantIdOf(tenantOf(tenant ?? undefined));
  const same =
    (name: string, read: (view: LogView) => unknown): Difference =>
    (config) =>
      JSON.stringify(read(config)) === JSON.stringify(read(expected)) ? undefined : name;
  // Covers the tenants of both logs: neither a new nor a dropped policy may escape a minimum.
  const minimumAge: Difference = (config, time) => {
    const ageOf = (policy: LoggedPolicy | undefined) => minimumAgeAt(policy, time);
    const isKept =
      config.policies.values().every((own) => ageOf(own) >= ageOf(effectivePolicy(expected, idOf(own)))) &&
      expected.policies.values().every((old) => ageOf(effectivePolicy(config, idOf(old))) >= ageOf(old));
    return isKept ? undefined : 'minimum age';
  };
  return [
    ...(expected.tenantSecret
      ? [same('tenant secret', ({ tenantSecret }) => tenantSecret && encodeHex(tenantSecret))]
      : []),
    ...expected.credentials
      .values()
      .map(({ name }) => same(`credential ${name}`, (view) => credentialOf(view, name))),
    // An inherited setting is no substitute for a tenant's own: it changes with the default.
    ...expected.policies
      .values()
      .map((policy) => same('retention policy', (view) => policyOf(view, idOf(policy)))),
    ...expected.rules
      .values()
      .map((rules) => same('label rules', (view) => view.rules.get(encodeHex(idOf(rules)))?.rules)),
    minimumAge,
    // An additional setting would exempt its tenant from the default.
    same('retention policy', ({ policies }) => policies.size),
    same('label rules', ({ rules }) => rules.size),
  ];
}

function credentialOf(view: LogView, name: string): unknown {
  const key = view.credentials.get(name);
  return key?.keyHash && [encodeHex(key.keyHash), key.scopes, key.tenant, credentialStatus(view, key)];
}

function policyOf(view: LogView, tenantId: Uint8Array): unknown {
  const policy = view.policies.get(encodeHex(tenantId));
  return policy && [policy.hold, policy.lifetimeMs, policy.minimumAgeMs];
}
