import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { codeOfPromise as codeOf } from '../../testutils/fixtures/error-code.ts';
import { retention, secret } from '../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { openCheckpoint } from '../../src/crypto/checkpoint.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';
import { predecessorIn } from './private-data.ts';

it('does not open a predecessor at a size that omits its later entries', async () => {
  const log = signedLog([secret, retention({ hold: true })]);
  const open = (batch: number) =>
    predecessorIn(filesOfLog(log), hash)(openCheckpoint(log.signedSnapshot(batch).checkpoint, log.trust.log));
  expect((await open(1)).tree.size).toBe(2);
  expect(await codeOf(open(0))).toBe('busy');
});
