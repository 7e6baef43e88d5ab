// A damaged replica is reported as such. Otherwise the auditor would blame an honest log.
import { withTime } from '../../../testutils/adversarial/forgeries/forged-log.ts';
import { replayAll, sourceOf } from '../../../testutils/fixtures/log-source.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { retention } from '../../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { concat, encodeU64, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { put, type Write } from '../storage/store.ts';
import { appendEntries, emptyHistory } from '../../core/trees/history/append.ts';
import { entryAt } from '../../core/trees/history/reader.ts';
import { stateWrite } from './audit-replica-storage.ts';
import { openReplica } from './audit-replica.ts';

const log = signedLog([retention({ hold: true }), payloadRequest(['a', 'b'])]);
const { view } = log.balloon;
const corrupt = (reason: string) => ({
  code: 'store-corrupt',
  message: `the auditor's replica is corrupt: ${reason}`,
});

/** Returns the size of a replica that is opened again after these writes. */
const reopenAfter = (writes: readonly Write[]) =>
  withTempDir(async (path) => {
    const options = { hash, path, publicOnly: true };
    const replica = await openReplica(options);
    await replayAll({ ...(await sourceOf(log)), headers: undefined }, replica);
    await replica.store.write(writes);
    await replica.close();
    const reopened = await openReplica(options);
    await reopened.close();
    return reopened.size;
  });

function invalidLastEntry(): Write[] {
  const last = withTime(entryAt(view, 2), new Uint8Array(8).fill(255));
  const { history, writes } = appendEntries(
    hash,
    emptyHistory(hash),
    concat(entryAt(view, 0), entryAt(view, 1), last),
  );
  return [...writes, stateWrite(history)];
}

it('opens an intact replica again', async () => {
  expect(await reopenAfter([stateWrite(view.history)])).toBe(3);
});

it.each([
  ['its size cannot be read', [put(stateWrite(view.history).key, new Uint8Array(40).fill(255))]],
  ['its tiles do not match its root', [stateWrite({ ...view.history, root: new Uint8Array(32) })]],
  ['its last entry cannot be read', invalidLastEntry()],
])('refuses a replica if %s', (reason, writes) =>
  expect(reopenAfter(writes)).rejects.toMatchObject(corrupt(reason)),
);

it('does not return a damaged change of the configuration', async () => {
  const replica = await openReplica({ hash });
  await replayAll(await sourceOf(log), replica);
  expect(await replica.configChanges()).toMatchObject([{ version: 0 }]);
  const key = concat(encodeUtf8('y'), encodeU64(0));
  await replica.store.write([put(key, replica.store.get(key)!.with(0, 99))]);
  await expect(replica.configChanges()).rejects.toMatchObject(corrupt('version 0 has the unknown kind 99'));
  await replica.close();
});
