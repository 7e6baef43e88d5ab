import { filesOfLog, memoryFiles } from '../../testutils/fakes/memory-files.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { codeOfPromise as codeOf } from '../../testutils/fixtures/error-code.ts';
import { retention, secret } from '../../testutils/fixtures/replay-inputs.ts';
import { keyOfSeed, NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { createArchiver } from '../../src/archive/archiver.ts';
import { openCheckpoint } from '../../src/crypto/checkpoint.ts';
import { encodeUtf8 } from '../../src/crypto/encoding.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';
import { createLogSigner, signSuccession } from '../../src/crypto/signer.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { headOf } from '../../src/replay/log-source.ts';
import { createPrivateData, predecessorIn } from './private-data.ts';

it('does not open a predecessor at a size that omits its later entries', async () => {
  const log = signedLog([secret, retention({ hold: true })]);
  const open = (batch: number) =>
    predecessorIn(filesOfLog(log), hash)(openCheckpoint(log.signedSnapshot(batch).checkpoint, log.trust.log));
  expect((await open(1)).tree.size).toBe(2);
  expect(await codeOf(open(0))).toBe('busy');
});

it('submits the snapshot that proves a later entry for comparison, once', async () => {
  const log = logOf(3);
  const snapshotOf = (version: number) => parseSignedSnapshot(log.signedSnapshot(version));
  const submitted: number[] = [];
  const { provenEntry } = await createPrivateData({
    log: log.trust.log,
    primitives: NATIVE,
    files: filesOfLog(log),
    client: { latest: () => Promise.resolve(snapshotOf(2)) },
    onSigned: ({ snapshot }) => void submitted.push(snapshot.version),
  }).open(headOf(snapshotOf(0)));
  for (const version of [1, 2]) expect(await provenEntry?.(version)).toBeDefined();
  expect(submitted).toEqual([2]);
});

it.each(['next', 'backups/one'])('counts the lost entries that only %s shows', async (path) => {
  const log = signedLog([secret, retention({ hold: true })]);
  const files = memoryFiles();
  await createArchiver({ source: filesOfLog(log, 1), files, log: log.trust.log, hash }).advance();
  const named = openCheckpoint(log.signedSnapshot(0).checkpoint, log.trust.log);
  expect((await predecessorIn(files, hash, true)(named)).tree.size).toBe(1);
  files.content.set(path, encodeUtf8(log.signedSnapshot(1).checkpoint));
  expect(await codeOf(predecessorIn(files, hash, true)(named))).toBe('busy');
  files.content.set(path, encodeUtf8('corrupt'));
  expect(await codeOf(predecessorIn(files, hash, true)(named))).toBe('busy');
  expect((await predecessorIn(files, hash)(named)).tree.size).toBe(1);
});

it('does not report a lagging copy of the predecessor as damaged', async () => {
  const whole = signedLog([secret, retention({ hold: true })]);
  const named = openCheckpoint(whole.signedSnapshot(1).checkpoint, whole.trust.log);
  const files = memoryFiles();
  await createArchiver({ source: filesOfLog(whole, 1), files, log: whole.trust.log, hash }).advance();
  expect(await codeOf(predecessorIn(files, hash)(named))).toBe('busy');
});

it('requires the predecessor to show where the named log ends', async () => {
  const log = signedLog([secret, retention({ hold: true })]);
  const files = memoryFiles();
  await createArchiver({ source: filesOfLog(log, 1), files, log: log.trust.log, hash }).advance();
  const checkpointAt = (batch: number) => openCheckpoint(log.signedSnapshot(batch).checkpoint, log.trust.log);
  const [open, named] = [predecessorIn(files, hash), checkpointAt(0)];
  const { verifier: successor } = createLogSigner('example.org/next', keyOfSeed(9));
  function endAt(batch: number) {
    const note = signSuccession(keyOfSeed(1), { successor, last: checkpointAt(batch) });
    files.content.set('successor', encodeUtf8(JSON.stringify({ note })));
  }
  expect(await codeOf(open({ ...named, origin: 'example.org/other' }))).toBe('busy');
  endAt(1);
  expect(await codeOf(open(named))).toBe('busy');
  endAt(0);
  expect((await open(named)).tree.size).toBe(1);
  files.content.delete('checkpoint');
  expect(await codeOf(open(named))).toBe('busy');
});
