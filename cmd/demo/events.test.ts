import { trailEvents } from '../../testutils/fixtures/realistic-trail.ts';
import { NOW } from '../../testutils/fixtures/test-server.ts';
import { auditFields } from '../../src/core/protocol/audit-event.ts';

const events = trailEvents({ length: 300 }, NOW);

it('generates the same standard events each time', () => {
  expect(trailEvents({ length: 300 }, NOW)).toEqual(events);
  for (const { salt: _salt, ...event } of events) expect(auditFields(event, NOW)).toEqual(event);
});

it('has what real trails have, already in a few hundred events', () => {
  const parties = events.flatMap(({ actor, targets }) => [actor, ...targets]);
  const nameOf = new Map(parties.map(({ id, name }) => [id, name]));
  const names = [...nameOf.values()];
  expect(Math.min(...[...nameOf.keys()].map((id) => id.length))).toBe(30);
  expect(names.length - new Set(names).size).toBe(1);
  for (const script of [/\p{Script=Han}/u, /\p{Script=Cyrillic}/u, /\p{Script=Arabic}/u])
    expect(names).toContainEqual(expect.stringMatching(script));
  expect(events.map(({ targets }) => targets.length)).toEqual(expect.arrayContaining([1, 2, 3]));
  expect(events.map(({ actor }) => actor.type)).toEqual(
    expect.arrayContaining(['agent', 'staff', 'service']),
  );
  expect(events.some(({ context }) => context.userAgent.length > 100)).toBe(true);
  expect(JSON.stringify(events)).toContain('0.0.0.0/0');
});
