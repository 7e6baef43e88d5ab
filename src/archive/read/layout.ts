// Finds the objects that hold a version, according to one manifest.
import { QedError } from '../../base/errors.ts';
import { Lru } from '../../base/lru.ts';
import { type Verifier } from '../../crypto/vkey.ts';
import { missingFile } from '../../storage/archive-files.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import {
  decodeCatalogPage,
  openManifest,
  parseManifest,
  type CatalogRef,
  type Contents,
  type Manifest,
  type Part,
} from '../manifest.ts';
import { MANIFEST } from '../object-names.ts';
import { type ObjectStore } from '../store/object-store.ts';

export interface Layout extends Pick<Manifest, 'sequence' | 'checkpoint' | 'size' | 'purged'> {
  /** The version must be below `size`. */
  readonly partAt: (version: number) => Promise<Part>;
}

/** Resolves with undefined if the location has no archive. */
export type LoadLayout = () => Promise<Layout | undefined>;

const CACHED_PAGES = 4;

/** Throws unless the manifest exists and is signed by the key. */
export async function readManifest(store: ObjectStore, log: Verifier): Promise<Manifest> {
  const found = await store.get(MANIFEST);
  if (found) return openManifest(found.bytes, [log]);
  throw new QedError('not-found', `there is no archive at ${store.name}: it has no manifest`, {
    hint: 'Check the location. If the manifest was lost, run qed archive repair.',
  });
}

export async function readCatalogPage(store: ObjectStore, ref: CatalogRef): Promise<Part[]> {
  const found = await store.get(ref.name);
  if (!found) throw missingFile(store, ref.name);
  return decodeCatalogPage(found.bytes, ref);
}

/** Checks no signature. Catalog pages are read on demand, and outlive the manifest. */
export function manifestLoader(store: ObjectStore): LoadLayout {
  const pages = new Lru<string, Promise<Part[]>>(CACHED_PAGES);

  async function pageOf(ref: CatalogRef): Promise<Part[]> {
    const key = `${ref.name} ${ref.first} ${ref.end}`;
    try {
      return await pages.get(key, () => readCatalogPage(store, ref));
    } catch (error) {
      pages.delete(key);
      throw error;
    }
  }

  return async () => {
    const found = await store.get(MANIFEST);
    if (!found) return undefined;
    const manifest = parseManifest(found.bytes);
    async function partAt(version: number): Promise<Part> {
      const page = covering(manifest.catalog, version);
      return covering(page ? await pageOf(page) : manifest.tail, version)!;
    }
    return { ...manifest, partAt };
  };
}

export function fixedLayout(contents: Omit<Contents, 'snapshots'>): Layout {
  const parts = [...contents.segments, ...contents.tail];
  return { ...contents, sequence: 0, partAt: (version) => Promise.resolve(covering(parts, version)!) };
}

/** The ranges are consecutive. */
function covering<Range extends VersionRange>(ranges: readonly Range[], version: number): Range | undefined {
  return ranges.find(({ end }) => version < end);
}
