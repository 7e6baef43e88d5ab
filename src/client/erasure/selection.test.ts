import { checkReason } from './selection.ts';

it.each([
  ['ann@ex.com', 'request by ann@ex.com'],
  ['actor.email=ann@ex.com', 'request by ann@ex.com.'],
  ['actor.email:ann@ex.com', 'request by <ANN@ex.com>'],
  ['actor.email=ann@ex.com', 'https://desk.example/?from=ann%40ex.com'],
  ['actor.email=ann@*', 'request by ann@ex.com'],
  ['actor.id IN (u1, u2)', "u2's request"],
  ['action=login .actor.name="Zoe\u0308 Ng"', 'Zoë Ng asked'],
  ['action=login NOT (NOT actor.id=u1)', 'u1 asked'],
  ['label:user:ann', 'Ann asked'],
  ['label:user:17', 'erases user:17'],
  ['label:ann', 'Ann asked'],
  ['customer=48213', 'customer 48213'],
  ['ip=203.0.113.7', 'sent from 203.0.113.7'],
  ['ip:203.0.113.0/24', 'sent from 203.0.113.7'],
  ['203.0.113.0/24', 'sent from 203.0.113.7'],
])('refuses to erase %s with the reason "%s"', (query, reason) => {
  expect(() => checkReason(reason, query)).toThrow('can never be erased');
});

it.each([
  ['actor.id=ann', 'annual cleanup'],
  ['actor.id=u1', 'case u1-2026'],
  ['actor.id=17', 'request 17'],
  ['label:user:2026', 'request 17 of 2026'],
  ['label:user:ann', 'user request'],
  ['actor.id=u1 NOT action=invoice', 'request 17, except each invoice'],
  ['actor.id=u1 email:* name="" agent="-"', 'request - 17'],
  ['amount>10000', 'request 10001'],
  ['', 'the tenant has left'],
])('erases %s with the reason "%s"', (query, reason) => {
  expect(() => checkReason(reason, query)).not.toThrow();
});
