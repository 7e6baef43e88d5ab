import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { joining, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../testutils/fixtures/store-contents.ts';
import { isSnapshotDue } from '../../archive/snapshots.ts';
import { expectCopy, grow, joinWith, startArchived } from './join.suite.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';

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

it('reads the snapshot and its segments from --bootstrap-from', () =>
  withTestCluster(async (cluster) => {
    const { a, store } = await startArchived(cluster);
    const read = new Set<string>();
    const bootstrapFrom: ObjectStore = {
      ...store,
      getRange(name, ...range) {
        read.add(name.split('/')[0]!);
        return store.getRange(name, ...range);
      },
    };
    const { server, outcomes } = await joinWith(cluster, 'b', { ...joining(a), bootstrapFrom });
    // A peer's snapshot would have all 611 events.
    expect(outcomes).toEqual([600]);
    expect(read).toEqual(new Set(['entries', 'payloads']));
    await expectCopy(server, a);
  }));

it('joins from a peer if the snapshot in the archive is corrupt', () =>
  withTestCluster(async (cluster) => {
    const { a, store, archive } = await startArchived(cluster);
    store.content.get(manifestIn(store)!.snapshots[0]!.parts[0]!.name)![99]! ^= 1;
    store.onCall = ({ method }) => (method === 'getRange' ? 'lost' : undefined);
    const { server, outcomes } = await joinWith(cluster, 'b', { ...joining(a), archive });
    expect(outcomes).toEqual([expect.stringContaining('is corrupt'), expect.any(Number)]);
    await expectCopy(server, a);
  }));
