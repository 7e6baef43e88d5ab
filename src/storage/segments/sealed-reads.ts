// Synchronous reads of sealed files on the local disk.
import { QedError } from '../../base/errors.ts';
import { Lru } from '../../base/lru.ts';
import { type Codec } from '../sealed/codec.ts';
import { entriesFooter, type EntriesIndex } from '../sealed/entries-object.ts';
import { decodeBlock, type Block } from '../sealed/object.ts';
import { payloadsFooter, type PayloadsIndex } from '../sealed/payloads-object.ts';
import { type PackedRun } from './entry-block.ts';
import { type PayloadBlock } from './payload-block.ts';
import { type SealedFiles } from './sealed-files.ts';
import { type SegmentFiles } from './types.ts';

/** Of each kind. One takes up to about 80 KiB. */
const CACHED_FOOTERS = 256;

/** Call in the same tick as locating the block: a rewrite may delete its file afterwards. */
export function readBlockSync<Value>(files: SegmentFiles, block: Block<Value>): Value {
  return decodeBlock(block, files.readSync(block.name, block.offset, block.length));
}

export class SealedReads {
  readonly #codec: Codec;
  readonly #files: SegmentFiles;
  readonly #sealed: SealedFiles;
  readonly #entries = new Lru<string, EntriesIndex>(CACHED_FOOTERS);
  readonly #payloads = new Lru<string, PayloadsIndex>(CACHED_FOOTERS);

  constructor(codec: Codec, files: SegmentFiles, sealed: SealedFiles) {
    this.#codec = codec;
    this.#files = files;
    this.#sealed = sealed;
  }

  run(version: number): PackedRun {
    return readBlockSync(this.#files, this.#entriesIndex(version).run(version));
  }

  tile(version: number): Uint8Array {
    return readBlockSync(this.#files, this.#entriesIndex(version).tile(version));
  }

  /** Undefined also for a version that is evicted or not sealed. */
  findPayload(version: number): PayloadBlock | undefined {
    for (const file of this.#sealed.at(version)?.payloads ?? []) {
      const { first, end, count } = file.descriptor;
      if (count === 0 || version < first || version >= end) continue;
      const index = this.#payloads.peekOrLoad(file.name, () =>
        readBlockSync(this.#files, payloadsFooter(this.#codec, file)),
      );
      const block = index.block(version);
      if (block) return block;
    }
    return undefined;
  }

  checkLocal(version: number): void {
    if (this.#sealed.at(version)?.isLocal === false)
      throw new QedError(
        'store-failed',
        `cannot read version ${version} from this disk: it is only in the archive`,
      );
  }

  #entriesIndex(version: number): EntriesIndex {
    this.checkLocal(version);
    const file = this.#sealed.at(version)!.entries;
    return this.#entries.get(file.name, () => readBlockSync(this.#files, entriesFooter(this.#codec, file)));
  }
}
