import {
  bulksOf,
  countsAtEnd,
  eventsOf,
  eventsOfTenant,
  EXPORTED_RANK,
  furtherEvents,
  LEAVER,
  logTimeOf,
  NOW,
  plans,
  sessionStartAt,
  SMALL,
  SMALL_EVENTS,
  STEPS,
  tenantRankAt,
  TENANTS,
} from './shape.ts';

const bulksFor = (size: number) => Array.from({ length: STEPS }, (_, step) => bulksOf(step, size)).flat();

describe('the shape of a SaaS', () => {
  it.each([20_000, 1e6, 10e6])('sends each of %d events once, and the same small tenant', (size) => {
    const bulks = bulksFor(size);
    expect([...bulks.map(({ first }) => first), size]).toEqual([0, ...bulks.map(({ end }) => end)]);
    expect(bulks.filter(({ first, end, small }) => end - first + small.length > 10_000)).toEqual([]);
    expect(bulks.flatMap(({ small }) => small)).toEqual(SMALL_EVENTS);
  });

  it('lets half of the events expire by their plans, and a third of the small tenant', () => {
    const size = 20_000;
    const lifetimes = new Map(Array.from(plans(), ({ tenant, lifetimeMs }) => [tenant, lifetimeMs]));
    const expired = bulksFor(size).flatMap((bulk) =>
      eventsOf(bulk, size).filter(({ tenant }) => logTimeOf(bulk.step) + lifetimes.get(tenant)! <= NOW),
    );
    expect(countsAtEnd(size).expired).toBe(expired.length);
    expect(expired.length / size).toBeCloseTo(0.5, 1);
    expect(expired.filter(({ tenant }) => tenant === SMALL.tenant)).toHaveLength(SMALL_EVENTS.length / 3);
  });

  it("counts an erased tenant's events as erased, whether they have expired or not", () => {
    const size = 20_000;
    const events = [...eventsOfTenant(1, size)];
    const expired = events.filter(({ isExpired }) => isExpired).length;
    const before = countsAtEnd(size);
    expect(countsAtEnd(size, 1)).toEqual({
      live: before.live - (events.length - expired),
      expired: before.expired - expired,
      erased: events.length,
    });
  });

  it('has distinct events of about 250 bytes, which occur before they are logged', () => {
    const [bulk] = bulksOf(STEPS - 1, 100_000);
    const texts = eventsOf(bulk!, 100_000).map(({ text }) => text);
    const times = texts.map((text) => Date.parse((JSON.parse(text) as { occurredAt: string }).occurredAt));
    expect(new Set(texts).size).toBe(texts.length);
    expect(texts.join('').length / texts.length).toBeCloseTo(250, -2);
    expect(Math.max(...times)).toBeLessThanOrEqual(logTimeOf(STEPS - 1));
  });

  it('finds the events of one tenant, and of one session, as they were sent', () => {
    const size = 100_003;
    const sent = bulksFor(size).flatMap((bulk) => eventsOf({ ...bulk, small: [] }, size));
    const textsOf = (events: Iterable<{ text: string }>) => Array.from(events, ({ text }) => text);
    expect(textsOf(eventsOfTenant(3, size))).toEqual(
      textsOf(sent.filter(({ tenant }) => tenant === 'org_3')),
    );
    for (const number of [0, 1_283, size - 1]) expect(sent).toContainEqual(sessionStartAt(number, size));
    const withEmail = sent.filter(({ text }) => text.includes(LEAVER.email));
    expect(new Set(withEmail.map(({ tenant }) => tenant))).toEqual(new Set([LEAVER.tenant]));
  });

  it('continues a log with distinct events, of which none belongs to a checked tenant', () => {
    const events = furtherEvents(1e6, 1e6).take(200_000).toArray();
    const checked = [SMALL.tenant, LEAVER.tenant, `org_${EXPORTED_RANK}`];
    expect(events.filter(({ tenant }) => checked.includes(tenant))).toEqual([]);
    expect(new Set(events.map(({ text }) => text)).size).toBe(events.length);
  });

  it('spreads a million events over nearly all tenants, by the law of Zipf', () => {
    const counts = new Uint32Array(TENANTS + 1);
    for (let number = 0; number < 1e6; number += 8) counts[tenantRankAt(number)]!++;
    expect(counts.filter(Boolean).length).toBeGreaterThan(0.99 * TENANTS);
    expect(counts[10]! / counts[100]!).toBeCloseTo(10, 0);
  });
});
