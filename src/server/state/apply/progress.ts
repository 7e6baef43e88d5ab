// How far a node has come in the replicated log, and what it remembers of the records on the way.
// Each change goes into the write buffer, and so is flushed together with the trees.
//
// Two flags are persisted. One is set during an import from a peer, when the tables do not match
// the trees and no record may be applied. The other is set when this node diverges from the
// cluster, and permanently stops it from applying records.
import { type QedError } from '../../../core/base/errors.ts';
import { checkClusterVersion, EXPIRY_PAUSE_VERSION } from '../../../core/base/versions.ts';
import { encodeHex, encodeUtf8, equalBytes } from '../../../core/crypto/encoding.ts';
import { type Write, del, put, putNumber, readNumber } from '../../storage/store.ts';
import { AppliedRecords, RECORD_WINDOW, recordsFrom, recordsTo } from '../applied-records.ts';
import { SizesByIndex } from '../batch-boundaries.ts';
import { IdempotencyTable, requestsFrom, requestsTo, rowKey } from '../idempotency.ts';
import { FLUSH_BYTES, type LogStorage } from '../open-storage.ts';
import { type Comparison } from '../record.ts';
import { type StateMachineOptions } from '../state-machine.ts';
import {
  DIVERGED_KEY,
  EXPIRY_PAUSE_KEY,
  FLOOR_KEY,
  IMPORTING_KEY,
  POSITION_KEY,
  storedClusterVersion,
  storedPosition,
  VERSION_KEY,
  diverged,
  readDivergence,
} from '../state-rows.ts';

/** The tables that make a retry harmless: of client requests, and of the records of nodes. */
interface Deduplication {
  readonly requests: IdempotencyTable;
  readonly records: AppliedRecords;
}

/** `StateReader` describes the fields. Others hold it as `Readonly`, so only it changes them. */
export class Progress {
  position: number;
  clusterVersion: number;
  archiveFloor: number;
  expiryCutoff = 0;
  isExpiryPaused: boolean;
  isImporting: boolean;
  divergence: QedError | undefined;
  seen: Deduplication;
  readonly sizes = new SizesByIndex();
  readonly #options: StateMachineOptions;
  readonly #storage: LogStorage;

  static async open(options: StateMachineOptions, storage: LogStorage): Promise<Readonly<Progress>> {
    const progress = new Progress(options, storage);
    if (!progress.isImporting) progress.seen = await progress.#loadTables();
    return progress;
  }

  private constructor(options: StateMachineOptions, storage: LogStorage) {
    const { store } = options;
    const { appliedIndex, size } = storage.balloon;
    this.#options = options;
    this.#storage = storage;
    // An import advances the trees before it stores the position.
    this.position = Math.max(appliedIndex, storedPosition(store));
    this.clusterVersion = storedClusterVersion(store);
    this.archiveFloor = readNumber(store, FLOOR_KEY) ?? 0;
    this.isExpiryPaused = store.get(EXPIRY_PAUSE_KEY) !== undefined;
    this.isImporting = store.get(IMPORTING_KEY) !== undefined;
    this.divergence = readDivergence(store.get(DIVERGED_KEY));
    this.seen = this.#emptyTables();
    this.sizes.add(appliedIndex, size);
  }

  /** Throws after a divergence or a failed write. */
  checkUsable(): void {
    if (this.divergence) throw this.divergence;
    this.#storage.checkWritable();
  }

  moveTo(index: number): void {
    this.position = index;
    this.#storage.writeBuffer.add([putNumber(POSITION_KEY, index)]);
  }

  setCutoff(cutoff: number): void {
    this.expiryCutoff = cutoff;
  }

  readonly setExpiryPause = (isPaused: boolean): void => {
    if (isPaused === this.isExpiryPaused) return;
    this.isExpiryPaused = isPaused;
    this.#storage.writeBuffer.add([
      isPaused ? put(EXPIRY_PAUSE_KEY, Uint8Array.of(1)) : del(EXPIRY_PAUSE_KEY),
    ]);
    // An earlier release would delete the payloads, so it must neither open this data nor join.
    if (isPaused) this.raiseVersion(EXPIRY_PAUSE_VERSION);
  };

  raiseVersion(version: number): void {
    if (version <= this.clusterVersion) return;
    this.clusterVersion = version;
    this.#storage.writeBuffer.add([putNumber(VERSION_KEY, version)]);
  }

  raiseFloor(sequence: number): void {
    if (sequence <= this.archiveFloor) return;
    this.archiveFloor = sequence;
    this.#storage.writeBuffer.add([putNumber(FLOOR_KEY, sequence)]);
    // The floor rises whenever sealed objects are replaced.
    this.#options.remote?.invalidate();
  }

  /**
   * Marks this node as diverged if its state digest differs from the cluster's, or if it has
   * applied too few records. Digests older than the window are not compared.
   */
  checkState({ number, stateDigest }: Comparison): void {
    const { records } = this.seen;
    const digest = records.digestAt(number);
    if (digest ? equalBytes(digest, stateDigest) : number <= records.count) return;
    const ours = digest ? encodeHex(digest) : `only ${records.count} records`;
    const text = `after ${number} records it has ${ours}, but the cluster has ${encodeHex(stateDigest)}`;
    this.divergence = diverged(text);
    this.#storage.writeBuffer.add([put(DIVERGED_KEY, encodeUtf8(text))]);
    throw this.divergence;
  }

  readonly compare = async (theirs: Comparison): Promise<void> => {
    this.checkUsable();
    try {
      this.checkState(theirs);
    } finally {
      if (this.divergence) await this.#storage.flush({ durable: true });
    }
  };

  /** Buffers the writes of an import, with the flag that only `finishImport` clears. */
  readonly writeImported = (writes: readonly Write[]): void => {
    this.#storage.writeBuffer.add([...writes, put(IMPORTING_KEY, Uint8Array.of(1))]);
    this.isImporting = true;
  };

  async importRequests(first: number, pieces: AsyncIterable<readonly Uint8Array[]>): Promise<void> {
    this.writeImported([]);
    for await (const [key] of this.#storage.range({ from: requestsFrom, to: requestsTo })) {
      this.#storage.writeBuffer.add([del(key)]);
      if (this.#storage.writeBuffer.bytes > FLUSH_BYTES) await this.#storage.flush();
    }
    let row = first;
    for await (const values of pieces) {
      this.#storage.writeBuffer.add(values.map((value) => put(rowKey(row++), value)));
      await this.#storage.flush();
    }
  }

  async finishImport(
    upTo: number,
    rows: readonly Write[],
    version = this.clusterVersion,
    floor = this.archiveFloor,
  ): Promise<void> {
    checkClusterVersion(version);
    for await (const [key] of this.#storage.range({ from: recordsFrom, to: recordsTo }))
      this.#storage.writeBuffer.add([del(key)]);
    this.#storage.writeBuffer.add(rows);
    this.raiseVersion(version);
    this.raiseFloor(floor);
    this.#storage.writeBuffer.add([putNumber(POSITION_KEY, upTo), del(IMPORTING_KEY)]);
    await this.#storage.flush({ durable: true });
    this.seen = await this.#loadTables();
    this.position = upTo;
    this.isImporting = false;
  }

  #emptyTables(): Deduplication {
    const { hash, recordWindow = RECORD_WINDOW } = this.#options;
    return {
      requests: new IdempotencyTable(
        hash,
        this.#storage.writeBuffer,
        crypto.getRandomValues(new Uint8Array(8)),
      ),
      records: new AppliedRecords(hash, recordWindow),
    };
  }

  async #loadTables(): Promise<Deduplication> {
    const { store } = this.#options;
    const loaded = this.#emptyTables();
    for await (const row of store.range({ from: requestsFrom, to: requestsTo })) loaded.requests.load(...row);
    for await (const row of store.range({ from: recordsFrom, to: recordsTo })) loaded.records.load(...row);
    return loaded;
  }
}
