import { payloadsAt } from '../../../testutils/fixtures/segments.ts';
import { withThread } from '../../../testutils/fixtures/thread.ts';
import { type Pool } from '../../base/workers.ts';
import { type BundleHashes, type PackedBundle } from '../sealed/entries-object.ts';
import { filesOf } from './sealed-files.ts';
import { fullLog } from './sealing.suite.ts';
import { type PlainBlock, type SegmentFiles } from './types.ts';

async function descriptorsWith(overrides: Partial<SegmentFiles>) {
  const { payloads, sealed } = await fullLog(100, { wrapFiles: (files) => ({ ...files, ...overrides }) });
  payloads.add(
    payloadsAt([1, 2], 0).map((row) => ({ ...row, payload: new Uint8Array(40_000).fill(row.version) })),
  );
  await sealed.seal();
  return sealed
    .all()
    .flatMap(filesOf)
    .map(({ descriptor }) => descriptor);
}

it('seals the same objects with and without threads', async () => {
  let results = 0;
  function counted<Input, Output>(pool: Pool<Input, Output>): Pool<Input, Output> {
    return async (...job) => {
      const output = await pool(...job);
      if (output !== undefined) results += 1;
      return output;
    };
  }
  await withThread<readonly PlainBlock[], Uint8Array[]>(
    'src/storage/segments/compressing-thread',
    (compress) =>
      withThread<PackedBundle, BundleHashes>('src/storage/segments/hashing-thread', async (hash) => {
        const pools = { compress: counted(compress), hash: counted(hash) };
        expect(await descriptorsWith({ pools })).toEqual(await descriptorsWith({}));
      }),
  );
  // One large flush and two bundles.
  expect(results).toBe(3);
});
