// `private/cutoff`: the expiry cutoff of a source, as a u64. A node serves the one that its leader
// has replicated, and an archive the last one that it used. It is unsigned, so it only restricts
// what the archiver's own checks allow.
import { encodeU64, readU64 } from '../crypto/encoding.ts';
import { type Files, type WritableFiles } from '../storage/archive-files.ts';
import { PRIVATE } from './chunks.ts';

export const CUTOFF = `${PRIVATE}/cutoff`;

/** 0 if the source allows no expiry. */
export async function readCutoff(source: Files): Promise<number> {
  const file = await source.get(CUTOFF);
  return (file && readU64(file.bytes)) ?? 0;
}

/** A concurrent archiver may win, whose cutoff is as good. */
export async function writeCutoff(files: WritableFiles, cutoff: number): Promise<void> {
  const file = await files.get(CUTOFF);
  await files.put(CUTOFF, encodeU64(cutoff), file ? { tag: file.tag } : 'new');
}
