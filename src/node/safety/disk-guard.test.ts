import { withApi } from '../../../testutils/fixtures/api-client.ts';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { nativeDigest } from '../../crypto/hash-node.ts';
import { eraseEvents } from '../../features/erasure/service.ts';
import { setRetention } from '../../features/retention/service.ts';
import { openDiskReserve } from '../../storage/disk-reserve.ts';

const MIB = 1024 * 1024;

it('rejects appends below the reserve, still reads, erases and expires, and resumes', () =>
  withTempDir(async (path) => {
    let [free, ahead] = [2 * MIB, 0];
    const reserve = await openDiskReserve(path, () => ({ free, total: 4 * MIB }));
    await withApi({ reserve, now: () => Date.now() + ahead }, async ({ node, state }) => {
      const request = { key: undefined, eventDigests: nativeDigest('a'), events: [encodeUtf8('a')] };
      const add = () => codeOfPromise(node.writer.add(request));
      await add();
      await setRetention(node, { lifetimeMs: 1_000 });
      await add();
      free = MIB - 1;
      expect(await add()).toBe('store-full');
      expect(node.health.status().isReady).toBe(false);
      await node.reader.linearize();
      await eraseEvents(node, { ranges: [[0, 0]], reason: 'on request' });
      ahead = 3_600_000;
      await until('both are deleted', () => !state.payloads.has(0) && !state.payloads.has(2));
      free = MIB + 1;
      expect(await add()).toBe('store-full');
      free = 2 * MIB;
      expect(await add()).toBe('accepted');
    });
  }));
