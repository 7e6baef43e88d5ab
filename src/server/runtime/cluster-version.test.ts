// The cluster version of stored data may be below the oldest one that peers speak.
import { openTestNode, testDisks } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { PEER_VERSION, PEER_VERSION_MIN } from '../../core/base/versions.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { storedClusterVersion } from '../state/state-rows.ts';
import { openMemoryStore } from '../storage/memory.ts';
import { putNumber } from '../storage/store.ts';

it('opens data that has recorded an unsupported earlier version, and raises it', async () => {
  const disks = testDisks();
  async function runUntilRaised(): Promise<void> {
    const { node, state } = await openTestNode({ disks });
    try {
      expect(node.cluster.version()).toBeGreaterThanOrEqual(PEER_VERSION_MIN);
      await until('the version is recorded', () => state.clusterVersion === PEER_VERSION);
    } finally {
      await node.close();
    }
  }
  await runUntilRaised();
  const store = openMemoryStore(disks.store);
  await store.write([putNumber(encodeUtf8('bv'), 5)], { durable: true });
  expect(storedClusterVersion(store)).toBe(5);
  await store.close();
  await runUntilRaised();
});
