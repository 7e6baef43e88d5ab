// System events are stored permanently, and the `LogView` is rebuilt from them at startup.
//
//   'y' u64 version → u8 kind ‖ u64 time ‖ tenantId[16] ‖ payload
//   'Y' u64 version → empty: the event changed the view
//
// Until its segment is sealed, only the database would have the payload of a system event. A log
// cannot be replayed without it, so a damaged database would cost every later event. Hence a second
// copy beside the segments, with one payload per line. Only `qed recover` reads it, and finds a
// payload by the digest in its entry, so torn and surplus lines are harmless.
import { ByteReader, ByteWriter } from '../../core/base/bytes.ts';
import { concatAll, equalBytes } from '../../core/crypto/encoding.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import {
  applySystemEvent,
  EMPTY_VIEW,
  referencedVersion,
  systemEventOf,
  type LogView,
} from '../../core/protocol/system-events/index.ts';
import { TENANT_ID_BYTES } from '../../core/protocol/tenant.ts';
import { rowKey, rowsOf } from '../storage/numbered-rows.ts';
import { type SegmentFiles } from '../storage/segments/types.ts';
import { type Store, type Write, corrupt, put } from '../storage/store.ts';
import { type SystemPayload, type TableRows } from './table.ts';

const EVENT = 0x79;
const CONFIGURATION = 0x59;
export const SYSTEM_COPY = 'system.jsonl';
const NEWLINE = Uint8Array.of(0x0a);

export interface SystemRow extends SystemPayload {
  readonly time: number;
  readonly tenantId: Uint8Array;
}

export interface ValidSystemEvent extends SystemRow {
  /** The view after the event. */
  readonly view: LogView;
  readonly writes: readonly Write[];
}

/** Returns the violated rule if the event is invalid. `timeOf` is called for earlier versions. */
export function planSystemEvent(
  hash: Hash,
  event: SystemRow,
  before: LogView,
  timeOf?: (version: number) => number,
): ValidSystemEvent | string {
  const { kind, version, time, tenantId } = event;
  const type = systemEventOf(kind);
  if (!type) return `version ${version} has the unknown kind ${kind}`;
  // The view may retain the payload, which must not retain a larger buffer.
  const payload = new Uint8Array(event.payload);
  const referenced = referencedVersion(type, payload);
  const referencedTime = referenced !== undefined && referenced < version ? timeOf?.(referenced) : undefined;
  const view = applySystemEvent(hash, { type, version, time, tenantId, payload, referencedTime }, before);
  if (typeof view === 'string') return view;
  const value = new ByteWriter().u8(kind).u64(time).bytes(tenantId).bytes(payload).finish();
  const writes: Write[] = [put(rowKey(EVENT, version), value)];
  if (view !== before) writes.push(put(rowKey(CONFIGURATION, version), new Uint8Array(0)));
  return { ...event, view, writes };
}

export function readSystemEvent(rows: Pick<Store, 'get'>, version: number): SystemRow | undefined {
  const value = rows.get(rowKey(EVENT, version));
  return value && decodeSystemRow(version, value);
}

/** The payload of the system event that this write stores, if any. */
function systemPayloadIn(write: Write): Uint8Array | undefined {
  return write.type === 'put' && write.key[0] === EVENT ? decodeSystemRow(0, write.value).payload : undefined;
}

export async function* readSystemEvents(
  rows: TableRows,
  from: number,
  to: number,
): AsyncGenerator<SystemRow> {
  for await (const { number, value } of rowsOf(rows, EVENT, { from, to }))
    yield decodeSystemRow(number, value);
}

/** `isLogged` compares a row with its entry, if that is available. Rows also have checksums. */
export async function loadView(
  hash: Hash,
  rows: TableRows,
  isLogged?: (event: SystemRow) => boolean | undefined,
): Promise<LogView> {
  let view = EMPTY_VIEW;
  for await (const { number } of rowsOf(rows, CONFIGURATION)) {
    const event = readSystemEvent(rows, number);
    if (!event || isLogged?.(event) === false)
      throw corrupt(`the system event at version ${number} is missing or modified`);
    const planned = planSystemEvent(hash, event, view);
    if (typeof planned === 'string') throw corrupt(planned);
    view = planned.view;
  }
  return view;
}

export function decodeSystemRow(version: number, value: Uint8Array): SystemRow {
  const reader = new ByteReader(value, (reason) => corrupt(`system event ${version}: ${reason}`));
  const kind = reader.u8();
  const time = reader.u64();
  return { version, kind, time, tenantId: reader.bytes(TENANT_ID_BYTES), payload: reader.rest() };
}

export interface SystemCopy {
  /** Copies the system events among the writes, if any. Await it before the Store gets them. */
  readonly append: (writes: readonly Write[]) => Promise<void> | undefined;
}

const linesOf = (payloads: readonly Uint8Array[]) => concatAll(payloads.flatMap((one) => [one, NEWLINE]));

async function linesFrom(store: Store, version: number): Promise<Uint8Array> {
  const payloads: Uint8Array[] = [];
  for await (const { payload } of readSystemEvents(store, version, Number.MAX_SAFE_INTEGER))
    payloads.push(payload);
  return linesOf(payloads);
}

/**
 * Writes the copy again if it differs from the database. The first `append` after a seal drops the
 * sealed events. Flushes run one at a time, and so do the calls of `append`.
 */
export async function openSystemCopy(
  files: SegmentFiles,
  store: Store,
  sealedEnd: () => number,
): Promise<SystemCopy> {
  let checkedEnd = sealedEnd();
  const expected = await linesFrom(store, checkedEnd);
  let { length } = expected;

  async function replaceWith(lines: Uint8Array): Promise<void> {
    await files.write(SYSTEM_COPY, 0, lines);
    await files.truncate(SYSTEM_COPY, lines.length);
    ({ length } = lines);
  }

  async function dropSealed(): Promise<void> {
    checkedEnd = sealedEnd();
    const unsealed = await linesFrom(store, checkedEnd);
    // These lines end the file. If their new place is before that, a torn write loses none.
    if (2 * unsealed.length < length) await replaceWith(unsealed);
  }

  async function append(lines: Uint8Array): Promise<void> {
    if (sealedEnd() > checkedEnd) await dropSealed();
    await files.write(SYSTEM_COPY, length, lines);
    length += lines.length;
  }

  const found = await files.read(SYSTEM_COPY, 0, length + 1);
  if (found ? !equalBytes(found, expected) : length > 0) await replaceWith(expected);
  return {
    append(writes) {
      const lines = linesOf(writes.flatMap((write) => systemPayloadIn(write) ?? []));
      return lines.length > 0 ? append(lines) : undefined;
    },
  };
}
