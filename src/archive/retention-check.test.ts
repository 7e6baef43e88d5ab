import { forgedEvents } from '../../testutils/adversarial/forgeries/forged-events.ts';
import { filesOfLog, memoryFiles, type MemoryFiles } from '../../testutils/fakes/memory-files.ts';
import { archivedPayloads } from '../../testutils/fixtures/archived-payloads.ts';
import { codeOfPromise as codeOf } from '../../testutils/fixtures/error-code.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { erasureOf, readersOf, retention } from '../../testutils/fixtures/replay-inputs.ts';
import { signedLog, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { type RetentionPolicy } from '../protocol/system-events/log-view.ts';
import { emptyCounts } from '../replay/payload-rules.ts';
import { createArchiver } from './archiver.ts';
import { copyVerdict } from './copy-verdict.ts';
import { updateState } from './sync-state.ts';

const [START, DAY] = [1_000_000, 86_400_000];
const batches = [retention(), payloadRequest(['kept']), erasureOf(1)];

/** Version 2 erases version 1 after `age`, whatever the policy says. */
function logWith(policy: Partial<RetentionPolicy>, age = 0): SignedLog {
  const honest = signedLog(batches, { timeOf: (index) => START + (index === 3 ? age : 0) });
  return forgedEvents(honest, { 0: { systemPayload: retention(policy).events![0]! } });
}

const optionsOf = (log: SignedLog) => ({ hash, log: log.trust.log, now: () => START });
const archiver = (files: MemoryFiles, log: SignedLog, published?: number) =>
  createArchiver({ ...optionsOf(log), files, source: filesOfLog(log, published) });

/** An archive of the first two events, written before the erasure. */
async function earlierCopy(log: SignedLog): Promise<MemoryFiles> {
  const files = memoryFiles();
  const { payloads } = readersOf(() => signedLog(batches.slice(0, 2)));
  const source = filesOfLog(log, 2, { ...readersOf(() => log), payloads });
  await createArchiver({ ...optionsOf(log), files, source }).advance();
  return files;
}

describe.each([
  { name: 'under a hold', policy: { hold: true }, age: 0, code: 'log-invalid' },
  { name: 'before the minimum age', policy: { minimumAgeMs: DAY }, age: 0, code: 'log-invalid' },
  { name: 'postdated to the minimum age', policy: { minimumAgeMs: DAY }, age: DAY, code: 'erasure-time' },
])('an erasure $name', ({ policy, age, code }) => {
  const log = logWith(policy, age);

  it('does not reach an existing copy', async () => {
    const files = await earlierCopy(log);
    const one = archiver(files, log);
    expect(await codeOf(one.advance())).toBe(code);
    expect((await archivedPayloads(files, 2))[1]).toHaveProperty('payload');
  });

  it.each([{ policies: [] }, { size: 3 }])(
    'does not reach a copy with the forged state %j',
    async (forged) => {
      const files = await earlierCopy(log);
      await updateState(files, (state) => Promise.resolve(void Object.assign(state, forged)));
      expect(await codeOf(archiver(files, log).advance())).toBe(code);
      expect((await archivedPayloads(files, 2))[1]).toHaveProperty('payload');
    },
  );
});

it('applies a valid erasure, even if the log has a wrong clock', async () => {
  const log = logWith({}, DAY);
  const files = await earlierCopy(log);
  await archiver(files, log).advance();
  expect((await archivedPayloads(files, 2))[1]).toEqual({ erasedBy: 2 });
});

it('rejects an expiry that no policy allows', async () => {
  const log = forgedEvents(signedLog(batches.slice(0, 2)), { 1: { header: { expiresAt: 1 } } });
  expect(await codeOf(archiver(memoryFiles(), log).advance())).toBe('log-invalid');
});

it('reports the checks that only a replay makes', () => {
  const notChecked = (isReplayed: boolean) =>
    copyVerdict({ from: 0, size: 1, payloads: emptyCounts(), isReplayed }, 'payloads').notChecked.join();
  expect(notChecked(false)).toContain('qed audit');
  expect(notChecked(true)).not.toContain('qed audit');
});
