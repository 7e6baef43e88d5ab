import { unlinkedHeader } from '../../../testutils/fixtures/unlinked-headers.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { labelDigest } from './labels.ts';
import { payloadProblems, type PayloadClaim } from './named-payload.ts';
import { eventDigestOf, tenantFromSecret, tenantIdOf } from './tenant.ts';

function claimOf(name: string | undefined, forged: Partial<PayloadClaim['item']> = {}): PayloadClaim {
  const tenant = name === undefined ? undefined : tenantFromSecret(hash, new Uint8Array(32), name);
  const payload = encodeUtf8(`an event of ${name}`);
  const labels = ['a', 'b', 'é'];
  const links = labels.map((label) => ({
    labelDigest: labelDigest(hash, label, tenant),
    position: 0,
    previous: 0,
  }));
  const header = {
    ...unlinkedHeader(0, []),
    tenantId: tenantIdOf(tenant),
    given: links.slice(0, 1),
    derived: links.slice(1),
  };
  return {
    event: { header, eventDigest: eventDigestOf(hash, payload, tenant) },
    item: { payload, labels, tenant: name, ...forged },
    tenant,
  };
}

it.each([
  ['a tenant name', { tenant: 'other' }],
  ['its entry', { payload: encodeUtf8('other') }],
  ['label names', { labels: ['x', 'b', 'é'] }],
  ['label names', { labels: ['a', 'b', 'x'] }],
  ['label names', { labels: ['a', 'b'] }],
  ['label names', { labels: ['a', 'b', 'é', 'x'] }],
])('blames only the false claim of a page, for %s (%#)', (problem, forged) => {
  const claims = [claimOf(undefined), claimOf('acme', forged), claimOf('acme'), claimOf('zeta')];
  expect(payloadProblems(hash, claims)).toEqual([
    undefined,
    expect.stringContaining(problem),
    undefined,
    undefined,
  ]);
});
