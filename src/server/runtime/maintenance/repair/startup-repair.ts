// Repairs the entries without which a node cannot open its state: those of the last bundle, and
// those that are newer than the tree images. The running node repairs everything else.
//
// The trees are not open yet, so copies are verified against the rows of the database: a full
// bundle against its hash in the level-1 tile, and the last one against the history digest. Nothing
// is written before that, because a wrong block with a valid checksum would hide the damage.
//
// The engine is not open either, so the node neither votes nor signs meanwhile.
import { type Copy } from '../../../archive/repair/copies.ts';
import { hashBundle } from '../../../archive/repair/salvage.ts';
import { assert, hasCode, QedError } from '../../../../core/base/errors.ts';
import { type Peer } from '../../../consensus/peers/peer.ts';
import { concat, equalBytes } from '../../../../core/crypto/encoding.ts';
import { openView } from '../../../state/balloon-rows.ts';
import { type SnapshotTarget } from '../../../state/snapshot/install.ts';
import { DamageError, unlessDamaged, type Damage } from '../../../storage/sealed/damage.ts';
import {
  encodeBundle,
  encodeEntriesObject,
  type Bundle,
  type EncodedBundle,
} from '../../../storage/sealed/entries-object.ts';
import { type VersionRange } from '../../../storage/sealed/object.ts';
import { bundleOf, split } from '../../../storage/segments/layout.ts';
import { openSegments, type Segments } from '../../../storage/segments/open.ts';
import { type SealedSegment } from '../../../storage/segments/types.ts';
import { DIGEST_BYTES } from '../../../../core/crypto/hash.ts';
import { ENTRY_BYTES } from '../../../../core/trees/history/entry.ts';
import { leafHashesTo, perfectRoot } from '../../../../core/trees/history/merkle.ts';
import { TILE_WIDTH } from '../../../../core/trees/history/position.ts';
import { tileKey } from '../../../../core/trees/history/store-layout.ts';
import { hashAt } from '../../../../core/trees/history/tile.ts';
import { fileCopies, openArchiveCopies, peerCopy } from './sources.ts';
import { type JoinSources, openJoinedState } from '../../snapshot/join.ts';
import { type StateMachine } from '../../../state/state-machine.ts';

interface StartupSources extends JoinSources {
  readonly members: () => Promise<readonly Peer[]>;
  /** Resolves once the finding is saved, because the repair removes the other evidence. */
  readonly onEdit: (error: DamageError) => Promise<void>;
}

const EDITS = 'edits';
const NO_COPY_HINT =
  'Start the node again when a peer or the archive is reachable. If neither has these events, run qed recover on this data directory.';

export async function openRepairing(target: SnapshotTarget, sources: StartupSources): Promise<StateMachine> {
  for (const tried = new Set<number | typeof EDITS>(); ;) {
    try {
      return await openJoinedState(target, sources);
    } catch (error) {
      // Edited entries have valid checksums, so opening finds only that they contradict the trees.
      if (hasCode(error, 'store-corrupt') && !tried.has(EDITS)) {
        tried.add(EDITS);
        if (await withSegments(target, (segments) => repairEdits(segments, sources)).catch(() => false))
          continue;
      }
      if (!(error instanceof DamageError)) throw error;
      const { damage, message } = error;
      const isRepaired = await withSegments(target, (segments) => repairEntries(segments, sources, damage));
      if (!isRepaired || tried.has(damage.first))
        throw new QedError('block-damaged', `cannot start: ${message}`, { hint: NO_COPY_HINT });
      tried.add(damage.first);
      sources.logger.warn(`repaired the missing or corrupt ${damage.name}`);
    }
  }
}

async function withSegments(
  target: SnapshotTarget,
  repair: (segments: Segments) => Promise<boolean>,
): Promise<boolean> {
  const segments = await openSegments({ ...target, files: target.openFiles() });
  return repair(segments).finally(() => segments.close());
}

/** The copies of a sealed segment, or else of the unsealed ones. */
async function copiesOf(
  { sealed, entries }: Segments,
  { members, archive, log, signal }: StartupSources,
  segment?: SealedSegment,
): Promise<Set<Copy>> {
  return new Set([
    ...fileCopies(segment),
    ...(await openArchiveCopies(archive, log))(segment ?? { first: sealed.end, end: entries.size }),
    ...(await members()).map((peer) => peerCopy(peer, signal)),
  ]);
}

/** True if unsealed entries were edited. Only a copy that matches the tree can prove that. */
async function repairEdits(segments: Segments, sources: StartupSources): Promise<boolean> {
  const { sealed, entries } = segments;
  let copies: Set<Copy> | undefined;
  let isRepaired = false;
  for (const [first, end] of split(sealed.end, entries.size, TILE_WIDTH)) {
    const local = entries.readLocal(first, () => entries.entries(first, end));
    if (!local || isLogged(segments, first, local)) continue;
    copies ??= await copiesOf(segments, sources);
    let bundle: Bundle | undefined;
    // A copy may lag behind this node, so the newest entries may have to come from this one.
    for (let to = end; !bundle && to > first; to--)
      bundle = await findBundle(
        segments,
        copies,
        { first, end: to },
        local.subarray((to - first) * ENTRY_BYTES),
      );
    if (!bundle) return false;
    const damage = { name: entries.fileOf(first), kind: 'entries', first, end } as const;
    await sources.onEdit(
      new DamageError({ ...damage, tampering: 'edited' }, 'the entries do not match the history tree'),
    );
    await sealed.repairUnsealed(first, bundle.entries, bundle.headers);
    isRepaired = true;
  }
  return isRepaired;
}

/** True if the damage is gone. */
async function repairEntries(segments: Segments, sources: StartupSources, damage: Damage): Promise<boolean> {
  const { sealed, entries } = segments;
  const segment = sealed.at(damage.first);
  if (damage.kind !== 'entries' || segment?.isLocal === false) return false;
  for (const error of segments.findDeleted(segment ?? { first: sealed.end, end: entries.size }))
    await sources.onEdit(error);
  const copies = await copiesOf(segments, sources, segment);
  if (segment) return repairSealed(segments, copies, segment);
  // Repair all unsealed bundles, because each attempt to open the state may replay many entries.
  for (const [first, end] of split(sealed.end, entries.size, TILE_WIDTH))
    await repairUnsealed(segments, copies, { first, end });
  return isReadable(segments, damage.first);
}

async function repairSealed(segments: Segments, copies: Set<Copy>, segment: SealedSegment): Promise<boolean> {
  const { sealed } = segments;
  const bundles: EncodedBundle[] = [];
  for (const [first, end] of split(segment.first, segment.end, TILE_WIDTH)) {
    const bundle = await findBundle(segments, copies, { first, end });
    if (!bundle) return false;
    bundles.push(encodeBundle(sealed.codec, bundle));
  }
  // Installing also reads the payload files, whose damage the running node repairs.
  await unlessDamaged(() => sealed.install(segment.first, [encodeEntriesObject(sealed.codec, bundles)]));
  return true;
}

/** A copy may lag behind this node, so it needs to reach only the last corrupt block. */
async function repairUnsealed(
  segments: Segments,
  copies: Set<Copy>,
  { first, end }: VersionRange,
): Promise<void> {
  let intactFrom = end;
  while (intactFrom > first && isReadable(segments, intactFrom - 1)) intactFrom -= 1;
  if (intactFrom === first) return;
  const rest = segments.entries.entries(intactFrom, end);
  const bundle = await findBundle(segments, copies, { first, end: intactFrom }, rest);
  if (bundle) await segments.sealed.repairUnsealed(first, bundle.entries, bundle.headers);
}

function isReadable({ entries }: Segments, version: number): boolean {
  return entries.readLocal(version, () => entries.kind(version)) !== undefined;
}

/** A verified copy of the start of a bundle. `rest` has the entries that complete the bundle. */
async function findBundle(
  segments: Segments,
  copies: Set<Copy>,
  range: VersionRange,
  rest: Uint8Array = new Uint8Array(0),
): Promise<Bundle | undefined> {
  for (const copy of copies) {
    // A copy that is unreachable costs one timeout at most.
    const found = await copy.bundle(range).catch(() => void copies.delete(copy));
    const bundle = found && hashBundle(segments.sealed.codec.hash, found, range);
    if (bundle && isLogged(segments, range.first, concat(bundle.entries, rest))) return bundle;
  }
  return undefined;
}

function isLogged(
  { sealed, history, entries: { size } }: Segments,
  first: number,
  entries: Uint8Array,
): boolean {
  const { hash } = sealed.codec;
  const width = entries.length / ENTRY_BYTES;
  assert(
    first % TILE_WIDTH === 0 && width === Math.min(TILE_WIDTH, size - first),
    'only a whole bundle can be verified',
  );
  if (width === TILE_WIDTH) {
    const leaves = new Uint8Array(width * DIGEST_BYTES);
    leafHashesTo(hash, entries, leaves, 0);
    const roots = history.get(tileKey(1, bundleOf(bundleOf(first))));
    return !!roots && equalBytes(perfectRoot(hash, leaves), hashAt(roots, bundleOf(first) % TILE_WIDTH));
  }
  try {
    // The last bundle is the only one whose entries this reads.
    openView(hash, { get: history.get, entries: () => entries });
    return true;
  } catch (error) {
    if (hasCode(error, 'store-corrupt')) return false;
    throw error;
  }
}
