// Reads whatever is intact in objects that may be damaged, outdated or forged.
import { Lru } from '../../../core/base/lru.ts';
import { nodeCodec } from '../../storage/sealed/codec-node.ts';
import { unlessDamaged } from '../../storage/sealed/damage.ts';
import { entriesFooter, type Bundle, type EntriesIndex } from '../../storage/sealed/entries-object.ts';
import {
  decodeBlock,
  describeObject,
  type Block,
  type EntriesDescriptor,
  type VersionRange,
} from '../../storage/sealed/object.ts';
import { payloadsFooter } from '../../storage/sealed/payloads-object.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';

/** An unverified source of versions within one bundle. It rejects only for an outage. */
export interface Copy {
  /** Reads the bundle of entries that has the range. It may extend beyond the range. */
  readonly bundle: (range: VersionRange) => Promise<Bundle | undefined>;
  readonly payloads: (range: VersionRange) => Promise<readonly StoredPayload[]>;
  /** The index of that entries object, if this copy has its footer. */
  readonly index?: (of: EntriesDescriptor) => Promise<EntriesIndex | undefined>;
}

/** The footer that a node has kept of an evicted segment. */
export interface KeptIndex extends VersionRange {
  readonly index: EntriesIndex;
}

/** A file, an object or an old version of one. */
export interface Candidate {
  readonly name: string;
  readonly kind: 'entries' | 'payloads';
  readonly first: number;
  readonly read: () => Promise<Uint8Array | undefined>;
}

const OPEN_OBJECTS = 16;

/** Each object is read whole, when it is first needed. `kept` stands in for a damaged footer. */
export function objectCopies(candidates: readonly Candidate[], kept?: KeptIndex): Copy[] {
  const cache = new Lru<Candidate, ReturnType<typeof openObject>>(OPEN_OBJECTS);
  return candidates.map((candidate) => {
    let end = Infinity;
    async function open(kind: Candidate['kind'], range: VersionRange) {
      if (kind !== candidate.kind || range.end <= candidate.first || range.first >= end) return undefined;
      const object = await cache.get(candidate, () => openObject(candidate, kept));
      end = object?.end ?? 0;
      return object;
    }
    return {
      bundle: async (range) => (await open('entries', range))?.bundle?.(range),
      index: async (of) => (await open('entries', of))?.index?.(of),
      payloads: async (range) => (await (await open('payloads', range))?.payloads?.(range)) ?? [],
    };
  });
}

async function openObject(
  { name, kind, read }: Candidate,
  kept: KeptIndex | undefined,
): Promise<(Partial<Copy> & { end: number }) | undefined> {
  const bytes = await unlessDamaged(read);
  if (!bytes) return undefined;
  const decode = <Value>(block: Block<Value>): Value =>
    decodeBlock(block, bytes.subarray(block.offset, block.offset + block.length));
  const indexOf = (descriptor: EntriesDescriptor) =>
    unlessDamaged(() => decode(entriesFooter(nodeCodec, { name, descriptor })));
  const entriesCopy = ({ first, end, index }: KeptIndex) => ({
    end,
    index: indexOf,
    bundle: async (range: VersionRange) =>
      range.first >= first && range.end <= end
        ? unlessDamaged(() => decode(index.bundle(range.first)))
        : undefined,
  });

  const descriptor = describeObject(nodeCodec, bytes);
  if (!descriptor) return kind === 'entries' && kept ? entriesCopy(kept) : undefined;
  const { first, end } = descriptor;
  if (descriptor.kind === 'entries') {
    const index = await indexOf(descriptor);
    return index && entriesCopy({ first, end, index });
  }
  const index = await unlessDamaged(() => decode(payloadsFooter(nodeCodec, { name, descriptor })));
  async function payloads(range: VersionRange): Promise<StoredPayload[]> {
    const rows: StoredPayload[] = [];
    for (const block of (await unlessDamaged(() => index?.blocks(range.first, range.end))) ?? [])
      rows.push(...((await unlessDamaged(() => block.versions.map(decode(block)))) ?? []));
    return rows;
  }
  return { end, payloads };
}
