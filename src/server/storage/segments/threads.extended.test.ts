import { existsSync, readdirSync, readlinkSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { itUnless } from '../../../../testutils/fixtures/prerequisites.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { payloadsAt, storedAt } from '../../../../testutils/fixtures/segments.ts';
import { withThread } from '../../../../testutils/fixtures/thread.ts';
import { type Pool } from '../../../core/base/workers.ts';
import { type BundleHashes, type PackedBundle } from '../sealed/entries-object.ts';
import { nodeDisk } from '../disk.ts';
import { nodeCodec } from '../sealed/codec-node.ts';
import { compressBlock, decodePayloads, encodeReads, payloadBlock } from './payload-block.ts';
import { diskFiles } from './disk-files.ts';
import { filesOf } from './sealed-files.ts';
import { fullLog, STORED } from './sealing.suite.ts';
import { type PayloadJob, type PayloadReads, type PlainBlock, type SegmentFiles } from './types.ts';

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
    'src/server/storage/segments/compressing-thread',
    (compress) =>
      withThread<PackedBundle, BundleHashes>('src/server/storage/segments/hashing-thread', async (hash) => {
        const pools = { compress: counted(compress), hash: counted(hash), read: noThread };
        expect(await descriptorsWith({ pools })).toEqual(await descriptorsWith({}));
      }),
  );
  // One large flush and two bundles.
  expect(results).toBe(3);
});

it.each(['intact', 'erased', 'truncated'])('reads %s payloads in a thread', (state) =>
  withTempDir((directory) =>
    withThread<PayloadJob, Uint8Array>('src/server/storage/segments/payload-thread', async (thread) => {
      const succeeded: boolean[] = [];
      async function read(reads: PayloadReads, bytes: number) {
        const block = await thread({ directory, generation: 0, ...reads }, bytes);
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

function isOpen(path: string): boolean {
  return readdirSync('/proc/self/fd').some((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`).includes(path);
    } catch {
      return false;
    }
  });
}

const itWithProc = itUnless(!existsSync('/proc/self/fd') && 'there is no /proc');

itWithProc('neither reads nor keeps a file that was removed', () =>
  withTempDir((directory) =>
    withThread<PayloadJob, Uint8Array>('src/server/storage/segments/payload-thread', async (thread) => {
      const path = `${directory}/file`;
      async function replaceAndRead(generation: number) {
        const row = { version: 7, payload: Uint8Array.of(generation), labels: [] };
        const { bytes, ...content } = compressBlock(nodeCodec, [row]);
        rmSync(path, { force: true });
        writeFileSync(path, bytes);
        const block = payloadBlock(nodeCodec, 'file', { ...content, offset: 0, length: bytes.length });
        const rows = await thread({ directory, generation, ...encodeReads([{ block, wanted: [7] }]) }, 1);
        return decodePayloads(rows!, [7])(7).payload[0];
      }
      expect([await replaceAndRead(1), await replaceAndRead(2)]).toEqual([1, 2]);
      rmSync(path);
      await until('the thread closes the file', () => !isOpen(path));
    }),
  ),
);
