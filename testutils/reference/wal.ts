// Reference model of the WAL, and seeded random operations. The model is immutable, so a test can
// keep every state and determine which one a crash left behind.
import { type Wal, type WalRecord } from '../../src/server/consensus/wal/wal.ts';
import { type Position } from '../../src/server/consensus/wal/segment.ts';
import { type Random } from '../fixtures/random.ts';
import { type HardState } from '../../src/server/consensus/wal/hard-state.ts';

export type WalChange =
  | {
      readonly kind: 'append';
      readonly records: readonly WalRecord[];
      readonly hardState?: HardState;
      readonly note?: Uint8Array;
    }
  | { readonly kind: 'compact'; readonly index: number }
  | { readonly kind: 'reset'; readonly position: Position; readonly note?: Uint8Array };

export interface ReferenceWal {
  /** The position after the last reset. The reference implementation never drops anything. */
  readonly start: Position;
  readonly records: readonly WalRecord[];
  readonly compacted: number;
  readonly hardState: HardState;
  readonly note: Uint8Array | undefined;
}

export const emptyReferenceWal: ReferenceWal = {
  start: { index: 0, term: 0 },
  records: [],
  compacted: 0,
  hardState: { term: 0, vote: 0, commit: 0 },
  note: undefined,
};

export function lastOf({ start, records }: ReferenceWal): Position {
  const last = records.at(-1) ?? start;
  return { index: last.index, term: last.term };
}

export function applyToReference(reference: ReferenceWal, change: WalChange): ReferenceWal {
  if (change.kind === 'compact')
    return { ...reference, compacted: Math.max(reference.compacted, change.index) };
  if (change.kind === 'reset') {
    const { position, note = reference.note } = change;
    return { ...reference, start: position, records: [], compacted: position.index, note };
  }
  const first = change.records[0]?.index ?? Infinity;
  const records = [...reference.records.filter((record) => record.index < first), ...change.records];
  return {
    ...reference,
    records,
    hardState: change.hardState ?? reference.hardState,
    note: change.note ?? reference.note,
  };
}

export function applyChange(wal: Wal, change: WalChange): Promise<void> {
  if (change.kind === 'append') return wal.append(change.records, change.hardState, change.note);
  return change.kind === 'compact' ? wal.compact(change.index) : wal.reset(change.position, change.note);
}

/**
 * Describes how the log differs from the reference implementation, or returns undefined. The log
 * may still hold entries that were compacted, but nothing else that the reference implementation
 * does not have.
 */
export function difference(wal: Wal, reference: ReferenceWal): string | undefined {
  const show = JSON.stringify;
  const last = lastOf(reference);
  if (show(wal.last) !== show(last)) return `ends at ${show(wal.last)}, not ${show(last)}`;
  if (show(wal.hardState) !== show(reference.hardState))
    return `hard state ${show(wal.hardState)}, not ${show(reference.hardState)}`;
  if (String(wal.note) !== String(reference.note))
    return `notes ${String(wal.note)}, not ${String(reference.note)}`;
  if (wal.firstIndex <= reference.start.index) return `begins at ${wal.firstIndex}, before the reset`;
  if (wal.firstIndex > reference.compacted + 1)
    return `begins at ${wal.firstIndex}, compacted was ${reference.compacted}`;
  const expected = reference.records.filter((record) => record.index >= wal.firstIndex);
  const found = readAll(wal, wal.firstIndex);
  if (describe(found) !== describe(expected)) return `holds ${describe(found)}, not ${describe(expected)}`;
  if (found.some(({ index, term }) => wal.termAt(index) !== term)) return 'termAt returns the wrong term';
  return;
}

export function readAll(wal: Wal, from: number): WalRecord[] {
  const records: WalRecord[] = [];
  for (let next = from; next <= wal.last.index; next = records.at(-1)!.index + 1)
    records.push(...wal.read(next, wal.last.index, 1000));
  return records;
}

function describe(records: readonly WalRecord[]): string {
  return records
    .map(
      ({ index, term, type, payload }) => `${index}/${term}/${type}/${Buffer.from(payload).toString('hex')}`,
    )
    .join(' ');
}

/**
 * A random change that Raft could make. It replaces no committed entry, and compacts only committed
 * ones.
 */
export function nextChange(reference: ReferenceWal, random: Random): WalChange {
  const { hardState } = reference;
  const last = lastOf(reference);
  const dice = random.below(20);
  if (dice === 0) {
    const position = { index: last.index + random.below(3), term: last.term };
    return { kind: 'reset', position, ...(random.chance(0.5) ? { note: random.bytes(9) } : {}) };
  }
  const compactTo = Math.min(hardState.commit, last.index);
  if (dice <= 4 && compactTo > reference.compacted)
    return {
      kind: 'compact',
      index: reference.compacted + 1 + random.below(compactTo - reference.compacted),
    };
  const mayReplace = Math.max(hardState.commit, reference.compacted, reference.start.index);
  const first = dice <= 7 ? mayReplace + 1 + random.below(last.index + 1 - mayReplace) : last.index + 1;
  const before = reference.records.find((record) => record.index === first - 1)?.term ?? reference.start.term;
  const term = Math.max(before, hardState.term) + (random.chance(0.2) ? 1 : 0);
  const records = Array.from({ length: random.below(4) }, (_, at) => ({
    type: random.below(3),
    index: first + at,
    term,
    payload: random.bytes(random.pick([0, 1, 20, 90])),
  }));
  if (records.length > 0 && random.chance(0.5)) return { kind: 'append', records };
  const end = records.at(-1)?.index ?? last.index;
  const commit = Math.max(hardState.commit, end - random.below(4));
  const vote = random.below(4);
  return {
    kind: 'append',
    records,
    hardState: { term: Math.max(term, hardState.term), vote, commit: Math.min(commit, end) },
    ...(random.chance(0.2) ? { note: random.bytes(random.below(30)) } : {}),
  };
}
