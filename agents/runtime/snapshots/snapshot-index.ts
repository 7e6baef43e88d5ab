// Stores the first signed snapshot seen for each version. Used by the publisher, monitor and
// snapshot store; the auditor gets roots from its replica.
//
// A conflicting snapshot is not stored, but returned with the existing one as proof of a fork. The
// caller verifies signatures first and controls retention.
import { Mutex } from '../../../src/core/base/mutex.ts';
import { contradict } from '../../../src/core/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { decodeUtf8, encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { formatLine, parseLine } from '../../../src/server/gossip/snapshots.ts';
import { edgeOf, rowKey, rowsOf } from '../../../src/server/storage/numbered-rows.ts';
import { del, put, type Store, type Write } from '../../../src/server/storage/store.ts';

/** Two snapshots of one version with different roots. */
export interface Contradiction {
  readonly known: SignedSnapshot;
  readonly other: SignedSnapshot;
}

export interface InsertResult {
  readonly added: readonly SignedSnapshot[];
  readonly contradictions: readonly Contradiction[];
}

/** A snapshot in the form in which it is stored and delivered. */
export interface SnapshotLine {
  readonly version: number;
  /** The signed snapshot as one line of JSON, without a newline. */
  readonly line: string;
}

/** `kind` is the key prefix. */
export async function openSnapshotIndex(store: Store, kind: number) {
  const mutex = new Mutex();
  let versionFirst = await edgeOf(store, kind);
  let versionLast = await edgeOf(store, kind, true);
  let floor = 0;

  function line(version: number): string | undefined {
    const value = store.get(rowKey(kind, version));
    return value && textOf(value);
  }

  function compare(list: readonly SignedSnapshot[]): InsertResult {
    const added = new Map<number, SignedSnapshot>();
    const contradictions: Contradiction[] = [];
    for (const one of list) {
      const { version } = one.snapshot;
      if (version < floor) continue;
      const stored = line(version);
      const known = stored === undefined ? added.get(version) : parseLine(stored);
      if (known === undefined) added.set(version, one);
      else if (contradict(known, one)) contradictions.push({ known, other: one });
    }
    return { added: [...added.values()], contradictions };
  }

  /** Iterates in order from a version, over a consistent view of the store. */
  async function* linesFrom(from: number, limit?: number) {
    const range = limit === undefined ? { from } : { from, limit };
    for await (const { number, value } of rowsOf(store, kind, range))
      yield { version: number, line: textOf(value) };
  }

  const evict = (version: number): Write => del(rowKey(kind, version));

  return {
    get versionFirst() {
      return versionFirst;
    },
    get versionLast() {
      return versionLast;
    },
    /**
     * Adds new snapshots in order. `write` must commit the writes atomically with the caller's own.
     */
    insert: (
      list: readonly SignedSnapshot[],
      write: (inserted: InsertResult, writes: readonly Write[]) => Promise<void>,
    ) =>
      mutex.run(async () => {
        const inserted = compare(list);
        const writes = inserted.added.map((one) =>
          put(rowKey(kind, one.snapshot.version), encodeUtf8(formatLine(one))),
        );
        await write(inserted, writes);
        for (const { snapshot } of inserted.added) {
          versionFirst = Math.min(versionFirst ?? snapshot.version, snapshot.version);
          versionLast = Math.max(versionLast ?? snapshot.version, snapshot.version);
        }
        return inserted;
      }),
    line,
    from: linesFrom,
    /** The next lower indexed version, or null if there is none. */
    versionBefore: async (to: number) => {
      for await (const { number } of rowsOf(store, kind, { to, reverse: true, limit: 1 })) return number;
      return null;
    },
    /** Ignores lower versions from now on: they were evicted and cannot be compared. */
    ignoreBefore: (before: number) => void (floor = Math.max(floor, before)),
    evict,
    /** Must be called after the oldest rows were deleted, if `versionFirst` is used. */
    refreshFirst: async () => {
      versionFirst = await edgeOf(store, kind);
    },
  };
}

export function textOf(value: Uint8Array): string {
  const text = decodeUtf8(value);
  if (text === undefined) throw new QedError('store-corrupt', 'a stored value is not valid UTF-8');
  return text;
}
