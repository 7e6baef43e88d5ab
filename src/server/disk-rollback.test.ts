// Rolls data directories back. The log must not fork while any party has seen a later state.
import { add, isReady, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { witness } from '../../testutils/fixtures/signed-log.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { parsePolicy } from '../crypto/policy.ts';
import { preparedOnce } from './cluster.suite.ts';
import { rollBackSingleNode, expectRejection } from './disk-rollback.suite.ts';

const rolledBack = preparedOnce(rollBackSingleNode);

it('does not fork if a store or mirror is reachable', () =>
  withTestCluster(async (cluster) => {
    const { checkpoint } = await rolledBack(cluster);
    const mirror = { name: 'http://store.example', checkpoint: () => Promise.resolve(checkpoint) };
    await expectRejection(await cluster.start('a', { mirrors: [mirror] }));
  }));

it('does not fork if a witness is reachable', () =>
  withTestCluster(async (cluster) => {
    const { snapshot } = await rolledBack(cluster);
    const policy = parsePolicy(`witness w ${witness(3).vkey} http://witness.example\nquorum w\n`);
    const response = { status: 409, bytes: encodeUtf8(`${snapshot.version + 1}\n`) };
    const witnesses = { policy, isOpen: true, everyMs: 0, post: () => Promise.resolve(response) };
    await expectRejection(await cluster.start('a', { witnesses }));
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
