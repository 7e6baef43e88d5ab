// Opening a log reads its newest entries, before the node can reach its peers. If those entries are
// damaged, the archive supplies them. Its signed manifest authenticates the objects.
import { openArchive } from '../../archive/open-archive.ts';
import { entriesOf } from '../../archive/read/object-reader.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { QedError } from '../../base/errors.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { type Verifier } from '../../crypto/vkey.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import { type StateMachine, type StateMachineOptions } from '../../state/state-machine.ts';
import { DamageError, type Damage } from '../../storage/sealed/damage.ts';
import { entriesFooter } from '../../storage/sealed/entries-object.ts';
import { memorySource, readBlock, readObject } from '../../storage/sealed/object.ts';
import { openSegments } from '../../storage/segments/open.ts';
import { ENTRY_BYTES } from '../../trees/history/entry.ts';

/** `options` must return new files for each attempt. */
export async function openRepairing(
  options: () => StateMachineOptions,
  archive: ObjectStore | undefined,
  key: Verifier,
): Promise<StateMachine> {
  for (const tried = new Set<number>(); ;) {
    try {
      return await openStateMachine(options());
    } catch (error) {
      if (!(error instanceof DamageError)) throw error;
      const { damage, message } = error;
      if (!archive || tried.has(damage.first))
        throw new QedError('block-damaged', `cannot start: ${message}`, {
          hint: 'Run qed rebuild to copy the log from the other nodes. If there are none, see qed recover --help.',
        });
      tried.add(damage.first);
      await copyEntries(options(), archive, key, damage);
    }
  }
}

async function copyEntries(
  options: StateMachineOptions,
  archive: ObjectStore,
  key: Verifier,
  { first, end }: Damage,
): Promise<void> {
  const contents = await openArchive(archive, key);
  const part = [...contents.segments, ...contents.tail].find((one) => first < one.end);
  if (!part) return;
  const descriptor = entriesOf(part);
  const { name } = descriptor;
  const segments = await openSegments(options);
  try {
    const { sealed } = segments;
    const object = await readObject(sealed.codec, {
      name,
      descriptor,
      read: (...range) => archive.getRange(name, ...range),
    });
    const own = sealed.at(first);
    if (!own) {
      const source = memorySource(name, object);
      const index = await readBlock(source, entriesFooter(sealed.codec, source));
      const bundle = await readBlock(source, index.bundle(first));
      const [from, to] = [first - bundle.first, end - bundle.first];
      await sealed.repairUnsealed(
        first,
        bundle.entries.subarray(from * ENTRY_BYTES, to * ENTRY_BYTES),
        bundle.headers.slice(from, to),
      );
    } else if (own.isLocal && equalBytes(own.entries.descriptor.sha256, descriptor.sha256))
      await sealed.install(own.first, [object]);
  } finally {
    await segments.close();
  }
}
