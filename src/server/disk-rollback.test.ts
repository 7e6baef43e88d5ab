// Rolls data directories back. The log must not fork while any party has seen a later state.
import {
  add,
  anyPort,
  codeOf,
  has,
  isReady,
  joining,
  withTestCluster,
} from '../../testutils/fixtures/servers.ts';
import { witness } from '../../testutils/fixtures/signed-log.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { parsePolicy } from '../crypto/policy.ts';
import {
  loseMajority,
  rollBackSingleNode,
  expectRejection,
  withMember,
  keyOf,
} from './disk-rollback.suite.ts';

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

it('does not fork if a gossip member has a newer snapshot', () =>
  withTestCluster(async (cluster) => {
    const seen = await rollBackSingleNode(cluster);
    await withMember(await keyOf(cluster), seen, async (address) =>
      expectRejection(await cluster.start('a', { gossip: { ...anyPort, join: [address] } })),
    );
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
