// Deletes the oldest local segments while they exceed the cache size. The archive then has the only
// copy, so a segment goes only after it was read back under a manifest that the floor protects.
//
// Eviction ends no payload's life, and never changes the archive. From then on the archive's writer
// alone erases and expires the segment's payloads (payload-rewriter.ts).
import { isDeepStrictEqual } from 'node:util';
import { type Part } from '../../archive/manifest.ts';
import { MANIFEST } from '../../archive/object-names.ts';
import { openOwnManifest, REPAIR_HINT } from '../../archive/publish/ownership.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { QedError } from '../../../core/base/errors.ts';
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { indexKey } from '../../../core/protocol/labels.ts';
import { SKEW_MS } from '../../../core/protocol/limits.ts';
import { chainIdOf } from '../../../core/protocol/proofs/chain-query.ts';
import { isRequired } from '../../state/retention.ts';
import { type MaintainedState } from '../../state/state-machine.ts';
import { unlessDamaged } from '../../storage/sealed/damage.ts';
import { readBlock, readObject } from '../../storage/sealed/object.ts';
import { payloadsFooter } from '../../storage/sealed/payloads-object.ts';
import { bytesOf } from '../../storage/segments/sealed-files.ts';
import { type SealedSegment, type StoredPayload } from '../../storage/segments/types.ts';
import { type ArchiveFloor, type NodeClock } from '../node.ts';
import { createRuleHistories } from '../search/rule-histories.ts';
import { download, payloadsOf, rowsIn, storedSource } from './archived-objects.ts';
import { catalogReader } from '../../archive/read/layout.ts';

export interface EvictionOptions extends Pick<NodeClock, 'expiryTime'> {
  readonly key: Verifier;
  readonly readFloor: ArchiveFloor['read'];
  readonly state: MaintainedState;
  readonly store: ObjectStore;
  readonly cacheBytes: number;
  /** Called after each segment. */
  readonly onEvicted?: () => void;
}

/** The pause after writing images, in multiples of the time that they took. */
const IMAGE_PAUSE = 9;

/** A segment waits for its columns only while the excess is at most this multiple of its size. */
const COLUMN_WAIT_SEGMENTS = 4;

/**
 * Returns early if a segment is not published yet, or changes meanwhile. Resolves with the pause
 * that must precede the next call, in milliseconds.
 */
export async function evictExcess(options: EvictionOptions, signal: AbortSignal): Promise<number> {
  const { state, cacheBytes } = options;
  const { files, builder } = state.columns;
  const { unsealedPayloadBytes, localBytes } = state.sealed;
  const local = state.sealed.local();
  // Opening reads the last entry of each image and all later ones, so the last entry stays.
  const pinned = local.slice(-1).filter(({ end }) => end >= state.balloon.size);
  let excess = unsealedPayloadBytes + localBytes + files.bytes - cacheBytes;
  let imagingMs = 0;
  await keepTenantSecret(state);
  for (const segment of local) {
    if (pinned.includes(segment)) break;
    const freed = bytesOf([segment]);
    if (excess <= 0 || (builder.isPending(segment) && excess <= COLUMN_WAIT_SEGMENTS * freed)) break;
    if (!(await isArchived(options, segment)) || signal.aborted) break;
    if (segment.end >= state.imagedSize()) imagingMs += await writeImages(state, segment.end);
    if (!(await state.sealed.evict(segment))) break;
    await keepTenantSecret(state);
    excess -= freed;
    options.onEvicted?.();
  }
  // Columns go last, because a search without them downloads the segment. Events that cannot be
  // evicted yet take no room from them, or one tenant's large events would slow everyone's search.
  const historiesAt = createRuleHistories(state);
  await files.trim(cacheBytes, () => historiesAt(Infinity));
  return IMAGE_PAUSE * imagingMs;
}

/**
 * A client needs a proof of the tenant secret to verify a tenant's receipt. Without a local copy of
 * that entry, an outage of the archive would fail the appends of every new client. Damage is left
 * to the scrubber, and must not stop the eviction.
 */
async function keepTenantSecret({ view, balloon, entries, sealed }: MaintainedState): Promise<void> {
  if (!view.tenantSecret || sealed.evictedEnd === 0) return;
  const { hash } = sealed.codec;
  const chain = chainIdOf(hash, { kind: KIND['tenant-secret'] }, undefined);
  const head = balloon.index.latest(indexKey(hash, chain));
  if (head && entries.isEvicted(head.version)) await unlessDamaged(() => entries.keep(head.version));
}

/** Returns the milliseconds that it took. */
async function writeImages(state: MaintainedState, after: number): Promise<number> {
  const start = performance.now();
  await state.imageTrees();
  if (state.imagedSize() <= after) throw new QedError('store-failed', 'cannot write the tree images');
  return performance.now() - start;
}

async function isArchived(options: EvictionOptions, segment: SealedSegment): Promise<boolean> {
  const { state, readFloor } = options;
  const isCurrent = () => state.sealed.at(segment.first) === segment && state.sealed.isSettled(segment.first);
  if (!isCurrent()) return false;
  // Before the manifest, so that a rollback in between cannot pass.
  const floor = await readFloor();
  try {
    const part = await findPart(options, segment.first, floor);
    if (part) await compare(options, segment, part);
    return part !== undefined;
  } catch (error) {
    // A purge may have replaced the files on either side.
    if (!isCurrent() || (await readFloor()) !== floor) return false;
    throw error;
  }
}

async function findPart(
  { key, store }: EvictionOptions,
  first: number,
  floor: number,
): Promise<Part | undefined> {
  if (floor === 0) return undefined;
  const stored = await store.get(MANIFEST);
  if (!stored) throw damaged(`${MANIFEST} is missing`);
  const manifest = openOwnManifest(stored.bytes, [key], store.name, { mayHaveArchived: true });
  if (manifest.sequence < floor) throw damaged('the manifest was rolled back');
  return manifest.floor > floor ? undefined : catalogReader(store)(manifest.catalog, first);
}

/** Throws unless the archive has the same entries, and every payload that this node must keep. */
async function compare(options: EvictionOptions, segment: SealedSegment, part: Part): Promise<void> {
  const { state, store, expiryTime } = options;
  const { codec } = state.sealed;
  const entries = part.objects.find(({ sha256 }) => equalBytes(sha256, segment.entries.descriptor.sha256));
  if (!entries)
    throw damaged(`the archived entries from version ${segment.first} differ from the local ones`);
  await readObject(codec, storedSource(store, entries));

  const { files, versions } = await matchPayloads(options, segment, part);
  // The archive may have expired a payload before a hold stopped this node from doing so.
  const time = (expiryTime() ?? 0) - SKEW_MS;
  for (const file of segment.payloads.filter((one) => !files.has(one))) {
    for (const block of (await readBlock(file, payloadsFooter(codec, file))).blocks()) {
      const missing = block.versions.find(
        (version) => !versions.has(version) && isRequired(state, version, time),
      );
      if (missing !== undefined) throw damaged(`the archive lacks the payload of version ${missing}`);
    }
  }
}

/** The local files that the archive has byte for byte, and the versions in its other objects. */
async function matchPayloads({ state, store }: EvictionOptions, segment: SealedSegment, part: Part) {
  const files = new Set<SealedSegment['payloads'][number]>();
  const versions = new Set<number>();
  for (const object of payloadsOf(store, part)) {
    const file = segment.payloads.find(({ descriptor }) =>
      equalBytes(descriptor.sha256, object.descriptor.sha256),
    );
    if (file) {
      await download(object);
      files.add(file);
      continue;
    }
    for await (const rows of rowsIn(object)) {
      const local = await state.payloads.read(rows.map(({ version }) => version));
      const wrong = local.find((row, i) => row && !isSame(row, rows[i]!));
      if (wrong) throw damaged(`version ${wrong.version} in ${object.name} differs from the local payload`);
      for (const { version } of rows) versions.add(version);
    }
  }
  return { files, versions };
}

function isSame(one: StoredPayload, other: StoredPayload): boolean {
  const hasSameNames = one.tenant === other.tenant && isDeepStrictEqual(one.labels, other.labels);
  return hasSameNames && equalBytes(one.payload, other.payload);
}

function damaged(message: string): QedError {
  return new QedError('archive-damaged', message, { hint: REPAIR_HINT });
}
