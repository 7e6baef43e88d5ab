// Applies a sieve to stored payloads. The same code runs in a thread, or else on the main thread.
import { compileSieve } from '../../search/sieve.ts';
import { decodePayloads } from '../segments/payload-block.ts';
import { type RowFilter, type StoredPayload } from '../segments/types.ts';

/** To Latin-1 or UTF-8. It must accept any bytes. */
export type Decode = (bytes: Uint8Array) => string;

const decoder = new TextDecoder();
export const decodeLeniently: Decode = (bytes) => decoder.decode(bytes);

export interface CompiledFilter {
  readonly passes: (row: StoredPayload) => boolean;
  /** The versions of an uncompressed block that pass. Throws if it is malformed. */
  readonly select: (plain: Uint8Array, versions: readonly number[]) => number[];
}

export function compileFilter({ sieve, owner }: RowFilter, decode = decodeLeniently): CompiledFilter {
  const test = compileSieve(sieve);
  const isOwned = ({ tenant, labels }: StoredPayload) =>
    !owner || (tenant === owner.tenant && (owner.label === undefined || labels.includes(owner.label)));
  const passes = (row: StoredPayload) =>
    isOwned(row) && test(`${decode(row.payload)}\n${row.labels.join('\n')}`);
  return {
    passes,
    select(plain, versions) {
      if (!test(decode(plain))) return [];
      const rowOf = decodePayloads(plain, versions);
      return versions.filter((version) => passes(rowOf(version)));
    },
  };
}
