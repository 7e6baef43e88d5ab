// Opening a log reads its newest entries, so damage to those is repaired before the node runs.
import { type Copy } from '../../../archive/repair/copies.ts';
import { hashBundle } from '../../../archive/repair/salvage.ts';
import { QedError } from '../../../base/errors.ts';
import { type Peer } from '../../../consensus/peers/peer.ts';
import { equalBytes } from '../../../crypto/encoding.ts';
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
import { ENTRY_BYTES } from '../../../trees/history/entry.ts';
import { perfectRoot } from '../../../trees/history/merkle.ts';
import { TILE_WIDTH } from '../../../trees/history/position.ts';
import { tileKey } from '../../../trees/history/store-layout.ts';
import { hashAt } from '../../../trees/history/tile.ts';
import { archivedCopies, fileCopies, peerCopy } from './sources.ts';
import { type JoinSources, openJoinedState } from '../../snapshot/join.ts';
import { type StateMachine } from '../../../state/state-machine.ts';

type StartupSources = JoinSources & { readonly members: () => Promise<readonly Peer[]> };

export async function openRepairing(target: SnapshotTarget, sources: StartupSources): Promise<StateMachine> {
  for (const tried = new Set<number>(); ;) {
    try {
      return await openJoinedState(target, sources);
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      const { damage, message } = error;
      const segments = await openSegments({ ...target, files: target.openFiles() });
      const isRepaired = await repairEntries(segments, sources, damage).finally(() => segments.close());
      if (!isRepaired || tried.has(damage.first))
        throw new QedError('block-damaged', `cannot start: ${message}`, {
          hint: 'Start again when a peer or the archive is reachable. If neither has these events, see qed recover --help.',
        });
      tried.add(damage.first);
      sources.logger.warn(`repaired the missing or corrupt ${damage.name}`);
    }
  }
}

async function repairEntries(
  segments: Segments,
  { members, archive, log, signal }: StartupSources,
  damage: Damage,
): Promise<boolean> {
  const { sealed, entries } = segments;
  const segment = sealed.at(damage.first);
  if (damage.kind !== 'entries' || segment?.isLocal === false) return false;
  const copies = new Set([
    ...fileCopies(segment),
    ...(await archivedCopies(archive, log, segment ?? { first: sealed.end, end: entries.size })),
    ...(await members()).map((peer) => peerCopy(peer, signal)),
  ]);
  if (!segment) return repairBlock(segments, copies, damage);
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

async function repairBlock(segments: Segments, copies: Set<Copy>, block: VersionRange): Promise<boolean> {
  const skipped = block.first % TILE_WIDTH;
  const first = block.first - skipped;
  const end = first + TILE_WIDTH <= segments.entries.size ? first + TILE_WIDTH : block.end;
  const bundle = await findBundle(segments, copies, { first, end });
  if (!bundle) return false;
  await segments.sealed.repairUnsealed(
    block.first,
    bundle.entries.subarray(skipped * ENTRY_BYTES),
    bundle.headers.slice(skipped),
  );
  return true;
}

/** The last, partial bundle has no stored hash. Opening checks it against the root of the log. */
async function findBundle(
  { sealed, history }: Segments,
  copies: Set<Copy>,
  range: VersionRange,
): Promise<Bundle | undefined> {
  const { hash } = sealed.codec;
  const index = bundleOf(range.first);
  for (const copy of copies) {
    const found = await copy.bundle(range).catch(() => void copies.delete(copy));
    const bundle = found && hashBundle(hash, found, range);
    if (!bundle) continue;
    if (bundle.headers.length < TILE_WIDTH) return bundle;
    const roots = history.get(tileKey(1, bundleOf(index)));
    if (roots && equalBytes(perfectRoot(hash, bundle.leaves), hashAt(roots, index % TILE_WIDTH)))
      return bundle;
  }
  return undefined;
}
