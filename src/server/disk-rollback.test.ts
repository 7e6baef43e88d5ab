// Rolls data directories back. The log must not fork while any party has seen a later state.
import { generateKeyPairSync } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  add,
  anyPort,
  codeOf,
  has,
  isReady,
  joining,
  withTestCluster,
  type TestCluster,
} from '../../testutils/fixtures/servers.ts';
import { NATIVE, witness } from '../../testutils/fixtures/signed-log.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { type SignedSnapshot } from '../protocol/proofs/proof.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { parsePolicy } from '../crypto/policy.ts';
import { parseVkey, type Verifier } from '../crypto/vkey.ts';
import { type Gossip } from '../gossip/gossip.ts';
import { openGossip, portOf } from '../gossip/open.ts';
import { joinSnapshots } from '../gossip/snapshots.ts';
import { type Server } from './server.ts';

/**
 * Copies node c, stops b, and appends through a and c. Then rolls c back to the copy, so that only
 * a has the new events.
 */
async function loseMajority(cluster: TestCluster): Promise<void> {
  const a = await cluster.start('a');
  await add(a, 'first');
  const b = await cluster.start('b', joining(a));
  const c = await cluster.start('c', joining(a));
  await until('all are voters', () =>
    [a, b, c].every((one) => isReady(one) && one.node.cluster.members().every(({ isVoter }) => isVoter)),
  );
  await cluster.stop(c);
  await cluster.copy('c');
  const again = await cluster.start('c');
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

it('excludes a rolled-back node that a peer detects, and loses nothing acknowledged', () =>
  withTestCluster(async (cluster) => {
    await loseMajority(cluster);
    const [b, c] = await Promise.all([cluster.start('b'), cluster.start('c')]);
    await until('c detects the rollback', () => codeOf(c) === 'head-rollback');
    expect((await add(c, 'other')).code).toBe('head-rollback');
    // There is no leader: b needs the vote of c.
    expect(b.node.cluster.leader()).toBeUndefined();
    const a = await cluster.start('a');
    await until('a and b resume', () => isReady(a) && isReady(b));
    for (const node of [a, b])
      for (const event of ['first', 'one', 'two']) expect(has(node, event)).toBe(true);
    await cluster.stop(c);
    const rebuilt = await cluster.start('c', { ...joining(a), isRebuilt: true });
    await until('c catches up', () => isReady(rebuilt));
    expect(has(rebuilt, 'two')).toBe(true);
  }));

it.each([true, false])(
  'stops a rolled-back majority when an up-to-date node returns (new appends: %s)',
  (isForked) =>
    withTestCluster(async (cluster) => {
      await loseMajority(cluster);
      // Deletes b's record of c's progress, so that neither can detect the rollback.
      const handshakes = join(cluster.path, 'b', 'raft', 'handshakes.json');
      await writeFile(
        handshakes,
        (await readFile(handshakes, 'utf8')).replace(/"received":\{.*?\}/, '"received":{}'),
      );
      const [b, c] = await Promise.all([cluster.start('b'), cluster.start('c')]);
      await until('the nodes resume', () => isReady(b) && isReady(c));
      if (isForked) for (const event of ['other', 'another']) expect((await add(b, event)).status).toBe(201);
      const a = await cluster.start('a');
      await until('the nodes stop', () => codeOf(b) === 'head-rollback' && codeOf(c) === 'head-rollback');
      expect((await add(b, 'more')).code).toBe('head-rollback');
      // Node a keeps its events, and is not treated as the faulty one.
      expect(codeOf(a)).not.toBe('diverged');
      if (!isForked) expect(has(a, 'two')).toBe(true);
    }),
);

/** Rolls a single node back by one event. Returns the last snapshot from before the rollback. */
async function rollBackSingleNode(cluster: TestCluster): Promise<SignedSnapshot> {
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

async function expectRejection(server: Server): Promise<void> {
  await until('it notices', () => codeOf(server) === 'head-rollback');
  expect(await add(server, 'payment 2')).toEqual({ status: 422, code: 'head-rollback' });
}

it('does not fork if a store or mirror is reachable', () =>
  withTestCluster(async (cluster) => {
    const { checkpoint } = await rollBackSingleNode(cluster);
    const mirror = { name: 'http://store.example', checkpoint: () => Promise.resolve(checkpoint) };
    await expectRejection(await cluster.start('a', { mirrors: [mirror] }));
  }));

it('does not fork if a witness is reachable', () =>
  withTestCluster(async (cluster) => {
    const { snapshot } = await rollBackSingleNode(cluster);
    const policy = parsePolicy(`witness w ${witness(3).vkey} http://witness.example\nquorum w\n`);
    const response = { status: 409, bytes: encodeUtf8(`${snapshot.version + 1}\n`) };
    const witnesses = { policy, isOpen: true, post: () => Promise.resolve(response) };
    await expectRejection(await cluster.start('a', { witnesses }));
  }));

/** Runs a gossip member that sends `head` to new peers. */
async function withMember(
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

async function keyOf(cluster: TestCluster): Promise<Verifier> {
  const text = await readFile(join(cluster.path, 'a', 'node.json'), 'utf8');
  return parseVkey((JSON.parse(text) as { vkey: string }).vkey);
}

it('does not fork if a gossip member has a newer snapshot', () =>
  withTestCluster(async (cluster) => {
    const seen = await rollBackSingleNode(cluster);
    await withMember(await keyOf(cluster), seen, async (address) =>
      expectRejection(await cluster.start('a', { gossip: { ...anyPort, join: [address] } })),
    );
  }));

it('does not count a gossip peer that it was not told to join as a response', () =>
  withTestCluster(async (cluster) => {
    await rollBackSingleNode(cluster);
    let unreachable: readonly string[] = [];
    const a = await cluster.start('a', {
      gossip: { ...anyPort, join: [`127.0.0.1:${await freePort()}`] },
      // A second source shortens the wait.
      mirrors: [{ name: 'mirror', checkpoint: () => Promise.resolve(undefined) }],
      onEvent(event) {
        if (event.kind === 'sources-unreachable') unreachable = event.names;
      },
    });
    await withMember(await keyOf(cluster), undefined, async (_address, member) => {
      await member.dial(a.addresses.gossipAddr!);
      await until('it proceeds', () => isReady(a));
      expect(unreachable).toEqual(['gossip']);
    });
  }));

it('stops a rolled-back cluster that received a gossip snapshot while it had no leader', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    await add(a, 'one');
    const b = await cluster.start('b', joining(a));
    await until('both are voters', () => isReady(b) && a.node.cluster.members().every((one) => one.isVoter));
    await cluster.stop(a, b);
    await Promise.all(['a', 'b'].map(cluster.copy));
    const later = await Promise.all([cluster.start('a'), cluster.start('b')]);
    await until('it is added', async () => (await add(later[0], 'two')).status === 201);
    const seen = later[0].node.reader.latest().signedSnapshot;
    await cluster.stop(...later);
    await Promise.all(['a', 'b'].map(cluster.restore));
    const alone = await cluster.start('a', { gossip: { ...anyPort, join: [] } });
    const { forkGuard } = alone.node.checkpoints;
    const { checkCheckpoint } = forkGuard;
    let [started, ended] = [0, 0];
    Object.assign(forkGuard, {
      checkCheckpoint(...args: Parameters<typeof checkCheckpoint>) {
        started += 1;
        return checkCheckpoint(...args).finally(() => (ended += 1));
      },
    });
    await withMember(await keyOf(cluster), seen, async (_address, member) => {
      await member.dial(alone.addresses.gossipAddr!);
      await until('the checks have failed', () => started > 0 && ended === started);
    });
    await cluster.start('b');
    await expectRejection(alone);
  }));

it('resumes after a restart if no source has a newer checkpoint', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    await add(a, 'one');
    const { checkpoint } = a.node.reader.latest().signedSnapshot;
    await cluster.stop(a);
    const mirrors = [checkpoint, undefined].map((note, at) => ({
      name: `mirror ${at}`,
      checkpoint: () => Promise.resolve(note),
    }));
    const again = await cluster.start('a', { mirrors });
    await until('it is ready', () => isReady(again));
    expect((await add(again, 'two')).status).toBe(201);
  }));
