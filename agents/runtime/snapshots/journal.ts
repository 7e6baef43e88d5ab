// An agent's journal of signed snapshots: an index by version and a queue in arrival order. Retains
// the last `itemsMax`.
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { encodeU64, encodeUtf8, readU64 } from '../../../src/core/crypto/encoding.ts';
import { assert } from '../../../src/core/base/errors.ts';
import { parseLine } from '../../../src/server/gossip/snapshots.ts';
import { type Row } from '../../../src/server/storage/numbered-rows.ts';
import { del, put, type Store, type Write } from '../../../src/server/storage/store.ts';
import { openQueue, type Queue } from '../delivery/queue.ts';
import { openSnapshotIndex, type InsertResult } from './snapshot-index.ts';

export interface Journal {
  readonly line: (version: number) => string | undefined;
  readonly from: (from: number, limit?: number) => AsyncGenerator<{ version: number; line: string }, void>;
  readonly versionBefore: (to: number) => Promise<number | null>;
  /** The items can be read with `lineOf`. */
  readonly queue: Queue;
  readonly lineOf: (row: Row) => { version: number; line: string };
  /** The highest version in the journal, or -1 if it is empty. */
  readonly versionLast: number;
  /** The snapshot of that version. */
  readonly head: SignedSnapshot | undefined;
  /**
   * Everything that the log has published up to this version is in the journal. -1 if nothing is
   * known.
   */
  readonly complete: number;
  /** The highest version that was evicted, or -1. */
  readonly evicted: number;
  /** Adds verified snapshots in this order, and stores `complete` in the same write. */
  readonly add: (list: readonly SignedSnapshot[], completeNow?: number) => Promise<InsertResult>;
}

const ITEMS = 0x6a; // j
const VERSIONS = 0x76; // v
const COMPLETE = Uint8Array.of(0x63); // c
const EVICTED = Uint8Array.of(0x63, 0x65); // c e

/** Deletes the journal and the cursors of its readers. It must not be open. */
export async function clearJournal(store: Store): Promise<void> {
  const writes: Write[] = [];
  for (const prefix of ['c', 'j', 'v', 'ksink ', 'kverification']) {
    const from = encodeUtf8(prefix);
    for await (const [key] of store.range({ from, to: Uint8Array.of(...from, 0xff) })) writes.push(del(key));
  }
  await store.write(writes);
}

export async function openJournal(store: Store, itemsMax: number): Promise<Journal> {
  const index = await openSnapshotIndex(store, VERSIONS);
  let complete = (readU64(store.get(COMPLETE) ?? encodeU64(0)) ?? 0) - 1;
  let evicted = (readU64(store.get(EVICTED) ?? encodeU64(0)) ?? 0) - 1;
  const queue = await openQueue({
    store,
    prefix: ITEMS,
    itemsMax,
    alsoDrop(value) {
      const version = readU64(value)!;
      evicted = Math.max(evicted, version);
      return [index.evict(version), put(EVICTED, encodeU64(evicted + 1))];
    },
  });

  /**
   * Eviction follows the order of arrival, so an evicted version says nothing about lower ones:
   * they may be retained, or still await a backfill.
   */
  async function ignoreEvicted(): Promise<void> {
    for await (const { version } of index.from(0, 1)) index.ignoreBefore(Math.min(version, complete + 1));
  }
  if (queue.first > 1) await ignoreEvicted();

  return {
    line: index.line,
    from: index.from,
    versionBefore: index.versionBefore,
    queue,
    lineOf: ({ value }: Row) => {
      const version = readU64(value);
      const line = version === undefined ? undefined : index.line(version);
      assert(version !== undefined && line !== undefined, 'journal item has no snapshot');
      return { version, line };
    },
    get versionLast() {
      return index.versionLast ?? -1;
    },
    get head() {
      const line = index.versionLast === undefined ? undefined : index.line(index.versionLast);
      return line === undefined ? undefined : parseLine(line);
    },
    get complete() {
      return complete;
    },
    get evicted() {
      return evicted;
    },
    add: (list: readonly SignedSnapshot[], completeNow = -1) =>
      index.insert(list, async ({ added }, writes) => {
        const also: Write[] = [...writes];
        if (completeNow > complete) also.push(put(COMPLETE, encodeU64(completeNow + 1)));
        const items = added.map(({ snapshot }) => encodeU64(snapshot.version));
        const { first } = queue;
        if (also.length > 0) await queue.append(items, also);
        complete = Math.max(complete, completeNow);
        if (queue.first > first) await ignoreEvicted();
      }),
  };
}
