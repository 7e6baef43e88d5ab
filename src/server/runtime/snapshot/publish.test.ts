// State snapshots that reach the manifest's limit of parts, with small limits.
import { Registry } from 'prom-client';
import { replaceMethod } from '../../../../testutils/fakes/replace-method.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { loggerTo } from '../../../../testutils/fixtures/silent-logger.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { refOf, type Contents } from '../../archive/manifest.ts';
import { type ArchiveWriter } from '../../archive/publish/archive-writer.ts';
import { publishSnapshot } from '../../archive/snapshots.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { createDuties } from '../duties.ts';
import { type NodeContext } from '../node.ts';
import { startSnapshots } from './publish.ts';

const LIMITS = { partsMax: 30, partBytes: 1_100, partBytesMax: 16_000 };

let api: TestApi;
let treeKib: number;

beforeEach(async () => {
  api = await openTestApi({ segmentLength: 256 });
  replaceMethod(api.state, 'pinTreeFiles', () => ({
    read: () => Array.from({ length: treeKib }, () => ({ name: 'image', bytes: new Uint8Array(1_024) })),
    close: () => undefined,
  }));
});
afterEach(() => api.close());

/** A writer of an archive in which a snapshot is due. `attempts` has the sizes of the uploads. */
function countingWriter() {
  const attempts: number[][] = [];
  const fake = {
    contents: { size: 1_000, snapshots: [], lost: [] } as unknown as Contents,
    async update(prepare: Parameters<ArchiveWriter['update']>[0]) {
      const sizes: number[] = [];
      attempts.push(sizes);
      const edit = await prepare({
        upload: (_of, bytes) => Promise.resolve(refOf(`state/${sizes.push(bytes.length)}`, bytes)),
      });
      fake.contents = edit(fake.contents);
    },
  };
  const writer = fake as unknown as ArchiveWriter;
  function publish(kib: number): Promise<void> {
    treeKib = kib;
    return publishSnapshot(writer, api.state, { pollMs: 1, limits: LIMITS });
  }
  return { writer, attempts, publish };
}

it('enlarges the parts as the state grows, and keeps the previous snapshot', async () => {
  const { writer, attempts, publish } = countingWriter();
  await publish(10);
  expect(Math.max(...attempts[0]!)).toBeLessThanOrEqual(LIMITS.partBytes);
  for (let kib = 11; kib < 60; kib = Math.ceil(kib * 1.1)) {
    attempts.length = 0;
    await publish(kib);
    expect(attempts).toHaveLength(1);
    expect(Math.max(...attempts[0]!)).toBeLessThan(LIMITS.partBytesMax / 2);
  }
  expect(writer.contents!.snapshots).toHaveLength(2);
});

it('reaches the limit with any usual size of parts, and without a previous snapshot', async () => {
  const { writer, publish } = countingWriter();
  await publish(440);
  expect(writer.contents!.snapshots.map(({ parts }) => parts.length)).toEqual([LIMITS.partsMax]);
});

it('reports a state that is too large once, and does not upload it again', async () => {
  treeKib = 500;
  const { writer, attempts } = countingWriter();
  const lines: string[] = [];
  const health = { status: () => ({ isStateUsable: true }), reportReadError: (error: unknown) => error };
  const context = {
    state: api.state,
    health,
    duties: createDuties(new Registry()),
    logger: loggerTo((line) => void lines.push(line)),
  };
  const task = startSnapshots(writer, context as unknown as NodeContext, 1, LIMITS);
  await until('the failure is logged', () => lines.length > 0);
  // Dozens of rounds pass meanwhile.
  await sleep(100);
  await task.close();
  expect([lines, attempts.length]).toEqual([[expect.stringContaining('too large for a state snapshot')], 2]);
});
