// Applies the records that follow the imported entries. After a crash they are the acknowledged
// events that were not flushed yet, and after damage they may be lost ones. A record has its time
// and seeds, so applying it again gives the same entries.
//
// The new log has neither the old applied index nor its tables of records and idempotency keys.
// So the place to resume is found by content, and repeated requests are dropped here.
import { hasCode } from '../../../core/base/errors.ts';
import { type StoppedWal } from '../../consensus/embedded/recovery.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { requestSaltKey, saltsOf } from '../../../core/protocol/salt.ts';
import { decodeLogItem, encodeRecord, entryCountOf, type LogRecord } from '../../state/record.ts';
import { randomSeed, type AppendRequest } from '../../state/request.ts';
import { type StateMachine, type StateReader } from '../../state/state-machine.ts';

/** A retry within this time was certainly recognized by its idempotency key. */
const KEY_LIFETIME_MS = 10 * 60_000;

/** Returns false if the log rejects the record or appends nothing. */
export async function applyRecord(state: StateMachine, record: LogRecord): Promise<boolean> {
  const { size } = state.balloon;
  const { payload } = encodeRecord(record, { since: state.count, nonce: randomSeed() });
  await state.applyAll([{ index: state.position + 1, payload }]);
  return state.balloon.size > size;
}

function* recordsIn(wal: StoppedWal): Generator<LogRecord & { readonly index: number }> {
  for (const group of wal.records(wal.start, wal.end)) {
    for (const { index, payload } of group) {
      try {
        const item = decodeLogItem(payload);
        if ('requests' in item) yield { ...item, index };
      } catch (error) {
        if (!hasCode(error, 'record-malformed')) throw error;
      }
    }
  }
}

function lastSaltOf(request: AppendRequest): string {
  const { gateway, seed, key } = request;
  const offset = (gateway?.offset ?? 0) + entryCountOf(request) - 1;
  return encodeHex(saltsOf(hash, gateway?.saltKey ?? requestSaltKey(hash, seed, key), offset, 1));
}

/** The index of the record that appended the last entry. Undefined if the WAL has lost it. */
export function findLastApplied({ balloon, entries }: StateReader, wal: StoppedWal): number | undefined {
  if (balloon.size === 0) return wal.start === 0 ? 0 : undefined;
  const last = balloon.size - 1;
  const time = entries.time(last);
  const salt = encodeHex(decodeHeader(entries.header(last))!.salt);
  for (const record of recordsIn(wal))
    if (record.time === time && record.requests.some((one) => lastSaltOf(one) === salt)) return record.index;
  return undefined;
}

/** Applies the records after index `applied`. */
export async function applyTail(state: StateMachine, wal: StoppedWal, applied: number): Promise<void> {
  const seeds = new Set<string>();
  const earlierKeys = new Map<string, number>();
  for (const { index, time, requests } of recordsIn(wal)) {
    // The table of gateway ranges is rebuilt by the import, and finds their repetitions itself.
    const fresh = requests.filter(({ gateway, seed, key, writer }) => {
      if (gateway) return true;
      const id = encodeHex(seed);
      const scoped = key && `${encodeHex(key)} ${writer}`;
      const isRetry = scoped !== undefined && time - (earlierKeys.get(scoped) ?? -Infinity) < KEY_LIFETIME_MS;
      if (scoped !== undefined && index <= applied) earlierKeys.set(scoped, time);
      const isNew = !isRetry && !seeds.has(id);
      seeds.add(id);
      return isNew;
    });
    if (index > applied && fresh.length > 0) await applyRecord(state, { time, requests: fresh });
  }
}
