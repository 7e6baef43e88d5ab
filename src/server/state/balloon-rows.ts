// The balloon's own keys in the store: 'b' 's' for its state,
// and 's' key[32] u64 position for the version of every 64th event of a chain.
import { concat, encodeU64, equalBytes, readU64, U64_BYTES } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../core/crypto/hash.ts';
import { type HistoryReader } from '../../core/trees/history/store-layout.ts';
import { openHistory } from '../../core/trees/history/open.ts';
import { type HistoryView } from '../../core/trees/history/reader.ts';
import { corrupt } from '../storage/store.ts';

export const STATE_KEY = Uint8Array.of(0x62, 0x73);
const SEEK_PREFIX = Uint8Array.of(0x73);
/** The index is stored twice, because no hash covers it. */
const STATE_BYTES = 3 * U64_BYTES + DIGEST_BYTES;

interface StoredState {
  readonly appliedIndex: number;
  readonly size: number;
  readonly root: Uint8Array;
}

/** Opens the history tree of the log in a reader. */
export function openView(hash: Hash, reader: HistoryReader): HistoryView {
  const { size, root } = readState(reader);
  const history = openHistory(hash, reader, size);
  if (size > 0 && !equalBytes(history.root, root))
    throw corrupt(`tiles do not match the history digest stored for size ${size}`);
  return { hash, history, reader };
}

export function seekKey(key: Uint8Array, position: number): Uint8Array {
  return concat(SEEK_PREFIX, key, encodeU64(position));
}

export function encodeState({ appliedIndex, size, root }: StoredState): Uint8Array {
  return concat(encodeU64(appliedIndex), encodeU64(size), root, encodeU64(appliedIndex));
}

export function readState(reader: HistoryReader): StoredState {
  const bytes = reader.get(STATE_KEY);
  if (bytes === undefined) return { appliedIndex: 0, size: 0, root: new Uint8Array(0) };
  const appliedIndex = bytes.length === STATE_BYTES ? readU64(bytes) : undefined;
  const size = bytes.length === STATE_BYTES ? readU64(bytes, U64_BYTES) : undefined;
  if (appliedIndex === undefined || !size || readU64(bytes, STATE_BYTES - U64_BYTES) !== appliedIndex)
    throw corrupt('invalid applied index');
  return { appliedIndex, size, root: bytes.slice(2 * U64_BYTES, -U64_BYTES) };
}
