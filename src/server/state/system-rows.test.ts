import { createFakeDisk } from '../../../testutils/fakes/fake-disk.ts';
import { replaceMethod } from '../../../testutils/fakes/replace-method.ts';
import { concatAll, decodeUtf8, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { memoryDisk, openMemoryStore } from '../storage/memory.ts';
import { rowKey } from '../storage/numbered-rows.ts';
import { diskFiles } from '../storage/segments/disk-files.ts';
import { put } from '../storage/store.ts';
import { openSystemCopy, SYSTEM_COPY } from './system-rows.ts';

/** The kind, time and tenant ID that precede the payload in a row. */
const ROW_PREFIX = new Uint8Array(1 + 8 + 16);

/** Has the system events of the versions 0 to 5. The payload of each is its version. */
async function openCopy() {
  const store = openMemoryStore(memoryDisk());
  const files = diskFiles(createFakeDisk(), '/segments');
  await files.list();
  const sealed = { end: 0 };
  const copy = await openSystemCopy(files, store, () => sealed.end);
  async function log(version: number): Promise<void> {
    const writes = [put(rowKey(0x79, version), concatAll([ROW_PREFIX, encodeUtf8(`${version}`)]))];
    await copy.append(writes);
    await store.write(writes, { durable: true });
  }
  for (let version = 0; version < 6; version++) await log(version);
  const lines = async () => decodeUtf8((await files.read(SYSTEM_COPY, 0, 100))!)!.replaceAll('\n', '');
  return { files, sealed, log, lines };
}

it('drops the copies of sealed system events while the node runs', async () => {
  const { sealed, log, lines } = await openCopy();
  sealed.end = 4;
  await log(6);
  expect(await lines()).toBe('456');
  sealed.end = 7;
  await log(7);
  expect(await lines()).toBe('7');
});

it('never writes over the only copy of an unsealed system event', async () => {
  const { files, sealed, log, lines } = await openCopy();
  sealed.end = 2;
  await log(6);
  expect(await lines()).toBe('0123456');
  sealed.end = 5;
  replaceMethod(files, 'truncate', () => Promise.reject(new Error('crash')));
  await expect(log(7)).rejects.toThrow('crash');
  expect(await lines()).toBe('5623456');
});
