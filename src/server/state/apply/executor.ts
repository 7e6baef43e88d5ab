// Executes the records of the replicated log. Each is planned without any effect, and then
// committed: its writes are buffered and become visible in one synchronous step.
import { assert, QedError } from '../../../core/base/errors.ts';
import { checkClusterVersion } from '../../../core/base/versions.ts';
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { type Hash } from '../../../core/crypto/hash.ts';
import { admit, type Admitted } from '../admission.ts';
import { recordId, type Effect } from '../applied-records.ts';
import { type Plan } from '../balloon.ts';
import { type LogStorage } from '../open-storage.ts';
import {
  checkEvents,
  decodeLogItem,
  decodeOwnRecord,
  encodeRecord,
  type DecodedRecord,
  type LogItem,
  type LogRecord,
  type AppendRequest,
} from '../record.ts';
import { type Applied, type NextRecord } from '../state-machine.ts';
import { planTables } from '../table.ts';
import { conditionCheck } from './conditions.ts';
import { recomputeOutcomes } from './past-outcomes.ts';
import { type Progress } from './progress.ts';

/**
 * Approximate number of events per write. Preparing a write blocks the event loop for tens of
 * milliseconds.
 */
const GROUP_EVENTS = 4_096;
/**
 * Approximate size of the headers per write, which bounds events with many labels: about 16,000
 * labels.
 */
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

/**
 * Applies records to the state. The executor's own fields only save work: a node that loses them
 * computes the same state.
 */
export class Executor {
  readonly #hash: Hash;
  readonly #storage: LogStorage;
  readonly #progress: Readonly<Progress>;
  /** The steps of the last `applyAll`, whose results their proposer is about to ask for. */
  #last: readonly Step[] = [];
  /** The record that is expected next. Its plan is staged in the trees. */
  #prepared: Prepared | undefined;
  /** The result of `encode`, until that record is committed or the next is encoded. */
  #own: Own | undefined;
  reportMalformed = (_error: QedError): void => undefined;

  constructor(hash: Hash, storage: LogStorage, progress: Readonly<Progress>) {
    this.#hash = hash;
    this.#storage = storage;
    this.#progress = progress;
  }

  readonly applyAll = async (next: readonly NextRecord[]): Promise<number> => {
    const { balloon, hyperStore, flush } = this.#storage;
    this.#progress.checkUsable();
    assert(!this.#progress.isImporting, 'cannot apply a record during an import');
    const steps: Step[] = [];
    this.#last = [];
    const sizeBefore = balloon.size;
    let headerBytes = 0;
    for (const record of next) {
      if (balloon.size - sizeBefore >= GROUP_EVENTS || headerBytes >= GROUP_HEADER_BYTES) break;
      try {
        const step = this.#takePrepared(record) ?? this.#stepOf(record);
        if (step.commit) this.#storage.atomically(step.commit);
        steps.push(step);
        headerBytes += step.plan?.headers.bytes.length ?? 0;
      } catch (error) {
        // The record is tried again, alone, after those before it are written.
        if (steps.length > 0 && !this.#storage.hasFailed()) break;
        if (this.#progress.divergence) await flush({ durable: true });
        throw error;
      }
    }
    this.#progress.moveTo(next[steps.length - 1]?.index ?? this.#progress.position);
    // Immediately, because leaves can only be evicted before the next `prepare`.
    const backpressure = hyperStore.maintain();
    if (this.#progress.divergence || this.#storage.flushInBackground() === 'full')
      await flush({ durable: this.#progress.divergence !== undefined });
    this.#last = steps;
    await backpressure;
    return steps.length;
  };

  readonly encode = (next: LogRecord, nonce: Uint8Array): Pick<Own, 'payload' | 'id'> => {
    const origin = { since: this.#progress.seen.records.count, nonce };
    const encoded = encodeRecord(next, origin);
    const proposal = { payload: encoded.payload, id: recordId(this.#hash, encoded.front) };
    const record = decodeOwnRecord(next, origin, encoded);
    this.#own = record && { ...proposal, record };
    return proposal;
  };

  readonly prepare = (payload: Uint8Array): Plan['snapshot'] | undefined => {
    this.#discardPrepared();
    if (this.#progress.isImporting || this.#progress.divergence || this.#storage.hasFailed())
      return undefined;
    const next = { index: this.#progress.position + 1, payload };
    try {
      const step = this.#stepOf(next);
      this.#prepared = { index: next.index, payload, step };
      return step.plan?.snapshot;
    } catch {
      // `applyAll` will hit the same error and report it.
      return undefined;
    }
  };

  readonly find = (id: string, submitted: readonly AppendRequest[]): Applied | undefined => {
    const { requests, records } = this.#progress.seen;
    if (this.#progress.isImporting) return undefined;
    const step = this.#last.find((one) => one.id === id);
    if (step) return step.applied;
    const effect = records.find(id);
    if (!effect) return undefined;
    // What is invalid in a client request now was also invalid when the record was applied.
    const known = this.#admitNext(submitted).rejections.map((rejection, i) =>
      rejection?.kind === 'rejected' && (!submitted[i]!.kind || effect.count === 0) ? rejection : undefined,
    );
    const outcomes = recomputeOutcomes(this.#storage, requests, submitted, effect, known);
    return outcomes && { outcomes, snapshot: { version: lastVersionOf(effect) } };
  };

  /** Drops the plans and results of the present state. Call before an import changes it. */
  reset(): void {
    this.#discardPrepared();
    this.#last = [];
  }

  /** Reuses the prepared step if payload and index match, which implies the same prior state. */
  #takePrepared({ index, payload }: NextRecord): Step | undefined {
    if (this.#prepared?.index !== index || !isSamePayload(this.#prepared.payload, payload)) {
      this.#discardPrepared();
      return undefined;
    }
    const { step } = this.#prepared;
    this.#prepared = undefined;
    return step;
  }

  #discardPrepared(): void {
    if (this.#prepared?.step.plan) this.#storage.balloon.discard();
    this.#prepared = undefined;
  }

  /** Plans a record. It has no effect until `commit`. */
  #stepOf({ index, payload }: NextRecord): Step {
    const known = this.#own && isSamePayload(this.#own.payload, payload) ? this.#own : undefined;
    const item = known?.record ?? this.#read(index, payload);
    if (item === undefined) return {};
    if ('clusterVersion' in item) {
      checkClusterVersion(item.clusterVersion);
      return { commit: () => this.#progress.raiseVersion(item.clusterVersion) };
    }
    if ('archiveFloor' in item) return { commit: () => this.#progress.raiseFloor(item.archiveFloor) };
    if ('stateDigest' in item) {
      this.#progress.checkState(item);
      return {};
    }
    if ('cutoff' in item) return { commit: () => this.#progress.setCutoff(item.cutoff) };
    if ('resumesExpiry' in item) return { commit: () => this.#progress.setExpiryPause(false) };
    const { records } = this.#progress.seen;
    const id = known?.id ?? recordId(this.#hash, item.front);
    if (records.isNew(id, item.since)) return this.#planNew(index, item, id);
    // A duplicate's payloads may have been erased since the original was applied.
    return { commit: () => this.#storage.payloads.noteDuplicates(item.requests, records.find(id)) };
  }

  /** Returns undefined for an item that changes nothing on any node. */
  #read(index: number, payload: Uint8Array): LogItem | undefined {
    try {
      const item = decodeLogItem(payload);
      if ('requests' in item) checkEvents(item, this.#hash);
      return item;
    } catch (cause) {
      if (!(cause instanceof QedError) || cause.code !== 'record-malformed') throw cause;
      this.reportMalformed(new QedError(cause.code, `record ${index} was skipped: ${cause.message}`));
      return undefined;
    }
  }

  #admitNext(submitted: readonly AppendRequest[], proposedAt = 0): Admitted & { readonly time: number } {
    const { balloon, tables, tenantOf, view } = this.#storage;
    // The clock of a new leader may be behind that of the last one. All nodes see the same two
    // times, so they all choose the same one.
    const time = Math.max(proposedAt, balloon.snapshot?.time ?? 0);
    const context = { hash: this.#hash, tables, tenantOf, time, view: view(), versionFirst: balloon.size };
    return { time, ...admit(context, submitted) };
  }

  #planNew(index: number, record: DecodedRecord, id: string): Step {
    const { writeBuffer, entries, balloon, tables, payloads } = this.#storage;
    const { requests, records } = this.#progress.seen;
    const versionFirst = balloon.size;
    const { time, rejections, builder, ...admitted } = this.#admitNext(record.requests, record.time);
    const check = conditionCheck(this.#storage, record.requests);
    const deduplicated = requests.deduplicate(record.requests, versionFirst, time, rejections, check);
    const { count, outcomes } = deduplicated;
    // An admitted system event has no effect if the log already has it.
    const systemEvent = count > 0 ? admitted.systemEvent : undefined;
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
      commit: () => {
        if (plan) writeBuffer.add(plan.writes);
        if (plan) entries.append(plan.entries, plan.headers);
        writeBuffer.add(writes);
        payloads.add(batch.payloads);
        if (systemEvent) payloads.erase(record.requests[0]!.scope?.covered ?? [], systemEvent.version);
        for (const [i, outcome] of outcomes.entries())
          if (outcome.kind !== 'logged') payloads.noteDuplicates([record.requests[i]!], outcome);
        writeBuffer.add(records.writes(row));
        if (plan) balloon.commit(plan);
        this.#progress.sizes.add(index, balloon.size);
        requests.commit(deduplicated);
        update.commit();
        if (systemEvent) this.#storage.setView(systemEvent.view);
        records.add(row);
        if (this.#own?.id === id) this.#own = undefined;
      },
    };
  }
}

function lastVersionOf({ versionFirst, count }: Effect): number {
  return versionFirst + count - 1;
}
