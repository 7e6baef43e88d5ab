// Ways to roll data directories back, and sources that can reveal it.
import { generateKeyPairSync } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  add,
  anyPort,
  codeOf,
  isReady,
  joining,
  type TestCluster,
} from '../../../testutils/fixtures/servers.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { type SignedSnapshot } from '../../core/protocol/proofs/proof.ts';
import { parseVkey, type Verifier } from '../../core/crypto/vkey.ts';
import { type Gossip } from '../gossip/gossip.ts';
import { openGossip, portOf } from '../gossip/open.ts';
import { joinSnapshots } from '../gossip/snapshots.ts';
import { type Server } from './server.ts';

/**
 * Copies node c, stops b, and appends through a and c. Then rolls c back to the copy, so that only
 * a has the new events.
 */
export async function loseMajority(cluster: TestCluster): Promise<void> {
  const a = await cluster.start('a');
  await add(a, 'first');
  const b = await cluster.start('b', joining(a));
  const c = await cluster.start('c', joining(a));
  await until('all are voters', () =>
    [a, b, c].every((one) => isReady(one) && one.node.cluster.members().every(({ isVoter }) => isVoter)),
  );
  await cluster.stop(c);
  await cluster.copy('c');
  // Waits for both peers, so that b records the new handshake counter.
  const again = await cluster.start('c', { handshakeTimeoutMs: Infinity });
  await until('c is back', () => isReady(again));
  await cluster.stop(b);
  for (const event of ['one', 'two'])
    await until('it is added', async () => (await add(a, event)).status === 201);
  await until('it is published', async () => {
    const url = `http://${a.addresses.httpAddr}/snapshots?from=${a.node.reader.version}`;
    const { snapshots } = (await (await fetch(url)).json()) as {
      snapshots: unknown[];
    };
    return snapshots.length === 1;
  });
  await cluster.stop(again, a);
  await cluster.restore('c');
}

/** Rolls a single node back by one event. Returns the last snapshot from before the rollback. */
export async function rollBackSingleNode(cluster: TestCluster): Promise<SignedSnapshot> {
  const before = await cluster.start('a');
  await add(before, 'one');
  await cluster.stop(before);
  await cluster.copy('a');
  const later = await cluster.start('a');
  await add(later, 'payment 1');
  const { signedSnapshot } = later.node.reader.latest();
  await cluster.stop(later);
  await cluster.restore('a');
  return signedSnapshot;
}

export async function expectRejection(server: Server): Promise<void> {
  await until('it notices', () => codeOf(server) === 'head-rollback');
  expect(await add(server, 'payment 2')).toEqual({ status: 422, code: 'head-rollback' });
}

/** Runs a gossip member that sends `head` to new peers. */
export async function withMember(
  log: Verifier,
  head: SignedSnapshot | undefined,
  work: (address: string, member: Gossip) => Promise<void>,
): Promise<void> {
  const { privateKey } = generateKeyPairSync('ed25519');
  const gossip = await openGossip({ ...anyPort, privateKey, host: '127.0.0.1', port: 0 });
  try {
    joinSnapshots(gossip, {
      trust: { log },
      primitives: NATIVE,
      now: () => performance.now(),
      receive: () => undefined,
      heads: () => [head],
    });
    await work(`127.0.0.1:${portOf(gossip)}`, gossip);
  } finally {
    await gossip.close();
  }
}

export async function keyOf(cluster: TestCluster): Promise<Verifier> {
  const text = await readFile(join(cluster.path, 'a', 'node.json'), 'utf8');
  return parseVkey((JSON.parse(text) as { vkey: string }).vkey);
}
