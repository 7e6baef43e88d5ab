// A state snapshot: what a node derives from the first entries of the log, so that another node can
// copy it instead of replaying them. It contains no client payload and no label or tenant name of
// one, so erasure and expiry never change it.
//
//   part  = u8 storage version ‖ frame*
//   frame = u8 type ‖ sized key ‖ sized value
import { ByteReader } from '../../../core/base/bytes.ts';
import { QedError } from '../../../core/base/errors.ts';

export const FRAME = {
  /** A database row. */
  row: 0,
  /** The descriptors of the entries of further sealed segments. */
  segments: 1,
  /** Further entries after the last full segment, as the key, and their sized headers. */
  entries: 2,
  /** The name and further bytes of a tree image or leaf file. */
  treeFile: 3,
  /** The last frame: u64 size of the log in the older tree image. */
  end: 4,
} as const;

export type Frame = readonly [type: number, key: Uint8Array, value: Uint8Array];

/** The content is wrong, so downloading it again cannot help. */
export class InvalidSnapshot extends QedError {
  constructor(reason: string) {
    super('archive-damaged', `the state snapshot is invalid: ${reason}`);
  }
}

export const invalidSnapshot = (reason: string): QedError => new InvalidSnapshot(reason);

export const snapshotReader = (bytes: Uint8Array): ByteReader => new ByteReader(bytes, invalidSnapshot);
