// Who can make a viewer token, and where it works, on real servers.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { decodeJwt, SignJWT } from 'jose';
import { joining, isReady, OPERATOR_KEY, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { type Server } from '../../api/server.ts';
import { macKey, signToken } from './token.ts';

const PARENT = nativeDigest(OPERATOR_KEY);

function issue({ node }: Server): Promise<string> {
  const exp = Math.floor(Date.now() / 1000) + 600;
  return signToken(node, PARENT, { sub: 'local:default', label: 'invoice:1', exp });
}

/** The first definite status: a node answers 503 during an election. */
async function statusOf({ addresses }: Server, token: string): Promise<number> {
  let status = 0;
  await until('the node can check credentials', async () => {
    const response = await fetch(`http://${addresses.httpAddr}/whoami`, { headers: { 'api-key': token } });
    await response.arrayBuffer();
    status = response.status;
    return status !== 503;
  });
  return status;
}

it('accepts no token made from a copy of the data directory and the signing key', () =>
  withTestCluster(async (cluster) => {
    const first = await cluster.start('a');
    const token = await issue(first);
    await cluster.stop(first);
    await cluster.copy('a');
    const stolen = await cluster.start('a.copy', { nodeId: 'a' });
    const server = await cluster.start('a');
    const edit = (changes: object) =>
      new SignJWT({ ...decodeJwt<object>(token), ...changes })
        .setProtectedHeader({ alg: 'HS256', typ: 'qed-viewer+jwt' })
        .sign(macKey(stolen.node, PARENT));

    expect(await statusOf(server, token)).toBe(200);
    expect(await statusOf(server, await edit({}))).toBe(200);
    expect(await statusOf(server, await issue(stolen))).toBe(401);
    for (const changes of [
      { sig: undefined },
      { label: undefined },
      { tenant: 'acme' },
      { tenantId: '00' },
      { exp: decodeJwt(token).exp! + 1 },
    ])
      expect([changes, await statusOf(server, await edit(changes))]).toEqual([changes, 401]);
  }));

it('works on nodes that join later and after its issuer has stopped, until the issuer is removed', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const early = await issue(a);
    const b = await cluster.start('b', joining(a));
    const c = await cluster.start('c', joining(a));
    await until('all vote', () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3);
    await until('all are ready', () => [a, b, c].every(isReady));
    await until('b has fetched the key unasked', () =>
      existsSync(join(cluster.path, 'b', 'token_keys.json')),
    );
    const other = await issue(b);
    await cluster.stop(a);
    for (const server of [b, c]) expect(await statusOf(server, early)).toBe(200);
    const claims = decodeJwt<{ sig: object }>(other);
    const unknown = await new SignJWT({ ...claims, sig: { ...claims.sig, key: '0'.repeat(64) } })
      .setProtectedHeader({ alg: 'HS256', typ: 'qed-viewer+jwt' })
      .sign(macKey(b.node, PARENT));
    const response = await fetch(`http://${c.addresses.httpAddr}/whoami`, {
      headers: { 'api-key': unknown },
    });
    expect([response.status, await response.text()]).toEqual([
      503,
      expect.stringContaining('may have issued'),
    ]);

    await b.node.cluster.admin.remove('a');
    await until('c knows of the removal', () => c.node.cluster.members().length === 2);
    expect(await statusOf(c, early)).toBe(401);
    expect(await statusOf(c, other)).toBe(200);
    expect(await statusOf(c, unknown)).toBe(401);
  }));
