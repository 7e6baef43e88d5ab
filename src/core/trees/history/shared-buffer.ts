// An append-only buffer shared by successive states, so that appending needs no copy. Used bytes
// are never overwritten, so each state's view is stable.
//
// If two states extend the same one, the first reuses the buffer and the second gets a copy.

export interface SharedBuffer {
  readonly bytes: Uint8Array;
  /** The number of hashes or entries that belong to at least one state. */
  used: number;
}

export function emptyBuffer(length: number): SharedBuffer {
  return { bytes: new Uint8Array(length), used: 0 };
}

/**
 * Returns a buffer for appending after the first `seen` items: the same one, or a copy if another
 * state has already appended to it.
 */
export function appendableBuffer(buffer: SharedBuffer, seen: number): SharedBuffer {
  return buffer.used === seen ? buffer : { bytes: new Uint8Array(buffer.bytes), used: seen };
}
