import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { publishLog } from '../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { trustKey } from '../verify/trust.ts';
import { watchErasures } from './erasure-watch.ts';
import { archiveFiles } from './open-archive.ts';

const logOf = (events: readonly string[]) => signedLog(events.map((event) => payloadRequest([event])));

it.each([
  ['rolled back', ['a']],
  ['rewritten', ['a', 'x', 'c']],
])('does not rule out an erasure in an archive that was %s', async (_name, events) => {
  const [store, log] = [memoryObjectStore(), logOf(events)];
  await publishLog(store, log);
  const { version, historyDigest } = logOf(['a', 'b']).snapshots.at(-1)!;
  const copied = { size: version + 1, root: historyDigest };
  const hasErasure = watchErasures(archiveFiles(store), trustKey(log.signer.verifier), copied);
  await expect(hasErasure()).rejects.toMatchObject({ code: 'consistency-mismatch' });
});
