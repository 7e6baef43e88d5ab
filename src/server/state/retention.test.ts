import { append, openState, retentionRequest, START } from '../../../testutils/fixtures/test-state.ts';
import { SKEW_MS } from '../../core/protocol/limits.ts';
import { DEFAULT_TENANT_ID } from '../../core/protocol/tenant.ts';
import { retentionOf } from './retention.ts';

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
