// The owner and next offset of each gateway range, and the versions of its events. It is derived
// from claims and headers, so catch-up and restore rebuild it. Rows never expire, so a gateway's
// retry is deduplicated after any amount of downtime.
//
//   'b' 'g' 0 u64 range → u64 range ‖ owner[16] ‖ u64 next offset
//   'b' 'g' 1 u64 range u64 last offset → u64 first offset ‖ u64 first version ‖ u64 count
//
// Only the owner can append, and only at the next offset. Any other request has no effect.
import { ByteReader, ByteWriter } from '../../../core/base/bytes.ts';
import { concat, encodeU64, equalBytes } from '../../../core/crypto/encoding.ts';
import { type Hash } from '../../../core/crypto/hash.ts';
import { gatewayClaimEvent, OWNER_BYTES } from '../../../core/protocol/system-events/gateway-claim.ts';
import { parseWriter } from '../../../core/protocol/writer-identity.ts';
import { entryCountOf, type AppendRequest } from '../../state/record.ts';
import {
  type Admission,
  type SequencedBatch,
  type Table,
  type TableRows,
  type TableUpdate,
} from '../../state/table.ts';
import { put, type Store, type Write, corrupt } from '../../storage/store.ts';

export interface RangeRow {
  readonly range: number;
  readonly owner: Uint8Array;
  /** The next offset. */
  readonly offset: number;
}

/** Consecutive offsets with consecutive versions, one writer and one batch. */
export interface RangeRun {
  readonly offset: number;
  readonly versionFirst: number;
  readonly count: number;
}

const RANGES = Uint8Array.of(0x62, 0x67, 0);
const RUNS = Uint8Array.of(0x62, 0x67, 1);

export class RangeTable implements Table {
  readonly #store: TableRows;
  readonly #rows = new Map<number, RangeRow>();

  constructor(_hash: Hash, store: TableRows) {
    this.#store = store;
  }

  get(range: number): RangeRow | undefined {
    return this.#rows.get(range);
  }

  /** Ordered by range, optionally filtered by owner. */
  list(from: number, limit: number, owner?: Uint8Array): readonly RangeRow[] {
    return [...this.#rows.values()]
      .filter((row) => row.range >= from && (!owner || equalBytes(row.owner, owner)))
      .sort((a, b) => a.range - b.range)
      .slice(0, limit);
  }

  /** The rest of the run that contains this offset. Undefined if the offset is not logged. */
  async runFrom(range: number, offset: number): Promise<RangeRun | undefined> {
    for await (const [, value] of this.#store.range({
      from: runKey(range, offset),
      to: runKey(range + 1, 0),
      limit: 1,
    })) {
      const reader = new ByteReader(value, corrupt);
      const skipped = offset - reader.u64();
      if (skipped >= 0)
        return { offset, versionFirst: reader.u64() + skipped, count: reader.u64() - skipped };
    }
    return undefined;
  }

  admit(requests: readonly AppendRequest[], allowed?: Admission): Admission {
    if (!requests.some(({ gateway }) => gateway)) return allowed;
    const next = new Map<number, number>();
    return requests.map((request, i) => {
      if (allowed?.[i] === false) return false;
      if (!request.gateway) return true;
      const { range, owner, offset } = request.gateway;
      const row = this.#rows.get(range);
      if (!row || !equalBytes(row.owner, owner) || offset !== (next.get(range) ?? row.offset)) return false;
      next.set(range, offset + entryCountOf(request));
      return true;
    });
  }

  plan({ runs, systemEvent }: SequencedBatch): TableUpdate {
    const rows = new Map<number, RangeRow>();
    const writes: Write[] = [];
    const claim =
      systemEvent?.kind === gatewayClaimEvent.kind && gatewayClaimEvent.decode(systemEvent.payload);
    if (claim) rows.set(claim.range, { range: claim.range, owner: claim.owner, offset: claim.offset });
    for (const { writer, versionFirst, count } of runs) {
      const range = parseWriter(writer)?.range;
      const row = range !== undefined && (rows.get(range) ?? this.#rows.get(range));
      if (!row) continue;
      const value = new ByteWriter().u64(row.offset).u64(versionFirst).u64(count).finish();
      writes.push(put(runKey(row.range, row.offset + count - 1), value));
      rows.set(row.range, { ...row, offset: row.offset + count });
    }
    return {
      writes: [...writes, ...Array.from(rows.values(), writeOf)],
      commit: () => rows.forEach((row) => this.#rows.set(row.range, row)),
    };
  }

  async load(store: Pick<Store, 'range'>): Promise<void> {
    for await (const [, value] of store.range({ from: RANGES, to: RUNS })) {
      const reader = new ByteReader(value, corrupt);
      const row = { range: reader.u64(), owner: reader.bytes(OWNER_BYTES), offset: reader.u64() };
      this.#rows.set(row.range, row);
    }
  }
}

function runKey(range: number, lastOffset: number): Uint8Array {
  return concat(RUNS, encodeU64(range), encodeU64(lastOffset));
}

function writeOf({ range, owner, offset }: RangeRow): Write {
  return put(concat(RANGES, encodeU64(range)), concat(encodeU64(range), owner, encodeU64(offset)));
}
