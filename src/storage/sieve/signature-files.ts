// The signature files beside the sealed payloads files. They are a cache that no index records: a
// missing or damaged one costs a scan, and is built again.
//
// They reveal content, so none may outlive its payloads file. The rewrite that deletes the file
// deletes them first, opening deletes those without a file, and a build writes only as a rewrite,
// after it has checked that the file still exists.
import { concatAll } from '../../crypto/encoding.ts';
import { type LoaderParts } from '../cold/entry-loader.ts';
import { despiteDamage } from '../sealed/damage.ts';
import { readBlock } from '../sealed/object.ts';
import { payloadsFooter } from '../sealed/payloads-object.ts';
import { type Rewrites } from '../segments/rewrites.ts';
import { signaturesNameOf } from '../segments/sealed-files.ts';
import { type RowFilter, type SealedSegment } from '../segments/types.ts';
import { batchesOf, signBatch } from './block-batches.ts';
import { candidateBlocks, encodeSignatures } from './signatures.ts';

type SealedPayloads = SealedSegment['payloads'][number];

export interface SignatureCache {
  /** The size of the signatures of a segment. */
  readonly bytesOf: (segment: SealedSegment) => number;
  /** The local files whose payloads a search must scan, newest first. Needs no I/O. */
  readonly unsigned: () => readonly SealedPayloads[];
  /**
   * Builds what is missing. It awaits `mayContinue` before each step of about 20 ms, and stops if
   * that returns false. Do not call it concurrently.
   */
  readonly build: (mayContinue?: () => Promise<boolean>) => Promise<void>;
}

interface Parts extends Pick<LoaderParts, 'files' | 'codec' | 'sealed'> {
  readonly rewrites: Rewrites;
}

export class SignatureFiles implements SignatureCache {
  readonly #parts: Parts;
  /** Of the signatures that exist, and that no search has found damaged. */
  readonly #sizes = new WeakMap<SealedPayloads, number>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Takes the signatures of the present files out of a listing of the directory. */
  adopt(sizes: Map<string, number>): void {
    for (const file of this.#files()) {
      const name = signaturesNameOf(file.name);
      if (sizes.has(name)) this.#sizes.set(file, sizes.get(name)!);
      sizes.delete(name);
    }
  }

  bytesOf({ payloads }: SealedSegment): number {
    return payloads.reduce((sum, file) => sum + (this.#sizes.get(file) ?? 0), 0);
  }

  unsigned(): SealedPayloads[] {
    return this.#files()
      .filter((file) => file.descriptor.count > 0 && !this.#sizes.has(file))
      .reverse();
  }

  async build(mayContinue = () => Promise.resolve(true)): Promise<void> {
    let isStopped = false;
    await despiteDamage(this.unsigned(), async (file) => {
      isStopped ||= this.#isPresent(file) && !(await this.#build(file, mayContinue));
    });
  }

  /** The first versions of the blocks that may pass. Undefined if all must be scanned. */
  async candidates(file: SealedPayloads, filter: RowFilter): Promise<number[] | undefined> {
    if (!this.#sizes.has(file)) return undefined;
    const { files } = this.#parts;
    const read = (offset: number, length: number) =>
      files.readShared(signaturesNameOf(file.name), offset, length);
    const firsts = await candidateBlocks(files, file.descriptor, read, filter);
    if (!firsts) this.#sizes.delete(file);
    return firsts;
  }

  /** False if it was told to stop. */
  async #build(file: SealedPayloads, mayContinue: () => Promise<boolean>): Promise<boolean> {
    const { files, codec } = this.#parts;
    if (!(await mayContinue())) return false;
    const blocks = (await readBlock(file, payloadsFooter(codec, file))).blocks();
    const stripes: Uint8Array[] = [];
    for (const batch of batchesOf(blocks)) {
      stripes.push(await signBatch(files, batch));
      if (!(await mayContinue())) return false;
    }
    const firsts = blocks.map(({ first }) => first);
    await this.#write(file, await encodeSignatures(files, file.descriptor, firsts, concatAll(stripes)));
    return true;
  }

  #write(file: SealedPayloads, bytes: Uint8Array): Promise<void> {
    const { files, rewrites } = this.#parts;
    const name = signaturesNameOf(file.name);
    return rewrites.run(async () => {
      if (!this.#isPresent(file)) return;
      await files.remove(name);
      try {
        await files.write(name, 0, bytes);
      } catch (error) {
        // Frees the space. If that fails too, the part still goes with its payloads file.
        await files.remove(name).catch(() => undefined);
        throw error;
      }
      this.#sizes.set(file, bytes.length);
    });
  }

  #isPresent(file: SealedPayloads): boolean {
    return this.#parts.sealed.at(file.descriptor.first)?.payloads.includes(file) === true;
  }

  #files(): SealedPayloads[] {
    return this.#parts.sealed.all().flatMap(({ payloads }) => payloads);
  }
}
