import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { publishLog } from '../../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { erasureOf } from '../../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { trustKey } from '../../core/verify/trust.ts';
import { watchErasures } from './erasure-watch.ts';
import { archiveFiles } from './open-archive.ts';

const logOf = (events: readonly string[]) => signedLog(events.map((event) => payloadRequest([event])));

it.each([
  ['rolled back', ['a']],
  ['rewritten', ['a', 'x', 'c']],
])('does not rule out an erasure in an archive that was %s', async (_name, events) => {
  const store = memoryObjectStore();
  const log = logOf(events);
  await publishLog(store, log);
  const { version, historyDigest } = logOf(['a', 'b']).snapshots.at(-1)!;
  const copied = { size: version + 1, root: historyDigest };
  const hasErasure = watchErasures(archiveFiles(store), trustKey(log.signer.verifier), copied);
  await expect(hasErasure()).rejects.toMatchObject({ code: 'consistency-mismatch' });
});

// A bundle has 256 entries.
it.each([1, 255, 256, 257, 299])(
  'finds an erasure at version %i only from a copy that lacks it',
  async (erasure) => {
    const sizes = [1, 2, 255, 256, 257, 258, 299, 300];
    const batches = sizes.map((size, i) => {
      const first = sizes[i - 1] ?? 0;
      return first === erasure ? erasureOf(0) : payloadRequest(Array<string>(size - first).fill('a'));
    });
    const store = memoryObjectStore();
    const log = signedLog(batches);
    await publishLog(store, log);
    for (const { version, historyDigest } of log.snapshots) {
      const copied = { size: version + 1, root: historyDigest };
      const hasErasure = watchErasures(archiveFiles(store), trustKey(log.signer.verifier), copied);
      expect([version, await hasErasure()]).toEqual([version, version < erasure]);
    }
  },
);
