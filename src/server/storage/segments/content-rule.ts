// What segments ask of the log before they seal or render their files. A checksum shows only that
// a block has not decayed. src/server/state/authenticity decides whether its content was logged.
import { type BundleHashes } from '../sealed/entries-object.ts';
import {
  type Absences,
  type EncodedObject,
  type EntriesDescriptor,
  type VersionRange,
} from '../sealed/object.ts';
import { type CompressedRows, type PayloadBlock } from './payload-block.ts';

/** Every check throws `DamageError` for content that the log does not vouch for. */
export interface ContentRule {
  /** Receives the blocks of a flush, whose payloads were verified before they were added. */
  readonly noteWritten: (blocks: readonly CompressedRows[]) => void;
  /** Checks a bundle of the named file, or the start of one, by the hashes of its entries. */
  readonly checkEntries: (name: string, bundle: VersionRange, hashes: BundleHashes) => void;
  /** Begins to check the payloads of an object whose bundles have all passed `checkEntries`. */
  readonly payloadsOf: (entries: EncodedObject<EntriesDescriptor>) => PayloadCheck;
}

export interface PayloadCheck {
  /** Checks the very bytes that the caller will use, because a file may change between reads. */
  readonly block: (block: PayloadBlock, bytes: Uint8Array | undefined) => void;
  /**
   * Checks that each version without a block has a reason. Resolves with false if the blocks and
   * `absences` miss a payload only because a rewrite or a refill has overtaken the caller.
   */
  readonly absent: (absences: Absences) => Promise<boolean>;
}

export const UNCHECKED: PayloadCheck = { block: () => undefined, absent: () => Promise.resolve(true) };

/** For segments without an open log, as while a state snapshot is installed. */
export const CHECKSUMS_ONLY: ContentRule = {
  noteWritten: () => undefined,
  checkEntries: () => undefined,
  payloadsOf: () => UNCHECKED,
};
