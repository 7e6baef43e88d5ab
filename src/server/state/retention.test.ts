import { append, openState, retentionRequest, START } from '../../../testutils/fixtures/test-state.ts';
import { SKEW_MS } from '../../core/protocol/limits.ts';
import {
  EMPTY_VIEW,
  type LogView,
  type RetentionPolicy,
} from '../../core/protocol/system-events/log-view.ts';
import { retentionEvent } from '../../core/protocol/system-events/retention.ts';
import { DEFAULT_TENANT_ID } from '../../core/protocol/tenant.ts';
import { hasSuspension, retentionOf } from './retention.ts';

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
  expect(retentionOf({ ...event, tenantId: DEFAULT_TENANT_ID }, state.view, cutoff)).toBe(expected);
});

it('knows whether any expiry is suspended without visiting the policies', () => {
  let view = EMPTY_VIEW;
  let version = 0;
  function log(tenant: number, policy: Partial<RetentionPolicy>): void {
    const payload = { hold: false, lifetimeMs: 1, minimumAgeMs: 0, ...policy, salt: new Uint8Array(16) };
    const context = { version: version++, time: START, tenantId: DEFAULT_TENANT_ID.map(() => tenant) };
    view = retentionEvent.apply!(payload, context, view) as LogView;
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
