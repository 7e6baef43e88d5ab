import { append, openState, retentionRequest, START } from '../../../testutils/fixtures/test-state.ts';
import { SKEW_MS } from '../../core/protocol/limits.ts';
import { ImmutableMap } from '../../core/protocol/system-events/immutable-map.ts';
import { EMPTY_VIEW, type RetentionPolicy } from '../../core/protocol/system-events/log-view.ts';
import { retentionEvent } from '../../core/protocol/system-events/retention.ts';
import { DEFAULT_TENANT_ID } from '../../core/protocol/tenant.ts';
import { ExpiryJudge, hasSuspension, needsOwnExpiry, retentionOf } from './retention.ts';

const EXPIRY = START + 1_000;

it.each([
  ['without an expiry', { expiresAt: 0 }, 'required'],
  ['before its expiry', { cutoff: EXPIRY - 1 }, 'required'],
  ['without a cutoff', { cutoff: 0 }, 'required'],
  ['at its expiry', {}, 'deletable'],
  ['after an erasure, despite a later hold', { expiresAt: 0, isErased: true, holdAt: START }, 'deletable'],
  ['under a hold from before its expiry', { holdAt: EXPIRY - 1 }, 'required'],
  ['under a hold from after its expiry', { holdAt: EXPIRY }, 'optional'],
  ['under a hold that is dated in the future', { holdAt: EXPIRY + SKEW_MS + 1 }, 'required'],
])('judges a payload %s', async (_name, given, expected) => {
  const defaults = { expiresAt: EXPIRY, cutoff: EXPIRY, isErased: false, holdAt: 0 };
  const { cutoff, holdAt, ...event } = { ...defaults, ...given };
  const state = await openState();
  if (holdAt > 0) await append(state, retentionRequest({ hold: true }), holdAt);
  expect(retentionOf({ ...event, version: 0, tenantId: DEFAULT_TENANT_ID }, state.view, cutoff)).toBe(
    expected,
  );
});

it.each([
  ['an extension that began just before it', {}, EXPIRY - 1, true],
  ['an extension that began over a day before it', {}, EXPIRY - 86_400_001, false],
  ['an extension that began at it', {}, EXPIRY, false],
  ['an extension that has ended', { keepUntil: EXPIRY }, EXPIRY - 1, false],
  ['a hold, which keeps every payload', { hold: true }, EXPIRY - 1, false],
])("needs more than a file's deadline only in doubt, with %s", (_name, given, time, expected) => {
  const policy = { hold: false, lifetimeMs: 1, minimumAgeMs: 0, keepUntil: 2 * EXPIRY, ...given };
  const context = { version: 1, time, tenantId: DEFAULT_TENANT_ID };
  const view = retentionEvent.apply!({ ...policy, salt: new Uint8Array(16) }, context, EMPTY_VIEW);
  const event = { version: 0, tenantId: DEFAULT_TENANT_ID, expiresAt: EXPIRY };
  expect(needsOwnExpiry(event, view, EXPIRY)).toBe(expected);
});

it('knows whether any expiry is suspended without visiting the policies', () => {
  let view = EMPTY_VIEW;
  let version = 0;
  function log(tenant: number, policy: Partial<RetentionPolicy>): void {
    const payload = { hold: false, lifetimeMs: 1, minimumAgeMs: 0, ...policy, salt: new Uint8Array(16) };
    const context = { version: version++, time: START, tenantId: DEFAULT_TENANT_ID.map(() => tenant) };
    view = retentionEvent.apply!(payload, context, view);
  }
  const isSuspendedAt = (cutoff: number) => hasSuspension({ ...view, policies: undefined as never }, cutoff);
  for (const tenant of [0, 1, 1]) log(tenant, { hold: true });
  for (const tenant of [2, 1]) log(tenant, {});
  expect(isSuspendedAt(EXPIRY)).toBe(true);
  log(0, {});
  expect(isSuspendedAt(START)).toBe(false);
  log(1, { keepUntil: EXPIRY });
  log(2, {});
  expect([EXPIRY - 1, EXPIRY].map(isSuspendedAt)).toEqual([true, false]);
});

describe('expiry beside many plans', () => {
  const DAY = 86_400_000;
  const idOf = (tenant: number) =>
    Uint8Array.from(DEFAULT_TENANT_ID)
      .fill(1)
      .with(0, tenant >> 8)
      .with(1, tenant);

  /** Each tenant has one expired event, whose extension ends within the day after `END`. */
  const END = START + 365 * DAY;
  function extendedTenants(count: number) {
    const judge = new ExpiryJudge();
    const tenants = Array.from({ length: count }, (_, tenant) => tenant);
    const untilOf = (tenant: number) => END + Math.floor((tenant * DAY) / count);
    let view = EMPTY_VIEW;
    function setPlan(tenant: number, keepUntil = untilOf(tenant)): void {
      const extensions = [{ before: 1, until: keepUntil }];
      const policy = { hold: false, lifetimeMs: 1, minimumAgeMs: 0, keepUntil, extensions };
      const context = { version: view.policySummary.changedAt + 2, time: START, tenantId: idOf(tenant) };
      view = retentionEvent.apply!({ ...policy, salt: new Uint8Array(16) }, context, view);
    }
    for (const tenant of tenants) setPlan(tenant);
    const keptAt = (cutoff: number) =>
      tenants.filter(
        (tenant) =>
          !judge.isDeletable({ tenantId: idOf(tenant), version: 0, expiresAt: EXPIRY }, view, cutoff),
      ).length;
    return { setPlan, keptAt, revision: (cutoff: number) => judge.revision(view, cutoff) };
  }

  it.each([10, 1_000])('reads no policy of %i while plans change, and wakes for a release', (count) => {
    const { setPlan, keptAt, revision } = extendedTenants(count);
    const initial = revision(EXPIRY);
    expect(keptAt(EXPIRY)).toBe(count);
    setPlan(1);
    setPlan(count);
    const reads = jest.spyOn(ImmutableMap.prototype, 'get');
    const [unchanged, calls] = [revision(EXPIRY + DAY), reads.mock.calls.length];
    reads.mockRestore();
    expect([unchanged, calls]).toEqual([initial, 0]);
    setPlan(count, 0);
    expect(revision(EXPIRY + DAY)).toBe(initial);
    setPlan(1, 0);
    expect([revision(EXPIRY + DAY), keptAt(EXPIRY + DAY)]).toEqual([initial + 1, count - 1]);
  });

  it.each([10, 1_000])('needs three passes for %i extensions that end on one day', (count) => {
    const { keptAt, revision } = extendedTenants(count);
    let last = revision(EXPIRY);
    const kept = [keptAt(EXPIRY)];
    for (let cutoff = END; cutoff <= END + DAY; cutoff += 60_000) {
      if (revision(cutoff) === last) continue;
      last = revision(cutoff);
      kept.push(keptAt(cutoff));
    }
    expect(kept).toEqual([count, count - 1, count / 2 - 1, 0]);
  });
});
