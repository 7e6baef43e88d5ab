import { createTenantRateLimit } from './tenant-rate-limit.ts';

it('admits one second of events at once, then the rate', () => {
  let time = 0;
  const charge = createTenantRateLimit(10, () => time);
  charge(1);
  time = 900;
  for (let at = 0; at < 10; at++) charge(1);
  expect(() => charge(1, [undefined])).toThrow('rate limit of 10');
  time += 100;
  charge(1);
  expect(() => charge(1)).toThrow('rate limit of 10');
});

it('admits an oversized bulk and delays the next request in proportion', () => {
  let time = 0;
  const charge = createTenantRateLimit(10, () => time);
  charge(59);
  expect(() => charge(1)).toThrow(expect.objectContaining({ retryAfterSeconds: 5 }) as Error);
  time = 4_999;
  expect(() => charge(1)).toThrow('rate limit');
  time = 5_000;
  charge(1);
});

it('charges no tenant of a rejected or refunded request', () => {
  const charge = createTenantRateLimit(1, () => 0);
  const refund = charge(1, ['a']);
  expect(() => charge(2, ['b', 'a'])).toThrow('rate limit');
  refund();
  charge(2, ['b', 'a']);
});

it('bounds its table without forgetting a debt', () => {
  let time = 0;
  const charge = createTenantRateLimit(1, () => time, 2);
  charge(3, ['a', 'a', 'b']);
  expect(() => charge(1, ['c'])).toThrow('too many tenants');
  time = 1_000;
  charge(1, ['c']);
  expect(() => charge(1, ['a'])).toThrow('rate limit');
});
