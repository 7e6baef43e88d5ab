import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { decodeUtf8, encodeUtf8 } from '../../crypto/encoding.ts';
import { nativeDigest, nativeHash } from '../../crypto/hash-node.ts';
import { KIND } from '../entry-kinds.ts';
import { EVENT_BYTES_MAX } from '../limits.ts';
import { DEFAULT_TENANT_ID, tenantFromSecret } from '../tenant.ts';
import { recoveryEvent } from './recovery.ts';
import { accessEvent, membershipEvent } from './activity.ts';
import { saltedCodec } from './codec.ts';
import { credentialEvent, credentialOfKey, credentialStatus, EXPIRES_AT_MAX } from './credential.ts';
import { erasureEvent } from './erasure.ts';
import { gatewayClaimEvent } from './gateway-claim.ts';
import { applySystemEvent, EMPTY_VIEW, referencedVersion, SYSTEM_EVENTS, type SystemEvent } from './index.ts';
import { expiresAtOf, suspensionOf, MINIMUM_AGE_DELAY_MS as WEEK, retentionEvent } from './retention.ts';
import { effectiveRules, rulesEvent } from './label-rules.ts';
import { tenantSecretEvent } from './tenant-secret.ts';

const salt = new Uint8Array(16).fill(1);
const secret = new Uint8Array(32).fill(2);
const idOf = (name: string | null) =>
  name === null ? DEFAULT_TENANT_ID : tenantFromSecret(nativeHash, secret, name).id;
const POLICY = { hold: false, lifetimeMs: 0, minimumAgeMs: 0, tenant: null };
const RULE = { name: 'user', pointer: '/user', type: 'value' };
const RECOVERY = { previousVkey: 'a', vkey: 'b', cut: 0, acceptsDataLoss: true, isRevoked: false };
const CLAIM = { follows: { range: 1, why: 'restored' }, offset: 5, owner: salt, range: 2 };
const NO_KEY = { name: null, keyHash: null, scopes: [], tenant: null };
const create = (name: string) => ({
  ...NO_KEY,
  action: 'create',
  name,
  keyHash: nativeDigest(name),
  scopes: ['read'],
});
const erasure = (...ranges: number[][]) => ({ ranges, reason: 'request' });

const readsOf = (tenantId: unknown) => ({ credential: 'sam', denied: 0, exports: 0, reads: 1, tenantId });

class TestLog {
  view = EMPTY_VIEW;
  time = 0;
  readonly #times: number[] = [];

  /** Returns the violation, or 'ok'. */
  apply(type: SystemEvent, payload: Uint8Array, tenant: string | null = null): string {
    const referencedTime = this.#times[referencedVersion(type, payload) ?? -1];
    const event = {
      type,
      payload,
      version: this.#times.length,
      time: this.time,
      tenantId: idOf(tenant),
      referencedTime,
    };
    const after = applySystemEvent(nativeHash, event, this.view);
    if (typeof after === 'string') return after;
    this.view = after;
    this.#times.push(this.time);
    return 'ok';
  }

  add(type: SystemEvent, value: object, tenant: string | null = null): string {
    return this.apply(type, type.encode({ ...value, salt }), tenant);
  }

  setPolicy(policy: object, tenant: string | null = null): void {
    expect(this.add(retentionEvent, { ...POLICY, ...policy, tenant }, tenant)).toBe('ok');
  }

  status(key: string) {
    const credential = credentialOfKey(this.view, nativeDigest(key));
    return credential && credentialStatus(this.view, credential);
  }
}

function withSecret(): TestLog {
  const log = new TestLog();
  log.add(tenantSecretEvent, { secret });
  return log;
}

it('lists one type for each kind', () => {
  expect(SYSTEM_EVENTS.map(({ name, kind }) => [name, kind])).toEqual(Object.entries(KIND).slice(1));
});

it.each(SYSTEM_EVENTS)('rejects a malformed $name event', (type) => {
  expect(new TestLog().apply(type, Uint8Array.of(1))).toContain('malformed');
});

it.each<{ type: SystemEvent; value: object; invalid: object[] }>([
  {
    type: erasureEvent,
    value: erasure([0, 9998], [9999, 9999]),
    invalid: [
      erasure(),
      erasure([2, 1]),
      erasure([1, 2], [2, 3]),
      erasure([0, 10_000]),
      { reason: 'é'.repeat(513) },
    ],
  },
  { type: retentionEvent, value: POLICY, invalid: [{ hold: 1 }, { lifetimeMs: -1 }, { tenant: '' }] },
  {
    type: rulesEvent,
    value: { rules: [RULE], tenant: 'acme' },
    invalid: [
      { name: 'qed' },
      { name: 'gateway' },
      { pointer: 'a' },
      { pointer: '/~2' },
      { pointer: ['/a'] },
      { pointer: '/\ud800' },
    ].map((one) => ({
      rules: [{ ...RULE, ...one }],
    })),
  },
  { type: tenantSecretEvent, value: { secret }, invalid: [{ secret: salt }] },
  {
    type: credentialEvent,
    value: create('a'),
    invalid: [
      { name: 'local:a' },
      { scopes: [] },
      { scopes: ['admin'], tenant: 'acme' },
      { action: 'rotate' },
      { expiresAt: 0 },
      { expiresAt: EXPIRES_AT_MAX + 1 },
      { action: 'revoke', keyHash: null, scopes: [], expiresAt: 1 },
    ],
  },
  { type: gatewayClaimEvent, value: CLAIM, invalid: [{ range: 65_536 }] },
  { type: recoveryEvent, value: RECOVERY, invalid: [{ cut: -1 }, { isRevoked: 'no' }] },
  { type: membershipEvent, value: { action: 'add', nodeId: 'n1' }, invalid: [{ nodeId: '' }] },
  {
    type: accessEvent,
    value: { counts: [{ credential: '', denied: 1, exports: 0, reads: 2 }], minute: 60_000, nodeId: 'n1' },
    invalid: [{ counts: [{}] }, { counts: [{ credential: 'a b', denied: 1, exports: 0, reads: 2 }] }],
  },
  {
    type: accessEvent,
    value: { counts: [readsOf('all'), readsOf('ab'.repeat(16))], minute: 60_000, nodeId: 'n1' },
    invalid: ['acme', 'ab', null].map((tenantId) => ({ counts: [readsOf(tenantId)] })),
  },
  { type: retentionEvent, value: { hold: true, lifetimeMs: 1, minimumAgeMs: 0 }, invalid: [{ tenant: 1 }] },
])('$type.name has one canonical encoding', ({ type, value, invalid }) => {
  const text = decodeUtf8(type.encode({ ...value, salt }))!;
  expect(type.decode(encodeUtf8(text))).toEqual({ ...value, salt });
  for (const wrong of [`${text} `, text.replace(/}$/, ',"z":1}'), text.replace('"salt":"01', '"salt":"')])
    expect(type.decode(encodeUtf8(wrong))).toBeUndefined();
  for (const change of invalid)
    expect(codeOf(() => type.encode({ ...value, salt, ...change }))).toBe('bad-request');
});

it.each<[string, SystemEvent, object]>([
  ['secret must be 32 bytes', tenantSecretEvent, { secret: salt }],
  ['a scope must be one of', credentialEvent, { ...create('a'), scopes: ['read', 'root'] }],
])('names the invalid field: %s', (message, type, value) => {
  expect(() => type.encode({ ...value, salt })).toThrow(message);
});

it('limits the payload of a type whose fields have no limits of their own', () => {
  const { encode } = saltedCodec(({ text }) => ({ text }));
  const text = 'x'.repeat(EVENT_BYTES_MAX - encode({ text: '', salt }).length);
  expect(encode({ text, salt }).length).toBe(EVENT_BYTES_MAX);
  expect(() => encode({ text: `${text}x`, salt })).toThrow(`exceeds ${EVENT_BYTES_MAX} bytes`);
});

it.each<[string, SystemEvent, object]>([
  ['replaces the tenant secret', tenantSecretEvent, { secret }],
  ['is taken', gatewayClaimEvent, CLAIM],
])('rejects a repetition: %s', (violation, type, value) => {
  const log = new TestLog();
  expect(log.add(type, value)).toBe('ok');
  expect(log.add(type, value)).toContain(violation);
});

it('checks the tenant id against the secret and the name', () => {
  const policy = { ...POLICY, tenant: 'acme' };
  expect(new TestLog().add(retentionEvent, policy, 'acme')).toContain('before the tenant secret');
  expect(new TestLog().add(credentialEvent, { ...create('a'), tenant: 'acme' })).toContain(
    'before the tenant secret',
  );
  for (const tenant of [null, 'other'])
    expect(withSecret().add(retentionEvent, policy, tenant)).toContain('tenant id');
  expect(withSecret().add(retentionEvent, POLICY, 'acme')).toContain('tenant id');
});

it('keeps a superseded minimum age for seven days, also an inherited one', () => {
  const log = withSecret();
  const lifetime = (time: number) => expiresAtOf(log.view, idOf('acme'), time) - time;
  expect(lifetime(0)).toBe(0);
  log.setPolicy({ lifetimeMs: 10, minimumAgeMs: 500 });
  log.time = WEEK;
  log.setPolicy({ lifetimeMs: 10, minimumAgeMs: 50 }, 'acme');
  log.time += 1;
  log.setPolicy({ lifetimeMs: 10 }, 'acme');
  log.setPolicy({ lifetimeMs: Number.MAX_SAFE_INTEGER, minimumAgeMs: 900 });
  expect([-1, 0, 1].map((ms) => lifetime(2 * WEEK + ms))).toEqual([500, 50, 10]);
  expect(expiresAtOf(log.view, idOf('other'), WEEK)).toBe(Number.MAX_SAFE_INTEGER);
});

it('rejects an erasure of future versions, before the minimum age, or under a hold', () => {
  const log = withSecret();
  expect(log.add(erasureEvent, erasure([0, 1]))).toContain('not in the log yet');
  log.time = 50;
  log.setPolicy({ minimumAgeMs: 100 });
  log.setPolicy({});
  const erase = (tenant?: string) => log.add(erasureEvent, erasure([0, 0], [1, 1]), tenant);
  log.time = 149;
  expect(erase()).toContain('minimum age');
  log.time = 150;
  log.setPolicy({ hold: true }, 'acme');
  expect(erase('acme')).toContain('legal hold');
  expect(erase()).toBe('ok');
});

it('adds up the log-wide hold and that of a tenant, and dates them from the last gap', () => {
  const log = withSecret();
  const steps = [
    [false, 'acme', null],
    [true, undefined, 1],
    [false, 'acme', 1],
    [true, 'acme', 1],
    [false, undefined, 1],
    [false, 'acme', null],
    [true, undefined, 6],
  ] as const;
  for (const [time, [hold, tenant, since]] of steps.entries()) {
    log.time = time;
    log.setPolicy({ hold }, tenant);
    expect(suspensionOf(log.view, { tenantId: idOf('acme'), version: 0 })?.since ?? null).toBe(since);
    expect(log.add(erasureEvent, erasure([0, 0]), 'acme')).toContain(since === null ? 'ok' : 'legal hold');
  }
});

it('inherits rules unless the tenant has a list, even an empty one', () => {
  const log = withSecret();
  log.add(rulesEvent, { rules: [RULE], tenant: null });
  log.add(rulesEvent, { rules: [], tenant: 'acme' }, 'acme');
  expect(['acme', 'other'].map((name) => effectiveRules(log.view, idOf(name)))).toEqual([[], [RULE]]);
});

it('rotates, suspends and revokes keys, and never reuses a name or key', () => {
  const log = new TestLog();
  const change = (value: object) => log.add(credentialEvent, { ...NO_KEY, ...value });
  const statuses = () => ['a', 'a2', 'b'].map((key) => log.status(key));
  ['a', 'b'].map(create).forEach(change);
  change({ action: 'suspend-all' });
  change({ action: 'rotate', name: 'a', keyHash: nativeDigest('a2') });
  change({ action: 'confirm', name: 'b' });
  expect(statuses()).toEqual([undefined, 'suspended', 'active']);
  change({ action: 'revoke', name: 'b' });
  change({ action: 'confirm' });
  expect(statuses()).toEqual([undefined, 'active', undefined]);
  expect(change({ ...create('c'), name: 'b' })).toContain('reuses the name');
  expect(change({ ...create('a'), name: 'c' })).toContain('reuses a key');
  expect(change({ action: 'rotate', name: 'b', keyHash: secret })).toContain('revoked');
  expect(change({ action: 'confirm', name: 'c' })).toContain('unknown');
});

it('holds 10,000 keys and leaves earlier views unchanged', () => {
  const log = new TestLog();
  log.add(credentialEvent, create('first'));
  const early = log.view;
  for (let i = 1; i < 10_000; i++) log.add(credentialEvent, create(`key${i}`));
  expect([log.view.credentials.size, log.status('key5000'), early.credentials.values().length]).toEqual([
    10_000,
    'active',
    1,
  ]);
});

it('rejects a recovery event that is not at its cut', () => {
  expect(new TestLog().add(recoveryEvent, { ...RECOVERY, cut: 123_456 })).toContain('is not at its cut');
});
