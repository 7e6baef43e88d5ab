import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { headOf } from '../../src/replay/log-source.ts';
import { createPrivateData } from './private-data.ts';

it('submits the snapshot that proves a later entry for comparison, once', async () => {
  const log = logOf(3);
  const snapshotOf = (version: number) => parseSignedSnapshot(log.signedSnapshot(version));
  const submitted: number[] = [];
  const { provenEntry } = createPrivateData({
    log: log.trust.log,
    primitives: NATIVE,
    files: filesOfLog(log),
    client: { latest: () => Promise.resolve(snapshotOf(2)) },
    onSigned: ({ snapshot }) => void submitted.push(snapshot.version),
  }).open(headOf(snapshotOf(0)));
  for (const version of [1, 2]) expect(await provenEntry?.(version)).toBeDefined();
  expect(submitted).toEqual([2]);
});
