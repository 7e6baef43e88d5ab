// Reads records from etcd in create revision order.
//
// After any interruption, the reader lists and fetches the keys created since the last record, then
// watches from the revision of the list. It therefore does not depend on etcd's history. The caller
// fetches compacted records from peers. Any other missing record means data loss in etcd.
import { type Clock } from '../../../core/base/clock.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type Committed, type CommittedRecord } from '../engine.ts';
import { type LastRecord } from '../cluster-engine.ts';
import { rangeResponse, type RangeResult, type EtcdClient, type KeyValue } from './client.ts';
import {
  joinRecord,
  one,
  partsOf,
  range,
  under,
  type Epoch,
  type EpochKeys,
  type MacFunction,
  textOf,
} from './key-layout.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { createNotifier } from '../../../core/base/notifier.ts';

export interface RecordReaderOptions {
  readonly client: EtcdClient;
  readonly keys: EpochKeys;
  readonly epoch: Epoch;
  readonly mac: MacFunction;
  readonly clock: Clock;
  /** The caller has everything up to this index. */
  readonly from: number;
  /** A record that must still exist in etcd, unless compacted. */
  readonly last: LastRecord | undefined;
  /** Called when a read fails, before it is retried. */
  readonly onError: (error: unknown) => void;
  readonly onLoss: (error: QedError) => void;
}

/** Soft size limit for the read-ahead buffer and for one result. */
const READY_BYTES = 8 * 1024 * 1024;
const LIST_RECORDS = 10_000;
/** Records per fetch, totalling at most 8 MiB. */
const FETCH_RECORDS = 8;
const RETRY_MS = 100;

export function readRecords(options: RecordReaderOptions) {
  const { client, keys, epoch, clock, onError, onLoss } = options;
  const stop = new AbortController();
  /** The last revision that was read, and the index up to which no record is missing. */
  let position = Math.max(0, options.from - epoch.base);
  let readUpTo = options.from;
  /** The last record read. It must still exist at this revision, unless compacted. */
  let known: { readonly id: string; readonly revision: number } | undefined;
  let { last } = options;
  let applied = options.from;
  let ready: CommittedRecord[] = [];
  let readyBytes = 0;
  let listed = 0;
  let missing = 0;
  let end: QedError | undefined;
  let isBlocked = false;
  const { next: nextChange, notify: wake } = createNotifier();

  /** Resolves when the condition holds or the reader is closed. */
  async function until(condition: () => boolean): Promise<void> {
    while (!condition() && !end) await nextChange();
  }

  async function run(): Promise<void> {
    while (!end) {
      try {
        await listAndWatch();
      } catch (error) {
        if (stop.signal.aborted) return;
        if (error instanceof QedError && error.code === 'etcd-lost') {
          onLoss(error);
          return;
        }
        onError(error);
        await sleep(RETRY_MS, undefined, clock);
      } finally {
        listed = 0;
      }
    }
  }

  /** Checks that the last record of the database is also in etcd, at the same index. */
  async function checkLast({ index, isSame }: LastRecord): Promise<void> {
    const revision = String(index - epoch.base);
    const there = {
      ...under(keys.records),
      min_create_revision: revision,
      max_create_revision: revision,
    };
    const success = [range(one(keys.forgotten)), range(there)];
    const { responses } = await client.txn({ success }, stop.signal);
    if (compactedRevision(responses[0]) >= Number(revision)) return;
    const kv = responses[1]?.kvs[0];
    const record = kv && (await read(kv));
    if (!record || !isSame(record))
      throw dataLossError(`record ${index} is not the one that this node has applied`);
  }

  async function listAndWatch(): Promise<void> {
    if (last) await checkLast(last);
    last = undefined;
    const { revision, forgotten: compacted, kvs, more } = await list();
    // Records from before this epoch were never in etcd.
    if (compacted > position || applied < epoch.base) {
      missing = epoch.base + compacted;
      wake();
      isBlocked = true;
      await until(() => applied >= missing);
      isBlocked = false;
      moveTo(applied - epoch.base);
      known = undefined;
      return;
    }
    for (let at = 0; at < kvs.length && !end; at += FETCH_RECORDS) {
      listed = kvs.length - at;
      for (const kv of await fetch(kvs.slice(at, at + FETCH_RECORDS))) await take(kv);
    }
    listed = 0;
    moveTo(more ? kvs.at(-1)!.create_revision : revision);
    if (more) return;
    const create = {
      ...under(keys.records),
      start_revision: String(revision + 1),
      filters: ['NODELETE'],
      fragment: true,
    };
    for await (const events of client.watch(create, stop.signal))
      for (const kv of events) if (kv.version === 1) await take(kv);
  }

  /**
   * Lists the keys after the position without their values, and checks the last record before it.
   */
  async function list() {
    const behind = {
      ...under(keys.records),
      min_create_revision: String(position + 1),
      keys_only: true,
      sort_order: 'ASCEND',
      sort_target: 'CREATE',
      limit: String(LIST_RECORDS),
    };
    const before = known && { ...under(`${keys.records}${known.id}.`), keys_only: true };
    const success = [range(one(keys.forgotten)), range(behind), ...(before ? [range(before)] : [])];
    const { header, responses } = await client.txn({ success }, stop.signal);
    const compacted = compactedRevision(responses[0]);
    const found = responses[2]?.kvs[0]?.create_revision;
    if (known && known.revision > compacted && found !== known.revision)
      throw dataLossError(`record ${known.id} is no longer at its original revision`);
    const { kvs = [], more = false } = responses[1] ?? {};
    return { revision: header.revision, forgotten: compacted, kvs, more };
  }

  async function fetch(batch: readonly KeyValue[]): Promise<readonly KeyValue[]> {
    const wanted = batch.filter((kv) => partsOf(nameOf(kv)) !== undefined);
    const success = wanted.map(({ key }) => range(one(key)));
    const { responses } = await client.txn({ success }, stop.signal);
    return responses.map(({ kvs: [kv] }, at) => {
      // Deleted since it was listed. The next list determines whether it was compacted.
      if (!kv) throw new QedError('unreachable', 'a record was deleted while it was read');
      if (kv.version === 1 && kv.create_revision === wanted[at]!.create_revision) return kv;
      throw dataLossError(`the key ${kv.key} was written twice`);
    });
  }

  async function take(kv: KeyValue): Promise<void> {
    if (kv.create_revision <= position) return;
    const payload = await read(kv);
    if (readyBytes >= READY_BYTES) {
      isBlocked = true;
      await until(() => readyBytes < READY_BYTES);
      isBlocked = false;
    }
    if (payload) {
      known = { id: nameOf(kv).slice(0, -2), revision: kv.create_revision };
      ready.push({ index: epoch.base + kv.create_revision, payload });
      readyBytes += payload.length;
    }
    moveTo(kv.create_revision);
  }

  function moveTo(revision: number): void {
    position = Math.max(position, revision);
    readUpTo = epoch.base + position;
    wake();
  }

  const nameOf = ({ key }: KeyValue): string => key.slice(keys.records.length);

  /** Returns undefined for an unauthenticated record, which all nodes skip. */
  async function read(kv: KeyValue): Promise<Uint8Array | undefined> {
    const name = nameOf(kv);
    const count = partsOf(name);
    if (count === undefined) return undefined;
    const parts: Uint8Array[] = [];
    for (let at = 0; at < count; at++) {
      const { kvs } = await client.call(
        'kv/range',
        one(`${keys.parts}${name}/${at}`),
        rangeResponse,
        stop.signal,
      );
      if (!kvs[0]) throw new QedError('unreachable', 'a record chunk was deleted while it was read');
      parts.push(kvs[0].value);
    }
    return joinRecord(epoch, { name, parts, value: kv.value }, options.mac);
  }

  void run();
  return {
    /** Everything up to this revision was read. */
    get position() {
      return position;
    },
    /** The applied index last reported by the caller. */
    get applied() {
      return applied;
    },
    /** The number of records that were read or listed, and not returned yet. */
    get behind() {
      return ready.length + listed;
    },
    /** True while waiting for the caller to consume buffered records or catch up from peers. */
    get isBlocked() {
      return isBlocked;
    },
    committed: async (from: number): Promise<Committed> => {
      applied = from;
      ready = ready.filter(({ index }) => index > from);
      readyBytes = ready.reduce((sum, { payload }) => sum + payload.length, 0);
      wake();
      await until(() => ready.length > 0 || missing > from || readUpTo > from);
      if (end) throw end;
      if (ready.length === 0) return missing > from ? { missing } : { records: [], upTo: readUpTo };
      let bytes = 0;
      const tooMany = ready.findIndex(({ payload }) => (bytes += payload.length) > READY_BYTES);
      const records = tooMany < 0 ? [...ready] : ready.slice(0, Math.max(1, tooMany));
      return { records, upTo: records.at(-1)!.index };
    },
    close: (reason: QedError) => {
      end ??= reason;
      stop.abort();
      wake();
    },
  };
}

function compactedRevision(found: RangeResult | undefined): number {
  return Number(textOf(found?.kvs[0]) ?? 0);
}

export function dataLossError(what: string): QedError {
  return new QedError('etcd-lost', `etcd has lost acknowledged records: ${what}`, {
    hint: 'Its data was lost, wiped or restored from an older copy. Stop all nodes and run qed recover: see docs/guides/recovery.md.',
  });
}
