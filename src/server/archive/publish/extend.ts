// Extends an archive to a checkpoint: uploads new sealed segments and the changed parts of the
// tail. A sealed segment is uploaded once. Erasure and expiry later rewrite the archive's own
// objects, because payload files differ between nodes.
import { createConcurrencyLimiter } from '../../../core/base/concurrency-limit.ts';
import { QedError } from '../../../core/base/errors.ts';
import { Lru } from '../../../core/base/lru.ts';
import { memoryBudget } from '../../../core/base/memory/budget.ts';
import { parseCheckpoint, type Checkpoint } from '../../../core/crypto/checkpoint.ts';
import { parseNote } from '../../../core/crypto/note.ts';
import type { EncodedObject, VersionRange } from '../../storage/sealed/object.ts';
import { OBJECT_BYTES } from '../../storage/sealed/payloads-object.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { type ArchivedObject, type Contents, type Part } from '../manifest.ts';
import { nodeCodec } from '../../storage/sealed/codec-node.ts';
import { gapsOf, mergeGaps } from '../../storage/sealed/gaps.ts';

/** Objects are verified, and contain no payload that was erased before they were requested. */
export interface LocalSegments {
  readonly segmentLength: number;
  readonly sealed: (segment: VersionRange) => AsyncIterable<EncodedObject>;
  readonly render: (part: VersionRange) => AsyncIterable<EncodedObject>;
  /** Changes whenever `render` would give other payloads. */
  readonly revision: (part: VersionRange) => number;
  /** Durably copies from an object the payloads that the node lacks. Rejects in an outage. */
  readonly refillFrom: (name: string) => Promise<void>;
  /** Whether the object has a payload that one of these ascending parts lists as missing. */
  readonly isNeeded: (name: string, parts: readonly Part[]) => Promise<boolean>;
  readonly hasErasure: (range: VersionRange) => Promise<boolean>;
  /** The checkpoint of the last batch that ends within the range, if one does. */
  readonly lastCheckpoint: (range: VersionRange) => Promise<string | undefined>;
}

export interface Extension {
  readonly log: LocalSegments;
  /** The revisions of the tail parts uploaded under this claim. Others may be stale or lost. */
  readonly revisions: WeakMap<Part, number>;
  readonly upload: (object: EncodedObject, isSealed: boolean) => Promise<string>;
  readonly saveCheckpoint: (note: string) => Promise<void>;
}

export type Edit = (latest: Contents) => Contents;

/** An upload takes many turns of the event loop, and bulk appends make each of them long. */
const concurrentParts = (): number => Math.floor(memoryBudget().uploads / OBJECT_BYTES);

/** Returns undefined if the archive is up to date. */
export async function extend(
  base: Contents,
  checkpoint: string,
  extension: Extension,
): Promise<Edit | undefined> {
  const { log, revisions } = extension;
  const size = sizeOf(checkpoint);
  const ranges = splitRange({ first: base.segments.at(-1)?.end ?? 0, end: size }, log.segmentLength);
  const kept = ranges.tail.map(({ first, end }) =>
    base.tail.find(
      (part) => part.first === first && part.end === end && revisions.get(part) === log.revision(part),
    ),
  );
  if (checkpoint === base.checkpoint && kept.every(Boolean)) return undefined;
  const replaced = base.tail.filter((part) => !kept.includes(part)).flatMap(({ objects }) => objects);
  // Refill from the old parts first, so that the new parts lack nothing that the old ones have.
  for (const { name } of replaced) await log.refillFrom(name);

  const segments: Part[] = [];
  const tail: Part[] = [];
  const lost: VersionRange[] = [];
  const limiter = createConcurrencyLimiter(concurrentParts());
  for (const [i, range] of ranges.segments.entries())
    await limiter.run(async () => (segments[i] = await uploadSegment(range, extension, lost)));
  for (const [i, range] of ranges.tail.entries())
    await limiter.run(async () => (tail[i] = kept[i] ?? (await uploadTailPart(range, extension))));
  await limiter.end();
  // A repair may have dropped a damaged payload since the refill. The next attempt refills it.
  for (const { name } of replaced)
    if (await log.isNeeded(name, [...segments, ...tail]))
      throw new QedError('busy', `${name} has a payload that this node has just lost`);

  // An erasure is purged only after a sweep, even if all its payloads were in the tail.
  const isPurged = !(await log.hasErasure({ first: base.purged, end: size }));
  return (latest) => ({
    ...latest,
    checkpoint,
    size,
    purged: isPurged ? size : latest.purged,
    segments: [...latest.segments, ...segments],
    tail,
    lost: mergeGaps([...latest.lost, ...lost]),
  });
}

/**
 * The tail follows the binary digits of its length, so that it has few parts and each event is
 * uploaded a logarithmic number of times.
 */
export function splitRange(
  { first, end }: VersionRange,
  segmentLength: number,
): { readonly segments: VersionRange[]; readonly tail: VersionRange[] } {
  const segments: VersionRange[] = [];
  const tail: VersionRange[] = [];
  let from = first;
  for (let length = segmentLength; length >= TILE_WIDTH; length /= 2) {
    const parts = length === segmentLength ? segments : tail;
    for (; from + length <= end; from += length) parts.push({ first: from, end: from + length });
  }
  if (from < end) tail.push({ first: from, end });
  return { segments, tail };
}

/** An idle leader asks for the size of the same checkpoint several times a second. */
const parsed = new Lru<string, Checkpoint>(1);

export function sizeOf(checkpoint: string): number {
  return parsed.get(checkpoint, () => parseCheckpoint(parseNote(checkpoint).text)).size;
}

/** Adds its gaps to `lost`. A node has some if it accepted a loss before it had an archive. */
async function uploadSegment(
  range: VersionRange,
  { log, upload, saveCheckpoint }: Extension,
  lost: VersionRange[],
): Promise<Part> {
  const objects: ArchivedObject[] = [];
  for await (const object of log.sealed(range)) {
    lost.push(...gapsOf(nodeCodec, object));
    objects.push({ ...object.descriptor, name: await upload(object, true) });
  }
  const note = await log.lastCheckpoint(range);
  if (note !== undefined) await saveCheckpoint(note);
  return { ...range, objects };
}

async function uploadTailPart(range: VersionRange, { log, upload, revisions }: Extension): Promise<Part> {
  const revision = log.revision(range);
  const objects: ArchivedObject[] = [];
  for await (const object of log.render(range))
    objects.push({ ...object.descriptor, name: await upload(object, false) });
  const part = { ...range, objects };
  revisions.set(part, revision);
  return part;
}
