// Rollbacks that are detected only after an election or a timeout.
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
} from '../../../testutils/fixtures/servers.ts';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import {
  loseMajority,
  rollBackSingleNode,
  expectRejection,
  withMember,
  keyOf,
} from './disk-rollback.suite.ts';
import { loggerTo } from '../../../testutils/fixtures/silent-logger.ts';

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
      const start = (name: string) => cluster.start(name, { handshakeIntervalMs: 100 });
      const [b, c] = await Promise.all([start('b'), start('c')]);
      await until('the nodes resume', () => isReady(b) && isReady(c));
      if (isForked) for (const event of ['other', 'another']) expect((await add(b, event)).status).toBe(201);
      const a = await cluster.start('a', { handshakeIntervalMs: 100, handshakeTimeoutMs: undefined });
      await until('the nodes stop', () => codeOf(b) === 'head-rollback' && codeOf(c) === 'head-rollback');
      expect((await add(b, 'more')).code).toBe('head-rollback');
      // Node a keeps its events, and is not treated as the faulty one.
      expect(codeOf(a)).not.toBe('diverged');
      if (!isForked) expect(has(a, 'two')).toBe(true);
    }),
);

it('does not count a gossip peer that it was not told to join as a response', () =>
  withTestCluster(async (cluster) => {
    await rollBackSingleNode(cluster);
    let unreachable: readonly string[] = [];
    const a = await cluster.start('a', {
      gossip: { ...anyPort, join: [`127.0.0.1:${await freePort()}`] },
      // A second source shortens the wait.
      mirrors: [{ name: 'mirror', checkpoint: () => Promise.resolve(undefined) }],
      logger: loggerTo((line) => {
        unreachable = /^signing without .* from (.*);/.exec(line)?.[1]?.split(', ') ?? unreachable;
      }),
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
    let started = 0;
    let ended = 0;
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

it('does not fork if a gossip member has a newer snapshot', () =>
  withTestCluster(async (cluster) => {
    const seen = await rollBackSingleNode(cluster);
    await withMember(await keyOf(cluster), seen, async (address) =>
      expectRejection(await cluster.start('a', { gossip: { ...anyPort, join: [address] } })),
    );
  }));
