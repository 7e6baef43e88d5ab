import { filesOfLog } from '../../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { concat } from '../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { ENTRY_BYTES } from '../../core/trees/history/entry.ts';
import { openTree } from './tile-reader.ts';
import { readEntries } from './tile-source.ts';

type Edit = (bytes: Uint8Array) => Uint8Array;

const log = signedLog([payloadRequest(['a', 'b'])]);

async function readWith(edited: string, edit: Edit): Promise<Uint8Array> {
  const files = filesOfLog(log);
  async function get(path: string) {
    const file = await files.get(path);
    return file && path === edited ? { bytes: edit(file.bytes) } : file;
  }
  const tree = await openTree({ files: { ...files, get }, hash, checkpoint: log.balloon.view.history });
  return readEntries(tree, 0, 2);
}

it.each<[string, string, Edit]>([
  // No hash covers the lengths in a bundle, but other readers of tiles rely on them.
  ['tile/entries/000.p/2', 'not a qed entry', (bytes) => bytes.with(0, 1)],
  ['tile/0/000.p/2', 'it has 65 bytes', (bytes) => concat(bytes, Uint8Array.of(0))],
])('rejects %s with the reason "%s"', async (path, reason, edit) => {
  expect(await readWith(path, (bytes) => bytes)).toHaveLength(2 * ENTRY_BYTES);
  const read = readWith(path, edit);
  await expect(read).rejects.toMatchObject({ code: 'archive-damaged' });
  await expect(read).rejects.toThrow(`${path} of log is corrupt: ${reason}`);
});
