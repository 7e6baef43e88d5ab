// A block of payloads as a client receives it. This file imports nothing, because it is part of the
// SDK's type declarations, which must not need Node's.

export interface BlockContent {
  /** The versions of the block's payloads: ascending, and within one bundle. */
  readonly versions: readonly number[];
  /** The size before compression. */
  readonly plainBytes: number;
}

/** A block without its frame. */
export interface RawBlock extends BlockContent {
  readonly isCompressed: boolean;
  readonly bytes: Uint8Array;
}
