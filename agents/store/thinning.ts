// Counts and thins the snapshots of a store, in bounded steps from saved positions.
//
// Each row is considered once, so no later delivery can displace a row that was kept. Each period
// also pins the last of its snapshots that arrived in order. Otherwise a log could insert a
// rewritten snapshot at the end of every recent period, and have the original ones thinned.
import { ifValid } from '../../src/core/base/errors.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { parseLine } from '../../src/server/gossip/snapshots.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { rowKey, rowsOf } from '../../src/server/storage/numbered-rows.ts';
import { del, putNumber, readNumber, type Store, type Write } from '../../src/server/storage/store.ts';
import { textOf } from '../runtime/snapshots/snapshot-index.ts';
import { periodOf } from './thinning-rule.ts';

/** Rows per step. More than a delivery can have, so that one step after each keeps up. */
export const STEP_ROWS = 1_024;

interface Progress {
  /** Versions below this are thinned. */
  thinnedTo: number;
  /** Number of rows. */
  total: number;
  /** Number of those rows from `thinnedTo` on. */
  recent: number;
}

const progressKey = (name: string): Uint8Array => encodeUtf8(`t${name}`);
const pinKey = (period: string): Uint8Array => encodeUtf8(`h${period}`);

/** Calls must not overlap. Uses the key prefixes h and t. */
export class Thinning {
  readonly #store: Store;
  readonly #kind: number;
  readonly #recentMax: number;
  #progress: Readonly<Progress>;

  /** `kind` is the key prefix of the snapshots. */
  constructor(store: Store, kind: number, recentMax: number) {
    const read = (name: keyof Progress): number => readNumber(store, progressKey(name)) ?? 0;
    this.#store = store;
    this.#kind = kind;
    this.#recentMax = recentMax;
    this.#progress = {
      thinnedTo: read('thinnedTo'),
      total: read('total'),
      recent: read('recent'),
    };
  }

  get progress(): Readonly<Progress> {
    return this.#progress;
  }

  /**
   * Omits the snapshots that would refill a thinned period. Those of a stored version remain, so
   * that a conflict is still found.
   */
  admit(list: readonly SignedSnapshot[]): readonly SignedSnapshot[] {
    const admitted = new Map<string, number>();
    return list.filter(({ snapshot }) => {
      const { version } = snapshot;
      if (version >= this.#progress.thinnedTo || this.#store.get(rowKey(this.#kind, version))) return true;
      const period = periodOf(snapshot);
      if (!admitted.has(period)) admitted.set(period, this.#pinned(period) ?? version);
      return admitted.get(period) === version;
    });
  }

  /** Commits the `writes` that add these snapshots to a store that ends at `versionLast`. */
  async add(added: readonly SignedSnapshot[], versionLast: number, writes: readonly Write[]): Promise<void> {
    const next = { ...this.#progress };
    const pins = new Map<string, number>();
    let last = versionLast;
    for (const { snapshot } of added) {
      const { version } = snapshot;
      const period = periodOf(snapshot);
      const pinned = pins.get(period) ?? this.#pinned(period);
      if (pinned === undefined || (pinned === last && version > last)) pins.set(period, version);
      last = Math.max(last, version);
      next.total += 1;
      if (version >= next.thinnedTo) next.recent += 1;
    }
    const pinWrites = [...pins].map(([period, version]) => putNumber(pinKey(period), version));
    await this.#commit(next, [...writes, ...pinWrites], { durable: true });
  }

  /** Commits the deletion of the oldest rows, which the rule does not allow. */
  async evict(count: number): Promise<void> {
    const writes: Write[] = [];
    for await (const { number, value } of rowsOf(this.#store, this.#kind, { limit: count })) {
      const period = periodOfRow(value);
      writes.push(del(rowKey(this.#kind, number)));
      if (period !== undefined && this.#pinned(period) === number) writes.push(del(pinKey(period)));
    }
    const total = this.#progress.total - count;
    await this.#commit({ ...this.#progress, total, recent: Math.min(this.#progress.recent, total) }, writes);
  }

  /** Thins up to `STEP_ROWS` rows. */
  async step(): Promise<void> {
    if (this.#progress.recent <= this.#recentMax) return;
    const next = { ...this.#progress };
    // One more row is read, because a row's successor decides whether it is kept.
    const range = { from: next.thinnedTo, limit: Math.min(next.recent - this.#recentMax, STEP_ROWS) + 1 };
    const rows: { readonly version: number; readonly period: string | undefined }[] = [];
    for await (const { number, value } of rowsOf(this.#store, this.#kind, range))
      rows.push({ version: number, period: periodOfRow(value) });
    const writes: Write[] = [];
    for (const [at, { version, period }] of rows.slice(0, -1).entries()) {
      next.thinnedTo = version + 1;
      if (period === undefined) continue;
      const pinned = this.#pinned(period);
      if (rows[at + 1]!.period === period && pinned !== version) {
        writes.push(del(rowKey(this.#kind, version)));
        next.total -= 1;
      } else if (pinned === undefined) writes.push(putNumber(pinKey(period), version));
    }
    next.recent -= range.limit - 1;
    await this.#commit(next, writes);
  }

  #pinned(period: string): number | undefined {
    return readNumber(this.#store, pinKey(period));
  }

  /** A step needs no fsync: one that a crash undoes is repeated. */
  async #commit(next: Progress, writes: readonly Write[], options = { durable: false }): Promise<void> {
    const positions = Object.entries({ ...next }).map(([name, value]) => putNumber(progressKey(name), value));
    await this.#store.write([...writes, ...positions], options);
    this.#progress = next;
  }
}

/** Undefined for a malformed row, which is kept for an audit to report. */
function periodOfRow(value: Uint8Array): string | undefined {
  return ifValid(() => periodOf(parseLine(textOf(value)).snapshot));
}
