// An auditor's replica stages many batches at once, but must judge each of them.
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { digestNear } from '../../../testutils/fixtures/signed-log.ts';
import { runOf, unlinkedHeader } from '../../../testutils/fixtures/unlinked-headers.ts';
import { concatAll, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { LabelIndex } from '../state/chains/label-index.ts';
import { type ValidSystemEvent } from '../state/system-rows.ts';
import { put, type Write } from '../storage/store.ts';
import { encodeEntry, ENTRY_HYPER_AT, ENTRY_INDEX_AT } from '../../core/trees/history/entry.ts';
import { HyperTree } from '../../core/trees/hyper/tree.ts';
import { WINDOW_HASHES_MAX } from '../../core/trees/hyper/window.ts';
import { WindowApplier } from './apply-windows.ts';
import { openReplica } from './audit-replica.ts';
import { type VerifiedBatch } from './replica.ts';

const random = seededRandom(1);
const randomDigests = (length: number) => Array.from({ length }, () => random.bytes(32));
const singles = (count: number) => randomDigests(count).map((digest) => [digest]);

/** The batches of an honest log with these event digests. */
function batchesOf(
  digests: readonly Uint8Array[][],
  labelsAt = (version: number) => [1 + (version % 3), 9 + (version % 50)],
): VerifiedBatch[] {
  const hyper = new HyperTree(hash);
  const index = new LabelIndex(hash);
  return digests.map((batch) => {
    const versionFirst = hyper.version;
    const run = runOf(batch.map((_, i) => unlinkedHeader(0, [], labelsAt(versionFirst + i))));
    const { indexDigest } = index.assign(run, versionFirst);
    const hyperDigest = hyper.stage(concatAll(batch), versionFirst);
    hyper.commit();
    index.commit();
    const shared = { hyperDigest, indexDigest, headerDigest: new Uint8Array(32), time: 0, kind: 0 };
    return {
      versionFirst,
      entries: concatAll(batch.map((eventDigest) => encodeEntry({ ...shared, eventDigest }))),
      headers: run.ends.map((end, i) => run.bytes.subarray(run.ends[i - 1] ?? 0, end)),
    };
  });
}

async function applyAll(batches: readonly VerifiedBatch[]) {
  const replica = await openReplica({ hash });
  const mismatch = await replica.apply({ batches, systemEvents: [], appended: undefined });
  await replica.close();
  return { mismatch, size: replica.size, distinct: replica.distinct };
}

it('applies many batches in one step', () => {
  const batches = batchesOf(Array.from({ length: 200 }, () => randomDigests(random.pick([1, 1, 7]))));
  expect(new WindowApplier(new HyperTree(hash), new LabelIndex(hash)).step(batches, 0)).toBe(200);
});

describe.each([0, 4, 8])('if only batch %i of a window of 9 is false', (at) => {
  it.each([
    ['hyper-digest', ENTRY_HYPER_AT],
    ['index-digest', ENTRY_INDEX_AT],
  ])('finds its %s, and stops before it', async (rule, offset) => {
    const batches = batchesOf(singles(9));
    const recomputed = batches[at]!.entries.slice(offset, offset + 32);
    batches[at]!.entries[offset + 31]! ^= 1;
    expect(await applyAll(batches)).toMatchObject({
      mismatch: { rule, recomputed, batch: { versionFirst: at }, tree: { version: at, isStaged: false } },
      size: at,
      distinct: at,
    });
  });

  it('finds its link, and stops before it', async () => {
    const batches = batchesOf(singles(9));
    const header = batches[at]!.headers[0]!;
    header[header.length - 1]! ^= 1;
    expect(await applyAll(batches)).toMatchObject({
      mismatch: { rule: 'link', version: at, batch: { versionFirst: at } },
      size: at,
      distinct: at,
    });
  });
});

describe('with keys that need a hash at every level', () => {
  /** Each pair of keys has a path of its own down to the last bit. */
  const pairs = (count: number) => randomDigests(count).flatMap((key) => [key, digestNear(random, key, 255)]);

  it('bounds the hashes between two turns of the event loop', async () => {
    // The cheap batches come first, so that the window has grown to its largest.
    const cheap = Array.from({ length: 4 }, () => randomDigests(1_000));
    const hostile = Array.from({ length: 30 }, () => pairs(100));
    const batches = batchesOf([...cheap, ...hostile], () => []).map((batch) => ({ ...batch, headers: [] }));
    const turns = [0];
    function blocks(input: Uint8Array, out: Uint8Array): void {
      turns[turns.length - 1]! += out.length / 32;
      hash.blocks(input, out);
    }
    const replica = await openReplica({ hash: { ...hash, blocks }, publicOnly: true });
    // With this clock, a hash takes a microsecond on any machine.
    const clock = jest
      .spyOn(performance, 'now')
      .mockImplementation(() => turns.reduce((a, b) => a + b) / 1e3);
    let timer = setImmediate(function turn() {
      turns.push(0);
      timer = setImmediate(turn);
    });
    await replica.apply({ batches, systemEvents: [], appended: undefined }).finally(() => {
      clearImmediate(timer);
      clock.mockRestore();
    });
    await replica.close();
    expect(replica.size).toBe(10_000);
    expect(Math.max(...turns)).toBeGreaterThan(0.9 * WINDOW_HASHES_MAX);
    expect(Math.max(...turns)).toBeLessThan(1.1 * WINDOW_HASHES_MAX);
  });

  it('accepts one batch of any cost', async () => {
    expect(await applyAll(batchesOf([pairs(2_300)], () => []))).toMatchObject({ size: 4_600 });
  });
});

it('stores a segment with many labels in parts, and each change of configuration once', async () => {
  const labels = Array.from({ length: 240 }, (_, i) => 1 + i);
  const batches = batchesOf(
    Array.from({ length: 12 }, () => randomDigests(100)),
    () => labels,
  );
  const replica = await openReplica({ hash });
  const systemEvents = [0, 1, 1_199].map((version) => ({
    version,
    view: { ...replica.config },
    writes: [put(encodeUtf8(`x${version}`), Uint8Array.of(1))],
  })) as unknown as ValidSystemEvent[];
  const write = jest.spyOn(replica.store, 'write');
  await replica.apply({ batches, systemEvents, appended: undefined });
  await replica.close();
  const storedBy = (rows: readonly Write[]) =>
    systemEvents.filter(({ writes }) => rows.includes(writes[0]!)).map(({ version }) => version);
  expect(write.mock.calls.map(([rows]) => storedBy(rows))).toEqual([[0, 1], [1_199]]);
  expect(replica.size).toBe(1_200);
});
