import { withApi } from '../../../../testutils/fixtures/api-client.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { setRetention } from '../../administration/retention/service.ts';
import { openDiskReserve } from '../../storage/disk-reserve.ts';

const MIB = 1024 * 1024;

it('measures the disk before a large record, but not before every small one', () =>
  withTempDir(async (path) => {
    let free = 16 * MIB;
    let measured = 0;
    function space() {
      measured += 1;
      return { free, total: 1024 * MIB };
    }
    await withApi({ reserve: await openDiskReserve(path, space, 8 * MIB) }, async ({ node }) => {
      const add = (events: number) =>
        codeOfPromise(node.writer.add({ key: undefined, eventDigests: new Uint8Array(32 * events).fill(1) }));
      await until('a small record needs no measurement', async () => {
        await add(1);
        const before = measured;
        return (await add(1)) === 'accepted' && measured === before;
      });
      free = 0;
      expect(await add(2_000)).toBe('store-full');
    });
  }));

it('rejects appends below the reserve, still reads, erases and expires, and resumes', () =>
  withTempDir(async (path) => {
    let free = 2 * MIB;
    let ahead = 0;
    const reserve = await openDiskReserve(path, () => ({ free, total: 4 * MIB }));
    await withApi({ reserve, now: () => Date.now() + ahead }, async ({ node, state, app }) => {
      const request = { key: undefined, eventDigests: nativeDigest('a'), events: [encodeUtf8('a')] };
      const add = () => codeOfPromise(node.writer.add(request));
      await add();
      await setRetention(node, { lifetimeMs: 1_000 });
      await add();
      free = MIB - 1;
      expect(await add()).toBe('store-full');
      expect(node.health.status().isReady).toBe(false);
      expect((await app.inject('/readyz')).statusCode).toBe(503);
      expect((await app.inject('/readyz?allow=cluster-full')).statusCode).toBe(200);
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
