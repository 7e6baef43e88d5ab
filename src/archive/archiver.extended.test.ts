import { filesOfLog, memoryFiles } from '../../testutils/fakes/memory-files.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { openCheckpoint } from '../crypto/checkpoint.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { openTree } from '../replay/tile-reader.ts';
import { verifyTiles } from '../replay/verify-tiles.ts';
import { createArchiver } from './archiver.ts';

it('archives and verifies a log just past its first full level-1 tile', async () => {
  const random = seededRandom(1);
  const sizes = [...Array<number>(6).fill(10_000), 5_535, 1, 700];
  const signed = signedLog(sizes.map((length) => Array.from({ length }, () => random.bytes(32))));
  const [files, { log }] = [memoryFiles(), signed.trust];
  async function verifiedSize(): Promise<number> {
    const checkpoint = openCheckpoint(files.content.get('checkpoint')!, log);
    let size = 0;
    for await (const { entries } of verifyTiles(await openTree({ files, hash, checkpoint })))
      size += entries.length;
    return size;
  }
  for (const published of [7, 8, 9]) {
    await createArchiver({
      source: filesOfLog(signed, published),
      files,
      log,
      hash,
      scope: 'public',
    }).advance();
    expect(await verifiedSize()).toBe(signed.snapshots[published - 1]!.version + 1);
  }
  for (const path of ['tile/1/000', 'tile/2/000.p/1']) {
    const bytes = files.content.get(path)!;
    files.content.set(path, bytes.with(0, bytes[0]! ^ 1));
    await expect(verifiedSize()).rejects.toThrow(`${path} of memory is corrupt`);
    files.content.set(path, bytes);
  }
});
