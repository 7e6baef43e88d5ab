import { cpSync, existsSync, readdirSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { memoryValues } from '../../../testutils/fixtures/history-log.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { runOf, unlinkedHeader } from '../../../testutils/fixtures/unlinked-headers.ts';
import { nativeHash as hash } from '../../crypto/hash-node.ts';
import { appendEntries, emptyHistory } from '../../trees/history/append.ts';
import { encodeEntries, ENTRY_BYTES } from '../../trees/history/entry.ts';
import { headerRunOf, LabelIndex } from '../label-index.ts';
import { hyperInMemory } from './in-memory.ts';
import { hyperOnDisk, type OpenedHyper, type OpenHyper } from './open-hyper.ts';

const TUNING = {
  movedLeaves: 5_000,
  imageAfter: [3_000, 3_000],
  imageAtClose: 0,
  diskMs: 1e3,
  retryMs: 0,
} as const;
const onDisk = (path: string): OpenHyper => hyperOnDisk(path, 500_000, TUNING);

/** Entries and headers in memory, with an index that is never evicted or reopened. */
class Log {
  readonly headers: Uint8Array[] = [];
  readonly reference = new LabelIndex(hash);
  readonly #random = seededRandom(4);
  readonly #view = { hash, history: emptyHistory(hash), reader: memoryValues() };
  /** What the last `open` read and reported. */
  replayed = 0;
  problems: unknown[] = [];

  open(openHyper: OpenHyper, hasHeaders = true): Promise<OpenedHyper> {
    [this.replayed, this.problems] = [0, []];
    const readHeaders = (from: number, to: number) => {
      this.replayed += to - from;
      return headerRunOf(this.headers.slice(from, to), new Uint8Array((to - from) * ENTRY_BYTES));
    };
    return openHyper(this.#view, {
      readHeaders: hasHeaders ? readHeaders : null,
      persist: () => Promise.resolve(),
      onEvent: (event) => {
        if (event.kind !== 'rebuilding') this.problems.push(event);
      },
    });
  }

  /** Appends batches of 1,000 events, each with a unique and a recurring label. */
  async append({ hyper, index, maintain }: OpenedHyper, batches: number): Promise<void> {
    for (let batch = 0; batch < batches; batch++) {
      const first = this.headers.length;
      const run = runOf(
        Array.from({ length: 1_000 }, (_, i) =>
          unlinkedHeader(0, [1 + this.#random.below(2_000), 1e4 + first + i]),
        ),
      );
      const linked = index.assign(run, first);
      expect(this.reference.check(run, first)).toEqual(linked);
      const eventDigests = this.#random.bytes(32_000);
      const hyperDigest = hyper.stage(eventDigests, first);
      const entries = encodeEntries({
        ...linked,
        eventDigests,
        headerDigests: eventDigests,
        hyperDigest,
        time: 1,
        kind: 0,
      });
      const { history, writes } = appendEntries(hash, this.#view.history, entries);
      this.#view.reader.write(writes);
      this.#view.history = history;
      this.headers.push(...run.ends.map((end, i) => run.bytes.subarray(run.ends[i - 1], end)));
      for (const tree of [hyper, index, this.reference]) tree.commit();
      await maintain();
      await nextTurn();
    }
  }
}

it('continues chains after eviction, from an older image, and after rebuilding a corrupt one', async () => {
  await withTempDir(async (dir) => {
    const [path, older] = [join(dir, 'hyper'), join(dir, 'older')];
    const log = new Log();
    const first = await log.open(onDisk(path));
    await log.append(first, 12);
    expect(Math.min(first.index.tree.filed, first.hyper.filed)).toBeGreaterThan(3_000);
    await first.close();
    cpSync(path, older, { recursive: true });
    async function reopen(at: string): Promise<unknown> {
      const trees = await log.open(onDisk(at));
      await log.append(trees, 1);
      await trees.close();
      return [log.replayed, log.problems];
    }
    expect(await reopen(path)).toEqual([0, []]);
    expect(await reopen(older)).toEqual([1_000, []]);
    truncateSync(join(older, 'index/image'), 1_000);
    expect(await reopen(older)).toMatchObject([14_000, [{ aside: join(older, 'index/image.damaged') }]]);
    expect(existsSync(join(older, 'image.damaged'))).toBe(false);
  });
});

it('rejects stored headers with a wrong link or label, and opens without headers', async () => {
  await withTempDir(async (dir) => {
    const log = new Log();
    await log.append(await log.open(hyperInMemory), 1);
    const last = log.headers.at(-1)!;
    for (const [back, message] of [
      [2, 'the links of version 999'],
      [30, 'the digest in entry 999'],
    ] as const) {
      last[last.length - back]! ^= 1;
      await expect(log.open(onDisk(join(dir, 'full')))).rejects.toThrow(
        `the label index does not match ${message}`,
      );
      last[last.length - back]! ^= 1;
    }
    expect((await log.open(hyperInMemory)).index.root).toEqual(log.reference.root);
    const trees = await log.open(onDisk(join(dir, 'public')), false);
    await trees.close();
    expect([trees.hyper.size, trees.index.tree.size, readdirSync(join(dir, 'public'))]).toEqual([
      1_000,
      0,
      ['image'],
    ]);
  });
});
