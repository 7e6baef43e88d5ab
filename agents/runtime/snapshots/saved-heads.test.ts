// An agent must tell a damaged state from a wrong trust file: replacing the state loses its heads.
import { parseSignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { openMemoryStore } from '../../../src/server/storage/memory.ts';
import { put } from '../../../src/server/storage/store.ts';
import { headOf, type SnapshotHead } from '../../../src/core/verify/snapshot-head.ts';
import { initialState } from '../../../src/core/verify/tracker.ts';
import { trustKey } from '../../../src/core/verify/trust.ts';
import { NATIVE, signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { headWrites, readHeads } from './saved-heads.ts';

const log = signedLog([[new Uint8Array(32)]]);
const head = headOf(log.trust.log, parseSignedSnapshot(log.signedSnapshot(0)));
const saved = headWrites(initialState<SnapshotHead>(1, undefined), initialState(1, head));

async function read(writes = saved, key = log.trust.log) {
  const store = openMemoryStore();
  await store.write(writes);
  return readHeads(store, trustKey(key), NATIVE);
}

it('reads the head that was saved', async () => {
  expect(await read()).toMatchObject([{ isVerified: true, head: { size: 1 } }]);
});

it('blames the trust file if it lacks the origin of a head', () =>
  expect(read(saved, signedLog([], { origin: 'example.org/other' }).trust.log)).rejects.toMatchObject({
    code: 'trust-outdated',
    message: 'the origin example.org/log is not trusted: expected example.org/other',
  }));

it('blames the state if a head is not text', () =>
  expect(read([put(saved[0]!.key, Uint8Array.of(0xff))])).rejects.toMatchObject({
    code: 'store-corrupt',
    cause: { message: 'a stored value is not valid UTF-8' },
  }));
