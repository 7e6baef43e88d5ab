// Applies erasure and expiry to the payloads objects of a sealed segment, on disk or in an archive.
// The segment's absences have an object of their own, which never expires.
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { retainRows, type CompressedRows, type PayloadBlock } from '../segments/payload-block.ts';
import { isIntact, type Codec } from './codec.ts';
import { DamageError } from './damage.ts';
import {
  readBlock,
  type Absences,
  type EncodedObject,
  type ObjectSource,
  type PayloadsDescriptor,
} from './object.ts';
import { encodePayloadsObject, payloadsFooter } from './payloads-object.ts';

type Source = ObjectSource<PayloadsDescriptor>;

export interface Revision {
  /** All absences of the segment from now on. Erased payloads are removed. */
  readonly absences: Absences;
  /** Removes the payloads that are not held from objects with a deadline up to `before`. */
  readonly expiry?: { readonly before: number; readonly isHeld: (version: number) => boolean } | undefined;
  /**
   * Receives the remaining versions of corrupt blocks in rewritten objects, which become missing.
   * Without it, such a block throws `DamageError`.
   */
  readonly onLost?: ((versions: readonly number[]) => void) | undefined;
  /** Rewrites the object that has this version even if nothing else is removed from it. */
  readonly damaged?: number | undefined;
}

export interface Replacement<Removed> {
  readonly removed?: Removed | undefined;
  readonly added?: EncodedObject<PayloadsDescriptor> | undefined;
}

export const isExpired = ({ deadline }: PayloadsDescriptor, before: number): boolean =>
  deadline > 0 && deadline <= before;

/** The first of some deadlines, among which 0 means never. Infinite if there is none. */
export const earliestOf = (deadlines: readonly number[]): number =>
  deadlines.reduce((earliest, deadline) => Math.min(earliest, deadline || Infinity), Infinity);

/** Yields the changes one object at a time. Commit them together. */
export async function* revisePayloads<Stored extends Source>(
  codec: Codec,
  objects: readonly Stored[],
  revision: Revision,
): AsyncGenerator<Replacement<Stored>> {
  const missing = new Set(revision.absences.missing);
  function lose(block: PayloadBlock, versions: readonly number[]): void {
    if (!revision.onLost) throw new DamageError(block, 'checksum mismatch');
    revision.onLost(versions);
    for (const version of versions) missing.add(version);
  }
  for (const object of objects.filter(({ descriptor }) => descriptor.count > 0)) {
    const survivors = await survivorsOf(codec, object, revision);
    if (!survivors) continue;
    const blocks = survivors.size > 0 ? await copy(codec, object, survivors, lose) : [];
    yield { removed: object, added: encodePayloadsObject(codec, blocks, object.descriptor.deadline) };
  }
  const absences = { erased: revision.absences.erased, missing: [...missing].sort((a, b) => a - b) };
  let added = encodePayloadsObject(codec, [], 0, absences);
  for (const object of objects.filter(({ descriptor }) => descriptor.count === 0)) {
    if (added && equalBytes(added.descriptor.sha256, object.descriptor.sha256)) added = undefined;
    else yield { removed: object };
  }
  if (added) yield { added };
}

type Survivors = Map<PayloadBlock, readonly number[]>;

/** Undefined if the object stays as it is. */
async function survivorsOf(
  codec: Codec,
  object: Source,
  { absences, expiry, damaged }: Revision,
): Promise<Survivors | undefined> {
  const { descriptor } = object;
  const isDue = expiry !== undefined && isExpired(descriptor, expiry.before);
  const covers = (version = -1): boolean => version >= descriptor.first && version < descriptor.end;
  let isChanged = descriptor.erased + descriptor.withheld > 0;
  if (!isChanged && !isDue && ![damaged, ...absences.erased.keys()].some(covers)) return undefined;
  const index = await readBlock(object, payloadsFooter(codec, object));
  isChanged ||= damaged !== undefined && index.block(damaged) !== undefined;
  const stays = (version: number): boolean =>
    !absences.erased.has(version) && (!isDue || expiry.isHeld(version));
  const survivors: Survivors = new Map();
  for (const block of index.blocks()) {
    if (isDue) await codec.pause();
    const versions = block.versions.filter(stays);
    if (versions.length > 0) survivors.set(block, versions);
    isChanged ||= versions.length < block.versions.length;
  }
  return isChanged ? survivors : undefined;
}

async function copy(
  codec: Codec,
  { name, descriptor, read }: Source,
  survivors: Survivors,
  lose: (block: PayloadBlock, versions: readonly number[]) => void,
): Promise<CompressedRows[]> {
  const content = await read(0, descriptor.footerOffset);
  if (content?.length !== descriptor.footerOffset)
    throw new DamageError({ ...descriptor, name }, 'it is missing or truncated');
  const blocks: CompressedRows[] = [];
  for (const [block, versions] of survivors) {
    await codec.pause();
    const bytes = content.subarray(block.offset, block.offset + block.length);
    if (isIntact(codec, bytes, block.first)) blocks.push(...retainRows(codec, block, bytes, versions));
    else lose(block, versions);
  }
  return blocks;
}
