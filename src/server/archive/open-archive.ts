// Presents an archive as the files that a node serves: `checkpoint`, `tile/…` and `private/…`.
// They are as untrusted as a node's, so callers verify them against a checkpoint.
//
// The writer deletes the objects that it replaces. Every later manifest has the same entries, so
// a failed read is repeated under the newest one. Only a failure under that manifest is damage.
import { QedError, hasCode } from '../../core/base/errors.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { type Verifier } from '../../core/crypto/vkey.ts';
import { type PayloadItem } from '../replay/log-source.ts';
import { corruptFile, missingFile, type Files } from '../storage/archive-files.ts';
import { DamageError, type Damage } from '../storage/sealed/damage.ts';
import { parseTilePath } from '../../core/trees/history/tlog-tiles.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';
import { type Contents, type Manifest } from './manifest.ts';
import { MANIFEST } from './object-names.ts';
import { serveChunk, type PrivateReaders } from './private-reader.ts';
import { readHeaderItems, renderTile, type View } from './read/entries.ts';
import { fixedLayout, manifestLoader, readManifest, type LoadLayout, readSegments } from './read/layout.ts';
import { ObjectReader } from './read/object-reader.ts';
import { readPayloadItems } from './read/payloads.ts';
import { PendingErasures } from './read/pending-erasures.ts';
import { countUnexpired } from './read/unexpired.ts';
import { CHECKPOINT } from './signed-notes.ts';
import { type ObjectStore } from './store/object-store.ts';

export interface ArchiveFiles extends Files {
  readonly store: ObjectStore;
  /** With `onDamage`, unreadable payloads are reported and left out, so they count as withheld. */
  readonly readers: (onDamage?: (error: DamageError) => void) => PrivateReaders;
  /** A count for the first `size` versions, which falls when expired payloads are deleted. */
  readonly countUnexpired: (size: number) => Promise<number>;
}

/** Bounds the time for which a reader overlooks a published erasure. */
const MANIFEST_AGE_MS_MAX = 5_000;
const ATTEMPTS_MAX = 20;

export const isArchiveFiles = (files: Files): files is ArchiveFiles => 'store' in files;

/** Follows the manifest, unless `contents` are given. Closing it closes the store. */
export function archiveFiles(store: ObjectStore, contents?: Omit<Contents, 'snapshots'>): ArchiveFiles {
  const fixed = contents && fixedLayout(contents);
  return filesOf(store, fixed ? () => Promise.resolve(fixed) : manifestLoader(store));
}

/** Like `archiveFiles`, but every manifest that it follows must be signed by the log. */
export function signedArchiveFiles(store: ObjectStore, trust: TrustRoot): ArchiveFiles {
  return filesOf(store, manifestLoader(store, trust));
}

function filesOf(store: ObjectStore, load: LoadLayout): ArchiveFiles {
  const { reload, read } = followLayout(store, load);
  const pending = new PendingErasures();

  function readAt<Result>(version: number, work: (view: View) => Promise<Result>): Promise<Result> {
    return read((view) => {
      if (version < view.size) return work(view);
      throw new QedError('header-missing', `${store.name} has not reached version ${version}`);
    });
  }

  function readers(onDamage?: (error: DamageError) => void): PrivateReaders {
    let known: readonly Damage[] = [];
    async function payloads(from: number, to: number, skipped = known): Promise<readonly PayloadItem[]> {
      try {
        return await readAt(from, async (view) =>
          pending.hide(view, from, await readPayloadItems(view, from, to, skipped)),
        );
      } catch (error) {
        if (!onDamage || !(error instanceof DamageError) || error.damage.kind !== 'payloads') throw error;
        onDamage(error);
        known = [...skipped.filter(({ end }) => end > from), error.damage];
        return payloads(from, to);
      }
    }
    const corruptionError = (kind: string) => (_version: number, reason: string) =>
      corruptFile(store, `an object in ${kind}/`, reason);
    return {
      headers: {
        items: (from, to) => readAt(from, (view) => readHeaderItems(view, from, to)),
        corruptionError: corruptionError('entries'),
      },
      payloads: { items: payloads, corruptionError: corruptionError('payloads') },
    };
  }

  async function render(path: string): Promise<Uint8Array | undefined> {
    if (path === CHECKPOINT) {
      const layout = await reload();
      return layout && encodeUtf8(layout.checkpoint);
    }
    const tile = parseTilePath(path);
    return tile ? read((view) => renderTile(view, tile)) : serveChunk(readers(), Infinity, path);
  }

  return {
    name: store.name,
    store,
    readers,
    countUnexpired: (size) => readAt(size - 1, (view) => countUnexpired(view, size)),
    async get(path) {
      const bytes = await render(path);
      return bytes && { bytes };
    },
    close: () => store.close(),
  };
}

function followLayout(store: ObjectStore, load: LoadLayout) {
  let objects = new ObjectReader(store);
  let current: ReturnType<LoadLayout> | undefined;
  let loadedAt = 0;

  function reload(): ReturnType<LoadLayout> {
    loadedAt = performance.now();
    current = load();
    current.catch(() => (current = undefined));
    return current;
  }

  async function read<Result>(work: (view: View) => Promise<Result>): Promise<Result> {
    const isFresh = performance.now() - loadedAt < MANIFEST_AGE_MS_MAX;
    let layout = (isFresh ? await current : undefined) ?? (await reload());
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      if (!layout) throw missingFile(store, MANIFEST);
      try {
        return await work({ ...layout, objects });
      } catch (error) {
        objects = new ObjectReader(store);
        if (!mayBeOutdated(error)) throw error;
        const { sequence } = layout;
        layout = await reload();
        if (layout?.sequence === sequence) throw error;
      }
    }
    throw changesTooFast(store);
  }

  return { reload, read };
}

/** The manifest, verified against the key, with the segments of its catalog. */
export async function openArchive(store: ObjectStore, log: Verifier): Promise<Manifest & Contents> {
  let manifest = await readManifest(store, log);
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    try {
      return { ...manifest, segments: await readSegments(store, manifest) };
    } catch (error) {
      if (!mayBeOutdated(error)) throw error;
      const { sequence } = manifest;
      manifest = await readManifest(store, log);
      if (manifest.sequence === sequence) throw error;
    }
  }
  throw changesTooFast(store);
}

export function mayBeOutdated(error: unknown): boolean {
  return hasCode(error, 'block-damaged', 'archive-damaged', 'header-missing');
}

function changesTooFast({ name }: ObjectStore): QedError {
  return new QedError(
    'busy',
    `cannot read ${name}: its manifest changed during each of ${ATTEMPTS_MAX} attempts`,
    {
      hint: 'Retry, or read from a node.',
    },
  );
}
