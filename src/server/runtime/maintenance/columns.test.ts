import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { filesContaining } from '../../../../testutils/fixtures/files-containing.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { isReady, joining, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { setRetention } from '../../administration/retention/service.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';

const random = seededRandom(testSeed());

const HOUR_MS = 3_600_000;

it("purges and expires a follower's columns of an evicted segment while the archive is down", () =>
  withTestCluster(async (cluster) => {
    const store = memoryObjectStore();
    let ahead = 0;
    const now = () => Date.now() + ahead;
    const options = { archive: { store, everyMs: 20 }, segmentLength: 256, now, monotonic: now };
    const leader = await cluster.start('a', options);
    const follower = await cluster.start('b', { ...options, ...joining(leader), cacheBytes: 40_000 });
    await until('the nodes are ready', () => [leader, follower].every(isReady));
    await setRetention(leader.node, { lifetimeMs: HOUR_MS });
    // Every block of payloads repeats it, whereas the columns have it once.
    const padding = Buffer.from(random.bytes(1000)).toString('hex');
    const first = leader.node.reader.version! + 1;
    const events = versionsFrom(first, 257 - first).map((n) =>
      JSON.stringify({ padding, [n === 100 ? 'diagnosis' : 'user']: `<${n}>` }),
    );
    await leader.node.writer.add(payloadRequest(events));
    const filesWith = (text: string) =>
      filesContaining(join(cluster.path, 'b', 'segments'), encodeUtf8(text));
    await until(
      'it is evicted',
      () => follower.node.reader.isEvicted(100) && filesWith('diagnosis').length === 1,
    );
    const onlyColumns = [expect.stringMatching(/\.columns$/)];
    expect(filesWith('<100>')).toEqual(onlyColumns);
    expect(store.calls.filter(({ name }) => name.includes('columns'))).toEqual([]);

    store.onCall = () => 'lost';
    await eraseEvents(leader.node, { ranges: [[100, 100]], reason: 'r' });
    await until('it is purged', () => filesWith('<100>').length === 0);
    expect([filesWith('diagnosis'), filesWith('<101>')]).toEqual([[], onlyColumns]);
    ahead = 2 * HOUR_MS;
    await until('the rest has expired', () => filesWith(padding).length === 0);
    store.onCall = undefined;
  }));
