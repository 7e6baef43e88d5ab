// Operations on logged keys and viewer tokens, and the check of their status.
import assert from 'node:assert/strict';
import { fieldOf } from '../../src/core/base/json.ts';
import { formatBoundCredential } from '../../src/core/verify/live/bound-credential.ts';
import { anyNode, TENANTS, WRITER, type Context } from './context.ts';
import { post, send, type NodeName } from './deployment.ts';
import { httpStatusOf, type Key, type Scope } from './keys.ts';
import { assertSame } from './assert-same.ts';

const SCOPES: readonly (readonly Scope[])[] = [
  ['append'],
  ['read'],
  ['append', 'read'],
  ['append', 'read', 'erase'],
];
const CHECKED_MAX = 16;

const urlOf = (context: Context, path: string): string => context.deployment.url(anyNode(context)) + path;

async function logChange(context: Context, path: string, body = {}): Promise<unknown> {
  context.trace(`  ${path} ${JSON.stringify(body)}`);
  const response = await post(urlOf(context, path), body);
  assert.equal(fieldOf(response, 'version'), context.model.appendSystem('credential', WRITER));
  return response;
}

/** The new secret must work at once on any node, as a token's parent if it may read. */
async function issue(context: Context, key: Key, path: string, body?: object): Promise<void> {
  const { model, deployment } = context;
  const tenant =
    key.tenant === undefined ? undefined : await deployment.client(anyNode(context)).tenantKey(key.tenant);
  const bind = (secret: unknown): string => formatBoundCredential(String(secret), tenant);
  model.keys.setSecret(key, bind(fieldOf(await logChange(context, path, body), 'key')));
  const { status, json } = await send(urlOf(context, '/tokens'), key.secret, { ttlSeconds: 3600 });
  assert.equal(status, key.scopes.includes('read') ? 201 : 403);
  if (status === 201)
    model.keys.issued.push({ text: bind(fieldOf(json, 'token')), key, isToken: true, hasEnded: false });
}

export function createKey(context: Context): Promise<void> {
  const { length } = context.model.keys.all;
  const grant = {
    name: `key-${length}`,
    scopes: context.random.pick(SCOPES),
    tenant: TENANTS[length % TENANTS.length],
  };
  return issue(context, { ...grant, secret: '', status: 'active' }, '/keys', grant);
}

/** Confirms suspended keys, then creates, rotates and revokes one each. */
export async function changeKeys(context: Context): Promise<void> {
  const { random } = context;
  const { keys } = context.model;
  const [suspended] = keys.having('suspended');
  if (suspended && random.chance(0.5)) {
    await logChange(context, '/keys/confirm', { name: suspended.name });
    suspended.status = 'active';
  } else if (keys.change('suspended', 'active')) await logChange(context, '/keys/confirm');

  await createKey(context);
  const rotated = random.pick(keys.having('active'));
  await issue(context, rotated, `/keys/${rotated.name}/rotate`);
  const revoked = random.pick([...keys.having('active'), ...keys.having('suspended')]);
  await logChange(context, `/keys/${revoked.name}/revoke`);
  revoked.status = 'revoked';

  const reused = { name: random.pick(keys.having('revoked')).name, scopes: ['read'] };
  await assert.rejects(post(urlOf(context, '/keys'), reused), /name/);
}

/** Presents all credentials to a node, or a sample in long runs. */
export async function checkKeys({ random, model, deployment }: Context, node: NodeName): Promise<void> {
  const { issued } = model.keys;
  const sample = issued.filter(() => random.chance(CHECKED_MAX / issued.length));
  await Promise.all(
    sample.map(async (one) => {
      const { name, scopes, tenant = null } = one.key;
      const { status, json } = await send(`${deployment.url(node)}/whoami`, one.text);
      assert.equal(status, httpStatusOf(one), JSON.stringify({ node, ...one, json }));
      if (status === 200)
        assertSame(json, { name, scopes: one.isToken ? ['read'] : scopes, tenant, label: null });
    }),
  );
}
