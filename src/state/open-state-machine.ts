// Implements the state machine specified in state-machine.ts.
// Each step is: plan, one atomic write, commit. Opening works in the same way: it opens the trees
// from the store, the hyper tree from its image and the entries after it, and compares the result
// with the digest in the last entry.
//
// Two flags are persisted. One is set during an import from a peer, when the tables do not match
// the trees and no record may be applied. The other is set when this node diverges from the
// cluster, and permanently stops it from applying records.
import {
  AppliedRecords,
  recordId,
  RECORD_WINDOW,
  recordsFrom,
  recordsTo,
  type Effect,
} from './applied-records.ts';
import { type AuditedSnapshot, type Plan } from './balloon.ts';
import {
  checkEvents,
  decodeLogItem,
  decodeOwnRecord,
  encodeRecord,
  type Comparison,
  type DecodedRecord,
  type LogItem,
  type LogRecord,
  type AppendRequest,
} from './record.ts';
import { IdempotencyTable, requestsFrom, requestsTo, rowKey } from './idempotency.ts';
import { encodeHex, encodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { assert, QedError } from '../base/errors.ts';
import { checkClusterVersion, PEER_VERSION_MIN } from '../base/versions.ts';
import { importInto, loadEarlierScopes } from './import-batches.ts';
import { findBatchBoundaries, SizesByIndex } from './batch-boundaries.ts';
import {
  type Applied,
  type StateMachine,
  type StateMachineOptions,
  type NextRecord,
} from './state-machine.ts';
import { type Write, del, put, putNumber, readNumber } from '../storage/store.ts';
import { planTables } from './table.ts';
import { admit, type Admitted } from './admission.ts';
import { type Appended } from '../trees/history/append.ts';
import { FLUSH_BYTES, openStorage } from './open-storage.ts';
import { readSystemEvents } from './system-rows.ts';
import {
  DIVERGED_KEY,
  FLOOR_KEY,
  IMPORTING_KEY,
  INSTALLING_KEY,
  POSITION_KEY,
  storedPosition,
  VERSION_KEY,
  diverged,
  readDivergence,
} from './state-rows.ts';
import { type EncodedBatch } from './batch.ts';

/**
 * Approximate number of events per write. Preparing a write blocks the event loop for tens of
 * milliseconds.
 */
const GROUP_EVENTS = 4_096;
/** The same for events with many labels: about 16,000 labels. */
const GROUP_HEADER_BYTES = 512 * 1024;

/** One of several records that go into one write. */
interface Step {
  /** Undefined if the record is skipped. */
  readonly id?: string;
  readonly applied?: Applied;
  /** Undefined if nothing is appended. */
  readonly plan?: Plan | undefined;
  /** Buffers the record's writes and makes them visible. Undefined if it changes nothing. */
  readonly commit?: () => void;
}

/** A speculatively planned record. */
interface Prepared extends NextRecord {
  readonly step: Step;
}

/** A record that this node proposes, and what decoding it would give. */
interface Own {
  readonly payload: Uint8Array;
  readonly id: string;
  readonly record: DecodedRecord;
}

/** Usually they are the identical array. */
const isSamePayload = (a: Uint8Array, b: Uint8Array): boolean => a === b || equalBytes(a, b);

export async function openStateMachine(options: StateMachineOptions): Promise<StateMachine> {
  const { store, hash, recordWindow = RECORD_WINDOW } = options;
  let clusterVersion = readNumber(store, VERSION_KEY) ?? PEER_VERSION_MIN;
  checkClusterVersion(clusterVersion);
  if (store.get(INSTALLING_KEY))
    throw new QedError('node-mismatch', 'cannot open the database: a state snapshot is partly installed', {
      hint: 'Repeat the interrupted command, with --join-addr if the node was joining.',
    });
  const storage = await openStorage(options);
  const { writeBuffer, entries, balloon, hyperStore, tables, payloads, tenantOf, flush, range } = storage;
  let isImporting = store.get(IMPORTING_KEY) !== undefined;
  let { requests, records } = isImporting ? emptyTables() : await loadTables();
  let divergence = readDivergence(store.get(DIVERGED_KEY));
  // An import advances the trees before it stores the position.
  let position = Math.max(balloon.appliedIndex, storedPosition(store));
  const sizes = new SizesByIndex();
  sizes.add(balloon.appliedIndex, balloon.size);
  let last: readonly Step[] = [];
  let expiryCutoff = 0;
  let archiveFloor = readNumber(store, FLOOR_KEY) ?? 0;
  let prepared: Prepared | undefined;
  /** Set by `encode`, until that record is committed or the next is encoded. */
  let own: Own | undefined;
  let reportMalformed = (_error: QedError): void => undefined;

  function emptyTables() {
    return {
      requests: new IdempotencyTable(hash, writeBuffer, crypto.getRandomValues(new Uint8Array(8))),
      records: new AppliedRecords(hash, recordWindow),
    };
  }

  async function loadTables(): Promise<ReturnType<typeof emptyTables>> {
    const loaded = emptyTables();
    for await (const row of store.range({ from: requestsFrom, to: requestsTo })) loaded.requests.load(...row);
    for await (const row of store.range({ from: recordsFrom, to: recordsTo })) loaded.records.load(...row);
    return loaded;
  }

  function checkUsable(): void {
    if (divergence) throw divergence;
    storage.checkWritable();
  }

  async function applyAll(next: readonly NextRecord[]): Promise<number> {
    checkUsable();
    assert(!isImporting, 'cannot apply a record during an import');
    const steps: Step[] = [];
    last = [];
    const sizeBefore = balloon.size;
    let headerBytes = 0;
    for (const record of next) {
      if (balloon.size - sizeBefore >= GROUP_EVENTS || headerBytes >= GROUP_HEADER_BYTES) break;
      try {
        const step = takePrepared(record) ?? stepOf(record);
        if (step.commit) storage.atomically(step.commit);
        steps.push(step);
        headerBytes += step.plan?.headers.bytes.length ?? 0;
      } catch (error) {
        // The record is tried again, alone, after those before it are written.
        if (steps.length > 0 && !storage.hasFailed()) break;
        if (divergence) await flush({ durable: true });
        throw error;
      }
    }
    position = next[steps.length - 1]?.index ?? position;
    writeBuffer.add([putNumber(POSITION_KEY, position)]);
    // Immediately, because leaves can only be evicted before the next `prepare`.
    const backpressure = hyperStore.maintain();
    if (divergence || storage.flushInBackground() === 'full')
      await flush({ durable: divergence !== undefined });
    last = steps;
    await backpressure;
    return steps.length;
  }

  function encode(next: LogRecord, nonce: Uint8Array): Pick<Own, 'payload' | 'id'> {
    const origin = { since: records.count, nonce };
    const encoded = encodeRecord(next, origin);
    const proposal = { payload: encoded.payload, id: recordId(hash, encoded.front) };
    const record = decodeOwnRecord(next, origin, encoded);
    own = record && { ...proposal, record };
    return proposal;
  }

  function prepare(payload: Uint8Array): AuditedSnapshot | undefined {
    discardPrepared();
    if (isImporting || divergence || storage.hasFailed()) return undefined;
    const next = { index: position + 1, payload };
    try {
      const step = stepOf(next);
      prepared = { index: next.index, payload, step };
      return step.plan && balloon.plannedSnapshot(step.plan);
    } catch {
      // `applyAll` will hit the same error and report it.
      return undefined;
    }
  }

  /** Reuses the prepared step if payload and index match, which implies the same prior state. */
  function takePrepared({ index, payload }: NextRecord): Step | undefined {
    if (prepared?.index !== index || !isSamePayload(prepared.payload, payload)) {
      discardPrepared();
      return undefined;
    }
    const { step } = prepared;
    prepared = undefined;
    return step;
  }

  function discardPrepared(): void {
    if (prepared?.step.plan) balloon.discard();
    prepared = undefined;
  }

  /** Plans a record. It has no effect until `commit`. */
  function stepOf({ index, payload }: NextRecord): Step {
    const known = own && isSamePayload(own.payload, payload) ? own : undefined;
    const item = known?.record ?? read(index, payload);
    if (item === undefined) return {};
    if ('clusterVersion' in item) {
      checkClusterVersion(item.clusterVersion);
      return { commit: () => raiseVersion(item.clusterVersion) };
    }
    if ('archiveFloor' in item) return { commit: () => raiseFloor(item.archiveFloor) };
    if ('stateDigest' in item) {
      checkState(item);
      return {};
    }
    if ('cutoff' in item) return { commit: () => void (expiryCutoff = item.cutoff) };
    const id = known?.id ?? recordId(hash, item.front);
    if (records.isNew(id, item.since)) return planNew(index, item, id);
    // A duplicate's payloads may have been erased since the original was applied.
    return { commit: () => payloads.noteDuplicates(item.requests, records.find(id)) };
  }

  function raiseVersion(version: number): void {
    if (version <= clusterVersion) return;
    clusterVersion = version;
    writeBuffer.add([putNumber(VERSION_KEY, version)]);
  }

  function raiseFloor(sequence: number): void {
    if (sequence <= archiveFloor) return;
    archiveFloor = sequence;
    writeBuffer.add([putNumber(FLOOR_KEY, sequence)]);
    // The floor rises whenever sealed objects are replaced.
    options.remote?.invalidate();
  }

  /** Returns undefined for an item that changes nothing on any node. */
  function read(index: number, payload: Uint8Array): LogItem | undefined {
    try {
      const item = decodeLogItem(payload);
      if ('requests' in item) checkEvents(item, hash);
      return item;
    } catch (cause) {
      if (!(cause instanceof QedError) || cause.code !== 'record-malformed') throw cause;
      reportMalformed(new QedError(cause.code, `record ${index} was skipped: ${cause.message}`));
      return undefined;
    }
  }

  function admitNext(
    submitted: readonly AppendRequest[],
    proposedAt = 0,
  ): Admitted & { readonly time: number } {
    // The clock of a new leader may be behind that of the last one. All nodes see the same two
    // times, so they all choose the same one.
    const time = Math.max(proposedAt, balloon.snapshot?.time ?? 0);
    const context = {
      hash,
      tables,
      tenantOf,
      time,
      view: storage.view(),
      versionFirst: balloon.size,
    };
    return { time, ...admit(context, submitted) };
  }

  function planNew(index: number, record: DecodedRecord, id: string): Step {
    const versionFirst = balloon.size;
    const { time, rejections, builder, systemEvent } = admitNext(record.requests, record.time);
    const deduplicated = requests.deduplicate(record.requests, versionFirst, time, rejections);
    const { count, outcomes } = deduplicated;
    const batch = builder.build(record.requests.filter((_, i) => outcomes[i]!.kind === 'logged'));
    const update = planTables(count > 0 ? tables : [], { runs: batch.runs, systemEvent });
    const writes = [...deduplicated.writes, ...update.writes, ...(systemEvent?.writes ?? [])];
    const plan = count > 0 ? balloon.plan({ index, time, ...batch }) : undefined;
    const effect = { versionFirst, count };
    const row = records.plan(id, effect, plan?.snapshot ?? balloon.snapshot, writes);
    return {
      id,
      applied: { snapshot: { version: lastVersionOf(effect) }, outcomes },
      plan,
      commit() {
        if (plan) writeBuffer.add(plan.writes);
        if (plan) entries.append(plan.entries, plan.headers);
        writeBuffer.add(writes);
        payloads.add(batch.payloads);
        if (systemEvent) payloads.erase(record.requests[0]!.scope?.covered ?? [], systemEvent.version);
        for (const [i, outcome] of outcomes.entries())
          if (outcome.kind !== 'logged') payloads.noteDuplicates([record.requests[i]!], outcome);
        writeBuffer.add(records.writes(row));
        if (plan) balloon.commit(plan);
        sizes.add(index, balloon.size);
        requests.commit(deduplicated);
        update.commit();
        if (systemEvent) storage.setView(systemEvent.view);
        records.add(row);
        if (own?.id === id) own = undefined;
      },
    };
  }

  function find(id: string, submitted: readonly AppendRequest[]): Applied | undefined {
    if (isImporting) return undefined;
    const step = last.find((one) => one.id === id);
    if (step) return step.applied;
    const effect = records.find(id);
    if (!effect) return undefined;
    // What is invalid in a client request now was also invalid when the record was applied.
    const known = admitNext(submitted).rejections.map((rejection, i) =>
      rejection?.kind === 'rejected' && (!submitted[i]!.kind || effect.count === 0) ? rejection : undefined,
    );
    const outcomes = requests.recomputeOutcomes(submitted, effect, known);
    return outcomes && { outcomes, snapshot: { version: lastVersionOf(effect) } };
  }

  /**
   * Marks this node as diverged if its state digest differs from the cluster's, or if it has
   * applied too few records. Digests older than the window are not compared.
   */
  function checkState({ number, stateDigest }: Comparison): void {
    const digest = records.digestAt(number);
    if (digest ? equalBytes(digest, stateDigest) : number <= records.count) return;
    const ours = digest ? encodeHex(digest) : `only ${records.count} records`;
    const text = `after ${number} records it has ${ours}, but the cluster has ${encodeHex(stateDigest)}`;
    divergence = diverged(text);
    writeBuffer.add([put(DIVERGED_KEY, encodeUtf8(text))]);
    throw divergence;
  }

  async function compare(theirs: Comparison): Promise<void> {
    checkUsable();
    try {
      checkState(theirs);
    } finally {
      if (divergence) await flush({ durable: true });
    }
  }

  function writeImported(writes: readonly Write[]): void {
    writeBuffer.add([...writes, put(IMPORTING_KEY, Uint8Array.of(1))]);
    isImporting = true;
  }

  async function importBatches(
    batches: readonly EncodedBatch[],
    systemPayloads: ReadonlyMap<number, Uint8Array> = new Map(),
    appended?: Appended,
  ): Promise<void> {
    const earlier = await loadEarlierScopes(entries, { batches, systemPayloads });
    checkUsable();
    discardPrepared();
    try {
      importInto({ ...storage, write: writeImported }, { batches, systemPayloads, earlier, appended });
    } finally {
      await flush();
      await hyperStore.maintain();
    }
  }

  function skipTo(index: number): void {
    if (index <= position) return;
    position = index;
    writeBuffer.add([putNumber(POSITION_KEY, position)]);
  }

  async function importRequests(first: number, pieces: AsyncIterable<readonly Uint8Array[]>): Promise<void> {
    checkUsable();
    discardPrepared();
    writeImported([]);
    for await (const [key] of range({ from: requestsFrom, to: requestsTo })) {
      writeBuffer.add([del(key)]);
      if (writeBuffer.bytes > FLUSH_BYTES) await flush();
    }
    let row = first;
    for await (const values of pieces) {
      writeBuffer.add(values.map((value) => put(rowKey(row++), value)));
      await flush();
    }
  }

  async function finishImport(
    upTo: number,
    rows: readonly Write[],
    version = clusterVersion,
    floor = archiveFloor,
  ): Promise<void> {
    checkUsable();
    checkClusterVersion(version);
    for await (const [key] of range({ from: recordsFrom, to: recordsTo })) writeBuffer.add([del(key)]);
    writeBuffer.add(rows);
    raiseVersion(version);
    raiseFloor(floor);
    writeBuffer.add([putNumber(POSITION_KEY, upTo), del(IMPORTING_KEY)]);
    await flush({ durable: true });
    ({ requests, records } = await loadTables());
    position = upTo;
    last = [];
    isImporting = false;
  }

  return {
    balloon,
    get position() {
      return position;
    },
    get clusterVersion() {
      return clusterVersion;
    },
    get archiveFloor() {
      return archiveFloor;
    },
    get count() {
      return records.count;
    },
    entries,
    payloads,
    maintenance: payloads,
    tenantOf,
    sealed: storage.sealed,
    columns: storage.columns,
    search: storage.columns.search,
    systemPayload: storage.systemPayload,
    systemEvents: (from, to) =>
      readSystemEvents({ get: writeBuffer.get, range }, from, Math.min(to, balloon.size)),
    applyAll,
    skipTo,
    encode,
    prepare,
    prefetch: hyperStore.prefetch,
    pinTreeFiles: hyperStore.pinTreeFiles,
    rows: () => range({}),
    imagedSize: hyperStore.imagedSize,
    imageTrees: hyperStore.imageTrees,
    keysPerGib: hyperStore.keysPerGib,
    onMalformed(listener) {
      reportMalformed = listener;
    },
    find,
    stateDigest: (number) => records.digestAt(number),
    compare,
    importBatches,
    flush,
    importRequests,
    importLastIndex(index) {
      writeImported(balloon.renumber(index));
      sizes.add(index, balloon.size);
    },
    finishImport,
    get isImporting() {
      return isImporting;
    },
    get expiryCutoff() {
      return expiryCutoff;
    },
    get divergence() {
      return divergence;
    },
    get records() {
      return records;
    },
    get idempotency() {
      return requests;
    },
    get view() {
      return storage.view();
    },
    table(type) {
      const found = tables.find((table) => table instanceof type);
      assert(found instanceof type, `the table ${type.name} is not configured`);
      return found;
    },
    ...findBatchBoundaries(balloon, entries),
    eventsBy: (index) => sizes.at(index),
    close: storage.close,
  };
}

function lastVersionOf({ versionFirst, count }: Effect): number {
  return versionFirst + count - 1;
}
