import { BATCH_EVENTS_MAX } from '../../src/core/protocol/limits.ts';
import { parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { AUDIT_ENTRIES } from '../../src/server/replay/audit-replica.ts';
import { verifyEvidence } from '../../src/core/verify/evidence/verify.ts';
import { ForgedHyperTree, forgeries } from '../../testutils/adversarial/forgeries/forged-hyper-tree.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { readersOf } from '../../testutils/fixtures/replay-inputs.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { openAgent, testViolations } from './replay-matrix.suite.ts';

testViolations('extended');

it('proves an invalid batch that is more than a segment before the head', async () => {
  const random = seededRandom(1);
  const counts = [3, 5, ...Array<number>(Math.ceil(AUDIT_ENTRIES / BATCH_EVENTS_MAX)).fill(BATCH_EVENTS_MAX)];
  const batches = counts.map((length) => Array.from({ length }, () => random.bytes(32)));
  const log = signedLog(batches, { tree: new ForgedHyperTree(forgeries.omission(3)) });
  const signed = parseSignedSnapshot(log.signedSnapshot(log.balloon.size - 1));
  const source = { log: log.trust.log, signed, files: filesOfLog(log), readers: readersOf(() => log) };
  const { advance, alerts, close } = await openAgent(source, { publicOnly: true });
  await advance();
  await close();
  expect(verifyEvidence(alerts[0]?.evidence, log.trust, NATIVE)).toMatchObject({
    kind: 'false-batch',
    conclusive: true,
  });
});
