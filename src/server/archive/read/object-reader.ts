// Reads the objects of an archive for scans, in large requests. Objects are immutable, so nothing
// cached becomes stale. Failures are cached too: discard the reader after one.
import { Lru } from '../../../core/base/lru.ts';
import { concatAll } from '../../../core/crypto/encoding.ts';
import { nodeCodec } from '../../storage/sealed/codec-node.ts';
import { DamageError } from '../../storage/sealed/damage.ts';
import { entriesFooter, type Bundle, type EntriesIndex } from '../../storage/sealed/entries-object.ts';
import { decodeBlock, type Block } from '../../storage/sealed/object.ts';
import { payloadsFooter, type PayloadsIndex } from '../../storage/sealed/payloads-object.ts';
import { type ArchivedObject, type Part } from '../manifest.ts';
import { OBJECT_BYTES_MAX, type ObjectStore } from '../store/object-store.ts';

type ObjectOf<Kind> = Extract<ArchivedObject, { readonly kind: Kind }>;
type HashedBundle = Bundle & { readonly tile: Uint8Array };

interface Cached<Value> {
  readonly weight: number;
  readonly value: Promise<Value>;
}

const MIB = 1024 * 1024;
const WINDOW_BYTES = MIB;

/** A cache that is bounded by the encoded size of its values. */
function createCache<Value>(bytesMax: number) {
  const cache = new Lru<string, Cached<Value>>(bytesMax, { weigh: ({ weight }) => weight });
  return (key: string, bytes: number, load: () => Promise<Value>): Promise<Value> =>
    cache.get(key, () => ({ weight: Math.max(bytes, 1024), value: load() })).value;
}

export function entriesOf({ objects }: Part): ObjectOf<'entries'> {
  return objects.find((object) => object.kind === 'entries')!;
}

export class ObjectReader {
  readonly #store: ObjectStore;
  readonly #windows = createCache<Uint8Array | undefined>(32 * MIB);
  readonly #entriesIndexes = createCache<EntriesIndex>(MIB);
  readonly #payloadsIndexes = createCache<PayloadsIndex>(4 * MIB);
  /** A replay reads entries a segment ahead of their headers. */
  readonly #bundles = createCache<HashedBundle>(8 * MIB);

  constructor(store: ObjectStore) {
    this.#store = store;
  }

  entriesIndex(part: Part): Promise<EntriesIndex> {
    const descriptor = entriesOf(part);
    const footer = entriesFooter(nodeCodec, { name: descriptor.name, descriptor });
    return this.#entriesIndexes(keyOf(footer), footer.length, () => this.#readFooter(descriptor, footer));
  }

  payloadsIndex(descriptor: ObjectOf<'payloads'>): Promise<PayloadsIndex> {
    const footer = payloadsFooter(nodeCodec, { name: descriptor.name, descriptor });
    return this.#payloadsIndexes(keyOf(footer), footer.length, () => this.#readFooter(descriptor, footer));
  }

  async bundle(part: Part, version: number): Promise<HashedBundle> {
    const block = (await this.entriesIndex(part)).bundle(version);
    return this.#bundles(keyOf(block), block.length, () => this.read(entriesOf(part), block));
  }

  async read<Value>({ name, length }: ArchivedObject, block: Block<Value>): Promise<Value> {
    const end = block.offset + block.length;
    const pieces: Uint8Array[] = [];
    for (let at = block.offset - (block.offset % WINDOW_BYTES); at < end; at += WINDOW_BYTES) {
      const wanted = Math.min(WINDOW_BYTES, length - at);
      const window = await this.#windows(`${name} ${at}`, wanted, () =>
        this.#store.getRange(name, at, wanted),
      );
      if (!window) return decodeBlock(block, undefined);
      pieces.push(window.subarray(Math.max(0, block.offset - at), end - at));
    }
    return decodeBlock(block, concatAll(pieces));
  }

  /** A small object takes one request, so the end of the tail cannot vanish after its footer. */
  async #readFooter<Index>(object: ArchivedObject, footer: Block<Index>): Promise<Index> {
    if (object.length > OBJECT_BYTES_MAX) throw new DamageError(footer, 'it is too large');
    if (object.length <= WINDOW_BYTES) return this.read(object, footer);
    return decodeBlock(footer, await this.#store.getRange(object.name, footer.offset, footer.length));
  }
}

/** Includes the range, because a forged manifest can list one object twice. */
function keyOf({ name, first, end }: Block<unknown>): string {
  return `${name} ${first} ${end}`;
}
