// The snapshot store's database, in memory or on disk: snapshots, alerts, gaps and conflicts. Old
// snapshots are thinned, which leaves the other three alone.
//
// The first snapshot of a version is never replaced. A signed snapshot with a different root proves
// a fork and is stored alongside it.
//
// Each delivery names the version of the snapshot before it. If that snapshot never arrives, there
// is a gap.
import { fieldOf, fieldsOf } from '../../src/core/base/json.ts';
import { Mutex } from '../../src/core/base/mutex.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { checkSignedSnapshot, type Trust } from '../../src/core/protocol/proofs/verify.ts';
import {
  concat,
  encodeHex,
  encodeU64,
  encodeUtf8,
  equalBytes,
  readU64,
  U64_BYTES,
} from '../../src/core/crypto/encoding.ts';
import { nativePrimitives as primitives } from '../../src/core/crypto/primitives-node.ts';
import { ifValid, QedError } from '../../src/core/base/errors.ts';
import { formatLine } from '../../src/server/gossip/snapshots.ts';
import { rowKey, rowsOf } from '../../src/server/storage/numbered-rows.ts';
import { del, put, type Store, type Write } from '../../src/server/storage/store.ts';
import { openQueue } from '../runtime/delivery/queue.ts';
import { openSnapshotIndex, textOf } from '../runtime/snapshots/snapshot-index.ts';
import { originOf, requireOrigin } from '../runtime/snapshots/signatures.ts';
import { verifyEvidence } from '../../src/core/verify/evidence/verify.ts';
import { RECENT_SNAPSHOTS } from './thinning-rule.ts';
import { Thinning } from './thinning.ts';

export interface SnapshotDatabaseOptions {
  /** Holds the snapshots. It is closed with the database. */
  readonly store: Store;
  /** The log to accept snapshots of. If set, the database is bound to it permanently. */
  readonly trust?: Trust | undefined;
  /** Bounds a store in memory. The oldest snapshots are deleted first, which agents report. */
  readonly snapshotsMax?: number | undefined;
  /** Replaces `RECENT_SNAPSHOTS` in tests. */
  readonly recentSnapshots?: number | undefined;
  readonly alertsMax?: number | undefined;
}

export interface Added {
  readonly stored: number;
  /** Number of duplicates, and of snapshots whose period is already thinned. */
  readonly known: number;
  /** Versions for which the store has another snapshot. */
  readonly conflicts: readonly number[];
}

export interface Conflict {
  readonly version: number;
  readonly stored: string;
  readonly refused: string;
}

export type SnapshotDatabase = Awaited<ReturnType<typeof openSnapshotDatabase>>;

const SNAPSHOT = 0x73; // s
/** Snapshots have checksums of their own, and agents notice a missing one. */
export const CHECKED_LATER = [Uint8Array.of(SNAPSHOT)];
const CONFLICT = 0x63; // c
const CONFLICT_ROWS = { from: rowKey(CONFLICT, 0), to: Uint8Array.of(CONFLICT + 1) };
const ALERT = 0x61; // a
const PROOF = 0x70; // p
const GAP = 0x67; // g
const OWNER = Uint8Array.of(0x6f); // o
/** Further conflicts add no evidence. */
const CONFLICTS_MAX = 1_000;
/** Maximum total size of the alerts in one response. */
const ALERTS_CHARS_MAX = 4_000_000;
/** The first alerts with distinct evidence of tampering, which a flood must not evict. */
const PROOFS_MAX = 32;
const GAPS_MAX = 10_000;

export async function openSnapshotDatabase(options: SnapshotDatabaseOptions) {
  const { store, trust, snapshotsMax = Infinity, alertsMax = 100_000 } = options;
  try {
    await claim(options);
  } catch (error) {
    await store.close();
    throw error;
  }
  const mutex = new Mutex();
  const index = await openSnapshotIndex(store, SNAPSHOT);
  const alerts = await openQueue({ store, prefix: ALERT, itemsMax: alertsMax, isDurable: true });
  /** Maps each missing version to its reported successors. */
  const missing = new Map<number, number[]>();
  for await (const [key] of store.range({ from: rowKey(GAP, 0), to: Uint8Array.of(GAP + 1) }))
    noteGap(missing, readU64(key, 1)!, readU64(key, 1 + U64_BYTES)!);
  const thinning = new Thinning(store, SNAPSHOT, options.recentSnapshots ?? RECENT_SNAPSHOTS);
  let conflictCount = await countOf(store, CONFLICT);
  const proofs = new Set<string | undefined>();
  for await (const { value } of rowsOf(store, PROOF)) proofs.add(evidenceOf(textOf(value)));
  const alertCount = (): number => Math.min(alerts.next - alerts.first, alertsMax);

  /** Records the gap before a delivery, and closes gaps that its snapshots fill. */
  function gapWrites(
    list: readonly SignedSnapshot[],
    added: readonly SignedSnapshot[],
    previous: number | null,
  ): readonly Write[] {
    const writes: Write[] = [];
    const [first] = list;
    const isGap =
      previous !== null &&
      first !== undefined &&
      first === added[0] &&
      previous < first.snapshot.version &&
      previous >= Math.max(index.versionFirst ?? 0, thinning.progress.thinnedTo) &&
      index.line(previous) === undefined;
    if (isGap && missing.size < GAPS_MAX) {
      const { version } = first.snapshot;
      noteGap(missing, previous, version);
      writes.push(put(gapKey(previous, version), new Uint8Array(0)));
    }
    for (const { snapshot } of list) {
      for (const later of missing.get(snapshot.version) ?? [])
        writes.push(del(gapKey(snapshot.version, later)));
    }
    return writes;
  }

  async function addAll(list: readonly SignedSnapshot[], previous: number | null): Promise<Added> {
    const { added, contradictions } = await index.insert(thinning.admit(list), async (inserted, writes) => {
      const refused = new Set<string>();
      const also: Write[] = [];
      for (const { known, other } of inserted.contradictions) {
        const key = conflictKey(other);
        if (store.get(key) !== undefined || conflictCount + refused.size >= CONFLICTS_MAX) continue;
        refused.add(encodeHex(key));
        // Store both sides of the conflict, because the stored snapshot may be thinned.
        also.push(put(key, encodeUtf8(`${formatLine(known)}\n${formatLine(other)}`)));
      }
      also.push(...writes, ...gapWrites(list, inserted.added, previous));
      if (also.length > 0) await thinning.add(inserted.added, index.versionLast ?? -1, also);
      conflictCount += refused.size;
    });
    for (const { snapshot } of list) missing.delete(snapshot.version);
    if (added.length > 0) await thinning.step();
    const excess = thinning.progress.total - snapshotsMax;
    if (excess > 0) {
      await thinning.evict(excess);
      await index.refreshFirst();
      for (const version of missing.keys()) if (version < index.versionFirst!) missing.delete(version);
    }
    const conflicts = contradictions.map(({ other }) => other.snapshot.version);
    return { stored: added.length, known: list.length - added.length - conflicts.length, conflicts };
  }

  return {
    /**
     * Adds snapshots after checking all of them. `previous` is the version of the snapshot before
     * the first of these, or null if there is none.
     */
    add: async (list: readonly SignedSnapshot[], previous: number | null) => {
      if (trust) {
        for (const one of list) {
          requireOrigin('the store', trust.log.name, originOf(one));
          checkSignedSnapshot(one, { log: trust.log }, primitives);
        }
      }
      return mutex.run(() => addAll(list, previous));
    },
    /** Lines of JSON, from the first snapshot that covers version `from`. */
    list: async (from: number, limit: number) => {
      const lines: string[] = [];
      for await (const { line } of index.from(from, limit)) lines.push(line);
      return lines;
    },
    /** The version of each missing snapshot, and of the first one after it. */
    gaps: () =>
      [...missing]
        .sort(([a], [b]) => a - b)
        .flatMap(([version, list]) => list.map((before) => ({ missing: version, before }))),
    conflicts: async () => {
      const found: Conflict[] = [];
      for await (const [key, value] of store.range(CONFLICT_ROWS)) {
        const [stored = '', refused = ''] = textOf(value).split('\n');
        found.push({ version: readU64(key, 1)!, stored, refused });
      }
      return found;
    },
    addAlert: (json: string) =>
      mutex.run(async () => {
        const value = encodeUtf8(json);
        const evidence = proofs.size < PROOFS_MAX ? evidenceOf(json, trust) : undefined;
        const isKept = evidence !== undefined && !proofs.has(evidence);
        await alerts.append([value], isKept ? [put(rowKey(PROOF, alerts.next), value)] : []);
        if (isKept) proofs.add(evidence);
      }),
    /** Newest last. */
    alerts: async () => {
      const found = new Map<number, string>();
      let chars = 0;
      for (const prefix of [PROOF, ALERT]) {
        const range = prefix === ALERT ? { reverse: true, limit: alertCount() } : {};
        for await (const { number, value } of rowsOf(store, prefix, range)) {
          const line = textOf(value);
          if (!found.has(number)) chars += line.length;
          if (chars > ALERTS_CHARS_MAX) break;
          found.set(number, line);
        }
      }
      return [...found].sort(([a], [b]) => a - b).map(([, line]) => line);
    },
    stats: () => ({
      snapshots: thinning.progress.total,
      alerts: alertCount(),
      gaps: missing.size,
      conflicts: conflictCount,
      versionLast: index.versionLast,
    }),
    close: () => mutex.run(() => store.close()),
  };
}

/** Permanently binds a verifying database to one log. */
async function claim({ store, trust }: SnapshotDatabaseOptions): Promise<void> {
  if (trust === undefined) return;
  const { log } = trust;
  const owner = concat(log.publicKey, encodeUtf8(log.name));
  const before = store.get(OWNER);
  if (before === undefined) {
    await store.write([put(OWNER, owner)]);
  } else if (!equalBytes(before, owner)) {
    throw new QedError('node-mismatch', `the store belongs to another log or key, not ${log.name}`, {
      hint: 'Each origin needs its own store: use another --path. To serve this one, pass its original vkey.',
    });
  }
}

/** The evidence of a tampering alert. With a trusted key, only if it is conclusive. */
function evidenceOf(json: string, trust?: Trust): string | undefined {
  const { kind, evidence } = fieldsOf(fieldOf(JSON.parse(json), 'alert'));
  if (kind !== 'tampering' || evidence === undefined) return undefined;
  const isProof = !trust || ifValid(() => verifyEvidence(evidence, trust, primitives))?.conclusive;
  return isProof ? JSON.stringify(evidence) : undefined;
}

function gapKey(missing: number, before: number): Uint8Array {
  return concat(rowKey(GAP, missing), encodeU64(before));
}

/**
 * The row key of a conflict. Each history has one key, so that repeating the same conflict takes no
 * more space.
 */
function conflictKey({ snapshot }: SignedSnapshot): Uint8Array {
  return concat(rowKey(CONFLICT, snapshot.version), snapshot.historyDigest);
}

function noteGap(missing: Map<number, number[]>, version: number, before: number): void {
  const list = missing.get(version) ?? [];
  if (!list.includes(before)) list.push(before);
  missing.set(version, list);
}

async function countOf(store: Store, kind: number): Promise<number> {
  let count = 0;
  for await (const _row of rowsOf(store, kind)) count += 1;
  return count;
}
