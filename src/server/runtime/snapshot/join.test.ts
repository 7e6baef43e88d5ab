import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { joining, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { isSnapshotDue } from '../../archive/snapshots.ts';
import { expectCopy, grow, joinWith, startArchived } from './join.suite.ts';

it.each([
  [0, 256],
  [300, 556],
  [16_000, 17_000],
])('follows a snapshot of %i events with one of %i', (last, size) => {
  const snapshots = last > 0 ? [{ size: last, parts: [] }] : [];
  expect([size - 1, size].map((one) => isSnapshotDue({ size: one, snapshots, lost: [] }, 256))).toEqual([
    false,
    true,
  ]);
});

it('joins from the snapshot in the archive, and leaves old segments there', () =>
  withTestCluster(async (cluster) => {
    const { a, archive } = await startArchived(cluster);
    const { server, outcomes } = await joinWith(cluster, 'b', {
      ...joining(a),
      archive,
      cacheBytes: 2 ** 30,
    });
    expect(outcomes).toEqual([600]);
    expect(readdirSync(join(cluster.path, 'b', 'segments')).filter((name) => name.includes('-'))).toEqual([]);
    await grow(server, 1);
    await expectCopy(server, a);
  }));
