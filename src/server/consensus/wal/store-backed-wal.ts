// A WAL on a key-value store, for environments without files such as browsers. It has the ordering
// and durability guarantees of wal.ts. All records are also held in memory, so it suits only short
// logs.
//
//   key             value
//   'e', index      a record: its type (one byte), its term, its payload
//   's'             term, vote and commit, then index and term of the record before the first one
//                   that is still here
//   'n'             the last note
//
// All numbers are u64.
import { concat, concatAll, encodeU64, readU64, U64_BYTES } from '../../../core/crypto/encoding.ts';
import { assert, QedError } from '../../../core/base/errors.ts';
import { rowKey, rowsOf } from '../../storage/numbered-rows.ts';
import type { Store, Write } from '../../storage/store.ts';
import type { Position } from './segment.ts';
import { type HardState } from './hard-state.ts';
import type { WriteAheadLog, WalRecord } from './wal.ts';

const RECORD = 0x65;
const STATE_KEY = Uint8Array.of(0x73);
const NOTE_KEY = Uint8Array.of(0x6e);
const RECORD_HEAD_BYTES = 1 + U64_BYTES;

/** Takes ownership of the store. */
export async function openStoreBackedWal(store: Store): Promise<WriteAheadLog> {
  const { base, hardState } = readState(store.get(STATE_KEY));
  const records: WalRecord[] = [];
  for await (const { number: index, value } of rowsOf(store, RECORD)) {
    const term = readU64(value, 1);
    if (term === undefined || index !== base.index + records.length + 1) throw corruptionError();
    records.push({ type: value[0]!, index, term, payload: value.subarray(RECORD_HEAD_BYTES) });
  }
  return new StoreBackedWal({ store, base, hardState, records, note: store.get(NOTE_KEY) });
}

interface Opened {
  readonly store: Store;
  readonly base: Position;
  readonly hardState: HardState;
  readonly records: WalRecord[];
  readonly note: Uint8Array | undefined;
}

interface PendingState {
  readonly base: Position;
  readonly last: number;
  readonly hardState: HardState;
}

class StoreBackedWal implements WriteAheadLog {
  readonly cut = undefined;
  readonly #store: Store;
  /** Durable state. */
  readonly #records: WalRecord[];
  #base: Position;
  #hardState: HardState;
  #note: Uint8Array | undefined;
  /** The state after all writes that are in flight. */
  #next: PendingState;
  #failure: QedError | undefined;

  constructor({ store, base, hardState, records, note }: Opened) {
    this.#store = store;
    this.#records = records;
    this.#base = base;
    this.#hardState = hardState;
    this.#note = note;
    this.#next = { base, last: this.last.index, hardState };
  }

  get firstIndex(): number {
    return this.#base.index + 1;
  }

  get last(): Position {
    return this.#records.at(-1) ?? this.#base;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  get note(): Uint8Array | undefined {
    return this.#note;
  }

  get failure(): QedError | undefined {
    return this.#failure;
  }

  termAt(index: number): number | undefined {
    return index === this.#base.index ? this.#base.term : this.#recordAt(index)?.term;
  }

  append(records: readonly WalRecord[], hardState = this.#next.hardState, note?: Uint8Array): Promise<void> {
    const { base, last } = this.#next;
    const from = records[0]?.index ?? last + 1;
    assert(from > base.index && from <= last + 1, `record ${from} follows record ${last}`);
    const end = from + records.length - 1;
    const writes = [...deletions(end + 1, last), ...records.map(putRecord), ...putNote(note)];
    return this.#write({ base, last: end, hardState }, writes, () => {
      this.#records.splice(from - this.firstIndex, Infinity, ...records);
      this.#note = note ?? this.#note;
    });
  }

  reset(base: Position, note?: Uint8Array, hardState = this.#next.hardState): Promise<void> {
    const { last } = this.#next;
    const writes = [...deletions(this.firstIndex, last), ...putNote(note)];
    return this.#write({ base, last: base.index, hardState }, writes, () => {
      this.#records.length = 0;
      this.#note = note ?? this.#note;
    });
  }

  /** The records up to `index` are applied, so they are durable. */
  async compact(index: number): Promise<void> {
    const term = this.termAt(index);
    if (term === undefined || index <= this.#next.base.index) return;
    const { firstIndex } = this;
    await this.#write({ ...this.#next, base: { index, term } }, deletions(firstIndex, index), () =>
      this.#records.splice(0, index + 1 - firstIndex),
    );
  }

  async rollSegment(note: Uint8Array): Promise<number> {
    await this.append([], undefined, note);
    return this.last.index;
  }

  bytesOf(index: number): number {
    const record = this.#recordAt(index);
    return record ? RECORD_HEAD_BYTES + record.payload.length : 0;
  }

  read(from: number, to: number, bytesMax: number): WalRecord[] {
    assert(from >= this.firstIndex && to <= this.last.index, `records ${from} to ${to} are not in the log`);
    let end = from + 1;
    for (let bytes = this.bytesOf(from); end <= to; end++) {
      bytes += this.bytesOf(end);
      if (bytes > bytesMax) break;
    }
    return this.#records.slice(from - this.firstIndex, end - this.firstIndex);
  }

  close(): Promise<void> {
    return this.#store.close();
  }

  #recordAt(index: number): WalRecord | undefined {
    return this.#records[index - this.firstIndex];
  }

  /** Store writes are ordered, so all earlier writes are visible when `publish` runs. */
  async #write(next: PendingState, writes: readonly Write[], publish: () => void): Promise<void> {
    this.#next = next;
    const { base, hardState } = next;
    try {
      await this.#store.write([...writes, putState(base, hardState)]);
    } catch (cause) {
      const text = 'the WAL is read-only after a failed write';
      this.#failure ??= new QedError('store-failed', text, { cause, hint: 'Reopen the log.' });
      throw this.#failure;
    }
    publish();
    this.#base = base;
    this.#hardState = hardState;
  }
}

function deletions(from: number, to: number): Write[] {
  const count = Math.max(0, to - from + 1);
  return Array.from({ length: count }, (_, at) => ({ type: 'del', key: rowKey(RECORD, from + at) }));
}

function putRecord({ type, index, term, payload }: WalRecord): Write {
  const value = concat(Uint8Array.of(type), encodeU64(term), payload);
  return { type: 'put', key: rowKey(RECORD, index), value };
}

function putNote(note: Uint8Array | undefined): Write[] {
  return note ? [{ type: 'put', key: NOTE_KEY, value: note }] : [];
}

function putState({ index, term: baseTerm }: Position, { term, vote, commit }: HardState): Write {
  const value = concatAll([term, vote, commit, index, baseTerm].map(encodeU64));
  return { type: 'put', key: STATE_KEY, value };
}

function readState(bytes: Uint8Array = new Uint8Array(5 * U64_BYTES)): Pick<Opened, 'base' | 'hardState'> {
  const [term, vote, commit, index, baseTerm] = [0, 1, 2, 3, 4].map((at) => readU64(bytes, at * U64_BYTES));
  if (term === undefined || vote === undefined || commit === undefined) throw corruptionError();
  if (index === undefined || baseTerm === undefined) throw corruptionError();
  return { hardState: { term, vote, commit }, base: { index, term: baseTerm } };
}

function corruptionError(): QedError {
  return new QedError('store-corrupt', 'the stored WAL is corrupt');
}
