// Someone with the signing key lists a state snapshot that is valid by itself.
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { auditArchive } from '../../../testutils/fixtures/audit-archive.ts';
import { publishLog } from '../../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { manifestIn } from '../../../testutils/fixtures/store-contents.ts';
import { append, openState, START } from '../../../testutils/fixtures/test-state.ts';
import { encodeManifest, refOf } from '../../../src/server/archive/manifest.ts';
import { ID_RANDOM_BYTES, MANIFEST, objectName } from '../../../src/server/archive/object-names.ts';
import { archiveFiles } from '../../../src/server/archive/open-archive.ts';
import { exportSnapshot } from '../../../src/server/state/snapshot/export.ts';

const log = signedLog([payloadRequest(['a']), payloadRequest(['b'])], { timeOf: () => START });

async function auditWithSnapshotOf(events: readonly string[]) {
  const store = memoryObjectStore();
  await publishLog(store, log);
  const state = await openState();
  for (const event of events) await append(state, payloadRequest([event]));
  const name = objectName('state', { epoch: 1, counter: 1, random: new Uint8Array(ID_RANDOM_BYTES) });
  for await (const { bytes } of exportSnapshot(state, 2 ** 20)) store.content.set(name, bytes.slice());
  await state.close();
  const snapshots = [{ size: events.length, parts: [refOf(name, store.content.get(name)!)] }];
  store.content.set(MANIFEST, encodeManifest({ ...manifestIn(store)!, snapshots }, log.signer));
  return auditArchive({ files: archiveFiles(store), log: log.trust.log });
}

it('verifies a snapshot of the audited history', async () => {
  const { checks } = await auditWithSnapshotOf(['a', 'b']);
  expect(checks.at(-1)?.message).toBe('The state snapshot of 2 entries matches the log.');
});

it.each([
  ['it belongs to another history', ['a', 'x']],
  ['the archive has only 2 entries', ['a', 'b', 'unlogged']],
])('rejects a snapshot if %s', (reason, events) =>
  expect(auditWithSnapshotOf(events)).rejects.toMatchObject({
    code: 'archive-damaged',
    message: `The state snapshot of ${events.length} entries: the state snapshot is invalid: ${reason}`,
  }),
);
