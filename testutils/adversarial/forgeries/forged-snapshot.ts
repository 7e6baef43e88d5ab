// Edits state snapshots, as someone with the signing key can. No entry changes.
import { encodeManifest, refOf } from '../../../src/server/archive/manifest.ts';
import { MANIFEST } from '../../../src/server/archive/object-names.ts';
import { ByteWriter } from '../../../src/core/base/bytes.ts';
import { FRAME, snapshotReader, type Frame } from '../../../src/server/state/snapshot/format.ts';
import { type MemoryObjectStore } from '../../fakes/memory-object-store.ts';
import { manifestIn } from '../../fixtures/store-contents.ts';

export type Forgery = (frames: readonly Frame[]) => readonly Frame[];
export type Row = readonly [key: Uint8Array, value: Uint8Array];

/** The forgery gets copies, which it may modify. */
export function forgePart(part: Uint8Array, forge: Forgery): Uint8Array {
  const reader = snapshotReader(new Uint8Array(part));
  const out = new ByteWriter().u8(reader.u8());
  const frames = reader.repeat((): Frame => [reader.u8(), reader.sized(), reader.sized()]);
  for (const [type, key, value] of forge(frames)) out.u8(type).sized(key).sized(value);
  return out.finish();
}

/** Replaces the last row whose key has this prefix. */
export function replaceRow(prefix: string, replace: (row: Row) => readonly Row[]): Forgery {
  return (frames) => {
    const at = frames.findLastIndex(
      ([type, key]) => type === FRAME.row && String.fromCharCode(...key).startsWith(prefix),
    );
    if (at < 0) throw new Error(`the snapshot has no row that starts with "${prefix}"`);
    const rows = replace([frames[at]![1], frames[at]![2]]);
    return frames.toSpliced(at, 1, ...rows.map((row): Frame => [FRAME.row, ...row]));
  };
}

/** Forges the only snapshot of an archive, and signs the manifest again. */
export function forgeArchivedSnapshot(
  store: MemoryObjectStore,
  signer: Parameters<typeof encodeManifest>[1],
  forge: Forgery,
): void {
  const manifest = manifestIn(store)!;
  const { size, parts } = manifest.snapshots[0]!;
  const { name } = parts[0]!;
  const bytes = forgePart(store.content.get(name)!, forge);
  store.content.set(name, bytes);
  store.content.set(
    MANIFEST,
    encodeManifest({ ...manifest, snapshots: [{ size, parts: [refOf(name, bytes)] }] }, signer),
  );
}
