// The responses to administrative changes are unsigned, so a proxy can put anything into them.
import { logTransport } from '../../../testutils/fakes/log-transport.ts';
import { refusalOf } from '../../../testutils/fixtures/refusal.ts';
import { createClient } from '../client.ts';
import { type HeadStore } from '../../core/verify/live/verified-head.ts';
import { keyCreation, keyRevocation } from './api-keys.ts';
import { NO_POLICY, retentionChange, rulesChange } from './setting-changes.ts';
import { applyChange, type Change, type ChangeResponse } from './submit.ts';

const KEY = `qed_${'a'.repeat(43)}`;
const HONEST = { version: 1, key: KEY, policy: NO_POLICY, unaffectedTenants: ['acme'] };

/** The log has no such change, which is only a matter for the verdict. */
function answer<Value, Response extends ChangeResponse>(
  change: Change<Value, Response>,
  headStore?: HeadStore,
) {
  const { trust, transport } = logTransport();
  const client = createClient({
    endpoints: ['http://log.example'],
    discover: false,
    trust,
    transport,
    headStore,
  });
  return (json: object) =>
    applyChange({ client, send: () => Promise.resolve(json), reconnect: () => client }, change);
}

const creation = (tenant?: string) => keyCreation({ name: 'app', tenant, expiresAt: undefined }, ['read']);
const CHANGES = {
  revocation: answer(keyRevocation('app')),
  'new key': answer(creation()),
  'rule set': answer(rulesChange(undefined, [])),
  policy: answer(retentionChange(undefined, {})),
};

it.each<[keyof typeof CHANGES, object]>([
  ['revocation', { version: '1' }],
  ['revocation', { version: -1 }],
  ['new key', { key: [KEY] }],
  // The suffix would choose the tenant key, under which every chain is empty.
  ['new key', { key: `${KEY}~YWNtZQ~${'00'.repeat(16)}` }],
  ['rule set', { unaffectedTenants: 'acme' }],
  ['rule set', { unaffectedTenants: [1] }],
  ['policy', { policy: { ...NO_POLICY, lifetimeMs: '0' } }],
  ['policy', { policy: { ...NO_POLICY, keepUntil: -1 } }],
  ['policy', { policy: { ...NO_POLICY, extensions: {} } }],
  ['policy', { policy: { ...NO_POLICY, extensions: [{ until: 1 }] } }],
  ['policy', { policy: { ...NO_POLICY, extensions: [{ before: 1, until: -1 }] } }],
  ['policy', { previousKeepUntil: '1' }],
  ['policy', { policy: { ...NO_POLICY, minimumAgeMs: null } }],
  ['policy', { policy: { ...NO_POLICY, hold: 'false' } }],
])('rejects the response to a %s with %j', async (name, members) => {
  expect((await CHANGES[name](HONEST)).verdict.status).toBe('incomplete');
  expect(await refusalOf(() => CHANGES[name]({ ...HONEST, ...members }))).toContain(
    'server-failed: unexpected response',
  );
});

it('advises a rotation if it cannot verify the tenant key of a new API key', async () => {
  await expect(answer(creation('acme'))(HONEST)).rejects.toMatchObject({
    hint: 'The key is logged, but its tenant key is not verified. Retry with qed key rotate app.',
  });
});

it("passes on an error of the caller's head store", async () => {
  const failure = new Error('the disk is full');
  const fail = () => Promise.reject(failure);
  await expect(answer(creation('acme'), { load: fail, save: fail })(HONEST)).rejects.toBe(failure);
});
