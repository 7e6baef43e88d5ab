import { statSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { nativeDigest, nativeHash } from '../../core/crypto/hash-node.ts';
import { memoryDisk, openMemoryStore } from './memory.ts';
import { openDiskReserve } from './disk-reserve.ts';
import { openSpool } from '../../delivery/gateway/spool.ts';

const MB = 1024 * 1024;

it('frees the reserve at startup on a full disk, and does not let new events use it', () =>
  withTempDir(async (directory) => {
    let used = 0;
    const reserved = () => statSync(join(directory, 'reserve'), { throwIfNoEntry: false })?.size ?? 0;
    const open = () =>
      openDiskReserve(directory, () => ({ total: 4 * MB, free: 4 * MB - used - reserved() }));
    await (await open()).adjust();
    await open();
    expect(reserved()).toBe(MB);

    used = 3 * MB;
    const reserve = await open();
    expect(reserved()).toBe(0);
    const spool = await openSpool({
      store: openMemoryStore(memoryDisk()),
      hash: nativeHash,
      random: (length) => new Uint8Array(length),
      now: () => 0,
      bytesMax: 1e9,
      diskAvailable: reserve.available,
      onFailure: () => undefined,
    });
    const request = {
      key: undefined,
      events: [{ eventDigest: nativeDigest('a'), labels: [], event: undefined }],
    };
    await expect(spool.append(request)).rejects.toMatchObject({ code: 'spool-full' });

    used = 0;
    await reserve.adjust();
    expect(reserved()).toBe(MB);
    await expect(spool.append(request)).resolves.toMatchObject({ offset: 0 });
  }));
