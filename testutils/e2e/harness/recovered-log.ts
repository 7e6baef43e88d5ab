// A log that lost its last event and continues under a new key, while the old node still runs.
import { text } from 'node:stream/consumers';
import { continueTrust } from '../../../src/core/verify/trust.ts';
import { clientOf } from '../../fixtures/api-client.ts';
import { seededRandom } from '../../fixtures/random.ts';
import { keyOfSeed } from '../../fixtures/signed-log.ts';
import { testDisks, type TestApi, type TestNodeOptions } from '../../fixtures/test-node.ts';

/** Returns the value of QED_RECOVERED. The caller closes the nodes that `open` returns. */
export async function recoveredLog(open: (options: TestNodeOptions) => Promise<TestApi>): Promise<string> {
  const disks = testDisks();
  const old = await open({ disks });
  await append(old, 'first');
  const kept = await append(old, 'kept');
  const log = disks.log.restart('written', seededRandom(1));
  const lost = await append(old, 'lost');

  // This origin needs percent-encoding in a header.
  const { identity, store } = testDisks('node0', keyOfSeed(2), 'example.org/log/é');
  const { nodeKey, cosigner } = disks.identity;
  const current = await open({ disks: { identity: { ...identity, nodeKey, cosigner }, store, log } });
  await append(current, 'recovered');

  const trustFile = (isRevoked: boolean): string =>
    continueTrust(disks.identity.signer.vkey, identity.signer.verifier, kept.tree, isRevoked);
  return JSON.stringify({
    ...(await serve(current)),
    old: await serve(old),
    trust: trustFile(false),
    revoked: trustFile(true),
    cut: kept.tree.size,
    keptHead: kept.head,
    lostHead: lost.head,
    kept: kept.proof,
    lost: lost.proof,
    refreshed: await text(clientOf(current, { trust: trustFile(true) }).refresh(kept.proof)),
  });
}

async function append(api: TestApi, event: string) {
  const client = clientOf(api);
  await client.add(event);
  const { snapshot } = await client.snapshot();
  return {
    tree: { size: snapshot.version + 1, root: snapshot.historyDigest },
    head: (await api.app.inject('/snapshots/latest')).json<unknown>(),
    proof: await (await client.membership(event)).save(),
  };
}

async function serve({ app, node }: TestApi) {
  return { url: await app.listen({ port: 0, host: '127.0.0.1' }), vkey: node.identity.signer.vkey };
}
