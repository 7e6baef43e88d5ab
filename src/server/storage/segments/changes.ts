// Tracks where payloads have changed: durably for full segments, whose sealed files must follow,
// and in memory for the tail, which an archive must upload again.
//
// Sealing and uploading take long, and do not block erasures. So each change gets a revision, which
// such a task reads before it starts. If a higher one exists when it ends, its result may lack that
// change, and the work is repeated. Revisions need not survive a restart, because no task does.
import { type VersionRange } from '../sealed/object.ts';
import { type Store, del, put } from '../store.ts';
import { type WriteBuffer } from '../write-buffer.ts';
import { keyOf, lastNumberOf, bundleOf, rangeOf, ROW } from './layout.ts';
import { type SealedFiles } from './sealed-files.ts';

export class Changes {
  readonly #buffer: WriteBuffer;
  readonly #sealed: SealedFiles;
  readonly #size: () => number;
  /** The latest revision, by a segment's first version. `record` adds, and `settle` removes. */
  readonly #unsettled = new Map<number, number>();
  /** The latest revision, by unsealed bundle. All sealed versions share one. */
  readonly #bundles = new Map<number, number>();
  #sealedRevision = 0;
  #latest = 0;

  constructor(buffer: WriteBuffer, sealed: SealedFiles, size: () => number) {
    this.#buffer = buffer;
    this.#sealed = sealed;
    this.#size = size;
  }

  async load(store: Store): Promise<void> {
    for await (const [key] of store.range(rangeOf(ROW.unsettled))) this.#unsettled.set(lastNumberOf(key), 0);
  }

  get latest(): number {
    return this.#latest;
  }

  record(version: number): void {
    this.#latest += 1;
    if (version < this.#sealed.end) this.#sealedRevision = this.#latest;
    else this.#bundles.set(bundleOf(version), this.#latest);
    const first = this.#sealed.firstOf(version);
    // A full segment may be in the middle of being sealed.
    if (first + this.#sealed.segmentLength > this.#size()) return;
    if (!this.#unsettled.has(first)) this.#buffer.add([put(keyOf(ROW.unsettled, first))]);
    this.#unsettled.set(first, this.#latest);
  }

  revision({ first, end }: VersionRange): number {
    let revision = first < this.#sealed.end ? this.#sealedRevision : 0;
    for (let bundle = bundleOf(first); bundle <= bundleOf(end - 1); bundle++)
      revision = Math.max(revision, this.#bundles.get(bundle) ?? 0);
    return revision;
  }

  unsettled(): number[] {
    return [...this.#unsettled.keys()].filter((first) => first < this.#sealed.end);
  }

  isSettled(first: number): boolean {
    return !this.#unsettled.has(first);
  }

  /** The files of the segment now contain all changes up to `revision`. */
  settle(segment: VersionRange, revision: number): void {
    this.#sealedRevision = this.revision(segment);
    for (let bundle = bundleOf(segment.first); bundle < bundleOf(segment.end); bundle++)
      this.#bundles.delete(bundle);
    if ((this.#unsettled.get(segment.first) ?? Infinity) > revision) return;
    this.#unsettled.delete(segment.first);
    this.#buffer.add([del(keyOf(ROW.unsettled, segment.first))]);
  }
}
