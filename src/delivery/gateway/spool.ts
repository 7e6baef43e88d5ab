// The events that a gateway has accepted, on its own disk. Three cursors divide them:
//
//   deleted | released | retained: in the log, not yet archived | proven | pending | next
//
// An accepted event survives a machine crash, at its offset, until it is released. Requests that
// arrive during a write are group-committed in the next. Retries are deduplicated with the same
// idempotency table as the log's, using offsets as versions.
//
//   'e' u64 offset → u64 cumulative bytes ‖ u64 time of acceptance ‖ event ‖ replaced event, if any
//   event            payload digest[32] ‖ labels as JSON ‖ tenant ‖ u8 has payload ‖ payload,
//                    with a u32 length before each variable field
//   'v' u64 offset → u64 version ‖ u64 range ‖ batch id[32], once proven
//   's'            → the state, as JSON
import { z } from 'zod';
import { ByteReader, ByteWriter } from '../../core/base/bytes.ts';
import { SEED_BYTES } from '../../core/protocol/salt.ts';
import { type AppendRequest } from '../../server/state/request.ts';
import { IdempotencyTable, requestsFrom, requestsTo, type Outcome } from '../../server/state/idempotency.ts';
import { Mutex } from '../../core/base/mutex.ts';
import {
  concat,
  concatAll,
  decodeUtf8,
  encodeHex,
  encodeU64,
  encodeUtf8,
  readU64,
  U64_BYTES,
  decodeJson,
} from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../core/crypto/hash.ts';
import { QedError } from '../../core/base/errors.ts';
import { KEY_REUSED_HINT } from '../../core/protocol/audit-event.ts';
import { rowKey, rowsOf } from '../../server/storage/numbered-rows.ts';
import { put, type Store, type Write } from '../../server/storage/store.ts';

/** An event awaiting delivery. */
export interface SpoolEvent {
  readonly eventDigest: Uint8Array;
  readonly labels: readonly string[];
  /** Undefined if only the digest is logged. */
  readonly event: Uint8Array | undefined;
  /** Undefined for the default tenant. */
  readonly tenant?: string | undefined;
}

export interface AcceptedEvent extends SpoolEvent {
  /** Milliseconds since 1970. */
  readonly acceptedAt: number;
  /** For a notice: the rejected event without its payload. A delayed request may still log it. */
  readonly replaces?: SpoolEvent | undefined;
}

export interface SpoolRequest {
  readonly key: Uint8Array | undefined;
  readonly events: readonly SpoolEvent[];
}

/** Acknowledges acceptance. An application can present it if an event is missing from the log. */
export interface Receipt {
  /** The offset of the first event. */
  readonly offset: number;
  readonly count: number;
}

/** Where an event was proven to be in the log. */
export interface Location {
  readonly version: number;
  readonly range: number;
  /** Distinguishes the entry from an identical event logged at that version after a restore. */
  readonly batchId: Uint8Array;
}

/** An offset, and the total size of all events before it. */
const cursorSchema = z.strictObject({ offset: z.int(), bytes: z.int() });

export type Cursor = z.output<typeof cursorSchema>;

const stateSchema = z.strictObject({
  format: z.literal(2),
  /** 16 bytes in hex that prove ownership of the range. */
  secret: z.string(),
  /**
   * The first offset of each start, and a random value for the salts of the events from there on.
   * A receipt thus cannot prove an identical event that a copy of the spool has accepted.
   */
  starts: z.array(z.strictObject({ offset: z.int(), nonce: z.string() })),
  /** The configured range; undefined for automatic assignment. */
  wanted: z.int().optional(),
  /** Undefined until one is chosen. */
  range: z.int().optional(),
  /** Whether the claim of the range succeeded. */
  isOurs: z.boolean(),
  /** The offset of the first event in the current range. */
  rangeStart: z.int(),
  /** The loss of events before this offset was already reported. */
  logStart: z.int(),
  /** The range before this one, and why it was left. */
  follows: z.strictObject({ range: z.int(), why: z.string() }).optional(),
  /** The vkey of the `next` line, once it has taken over. The `log` key is then rejected. */
  standby: z.string().optional(),
  /** Events before this cursor are proven to be in the log. A restore can move it back. */
  proven: cursorSchema,
  /** Events before this cursor cannot be delivered again. */
  released: cursorSchema,
  /** When released events were last found missing from the log: milliseconds since 1970. */
  lostAt: z.int().optional(),
  /** The number of permanently rejected events. */
  refused: z.int(),
  /** The number of receipts with a wrong time. */
  alerts: z.int(),
  /** A receipt failed for events before this offset. Delivery stops until they are proven. */
  disputedEnd: z.int().optional(),
});

export type SpoolState = z.output<typeof stateSchema>;

export interface SpoolOptions {
  readonly store: Store;
  readonly hash: Hash;
  readonly random: (length: number) => Uint8Array;
  /** Milliseconds since 1970. */
  readonly now: () => number;
  /** The capacity in bytes. */
  readonly bytesMax: number;
  /** Bytes of disk space that new events may use. */
  readonly diskAvailable: () => number;
  /** A write failed. The spool accepts no more writes until it is reopened. */
  readonly onFailure: (error: unknown) => void;
}

const EVENT = 0x65;
const LOCATION = 0x76;
const STATE_KEY = Uint8Array.of(0x73);
const NO_SEED = new Uint8Array(SEED_BYTES);
/** Storage overhead per event. */
const EVENT_HEAD_BYTES = 160;
/** The spool reports that it is full when an event of the maximum size might not fit. */
const HEADROOM_BYTES = 1024 * 1024;
const WRITE_STALL_MS = 10_000;

export async function openSpool(options: SpoolOptions): Promise<Spool> {
  const { store, hash } = options;
  const state = readState(store) ?? newState(options.random(16));
  const requests = new IdempotencyTable(hash, store, options.random(8));
  for await (const [key, value] of store.range({ from: requestsFrom, to: requestsTo }))
    requests.load(key, value);
  let next = state.released;
  for await (const { number, value } of rowsOf(store, EVENT, { from: next.offset, reverse: true, limit: 1 }))
    next = { offset: number + 1, bytes: readU64(value)! };
  const spool = new Spool(options, state, requests, next);
  const starts = state.starts.filter(
    ({ offset }, i, all) => Math.max(offset, state.released.offset) < (all[i + 1] ?? next).offset,
  );
  // The secret and the nonce must not change once they were used.
  await spool.save({ starts: [...starts, { offset: next.offset, nonce: encodeHex(options.random(16)) }] });
  return spool;
}

/** The stored events and the state of their delivery. Create it with `openSpool`. */
export class Spool {
  #state: SpoolState;
  #next: Cursor;
  readonly bytesMax: number;
  readonly #options: SpoolOptions;
  readonly #requests: IdempotencyTable;
  readonly #pendingWrites = new Set<{ readonly since: number }>();
  readonly #stateLock = new Mutex();
  readonly #appendLock = new Mutex();
  /** The requests of the next group commit, and their outcomes once it is durable. */
  readonly #waiting: SpoolRequest[] = [];
  #outcomes: Promise<readonly Outcome[]> = Promise.resolve([]);
  /** The size of the requests that wait or are being written. */
  #waitingBytes = 0;

  constructor(options: SpoolOptions, state: SpoolState, requests: IdempotencyTable, next: Cursor) {
    this.#options = options;
    this.#state = state;
    this.bytesMax = options.bytesMax;
    this.#requests = requests;
    this.#next = next;
  }

  /** The last durable state. */
  get state(): SpoolState {
    return this.#state;
  }

  /** Resolves when the events are durable. */
  async append(request: SpoolRequest): Promise<Receipt> {
    const bytes = request.events.reduce((sum, event) => sum + bytesOf(event), 0);
    const error = this.#capacityError(bytes);
    if (error) return this.#repeatOrReject(request, error);
    this.#waitingBytes += bytes;
    const place = this.#waiting.push(request) - 1;
    if (place === 0) this.#outcomes = this.#appendLock.run(() => this.#writeWaiting());
    const outcomes = await this.#outcomes.finally(() => (this.#waitingBytes -= bytes));
    return receiptOf(outcomes[place]!);
  }

  /** The retry of an accepted request needs no space. The original may still be in flight. */
  async #repeatOrReject(request: SpoolRequest, error: QedError): Promise<Receipt> {
    if (!request.key) throw error;
    await this.#appendLock.idle();
    const time = this.#options.now();
    const outcome = this.#requests.deduplicate([asAppendRequest(request)], this.next.offset, time)
      .outcomes[0]!;
    if (outcome.kind === 'logged') throw error;
    return receiptOf(outcome);
  }

  #capacityError(bytes: number): QedError | undefined {
    const { bytesMax, diskAvailable } = this.#options;
    const used = this.bytes + this.#waitingBytes;
    if (used + bytes > bytesMax) return full(used, bytesMax);
    if (this.#waitingBytes + bytes <= diskAvailable()) return undefined;
    return new QedError('spool-full', 'cannot accept events: the disk of the spool is nearly full', {
      hint: 'Free disk space. Events that were already accepted are still delivered.',
    });
  }

  /** Deduplicates the waiting requests, and stores them in one write. Only this advances `next`. */
  async #writeWaiting(): Promise<readonly Outcome[]> {
    // Clients acknowledged together send their next requests together, so yield to batch them.
    await new Promise((resolve) => setImmediate(resolve));
    const group = this.#waiting.splice(0);
    const time = this.#options.now();
    let { offset, bytes } = this.next;
    const deduplicated = this.#requests.deduplicate(group.map(asAppendRequest), offset, time);
    const accepted = group.filter((_, i) => deduplicated.outcomes[i]!.kind === 'logged');
    const writes = [...deduplicated.writes];
    for (const event of accepted.flatMap(({ events }) => events)) {
      bytes += bytesOf(event);
      writes.push(put(rowKey(EVENT, offset++), encodeRow(bytes, time, [event])));
    }
    if (writes.length > 0) await this.#write(writes);
    this.#requests.commit(deduplicated);
    this.#next = { offset, bytes };
    return deduplicated.outcomes;
  }

  /** Changes become visible only when they are durable, because `purge` relies on them. */
  save(changes: Partial<SpoolState>, writes: readonly Write[] = []): Promise<void> {
    return this.#stateLock.run(async () => {
      const changed = { ...this.state, ...changes };
      await this.#write([...writes, put(STATE_KEY, encodeUtf8(JSON.stringify(changed)))]);
      this.#state = changed;
    });
  }

  /** All events before this position are proven to be in the log. */
  get proven() {
    return this.state.proven;
  }

  /** The position of the next event. */
  get next() {
    return this.#next;
  }

  /** The size of all pending and retained events. */
  get bytes() {
    return this.next.bytes - this.state.released.bytes;
  }

  /** Why events cannot be accepted now; undefined if they can. */
  readinessError() {
    const [oldest] = this.#pendingWrites;
    if (oldest && this.#options.now() - oldest.since > WRITE_STALL_MS)
      return new QedError('busy', 'cannot accept events: a write to the spool has stalled');
    return this.#capacityError(Math.min(HEADROOM_BYTES, this.bytesMax / 4));
  }

  /** For offsets from `released` to `next`. */
  cursorAt(offset: number): Cursor {
    if (offset === this.state.released.offset) return this.state.released;
    const row = this.#rowAt(EVENT, offset - 1);
    return { offset, bytes: readU64(row)! };
  }

  /** For retained events and the last released one. */
  locationOf(offset: number) {
    const row = this.#rowAt(LOCATION, offset);
    return {
      version: readU64(row)!,
      range: readU64(row, U64_BYTES)!,
      batchId: row.subarray(2 * U64_BYTES),
    };
  }

  /** Reads events in order, starting at offset `from`. */
  async *read(from: number, limit: number) {
    for await (const { value } of rowsOf(this.#options.store, EVENT, { from, to: this.next.offset, limit }))
      yield decodeRow(value);
  }

  /** Marks the first pending events as proven, and atomically applies `changes`. */
  async confirm(locations: readonly Location[], changes: Partial<SpoolState>) {
    const { offset } = this.state.proven;
    const writes = locations.map(({ version, range, batchId }, i) =>
      put(rowKey(LOCATION, offset + i), concat(encodeU64(version), encodeU64(range), batchId)),
    );
    await this.save({ ...changes, proven: this.cursorAt(offset + locations.length) }, writes);
  }

  /** Removes released events from all files. Slow; other calls may run concurrently. */
  async purge() {
    const { offset } = this.state.released;
    if (offset === 0) return;
    await this.#options.store.erase([
      [rowKey(EVENT, 0), rowKey(EVENT, offset)],
      [rowKey(LOCATION, 0), rowKey(LOCATION, offset - 1)],
    ]);
  }

  /** Replaces an event that the log rejects. */
  async replace(offset: number, event: SpoolEvent) {
    const key = rowKey(EVENT, offset);
    const row = this.#rowAt(EVENT, offset);
    const old = decodeRow(row);
    const value = encodeRow(readU64(row)!, old.acceptedAt, [event, { ...old, event: undefined }]);
    await this.save({ refused: this.state.refused + 1 }, [put(key, value)]);
  }

  close(): Promise<void> {
    return this.#options.store.close();
  }

  async #write(writes: readonly Write[]): Promise<void> {
    const { store, now } = this.#options;
    const pending = { since: now() };
    this.#pendingWrites.add(pending);
    try {
      await store.write(writes);
    } catch (error) {
      this.#options.onFailure(error);
      throw error;
    } finally {
      this.#pendingWrites.delete(pending);
    }
  }

  #rowAt(kind: number, offset: number): Uint8Array {
    const row = this.#options.store.get(rowKey(kind, offset));
    if (row) return row;
    throw new QedError('store-corrupt', `cannot read the spool: the event at offset ${offset} is missing`);
  }
}

function receiptOf({ kind, versionFirst: offset, count }: Outcome): Receipt {
  if (kind !== 'conflict') return { offset, count };
  throw new QedError('key-reused', 'the idempotency key was already used for different events', {
    hint: KEY_REUSED_HINT,
  });
}

function newState(secret: Uint8Array): SpoolState {
  const start = { offset: 0, bytes: 0 };
  return {
    format: 2,
    alerts: 0,
    starts: [],
    secret: encodeHex(secret),
    proven: start,
    released: start,
    rangeStart: 0,
    logStart: 0,
    isOurs: false,
    refused: 0,
  };
}

function readState(store: Store): SpoolState | undefined {
  const value = store.get(STATE_KEY);
  if (!value) return undefined;
  const parsed = stateSchema.safeParse(decodeJson(value));
  if (parsed.success) return parsed.data;
  throw new QedError('store-corrupt', 'cannot read the spool: it is corrupt or has another format', {
    hint: 'Drain it with the version of qed that wrote it, then use an empty directory.',
  });
}

function full(used: number, bytesMax: number): QedError {
  const message = `cannot accept events: the spool is full (${used} of ${bytesMax} bytes used)`;
  return new QedError('spool-full', message, {
    hint: 'Check that the log is reachable with qed gateway status, or raise --spool-max.',
  });
}

function bytesOf({ event, labels, tenant = '' }: SpoolEvent): number {
  return (
    EVENT_HEAD_BYTES +
    tenant.length +
    (event?.length ?? 0) +
    labels.reduce((sum, { length }) => sum + length, 0)
  );
}

/** The content that an idempotency key is bound to. */
function asAppendRequest({ key, events }: SpoolRequest): AppendRequest {
  return {
    key,
    seed: NO_SEED,
    writer: '',
    eventDigests: concatAll(events.map(({ eventDigest }) => eventDigest)),
    events: events.map(({ event }) => event),
    labels: events.map(({ labels }) => labels),
    tenants: events.map(({ tenant }) => tenant),
  };
}

function encodeRow(bytes: number, acceptedAt: number, events: readonly SpoolEvent[]): Uint8Array {
  const out = new ByteWriter(bytesOf(events[0]!)).u64(bytes).u64(acceptedAt);
  for (const { eventDigest, labels, tenant = '', event } of events) {
    out.bytes(eventDigest).sized(Buffer.from(labels.length === 0 ? '' : JSON.stringify(labels)));
    out.sized(Buffer.from(tenant)).flag(event !== undefined);
    if (event) out.sized(event);
  }
  return out.finish();
}

function decodeRow(row: Uint8Array): AcceptedEvent {
  const reader = new ByteReader(row.subarray(U64_BYTES), corrupt);
  const acceptedAt = reader.u64();
  const event = readEvent(reader);
  const rest = reader.rest();
  return {
    ...event,
    acceptedAt,
    replaces: rest.length === 0 ? undefined : readEvent(new ByteReader(rest, corrupt)),
  };
}

const labelsSchema = z.array(z.string());

function readEvent(reader: ByteReader): SpoolEvent {
  const eventDigest = reader.bytes(DIGEST_BYTES);
  const labels = reader.sized();
  const tenant = reader.sized();
  return {
    eventDigest,
    labels: labels.length === 0 ? [] : labelsSchema.parse(decodeJson(labels)),
    tenant: tenant.length === 0 ? undefined : (decodeUtf8(tenant) ?? reader.fail('invalid tenant')),
    event: reader.flag() ? reader.sized() : undefined,
  };
}

function corrupt(reason: string): QedError {
  return new QedError('store-corrupt', `cannot read the spool: ${reason}`);
}
