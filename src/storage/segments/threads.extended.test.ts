import { readdirSync, truncateSync } from 'node:fs';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { payloadsAt, storedAt } from '../../../testutils/fixtures/segments.ts';
import { withThread } from '../../../testutils/fixtures/thread.ts';
import { type Pool } from '../../base/workers.ts';
import { type BundleHashes, type PackedBundle } from '../sealed/entries-object.ts';
import { nodeDisk } from '../disk.ts';
import { diskFiles } from './disk-files.ts';
import { filesOf } from './sealed-files.ts';
import { fullLog, STORED } from './sealing.suite.ts';
import { type PayloadRead, type PlainBlock, type SegmentFiles } from './types.ts';

const noThread = () => Promise.resolve(undefined);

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
        const pools = { compress: counted(compress), hash: counted(hash), read: noThread };
        expect(await descriptorsWith({ pools })).toEqual(await descriptorsWith({}));
      }),
  );
  // One large flush and two bundles.
  expect(results).toBe(3);
});

it.each(['intact', 'erased', 'truncated'])('reads %s payloads in a thread', (state) =>
  withTempDir((directory) =>
    withThread<object, Uint8Array>('src/storage/segments/payload-thread', async (thread) => {
      const succeeded: boolean[] = [];
      async function read(reads: readonly PayloadRead[], bytes: number) {
        const block = await thread({ directory, reads }, bytes);
        succeeded.push(block !== undefined);
        if (state === 'erased') log.payloads.erase([25], 599);
        return block;
      }
      const pools = { compress: noThread, hash: noThread, read };
      const log = await fullLog(100, { wrapFiles: () => ({ ...diskFiles(nodeDisk, directory), pools }) });
      if (state === 'truncated')
        for (const name of readdirSync(directory)) truncateSync(`${directory}/${name}`, 10);
      const versions = STORED.toReversed();
      const rows = await log.payloads.read(versions).catch((error: unknown) => error);
      await log.close();
      expect(succeeded[0]).toBe(state !== 'truncated');
      const expected = versions.map((version) =>
        state === 'erased' && version === 25 ? undefined : storedAt(version),
      );
      if (state === 'truncated') expect(rows).toMatchObject({ code: 'block-damaged' });
      else expect(JSON.stringify(rows)).toBe(JSON.stringify(expected));
    }),
  ),
);
