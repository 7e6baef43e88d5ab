// Finds the boundaries of batches. A batch is a maximal run of entries with one index digest, so
// nothing is stored for it.
import { equalBytes } from '../../core/crypto/encoding.ts';
import { BATCH_EVENTS_MAX } from '../../core/protocol/limits.ts';
import { ENTRY_HEADER_AT, ENTRY_INDEX_AT } from '../../core/trees/history/entry.ts';
import { type StateReader } from './state-machine.ts';

export function findBatchBoundaries(
  balloon: StateReader['balloon'],
  entries: StateReader['entries'],
): Pick<StateReader, 'batchStart' | 'batchEnd'> {
  const indexDigestOf = (version: number): Promise<Uint8Array> =>
    entries.loadHeaders([version], () =>
      entries.entries(version, version + 1).subarray(ENTRY_INDEX_AT, ENTRY_HEADER_AT),
    );

  /** An exponential search towards `limit`, so that a small batch needs only nearby entries. */
  async function search(version: number, limit: number): Promise<number> {
    balloon.checkVersion(version);
    const direction = Math.sign(limit - version);
    const digest = await indexDigestOf(version);
    let inside = 0;
    let outside = Math.min(Math.abs(limit - version) + 1, BATCH_EVENTS_MAX);
    while (outside - inside > 1) {
      const distance = Math.min(2 * inside + 1, Math.floor((inside + outside) / 2));
      if (equalBytes(await indexDigestOf(version + direction * distance), digest)) inside = distance;
      else outside = distance;
    }
    return version + direction * inside;
  }

  return {
    batchStart: (version) => search(version, 0),
    batchEnd: (version) => search(version, balloon.size - 1),
  };
}

const SIZES_MAX = 16_384;

/** The size of the log after the records since the start. It only serves to report lag. */
export class SizesByIndex {
  #samples: { readonly index: number; readonly size: number }[] = [];

  add(index: number, size: number): void {
    if (this.#samples.length === SIZES_MAX)
      this.#samples = this.#samples.filter((_, at) => at >= SIZES_MAX / 2 || at % 2 === 0);
    this.#samples.push({ index, size });
  }

  /** Exact for recent records, and a lower bound for older ones. */
  at(index: number): number | undefined {
    return this.#samples.findLast((sample) => sample.index <= index)?.size;
  }
}
