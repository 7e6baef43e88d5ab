// Finds the objects that hold a version, according to one manifest.
import { QedError } from '../../../core/base/errors.ts';
import { Lru, shared } from '../../../core/base/lru.ts';
import { nativeVerify } from '../../../core/crypto/ed25519-node.ts';
import { openNote, parseNote } from '../../../core/crypto/note.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { missingFile } from '../../storage/archive-files.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { openHead, pastOf, unlistedOrigin, type Head } from '../../../core/verify/head.ts';
import { keysOf, type TrustRoot } from '../../../core/verify/trust.ts';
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

export interface Layout extends Pick<Manifest, 'sequence' | 'checkpoint' | 'size' | 'purged' | 'lost'> {
  /** The version must be below `size`. */
  readonly partAt: (version: number) => Promise<Part>;
}

/** Resolves with undefined if the location has no archive. */
export type LoadLayout = () => Promise<Layout | undefined>;

const CACHED_PAGES = 16;

/** Throws unless the manifest exists and is signed by one of the keys. */
export async function readManifest(
  store: ObjectStore,
  log: Verifier,
  ...others: Verifier[]
): Promise<Manifest> {
  return openManifest(await readManifestBytes(store), [log, ...others]);
}

/** Throws unless the manifest is signed by the key of the head, or by one that has succeeded it. */
export async function readTrustedManifest(
  store: ObjectStore,
  trust: TrustRoot,
  { note }: Head,
): Promise<Manifest> {
  const bytes = await readManifestBytes(store);
  const manifest = parseManifest(bytes);
  checkSigner(store, bytes, note, trust);
  return manifest;
}

async function readManifestBytes(store: ObjectStore): Promise<Uint8Array> {
  const found = await store.get(MANIFEST);
  if (found) return found.bytes;
  throw new QedError('not-found', `there is no archive at ${store.name}: it has no manifest`, {
    hint: 'Check the location. If the manifest was lost, run qed archive repair.',
  });
}

type PageSource = Pick<ObjectStore, 'name' | 'get'>;

export async function readSegments(store: PageSource, { catalog }: Manifest): Promise<Part[]> {
  const segments: Part[] = [];
  for (const page of catalog) segments.push(...(await readCatalogPage(store, page)));
  return segments;
}

async function readCatalogPage(store: PageSource, ref: CatalogRef): Promise<Part[]> {
  const found = await store.get(ref.name);
  if (!found) throw missingFile(store, ref.name);
  return decodeCatalogPage(found.bytes, ref);
}

/** Finds the sealed segment of a version. Pages are read on demand, and outlive their manifest. */
export function catalogReader(store: PageSource) {
  const pages = new Lru<string, Promise<Part[]>>(CACHED_PAGES);
  return async (catalog: readonly CatalogRef[], version: number): Promise<Part | undefined> => {
    const ref = covering(catalog, version);
    if (!ref) return undefined;
    const key = `${ref.name} ${ref.first} ${ref.end}`;
    return covering(await shared(pages, key, () => readCatalogPage(store, ref)), version);
  };
}

/** Checks signatures only with `trust`. */
export function manifestLoader(store: ObjectStore, trust?: TrustRoot): LoadLayout {
  const segmentAt = catalogReader(store);
  return async () => {
    const found = await store.get(MANIFEST);
    if (!found) return undefined;
    const manifest = parseManifest(found.bytes);
    if (trust) checkSigner(store, found.bytes, manifest.checkpoint, trust);
    const partAt = async (version: number): Promise<Part> =>
      (await segmentAt(manifest.catalog, version)) ?? covering(manifest.tail, version)!;
    return { ...manifest, partAt };
  };
}

/** Throws `trust-outdated`, because an earlier trust file cannot tell a new key from a forger's. */
export function checkSignerListed(manifest: Uint8Array, trust: TrustRoot): void {
  const origins = parseNote(manifest).signatures.map(({ name }) => name);
  if (!keysOf(trust).some(({ name }) => origins.includes(name))) throw unlistedOrigin(trust, origins[0]!);
}

/** After a recovery, the new key signs for the old key's checkpoint, but never the reverse. */
function checkSigner({ name }: PageSource, bytes: Uint8Array, checkpoint: string, trust: TrustRoot): void {
  const keys = keysOf(trust);
  try {
    const { key } = openHead(trust, checkpoint, 'stored', nativeVerify);
    checkSignerListed(bytes, trust);
    const { signatures } = openNote(bytes, keys.slice(0, keys.indexOf(key) + 1), nativeVerify);
    if (signatures.every(({ name: origin }) => origin !== key.name && pastOf(trust, { origin })?.isRevoked))
      throw new QedError('key-revoked', 'the signing key that took it over is revoked', {
        hint: `Use the archive of ${trust.log.name}.`,
      });
  } catch (cause) {
    if (!(cause instanceof QedError)) throw cause;
    throw new QedError(cause.code, `the manifest of ${name}: ${cause.message}`, { cause, hint: cause.hint });
  }
}

/** The unrevoked keys that have succeeded `log`. A recovery signs a closure with such a key. */
export function keysAfter(trust: TrustRoot, log: Verifier): Verifier[] {
  const keys = keysOf(trust);
  const at = keys.findIndex(({ name }) => name === log.name);
  return keys.slice(0, Math.max(at, 0)).filter(({ name }) => !pastOf(trust, { origin: name })?.isRevoked);
}

export function fixedLayout(contents: Omit<Contents, 'snapshots'>): Layout {
  const parts = [...contents.segments, ...contents.tail];
  return { ...contents, sequence: 0, partAt: (version) => Promise.resolve(covering(parts, version)!) };
}

/** The ranges are consecutive. */
function covering<Range extends VersionRange>(ranges: readonly Range[], version: number): Range | undefined {
  return ranges.find(({ end }) => version < end);
}
