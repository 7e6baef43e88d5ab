// Tables hold replicated state that is derived from the log, beyond the `LogView`. Every node must
// use the same list in the same order, because the state digest covers their writes.
import { type Hash } from '../../core/crypto/hash.ts';
import { type Store, type Write } from '../storage/store.ts';
import { type AppendRequest } from './request.ts';

/** `rows` includes writes that are not flushed yet. */
export type TableType<T extends Table = Table> = new (hash: Hash, rows: TableRows) => T;
export type TableRows = Pick<Store, 'get' | 'range'>;

export interface Table {
  /** Reads the stored rows at startup. */
  load?(store: Pick<Store, 'range'>): Promise<void>;
  /** Refuses requests among those that earlier tables have allowed. Has no side effects. */
  admit?(requests: readonly AppendRequest[], allowed: Admission): Admission;
  /**
   * Called for each batch in order, applied or imported. Must not throw, and has no side effects:
   * the update may be discarded.
   */
  plan(batch: SequencedBatch): TableUpdate | undefined;
}

/** Whether each request of a record may be appended; undefined if all may. */
export type Admission = readonly boolean[] | undefined;

export interface SequencedBatch {
  /** The maximal runs of client events with the same `header.writer`. */
  readonly runs: readonly WriterRun[];
  /** A valid system event, which is then the whole batch. */
  readonly systemEvent: SystemPayload | undefined;
}

export interface WriterRun {
  /** The name of the credential, with any gateway suffix. */
  readonly writer: string;
  readonly versionFirst: number;
  readonly count: number;
}

/** Appends to `runs`, extending the last run if it has the same writer. */
export function addRun(runs: WriterRun[], writer: string, versionFirst: number, count: number): void {
  const last = runs.at(-1);
  if (last?.writer === writer) runs[runs.length - 1] = { ...last, count: last.count + count };
  else runs.push({ writer, versionFirst, count });
}

export interface SystemPayload {
  readonly kind: number;
  readonly version: number;
  readonly payload: Uint8Array;
}

export interface TableUpdate {
  readonly writes?: readonly Write[];
  readonly commit?: () => void;
}

export async function openTables(
  types: readonly TableType[],
  rows: TableRows,
  hash: Hash,
): Promise<readonly Table[]> {
  const tables = types.map((Type) => new Type(hash, rows));
  for (const table of tables) await table.load?.(rows);
  return tables;
}

export function planTables(tables: readonly Table[], batch: SequencedBatch): Required<TableUpdate> {
  const updates = tables.flatMap((table) => table.plan(batch) ?? []);
  return {
    writes: updates.flatMap(({ writes = [] }) => writes),
    commit: () => updates.forEach((update) => update.commit?.()),
  };
}
