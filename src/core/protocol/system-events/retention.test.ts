import { readVectorFile } from '../../../../testutils/vectors/files.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { DEFAULT_TENANT_ID } from '../tenant.ts';
import { EMPTY_VIEW } from './log-view.ts';
import { outlivesExpiry, retentionEvent } from './retention.ts';

const { cases, forms } = readVectorFile('retention');
const OWN_ID = DEFAULT_TENANT_ID.map(() => 1);

it.each(cases)('judges $why', ({ policies, event, now, isRequired }) => {
  let view = EMPTY_VIEW;
  for (const { version, time, isDefaultTenant, payload } of policies) {
    const context = { version, time, tenantId: isDefaultTenant ? DEFAULT_TENANT_ID : OWN_ID };
    view = retentionEvent.apply!(retentionEvent.decode(encodeUtf8(payload))!, context, view);
  }
  expect(outlivesExpiry({ ...event, tenantId: OWN_ID }, view, now)).toBe(isRequired);
});

it.each(forms)('decodes a policy with $why only if it is well-formed', ({ payload, holds }) => {
  expect(retentionEvent.decode(encodeUtf8(payload)) !== undefined).toBe(holds);
});
