// The manifest and its catalog pages, which name every object of an archive and its SHA-256.
//
// The manifest is a note signed by the signing key: a header line and one line of JSON. The
// signature authenticates storage to nodes. Clients and auditors verify against the checkpoint
// instead.
import { createHash } from 'node:crypto';
import { z } from 'zod';
import { QedError } from '../../core/base/errors.ts';
import { parseCheckpoint } from '../../core/crypto/checkpoint.ts';
import { nativeVerify } from '../../core/crypto/ed25519-node.ts';
import { decodeHex, decodeJson, encodeUtf8, equalBytes } from '../../core/crypto/encoding.ts';
import { openNote, parseNote } from '../../core/crypto/note.ts';
import { MANIFEST_HEADER, type LogSigner } from '../../core/crypto/signer.ts';
import { type Verifier } from '../../core/crypto/vkey.ts';
import type { Descriptor, VersionRange } from '../storage/sealed/object.ts';
import { MANIFEST, parseObjectName } from './object-names.ts';
import { formatJson } from '../consensus/peers/members.ts';
import { type Gaps } from '../storage/sealed/gaps.ts';
import { TILE_WIDTH } from '../../core/trees/history/position.ts';

export const PAGE_SEGMENTS = 1_024;

export interface ObjectRef {
  readonly name: string;
  readonly length: number;
  readonly sha256: Uint8Array;
}

export type ArchivedObject = Descriptor & { readonly name: string };

/** A sealed segment or a part of the tail: one entries object, and any payloads objects. */
export interface Part extends VersionRange {
  readonly objects: readonly ArchivedObject[];
  /** The operator has accepted the loss of its withheld payloads. */
  readonly isLossAccepted?: true | undefined;
}

export interface CatalogRef extends ObjectRef, VersionRange {}

export interface StateSnapshot {
  readonly size: number;
  readonly parts: readonly ObjectRef[];
}

/** What an archive contains. Its segments and tail cover exactly the versions below `size`. */
export interface Contents {
  /** A signed note. */
  readonly checkpoint: string;
  /** The size of the checkpoint. 0 before the first publication. */
  readonly size: number;
  /**
   * The erasures below this version are complete: no referenced object has their payloads, and a
   * sweep has deleted the unreferenced ones of their segments, unless Object Lock retains them.
   */
  readonly purged: number;
  readonly segments: readonly Part[];
  readonly tail: readonly Part[];
  /** The lost ranges within the segments. Entries objects have placeholders exactly there. */
  readonly lost: Gaps;
  /** The archived state snapshots, oldest first. */
  readonly snapshots: readonly StateSnapshot[];
}

export interface Manifest extends Omit<Contents, 'segments'> {
  /** The manifest's revision, which increases with every write. */
  readonly sequence: number;
  /** The writer's generation, which increases whenever one takes over. */
  readonly epoch: number;
  /** Catalog and snapshots are unchanged since this sequence. The writer replicates it. */
  readonly floor: number;
  readonly catalog: readonly CatalogRef[];
  /** The mark of a sole writer (publish/sole-writer.ts), or its set-up. Other writers omit it. */
  readonly writer?: WriterMark | undefined;
  /** Set while the log's expiry is paused, so that a recovery from this archive keeps the pause. */
  readonly isExpiryPaused?: true | undefined;
  /** Set once the log has left a location (publish/close-location.ts). The next writer omits it. */
  readonly closure?: Closure | undefined;
}

export interface Closure {
  /** The location that is closed. A copy of the manifest in any other location closes nothing. */
  readonly from: string;
  /** The location in which the log continues. */
  readonly to: string;
  /** Random bytes in hex, by which the author of the closure recognizes it. */
  readonly nonce: string;
}

export interface WriterMark {
  /** Random bytes in hex, new for each write. */
  readonly nonce: string;
  /** False in the last write before a shutdown. */
  readonly isRunning: boolean;
  /** The location that was written, which a backup or a replica of the manifest still names. */
  readonly location?: string | undefined;
}

export const locationName = z.string().max(2_048);
const nonce = z.string().max(64);
const count = z.int().nonnegative();
const digest = z
  .string()
  .regex(/^[0-9a-f]{64}$/)
  .transform((hex) => decodeHex(hex)!);
const range = { first: count, end: count };
const reference = { name: z.string().refine(parseObjectName), length: count, sha256: digest };
const extent = { ...reference, ...range, footerOffset: count, footerSha256: digest };
const tallies = { count, erased: count, withheld: count, lastErasure: count };
const archivedObject = z
  .discriminatedUnion('kind', [
    z.object({ ...extent, kind: z.literal('entries'), time: count, root: digest }),
    z.object({ ...extent, ...tallies, kind: z.literal('payloads'), deadline: count }),
  ])
  .refine(({ first, end, footerOffset, length }) => first < end && footerOffset < length);
const partsSchema = z.array(
  z
    .object({ ...range, objects: z.array(archivedObject), isLossAccepted: z.literal(true).optional() })
    .refine(isWhole),
);
const manifestSchema = z.object({
  sequence: count,
  epoch: count,
  floor: count,
  checkpoint: z.string(),
  size: count,
  purged: count,
  catalog: z.array(z.object({ ...reference, ...range })),
  tail: partsSchema,
  lost: z.array(z.object(range)).default([]),
  snapshots: z.array(z.object({ size: count, parts: z.array(z.object(reference)) })),
  writer: z.object({ nonce, isRunning: z.boolean(), location: locationName.optional() }).optional(),
  closure: z.object({ from: locationName, to: locationName, nonce }).optional(),
  isExpiryPaused: z.literal(true).optional(),
});

export function encodeManifest(manifest: Manifest, signer: Pick<LogSigner, 'signManifest'>): Uint8Array {
  return encodeUtf8(signer.signManifest(formatJson(manifest)));
}

/** Throws unless one of the keys has signed the manifest. */
export function openManifest(bytes: Uint8Array, keys: readonly Verifier[]): Manifest {
  const manifest = parseManifest(bytes);
  openNote(bytes, keys, nativeVerify);
  return manifest;
}

/** Checks the form, but no signature. Throws `archive-damaged`. */
export function parseManifest(bytes: Uint8Array): Manifest {
  try {
    const { text } = parseNote(bytes);
    if (!text.startsWith(MANIFEST_HEADER)) throw corrupt(MANIFEST, 'its format is unknown');
    const manifest = manifestSchema.safeParse(decodeJson(text.slice(MANIFEST_HEADER.length))).data;
    if (!manifest) throw corrupt(MANIFEST, 'it has invalid fields');
    const { size } = parseCheckpoint(parseNote(manifest.checkpoint).text);
    if (size !== manifest.size || !covers([...manifest.catalog, ...manifest.tail], { first: 0, end: size }))
      throw corrupt(MANIFEST, 'its objects do not cover its checkpoint');
    if (!areGaps(manifest.lost, manifest.catalog.at(-1)?.end ?? 0))
      throw corrupt(MANIFEST, 'its lost ranges are not bundles of its segments');
    return manifest;
  } catch (error) {
    const isMalformed = error instanceof QedError && error.code === 'note-malformed';
    throw isMalformed ? corrupt(MANIFEST, error.message) : error;
  }
}

export function encodeCatalogPage(segments: readonly Part[]): Uint8Array {
  return encodeUtf8(formatJson(segments));
}

/** Throws `archive-damaged`. */
export function decodeCatalogPage(bytes: Uint8Array, ref: CatalogRef): Part[] {
  if (!matchesRef(bytes, ref)) throw corrupt(ref.name, 'its SHA-256 does not match the manifest');
  const segments = partsSchema.safeParse(decodeJson(bytes)).data;
  if (!segments || !covers(segments, ref)) throw corrupt(ref.name, 'it has invalid fields');
  return segments;
}

export function refOf(name: string, bytes: Uint8Array): ObjectRef {
  return { name, length: bytes.length, sha256: new Uint8Array(createHash('sha256').update(bytes).digest()) };
}

export function matchesRef(bytes: Uint8Array, { name, length, sha256 }: ObjectRef): boolean {
  return bytes.length === length && equalBytes(refOf(name, bytes).sha256, sha256);
}

/** Every object except the catalog pages. */
export function objectsOf(contents: Pick<Contents, 'segments' | 'tail' | 'snapshots'>): ObjectRef[] {
  return [
    ...[...contents.segments, ...contents.tail].flatMap(({ objects }) => objects),
    ...contents.snapshots.flatMap(({ parts }) => parts),
  ];
}

/** Throws `busy` if another update has already replaced one of the `old` objects. */
export function replaceObjects(
  contents: Contents,
  old: readonly string[],
  added: readonly ArchivedObject[],
): Contents {
  const remaining = new Set(old);
  function replaceIn(part: Part): Part {
    const kept = part.objects.filter(({ name }) => !remaining.delete(name));
    const own = added.filter(({ first }) => first >= part.first && first < part.end);
    return kept.length === part.objects.length && own.length === 0
      ? part
      : { ...part, objects: [...kept, ...own] };
  }
  const next = {
    ...contents,
    segments: contents.segments.map(replaceIn),
    tail: contents.tail.map(replaceIn),
  };
  if (remaining.size > 0) throw new QedError('busy', `${[...remaining][0]} was replaced concurrently`);
  return next;
}

function isWhole({ first, end, objects }: Part): boolean {
  const entries = objects.filter(({ kind }) => kind === 'entries');
  const isInside = objects.every((object) => object.first >= first && object.end <= end);
  return isInside && entries.length === 1 && covers(entries, { first, end });
}

function areGaps(ranges: readonly VersionRange[], sealedEnd: number): boolean {
  return ranges.every(
    ({ first, end }, i) =>
      first % TILE_WIDTH === 0 &&
      end % TILE_WIDTH === 0 &&
      first > (ranges[i - 1]?.end ?? -1) &&
      first < end &&
      end <= sealedEnd,
  );
}

function covers(ranges: readonly VersionRange[], whole: VersionRange): boolean {
  let next = whole.first;
  for (const { first, end } of ranges) {
    if (first !== next || end <= first) return false;
    next = end;
  }
  return next === whole.end;
}

function corrupt(name: string, reason: string): QedError {
  return new QedError('archive-damaged', `${name} of the archive is corrupt: ${reason}`, {
    hint: 'Run qed archive repair, or use an intact copy.',
  });
}
