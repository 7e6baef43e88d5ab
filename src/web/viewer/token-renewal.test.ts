import { formatBoundCredential } from '../../core/verify/live/bound-credential.ts';
import { renewalDelay, renewedToken } from './token-renewal.ts';

function tokenOf(claims: object, keyByte = 1): string {
  const body = Buffer.from(JSON.stringify({ tenant: 'acme', exp: 900, ...claims })).toString('base64url');
  return formatBoundCredential(`eyJ0.${body}.c2ln`, { name: 'acme', key: new Uint8Array(16).fill(keyByte) });
}

it('accepts only a token with the same tenant, tenant key and label', () => {
  const offer = (token: unknown) => renewedToken(tokenOf({ label: 'a' }), { type: 'qed:token', token });
  const later = tokenOf({ label: 'a', exp: 1_800 });
  expect(offer(later)).toBe(later);
  const others = [tokenOf({}), tokenOf({ label: 'a', tenant: 'globex' }), tokenOf({ label: 'a' }, 2)];
  for (const token of [...others, later.slice(0, -1), 'an-api-key', 7]) expect(offer(token)).toBeUndefined();
});

it('accepts a bare token of the same scope, and keeps the tenant key of the link', () => {
  const offer = (claims: object) =>
    renewedToken(tokenOf({}), { type: 'qed:token', token: tokenOf(claims).split('~')[0] });
  expect(offer({ exp: 1_800 })).toBe(tokenOf({ exp: 1_800 }));
  for (const claims of [{ tenant: 'globex' }, { tenant: undefined }, { tenantId: '00' }, { label: 'a' }])
    expect(offer(claims)).toBeUndefined();
});

it('renews shortly before the expiry, and never in a tight loop', () => {
  expect(renewalDelay(tokenOf({}), 0)).toBe(870_000);
  expect(renewalDelay(tokenOf({}), 1e9)).toBe(5_000);
});
