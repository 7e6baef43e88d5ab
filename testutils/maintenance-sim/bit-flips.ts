// Flips bits in payloads files and objects, but never in the last dependable copy of a required
// payload. So every loss that follows is the work of a maintenance loop.
import { objectCopies } from '../../src/server/archive/repair/copies.ts';
import { keyText } from '../../src/server/storage/store.ts';
import { EMPTY, fileName, keyOf, bundleOf, readerOf, ROW } from '../../src/server/storage/segments/layout.ts';
import { readVersions } from '../../src/core/protocol/blocks/version-list.ts';
import { type Random } from '../fixtures/random.ts';
import { SEGMENTS } from '../fixtures/segments.ts';
import { isRequired, type Event, type World } from './invariants.ts';
import { type Member } from './member.ts';
import { payloadOf, serialsIn } from './place.ts';

/** Damages the block of an event on a node's disk, or without a node in the archive. */
export async function flipBit(
  world: World,
  event: Event,
  member: Member | undefined,
  random: Random,
): Promise<string | undefined> {
  const { members, bucket, events } = world;
  const { place } = member ?? bucket;
  const name = place.findIntact(event.serial);
  // A write in flight may have read the file already, or may not be recorded yet.
  if (name === undefined || place.isDamaged(name) || members.some(({ writes }) => writes > 0))
    return undefined;
  const bytes = member ? member.disk.contents(`${SEGMENTS}/${name}`) : bucket.content.get(name)!.slice();
  const isSealed = !/^\d+\.payloads$/.test(name);
  const at =
    isSealed && random.chance(0.2)
      ? bytes.length - 1 - random.below(40)
      : Buffer.from(bytes).indexOf(payloadOf(event.serial));
  const flipped = bytes.with(at, bytes[at]! ^ 1);
  const lost = isSealed ? await unreadableIn(bytes, flipped) : unsealedBlock(member!, name, event, bytes);

  // Eviction may have read the object back already, and no check can see damage that comes later.
  const others = members.filter((other) => other !== member && other.running && (member || !other.evicts));
  const hasCopy = ({ serial, version }: Event): boolean =>
    (member && bucket.place.findIntact(serial) !== undefined) ||
    others.some((other) => version < other.durableSize && other.place.findIntact(serial));
  if (lost.size === 0 || !events.every((one) => !lost.has(one.serial) || !isRequired(one) || hasCopy(one)))
    return undefined;
  // Otherwise a crash could take the other copy, which would be a second, independent fault.
  for (const other of others) other.db.undo.splice(0);
  if (member) member.disk.corrupt(`${SEGMENTS}/${name}`, () => flipped);
  else bucket.content.set(name, flipped);
  place.markDamaged(name, at, lost);
  return `${name} of ${place.name}`;
}

async function unreadableIn(bytes: Uint8Array, flipped: Uint8Array): Promise<Set<number>> {
  const [copy] = objectCopies([
    { name: '', kind: 'payloads', first: 0, read: () => Promise.resolve(flipped) },
  ]);
  const lost = serialsIn(bytes);
  for (const { payload } of await copy!.payloads({ first: 0, end: Number.MAX_SAFE_INTEGER }))
    for (const serial of serialsIn(payload)) lost.delete(serial);
  return lost;
}

/** Only the database knows where the blocks of an unsealed file begin (payload-files.ts). */
function unsealedBlock({ db }: Member, name: string, { version }: Event, bytes: Uint8Array): Set<number> {
  const row = readerOf(db.values.get(keyText(keyOf(ROW.payloadBundle, bundleOf(version)))) ?? EMPTY);
  while (row.remaining > 0) {
    const file = row.varint();
    const offset = row.varint();
    const length = row.varint();
    row.varint(); // The fourth number does not locate the block.
    if (readVersions(row).includes(version) && fileName(file, '.payloads') === name)
      return serialsIn(bytes.subarray(offset, offset + length));
  }
  return new Set();
}
