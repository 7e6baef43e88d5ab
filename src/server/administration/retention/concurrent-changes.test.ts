// A change of the lifetime through a follower, while the leader logs something else first.
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { isReady, joining, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { type Node } from '../../runtime/node.ts';
import { setRetention } from './service.ts';

const HOUR_MS = 3_600_000;
const hours = (count: number) => ({ lifetimeMs: count * HOUR_MS });

/** Runs `other` after the node has derived its next policy, and before it proposes that. */
function beforeNextPolicy({ writer }: Node, other: () => Promise<unknown>): void {
  const { addSystemEvent } = writer;
  const delayed: typeof addSystemEvent = async (...args) => {
    Object.assign(writer, { addSystemEvent });
    await other();
    return addSystemEvent(...args);
  };
  Object.assign(writer, { addSystemEvent: delayed });
}

it('takes account of a concurrent event, raise and minimum age', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    await until('the nodes are ready', () => [a, b].every(isReady));
    const [leader, follower] = [a.node, b.node];
    const start = Date.now();
    await setRetention(leader, hours(1));

    beforeNextPolicy(follower, () => leader.writer.add(payloadRequest(['first'])));
    expect((await setRetention(follower, hours(2))).policy.keepUntil).toBeGreaterThan(start + 2 * HOUR_MS);

    beforeNextPolicy(follower, () => setRetention(leader, hours(9)));
    await expect(setRetention(follower, hours(3))).rejects.toMatchObject({ code: 'confirmation-required' });

    beforeNextPolicy(follower, () => setRetention(leader, { minimumAgeMs: 5 * HOUR_MS }));
    const { policy } = await setRetention(follower, { ...hours(1), confirmDeletion: true });
    expect((policy.keepUntil! - start) / HOUR_MS).toBeCloseTo(5, 1);
  }));
