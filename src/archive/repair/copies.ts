// Reads whatever is intact in objects that may be damaged, outdated or forged.
import { Lru } from '../../base/lru.ts';
import { nodeCodec } from '../../storage/sealed/codec-node.ts';
import { unlessDamaged } from '../../storage/sealed/damage.ts';
import { entriesFooter, type Bundle } from '../../storage/sealed/entries-object.ts';
import { decodeBlock, describeObject, type Block, type VersionRange } from '../../storage/sealed/object.ts';
import { payloadsFooter } from '../../storage/sealed/payloads-object.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';

/** An unverified source of versions within one bundle. It rejects only for an outage. */
export interface Copy {
  /** May extend beyond the range. */
  readonly bundle: (range: VersionRange) => Promise<Bundle | undefined>;
  readonly payloads: (range: VersionRange) => Promise<readonly StoredPayload[]>;
}

/** A file, an object or an old version of one. */
export interface Candidate {
  readonly name: string;
  readonly kind: 'entries' | 'payloads';
  readonly first: number;
  readonly read: () => Promise<Uint8Array | undefined>;
}

const OPEN_OBJECTS = 16;

/** Each object is read whole, when it is first needed. */
export function objectCopies(candidates: readonly Candidate[]): Copy[] {
  const cache = new Lru<Candidate, ReturnType<typeof openObject>>(OPEN_OBJECTS);
  return candidates.map((candidate) => {
    let end = Infinity;
    async function open(kind: Candidate['kind'], range: VersionRange) {
      if (kind !== candidate.kind || range.end <= candidate.first || range.first >= end) return undefined;
      const object = await cache.get(candidate, () => openObject(candidate));
      end = object?.end ?? 0;
      return object;
    }
    return {
      bundle: async (range) => (await open('entries', range))?.bundle?.(range),
      payloads: async (range) => (await (await open('payloads', range))?.payloads?.(range)) ?? [],
    };
  });
}

async function openObject({ name, read }: Candidate): Promise<(Partial<Copy> & { end: number }) | undefined> {
  const bytes = await unlessDamaged(read);
  const descriptor = bytes && describeObject(nodeCodec, bytes);
  if (!descriptor) return undefined;
  const { first, end } = descriptor;
  const decode = <Value>(block: Block<Value>): Value =>
    decodeBlock(block, bytes.subarray(block.offset, block.offset + block.length));

  if (descriptor.kind === 'entries') {
    const index = await unlessDamaged(() => decode(entriesFooter(nodeCodec, { name, descriptor })));
    const bundle: Copy['bundle'] = async (range) =>
      index && range.first >= first && range.end <= end
        ? unlessDamaged(() => decode(index.bundle(range.first)))
        : undefined;
    return { end, bundle };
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
