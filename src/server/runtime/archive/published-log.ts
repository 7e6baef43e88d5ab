// A node's log as the writer of its archive sees it.
import { type Part } from '../../archive/manifest.ts';
import { parseObjectName } from '../../archive/object-names.ts';
import { type PublishedLog } from '../../archive/publish/archive-writer.ts';
import { REPAIR_HINT } from '../../archive/publish/ownership.ts';
import { objectCopies, type Candidate } from '../../archive/repair/copies.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { bisect } from '../../../core/base/bisect.ts';
import { QedError } from '../../../core/base/errors.ts';
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { type EncodedObject, type VersionRange } from '../../storage/sealed/object.ts';
import { refill } from '../maintenance/refill.ts';
import { hasMissing, salvageFor } from '../maintenance/unreferenced-objects.ts';
import { type Node } from '../node.ts';
import { hasDamagedPayloads, segmentOf } from '../maintenance/repair/local-repair.ts';
import { type MaintainedState } from '../../state/state-machine.ts';
import { unlessLost } from '../../storage/sealed/gaps.ts';

const SETTLE_ATTEMPTS = 3;

export function publishedLog(
  { identity, reader, archiveFloor }: Node,
  state: MaintainedState,
  store: ObjectStore,
  checkpoint: () => string | undefined,
): PublishedLog {
  const { sealed, balloon } = state;
  return {
    signer: identity.signer,
    checkpoint,
    isExpiryPaused: () => state.isExpiryPaused,
    segmentLength: sealed.segmentLength,
    readFloor: archiveFloor.read,
    raiseFloor: archiveFloor.raise,
    hasEvicted: () => Promise.resolve(sealed.all().some(({ isLocal }) => !isLocal)),
    async isPrefix({ size, root }) {
      if (size > balloon.size) return false;
      return reader.load([size - 1], () => equalBytes(reader.snapshot(size - 1).historyDigest, root));
    },
    sealed: (range) => sealedObjects(state, range),
    render: (range) => sealed.render(range),
    revision: (range) => sealed.revision(range),
    refillFrom: (name) => refillFrom(state, store, name),
    isNeeded: (name, parts) => isNeeded(state, store, name, parts),
    async isDamagedLocally(name) {
      const object = parseObjectName(name);
      if (object?.kind !== 'payloads' || object.first < sealed.evictedEnd) return false;
      return hasDamagedPayloads(state, segmentOf(state, object.first));
    },
    async hasErasure({ first, end }) {
      for await (const { kind } of state.systemEvents(first, end)) if (kind === KIND.erasure) return true;
      return false;
    },
    lastCheckpoint: ({ first, end }) =>
      unlessLost(async () => {
        const size = end === balloon.size ? end : await state.batchStart(end);
        return size > first ? (await reader.covering(size - 1)).signedSnapshot.checkpoint : undefined;
      }),
  };
}

/**
 * Only a settled segment is uploaded. The files of another one may neither have a payload that was
 * refilled meanwhile nor list it as missing, and then nothing would ever add it to the archive.
 */
export async function* sealedObjects(
  { sealed, verifier }: MaintainedState,
  { first, end }: VersionRange,
): AsyncGenerator<EncodedObject> {
  const isSettled = (): boolean => sealed.end >= end && sealed.isSettled(first);
  for (let attempt = 0; attempt < SETTLE_ATTEMPTS && !isSettled(); attempt++) await sealed.settle(first);
  const segment = sealed.at(first);
  const changing = new QedError('busy', `the files of versions ${first} to ${end - 1} are being rewritten`);
  if (!segment || !isSettled()) throw changing;
  if (!segment.isLocal)
    throw new QedError('archive-damaged', `the archive lacks the evicted versions ${first} to ${end - 1}`, {
      hint: REPAIR_HINT,
    });
  try {
    yield* verifier.readSegment(segment);
  } catch (error) {
    throw sealed.at(first) === segment ? error : changing;
  }
}

/** Rejects in an outage, because the caller is about to delete the object with its old versions. */
async function refillFrom(state: MaintainedState, store: ObjectStore, name: string): Promise<void> {
  const object = parseObjectName(name);
  if (object?.kind !== 'payloads') return;
  const range = { first: object.first, end: segmentOf(state, object.first).end };
  const { outage } = await refill(state, range, async () =>
    objectCopies(await versionsOf(store, name, object.first)),
  );
  if (outage) throw outage.error;
}

async function isNeeded(
  state: MaintainedState,
  store: ObjectStore,
  name: string,
  parts: readonly Part[],
): Promise<boolean> {
  const object = parseObjectName(name);
  if (object?.kind !== 'payloads') return false;
  const part = parts[bisect(0, parts.length, (at) => object.first < parts[at]!.end)];
  if (!part || !hasMissing(part)) return false;
  return (await salvageFor(state, store, part, await versionsOf(store, name, object.first))).length > 0;
}

/** A payloads object and its old versions. */
async function versionsOf(store: ObjectStore, name: string, first: number): Promise<Candidate[]> {
  const reads = [() => store.get(name)];
  for await (const { version } of store.listOldVersions(name)) reads.push(() => store.get(name, version));
  return reads.map((get) => ({ kind: 'payloads', first, name, read: async () => (await get())?.bytes }));
}
