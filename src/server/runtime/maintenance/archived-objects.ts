// Reads the sealed objects of a node's own archive, authenticated by its manifest.
import { type Part } from '../../archive/manifest.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { nodeCodec } from '../../storage/sealed/codec-node.ts';
import {
  memorySource,
  readBlock,
  readObject,
  type Absences,
  type Descriptor,
  type ObjectSource,
  type PayloadsDescriptor,
} from '../../storage/sealed/object.ts';
import { payloadsFooter, readPayloads } from '../../storage/sealed/payloads-object.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';

export type PayloadsSource = ObjectSource<PayloadsDescriptor>;

/** Decompressed between two turns of the event loop. */
const TURN_BLOCKS = 32;

export function storedSource<Described extends Descriptor>(
  store: ObjectStore,
  descriptor: Described & { readonly name: string },
): ObjectSource<Described> {
  const { name } = descriptor;
  return { name, descriptor, read: (offset, length) => store.getRange(name, offset, length) };
}

export function payloadsOf(store: ObjectStore, { objects }: Part): PayloadsSource[] {
  return objects.flatMap((object) => (object.kind === 'payloads' ? [storedSource(store, object)] : []));
}

/** Reads the whole object and checks its hash. */
export async function download(source: PayloadsSource): Promise<PayloadsSource> {
  return memorySource(source.name, await readObject(nodeCodec, source));
}

export async function* rowsIn(source: PayloadsSource): AsyncGenerator<StoredPayload[]> {
  const copy = await download(source);
  const blocks = (await readBlock(copy, payloadsFooter(nodeCodec, copy))).blocks();
  while (blocks.length > 0) {
    yield await readPayloads(copy, blocks.splice(0, TURN_BLOCKS));
    await nodeCodec.pause();
  }
}

export async function absencesIn(sources: readonly PayloadsSource[]): Promise<Absences> {
  const footers = await Promise.all(
    sources
      .filter(({ descriptor }) => descriptor.erased + descriptor.withheld > 0)
      .map((source) => readBlock(source, payloadsFooter(nodeCodec, source))),
  );
  return {
    erased: new Map(footers.flatMap(({ erased }) => [...erased])),
    missing: footers.flatMap(({ missing }) => missing).sort((a, b) => a - b),
  };
}
