// Reads a store page by page, and compares each page with what the store has listed before. New
// snapshots are passed on for auditing. A deletion is reported, unless thinning explains it.
//
// A store lists by version, not by arrival, so snapshots can be inserted among those that were
// read, or deleted. The reader therefore lists the whole store again and again, slowly.
import { bisect } from '../../src/core/base/bisect.ts';
import { QedError, type ErrorCode } from '../../src/core/base/errors.ts';
import { encodeUtf8, equalBytes } from '../../src/core/crypto/encoding.ts';
import { formatLine } from '../../src/server/gossip/snapshots.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../src/core/protocol/proofs/verify.ts';
import { type SnapshotSource } from '../runtime/log/snapshot-source.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { originOf, requireOrigin } from '../runtime/snapshots/signatures.ts';
import { FINGERPRINT_BYTES, type Inventory, type Item } from './inventory.ts';
import { periodOf, RECENT_SNAPSHOTS, type Position } from './thinning-rule.ts';

export interface StoreReaderOptions extends Pick<WatchContext, 'log' | 'primitives' | 'raise'> {
  readonly url: string;
  readonly store: Pick<SnapshotSource, 'published'>;
  /**
   * Called once for each snapshot that the log has signed, also across restarts, so it must resolve
   * only when the snapshots are checked or saved. `isBacklog` is true if more pages follow.
   */
  readonly onSigned: (list: readonly SignedSnapshot[], isBacklog: boolean) => Promise<void>;
  /** Called when such a snapshot is listed again. */
  readonly onRelisted?: (signed: SignedSnapshot) => void;
  /** Whether `onSigned` can take another page. Otherwise reading waits, so nothing is dropped. */
  readonly hasRoom: () => boolean;
  /** Called on a local disk failure. */
  readonly onFailure: (error: unknown) => void;
  /** Replaces `RECENT_SNAPSHOTS` in tests. */
  readonly recentSnapshots?: number | undefined;
}

export interface Page {
  readonly snapshots: readonly SignedSnapshot[];
  /** The first snapshot of the page that the log has signed. */
  readonly firstSigned: SignedSnapshot | undefined;
  /** The version after those that were compared, or Infinity at the end of the store. */
  readonly to: number;
  readonly hasChanged: boolean;
}

export const PAGE = 256;
const REQUEST_TIMEOUT_MS = 5_000;
/** Maximum items to compare with one page, which after thinning can span millions. */
const COMPARED_MAX = 8_192;

export class StoreReader {
  readonly #options: StoreReaderOptions;
  readonly #inventory: Inventory;
  readonly #recentSnapshots: number;
  #hasDiskFailed = false;

  constructor(options: StoreReaderOptions, inventory: Inventory) {
    this.#options = options;
    this.#inventory = inventory;
    this.#recentSnapshots = options.recentSnapshots ?? RECENT_SNAPSHOTS;
  }

  /** Returns undefined if reading has to wait. */
  async read(from: number, limit = PAGE): Promise<Page | undefined> {
    const { store, log, hasRoom, onSigned, onRelisted } = this.#options;
    const snapshots = await store.published(from, limit, REQUEST_TIMEOUT_MS);
    if (!hasRoom()) return undefined;
    if (from === 0 && snapshots[0] && snapshots.every((one) => originOf(one) !== log.name))
      requireOrigin('the store', originOf(snapshots[0]), log.name);
    const end = snapshots.length < limit ? Infinity : snapshots.at(-1)!.snapshot.version + 1;
    const count = this.#inventory.countFrom(from) - this.#inventory.countFrom(end);
    const before = this.#inventory.list(from, Math.min(count, COMPARED_MAX));
    const to = count > COMPARED_MAX ? before.at(-1)!.version + 1 : end;
    const known = new Map(before.map((item) => [item.version, item.fingerprint]));
    const valid = new Map<number, Item>();
    const added: SignedSnapshot[] = [];
    let firstSigned: SignedSnapshot | undefined;
    for (const signed of snapshots) {
      const item = this.#itemOf(signed);
      const fingerprint = known.get(item.version);
      if (fingerprint && equalBytes(fingerprint, item.fingerprint)) onRelisted?.(signed);
      else if (!this.#verify(signed)) continue;
      else if (item.version < to) added.push(signed);
      if (valid.has(item.version))
        this.reportInconsistency('snapshot-conflict', `lists version ${item.version} twice`, ' duplicate');
      valid.set(item.version, item);
      firstSigned ??= signed;
    }
    const listed = new Set(snapshots.map(({ snapshot }) => snapshot.version));
    const deleted = before.filter(({ version }) => !listed.has(version));
    this.#checkDeleted(deleted, [...valid.values()]);
    if (added.length > 0) await onSigned(added, snapshots.length === PAGE).catch(this.#onDiskFailure);
    const hasChanged = added.length + deleted.length > 0;
    const items = [...valid.values()].filter(({ version }) => version < to);
    if (hasChanged) this.#inventory.replace(from, to, items);
    return { snapshots, firstSigned, to, hasChanged };
  }

  /** Lists the next page again. Returns true if the page after it should follow without a pause. */
  async relist(): Promise<boolean> {
    const { cursors, countFrom } = this.#inventory;
    const page = await this.read(cursors.relistFrom);
    if (!page) return true;
    if (countFrom(cursors.thinnedTo) >= this.#recentSnapshots) cursors.thinnedTo = 0;
    if (page.to <= Number.MAX_SAFE_INTEGER) {
      cursors.relistFrom = page.to;
      return page.hasChanged || cursors.thinnedTo > 0;
    }
    // Only now is every later snapshot counted, including those that were delivered late.
    if (cursors.thinnedTo > 0) {
      const finding = `has deleted the snapshot of version ${cursors.thinnedTo - 1}, which is too recent to be thinned`;
      this.reportInconsistency('snapshot-mismatch', finding);
    }
    cursors.thinnedTo = 0;
    cursors.relistFrom = 0;
    return false;
  }

  /** True if what the store has listed so far allows it to lack this snapshot. */
  isThinned(absent: Position): boolean {
    const { list, before } = this.#inventory;
    const { version } = absent;
    // A thinned period takes no further snapshot, even one after the snapshot that it has kept.
    const neighbours = [before(version), ...list(version, 1)];
    return this.#isOld(version) && neighbours.some((one) => one && periodOf(one) === periodOf(absent));
  }

  /**
   * Checks again an absent snapshot that the store has once listed, so that a restart does not end
   * the alert about its deletion. Returns false for any other snapshot.
   */
  recheckDeleted(absent: Position): boolean {
    if (!this.#inventory.wasDeleted(absent.version)) return false;
    this.#checkDeleted([absent], this.#inventory.list(absent.version, 1));
    return true;
  }

  /** Saves nothing after a disk failure, so that the next run passes the snapshots on again. */
  async save(): Promise<void> {
    if (!this.#hasDiskFailed) await this.#inventory.save().catch(this.#onDiskFailure);
  }

  readonly #onDiskFailure = (error: unknown): void => {
    this.#hasDiskFailed = true;
    this.#options.onFailure(error);
  };

  #checkDeleted(deleted: readonly Position[], remaining: readonly Position[]): void {
    const { cursors, markDeleted } = this.#inventory;
    const lastOfPeriod = new Map(remaining.map((item) => [periodOf(item), item.version]));
    const lost = deleted.filter((item) => (lastOfPeriod.get(periodOf(item)) ?? -1) < item.version);
    const early = deleted.slice(bisect(0, deleted.length, (at) => !this.#isOld(deleted[at]!.version)));
    for (const { version } of [...lost, ...early]) markDeleted(version);
    const newest = early.at(-1)?.version;
    if (lost.length > 0) {
      const finding = `has deleted snapshots that it listed between versions ${lost[0]!.version} and ${lost.at(-1)!.version}`;
      this.reportInconsistency('snapshot-mismatch', finding);
    } else if (newest !== undefined && newest >= cursors.thinnedTo) {
      // Relisting must confirm that the store has enough snapshots after this version.
      cursors.thinnedTo = newest + 1;
      cursors.relistFrom = Math.min(cursors.relistFrom, newest);
    }
  }

  /** True if the store has listed so many later snapshots that this version may be thinned. */
  #isOld(version: number): boolean {
    return this.#inventory.countFrom(version + 1) >= this.#recentSnapshots;
  }

  #itemOf(signed: SignedSnapshot): Item {
    const { version, time } = signed.snapshot;
    const digest = this.#options.primitives.hash.digest(encodeUtf8(formatLine(signed)));
    return { version, time, fingerprint: digest.slice(0, FINGERPRINT_BYTES) };
  }

  /** Reports a snapshot that the log has not signed. */
  #verify(signed: SignedSnapshot): boolean {
    const { log, primitives } = this.#options;
    const { version } = signed.snapshot;
    try {
      checkSignedSnapshot(signed, { log }, primitives);
      return true;
    } catch (error) {
      if (!(error instanceof QedError) || error.kind !== 'verification') throw error;
      const finding = `returned a snapshot for version ${version} that ${log.name} has not signed: ${error.message}`;
      this.reportInconsistency(error.code, finding, ` version ${version}`);
      return false;
    }
  }

  private reportInconsistency(code: ErrorCode, finding: string, subjectSuffix = ''): void {
    const { url, raise } = this.#options;
    raise({
      kind: 'inconsistent',
      subject: `store ${url}${subjectSuffix}`,
      code,
      message: `${url} ${finding}`,
    });
  }
}
