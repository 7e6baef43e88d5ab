// An agent's record of the signed snapshots that one store has listed, at 32 bytes each. With it,
// the agent proves each snapshot once, and notices a deletion even if it was stopped at the time.
//
// Items are saved in chunks of neighbouring versions. Memory holds only where each chunk begins.
import { bisect } from '../../src/core/base/bisect.ts';
import {
  concat,
  concatAll,
  encodeU64,
  encodeUtf8,
  readU64,
  U64_BYTES,
} from '../../src/core/crypto/encoding.ts';
import { del, put, putNumber, readNumber, type Store } from '../../src/server/storage/store.ts';
import { type Position } from './thinning-rule.ts';

export const FINGERPRINT_BYTES = 16;
const ITEM_BYTES = 2 * U64_BYTES + FINGERPRINT_BYTES;
const CHUNK_ITEMS = 256;

export interface Item extends Position {
  /** Covers every field, because a store can alter a snapshot and keep its version and root. */
  readonly fingerprint: Uint8Array;
}

/** Versions that are saved together with the items. Each is 0 at first. */
export interface Cursors {
  /** The store was read at least once below this version. */
  readTo: number;
  /** The version at which the next relisting begins. */
  relistFrom: number;
  /** Unless 0, the store has yet to show enough snapshots from here on to justify its thinning. */
  thinnedTo: number;
}

export interface Inventory {
  readonly cursors: Cursors;
  /** At most `limit` items, in order, from a version on. */
  readonly list: (from: number, limit: number) => readonly Item[];
  /** The last item below a version. */
  readonly before: (version: number) => Item | undefined;
  readonly countFrom: (version: number) => number;
  /** Replaces the items of the versions [from, to). */
  readonly replace: (from: number, to: number, items: readonly Item[]) => void;
  /** Remembers for good that the store has listed a version, and may have deleted it wrongly. */
  readonly markDeleted: (version: number) => void;
  readonly wasDeleted: (version: number) => boolean;
  /** Writes all changes atomically. If that fails, they still apply in memory. */
  readonly save: () => Promise<void>;
}

/** `name` must identify the store and the log's origin, because a recovery reuses versions. */
export async function openInventory(state: Store, name: Uint8Array): Promise<Inventory> {
  const keyOf = (suffix: string): Uint8Array => concat(encodeUtf8('s'), name, encodeUtf8(suffix));
  const prefix = keyOf('#');
  const chunkKey = (from: number): Uint8Array => concat(prefix, encodeU64(from));
  const deletedKey = (version: number): Uint8Array => concat(keyOf('-'), encodeU64(version));
  const chunks: { readonly from: number; readonly count: number }[] = [];
  for await (const [key, value] of state.range({ from: prefix, to: concat(prefix, Uint8Array.of(0xff)) }))
    chunks.push({ from: readU64(key, prefix.length)!, count: value.length / ITEM_BYTES });
  const read = (cursor: keyof Cursors): number => readNumber(state, keyOf(cursor)) ?? 0;
  const cursors = { readTo: read('readTo'), relistFrom: read('relistFrom'), thinnedTo: read('thinnedTo') };
  let savedCursors = JSON.stringify(cursors);
  /** Changed chunks by their first version. A deleted chunk is empty. */
  const unsaved = new Map<number, readonly Item[]>();
  const unsavedDeleted = new Set<number>();

  /** The index of the chunk in which a version belongs. */
  function chunkOf(version: number): number {
    return Math.max(0, bisect(0, chunks.length, (at) => chunks[at]!.from > version) - 1);
  }

  function itemsOf(at: number): readonly Item[] {
    const chunk = chunks[at];
    return chunk ? (unsaved.get(chunk.from) ?? decodeItems(state.get(chunkKey(chunk.from))!)) : [];
  }

  const itemsFrom = (at: number, from: number) => itemsOf(at).filter(({ version }) => version >= from);

  return {
    cursors,
    list(from, limit) {
      const found: Item[] = [];
      for (let at = chunkOf(from); at < chunks.length && found.length < limit; at++)
        found.push(...itemsFrom(at, from));
      return found.slice(0, limit);
    },
    before: (to) => itemsOf(chunkOf(to - 1)).findLast(({ version }) => version < to),
    countFrom(from) {
      const at = chunkOf(from);
      return chunks.slice(at + 1).reduce((sum, { count }) => sum + count, itemsFrom(at, from).length);
    },
    replace(from, to, items) {
      // Beginning in the chunk of the version before merges what thinning has left into it.
      const first = chunkOf(from - 1);
      const last = chunkOf(to - 1);
      const all = [
        ...itemsOf(first).filter(({ version }) => version < from),
        ...items,
        ...itemsFrom(last, to),
      ];
      for (const chunk of chunks.splice(first, last - first + 1)) unsaved.set(chunk.from, []);
      for (let at = first; all.length > 0; at++) {
        const part = all.splice(0, CHUNK_ITEMS);
        chunks.splice(at, 0, { from: part[0]!.version, count: part.length });
        unsaved.set(part[0]!.version, part);
      }
    },
    markDeleted: (version) => void unsavedDeleted.add(version),
    wasDeleted: (version) => unsavedDeleted.has(version) || state.get(deletedKey(version)) !== undefined,
    async save() {
      if (unsaved.size + unsavedDeleted.size === 0 && JSON.stringify(cursors) === savedCursors) return;
      const writes = [...unsaved].map(([from, items]) =>
        items.length > 0 ? put(chunkKey(from), encodeItems(items)) : del(chunkKey(from)),
      );
      for (const [cursor, version] of Object.entries(cursors)) writes.push(putNumber(keyOf(cursor), version));
      for (const version of unsavedDeleted) writes.push(putNumber(deletedKey(version), 1));
      // After a power failure, the agent reads the last pages again.
      await state.write(writes, { durable: false });
      unsaved.clear();
      unsavedDeleted.clear();
      savedCursors = JSON.stringify(cursors);
    },
  };
}

function encodeItems(items: readonly Item[]): Uint8Array {
  return concatAll(items.flatMap((one) => [encodeU64(one.version), encodeU64(one.time), one.fingerprint]));
}

function decodeItems(bytes: Uint8Array): readonly Item[] {
  const items: Item[] = [];
  for (let at = 0; at < bytes.length; at += ITEM_BYTES) {
    items.push({
      version: readU64(bytes, at)!,
      time: readU64(bytes, at + U64_BYTES)!,
      fingerprint: bytes.subarray(at + 2 * U64_BYTES, at + ITEM_BYTES),
    });
  }
  return items;
}
