// A log for the tests of the label index on disk.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { memoryValues } from '../../../../testutils/fixtures/history-log.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { runOf, unlinkedHeader } from '../../../../testutils/fixtures/unlinked-headers.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { appendEntries, emptyHistory } from '../../../core/trees/history/append.ts';
import { encodeEntries, ENTRY_BYTES } from '../../../core/trees/history/entry.ts';
import { headerRunOf, LabelIndex } from '../chains/label-index.ts';
import { hyperOnDisk, type OpenedHyper, type OpenHyper } from './open-hyper.ts';

const TUNING = {
  movedLeaves: 5_000,
  imageAfter: [3_000, 3_000],
  imageAtClose: 0,
  diskMs: 1e3,
  retryMs: 0,
} as const;
export const onDisk = (path: string): OpenHyper => hyperOnDisk(path, 166_666, TUNING);

/** Entries and headers in memory, with an index that is never evicted or reopened. */
export class Log {
  readonly headers: Uint8Array[] = [];
  readonly reference = new LabelIndex(hash);
  readonly #random = seededRandom(4);
  readonly #view = { hash, history: emptyHistory(hash), reader: memoryValues() };
  /** What the last `open` read and reported. */
  replayed = 0;
  problems: unknown[] = [];

  open(openHyper: OpenHyper, hasHeaders = true): Promise<OpenedHyper> {
    this.replayed = 0;
    this.problems = [];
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
