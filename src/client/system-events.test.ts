// A log that signs malformed or false system events, or withholds them, against the reads that
// depend on them.
import { clientOfLog, withholding } from '../../testutils/adversarial/forgeries/forged-client.ts';
import { forgedEvents } from '../../testutils/adversarial/forgeries/forged-events.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { refusalOf } from '../../testutils/fixtures/refusal.ts';
import { retention, salt, secret, userRule } from '../../testutils/fixtures/replay-inputs.ts';
import { signedLog, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { encodeUtf8 } from '../core/crypto/encoding.ts';
import { tenantSecretEvent } from '../core/protocol/system-events/tenant-secret.ts';
import { readPolicies } from './admin/retention-policies.ts';

const malformed = (log: SignedLog) => forgedEvents(log, { 0: { systemPayload: encodeUtf8('{}') } });

/** The outcomes if the system event at version 0 is honest, withheld and malformed. */
function outcomesOf(log: SignedLog, read: (log: SignedLog) => Promise<unknown>): Promise<string[]> {
  return Promise.all([log, withholding(log, 0), malformed(log)].map((one) => refusalOf(() => read(one))));
}

const countLogins = (log: SignedLog, options = {}) => clientOfLog(log).search('login', options).count();

it('shows no history of a setting unless it can read every change', async () => {
  const log = signedLog([retention({ hold: true })]);
  expect(await outcomesOf(log, (one) => readPolicies(clientOfLog(one), undefined, Date.now()))).toEqual([
    'accepted',
    'payload-withheld: the retention event at version 0 is withheld',
    'log-invalid: the retention event at version 0 is malformed',
  ]);
});

it('accepts no expiry unless it can read every policy, which may be a legal hold', async () => {
  const log = signedLog([retention({ lifetimeMs: 1 }), payloadRequest(['login'])]);
  log.state.stored.delete(1);
  expect(await outcomesOf(log, countLogins)).toEqual([
    'accepted',
    'payload-withheld: the log withheld the retention policy of version 0',
    'log-invalid: the retention policy of version 0 is malformed',
  ]);
});

it('does not search unless it can read the label rules', async () => {
  expect(await outcomesOf(signedLog([userRule, payloadRequest(['login'])]), countLogins)).toEqual([
    'accepted',
    'payload-withheld: the log withheld the rules of version 0',
    'log-invalid: the rules of version 0 are malformed',
  ]);
});

it.each([{ allTenants: true }, { tenant: 'acme' }])(
  'rejects an event that is filed under another tenant secret than the logged one: %j',
  async (scope) => {
    const log = signedLog([secret, payloadRequest(['login'], { tenants: ['acme'] })]);
    expect(await countLogins(log, scope)).toBe(1);
    const systemPayload = tenantSecretEvent.encode({ salt, secret: new Uint8Array(32).fill(3) });
    expect(await refusalOf(() => countLogins(forgedEvents(log, { 0: { systemPayload } }), scope))).toBe(
      'log-invalid: the tenant of version 1 is not derived from the tenant secret',
    );
  },
);
