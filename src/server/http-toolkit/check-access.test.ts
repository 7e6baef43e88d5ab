// The decisions of auth.ts and their reasons, without a server. auth.test.ts tries the routes.
import { outcomeOf } from '../../../testutils/fixtures/error-code.ts';
import {
  ANONYMOUS,
  checkAccess,
  checkTenantAccess,
  INVALID,
  isPermitted,
  singleKey,
  type Access,
  type Credential,
  type Permission,
} from './auth.ts';

const reader: Credential = { name: 'app', scopes: ['read'] };
const bound = { ...reader, tenant: 'acme' };
const token = { ...reader, isToken: true };
const person = { ...reader, name: 'oidc:3f2b8c1e-7d45-4a9b-9c06-5e8f1a2b3c4d' };
const UNBOUND_ONLY = 'forbidden: this request needs a key that is not bound to a tenant';

it.each<[Permission, string, Credential, Partial<Access>]>([
  ['verify', 'accepted', ANONYMOUS, {}],
  ['read', 'accepted', reader, {}],
  ['read', UNBOUND_ONLY, bound, {}],
  ['read-private', UNBOUND_ONLY, bound, { hasLoggedKeys: false }],
  ['membership', 'accepted', bound, {}],
  ['membership', 'forbidden: this request needs an API key, not a viewer token', token, {}],
  ['append', 'forbidden: the API key does not have the scope append', reader, {}],
  ['append', 'forbidden: single sign-on grants only the scope read', person, {}],
  ['append', 'unauthorized: missing or invalid API key', INVALID, { keyHint: 'Use the key of the store.' }],
  ['read', 'node-removed: this node was removed from its cluster', reader, { isRemoved: true }],
  ['anyone', 'accepted', ANONYMOUS, { isRemoved: true }],
])('answers a request for %s with %j', (permission, outcome, credential, settings) => {
  const access = { keys: [], hasLoggedKeys: true, ...settings };
  expect(outcomeOf(() => checkAccess(access, permission, credential))).toBe(outcome);
});

const PROOFS: Permission[] = ['read', 'membership'];
const EVENTS: Permission[] = ['read-tenant', 'read-private', 'tenant-secret'];
const ALL: Permission[] = [
  'anyone',
  'verify',
  'offsets',
  ...PROOFS,
  ...EVENTS,
  'any-key',
  'append',
  'erase',
  'admin',
];
const keys = [singleKey('k')];

it.each<[string, Access, Permission[]]>([
  ['no key', { keys: [] }, ALL],
  ['no key, even if reads need one', { keys: [], readsNeedKey: true }, ALL],
  ['tenants but no key', { keys: [], hasTenants: true }, ['anyone', 'verify', 'any-key', 'append']],
  ['a single key', { keys }, ['anyone', 'verify', 'offsets', ...PROOFS]],
  ['a key file', { keys, hasKeyFile: true }, ['anyone', 'verify']],
  ['an empty key file', { keys: [], hasKeyFile: true }, ['anyone', 'verify']],
  ['logged keys', { keys: [], hasLoggedKeys: true }, ['anyone', 'verify']],
  ['tenants', { keys, hasTenants: true }, ['anyone', 'verify']],
  ['single sign-on', { keys, oidc: () => Promise.resolve(INVALID) }, ['anyone', 'verify']],
  ['public proofs', { keys, hasKeyFile: true, publicProofs: true }, ['anyone', 'verify', ...PROOFS]],
  ['reads that need a key', { keys, readsNeedKey: true, publicProofs: true }, ['anyone']],
])('decides what a stranger may do on a node with %s', (_, access, open) => {
  expect(ALL.filter((permission) => isPermitted(access, permission, ANONYMOUS))).toEqual(open);
});

it('names the key file as the reason why a proof needs a key', () => {
  expect(outcomeOf(() => checkAccess({ keys, hasKeyFile: true }, 'membership', ANONYMOUS))).toContain(
    'the log has an API key file, and the node runs without --public-proofs',
  );
});

it.each([
  ['accepted', reader],
  ['unauthorized: invalid API key', INVALID],
  ['unauthorized: a named tenant needs an API key', ANONYMOUS],
])('answers a request for a named tenant with %j', (outcome, credential) => {
  expect(outcomeOf(() => checkTenantAccess(credential))).toBe(outcome);
});
