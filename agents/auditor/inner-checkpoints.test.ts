// The agent and `qed audit` reach the same conclusion, whichever checkpoints they see first.
import { forgedEvents } from '../../testutils/adversarial/forgeries/forged-events.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { encodeHex, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { formatLine } from '../../src/server/gossip/snapshots.ts';
import { headOf } from '../../src/server/replay/log-source.ts';
import { type Files } from '../../src/server/storage/archive-files.ts';
import { verifyEvidence } from '../../src/core/verify/evidence/verify.ts';
import { auditOf, build, callers, openAgent, type Forged } from './replay-matrix.suite.ts';

const batches = [['alice logs in'], ['mallory steals'], ['carol logs in', 'carol logs out']].map((events) =>
  payloadRequest(events),
);
/** Version 1 repeats the index digest of version 0, so that no chain leads to it. */
const { indexDigest } = forgedEvents(signedLog(batches), {}).balloon.entry(0);
const hiding = build({ batches, forge: { 1: { entry: { indexDigest } } } });
/** A log with valid entries that also signs size 3, which is inside a batch. */
const splitting = build({ batches });
const inner = splitting.snapshotAt(2);

function provenBy({ log }: Forged, problems: readonly { readonly evidence?: unknown }[]): string[] {
  return problems.flatMap(({ evidence }) => {
    const found = evidence
      ? verifyEvidence(JSON.parse(JSON.stringify(evidence)), { log }, NATIVE)
      : undefined;
    return found?.conclusive ? found.kind : [];
  });
}

describe('an event that is hidden from the index', () => {
  it.each([
    ['audit', 'false-batch'],
    ['agent', 'false-batch'],
    ['agent, batch by batch', 'false-checkpoint'],
  ] as const)('is proven by the %s', async (caller, kind) => {
    expect(provenBy(hiding, await callers[caller](hiding))).toEqual([kind]);
  });

  it('is proven by an agent that restarts in between, always with the same evidence', () =>
    withTempDir(async (statePath) => {
      const alerts = [];
      for (const version of [0, 3, 3]) {
        const agent = await openAgent(hiding, {}, statePath);
        await agent.advance(hiding.snapshotAt(version));
        await agent.close();
        alerts.push(...agent.alerts.filter(({ kind }) => kind === 'tampering'));
      }
      expect(provenBy(hiding, alerts)).toEqual(['false-checkpoint', 'false-checkpoint']);
      expect(alerts[1]).toEqual(alerts[0]);
    }));

  it('is proven by an incremental audit', () =>
    withTempDir(async (statePath) => {
      const earlier = await auditOf(hiding, { statePath, files: filesOfLog(hiding.served, 1) });
      expect(earlier.status).toBe('verified');
      expect(provenBy(hiding, (await auditOf(hiding, { statePath })).checks)).toEqual(['false-checkpoint']);
    }));
});

describe('a checkpoint inside a valid batch', () => {
  it.each([
    ['before the replay, in memory', true, false],
    ['after the replay, in memory', false, false],
    ['after the replay, on disk', false, true],
  ])('is proven by the agent that sees it %s', (_, isEarly, isOnDisk) =>
    withTempDir(async (path) => {
      const { agent, advance, alerts, close } = await openAgent(splitting, {}, isOnDisk ? path : undefined);
      if (!isEarly) await advance();
      for (const version of [0, 1, 2, 3]) agent.offer(splitting.snapshotAt(version));
      for (let turn = 0; turn < 3; turn++) await advance();
      expect([1, 2, 3, 4].map((size) => agent.endsBatch(size))).toEqual([true, true, false, true]);
      await close();
      expect(alerts).toMatchObject([{ kind: 'tampering' }]);
      expect(provenBy(splitting, alerts)).toEqual(['false-checkpoint']);
    }),
  );

  it('is proven once by the agent that finds it when it relists a store', async () => {
    const { agent, advance, alerts, close } = await openAgent(splitting);
    for (let turn = 0; turn < 4; turn++) {
      for (const version of [0, 1, 2, 3]) agent.recheck(splitting.snapshotAt(version));
      await advance();
    }
    await close();
    expect(provenBy(splitting, alerts)).toEqual(['false-checkpoint']);
  });

  it('is named by the agent while the log withholds the entries that prove it', async () => {
    let isWithheld = false;
    const get: Files['get'] = (path) =>
      isWithheld ? Promise.reject(new QedError('busy', 'not now')) : splitting.files.get(path);
    const { agent, advance, alerts } = await openAgent({ ...splitting, files: { ...splitting.files, get } });
    await advance();
    isWithheld = true;
    agent.observe(headOf(inner));
    await advance();
    isWithheld = false;
    await advance();
    expect(alerts.map(({ kind }) => kind)).toEqual(['inconsistent', 'tampering']);
    expect(alerts[0]!.message).toMatch(/checkpoint of size 3 with root \w{64}: .* version 3/);
  });

  it('is proven by an audit that compares it or finds it published', async () => {
    const note = { bytes: encodeUtf8(inner.checkpoint) };
    const files: Files = { ...splitting.files, get: () => Promise.resolve(note) };
    async function* lines() {
      yield await Promise.resolve(formatLine(inner));
    }
    for (const isCompared of [true, false]) {
      const others = [{ files, lines, isCompared, publishes: !isCompared }];
      const { status, checks } = await auditOf(splitting, { others });
      expect([status, provenBy(splitting, checks)]).toEqual(['failed', ['false-checkpoint']]);
    }
  });
});

it('names the checkpoint and the version of a violation that has no evidence', async () => {
  const forged = build({ batches, forge: { 1: { header: { expiresAt: 1 } } } });
  const checkpoint = `checkpoint of size 4 with root ${encodeHex(forged.signed.snapshot.historyDigest)}`;
  for (const caller of ['audit', 'agent'] as const) {
    const [problem] = await callers[caller](forged);
    expect(problem!.message).toContain(checkpoint);
    expect(problem!.message).toContain('version 1');
  }
});

it('reports a checkpoint that contradicts the replica, though the log lets no pass finish', async () => {
  const withholding = build({ batches, payload: [2, null] });
  const { agent, advance, alerts, close } = await openAgent(withholding);
  await expect(advance()).rejects.toMatchObject({ code: 'payload-withheld' });
  agent.observe(headOf(withholding.snapshotAt(1)));
  expect(alerts).toEqual([]);
  agent.observe(headOf(hiding.snapshotAt(1)));
  await close();
  expect(alerts).toMatchObject([{ kind: 'inconsistent', code: 'consistency-mismatch' }]);
  expect(alerts[0]!.message).toContain('signed a history at version 1 that differs from the replica');
});

it.each([new QedError('busy', 'not now'), new TypeError('a bug')])(
  'names no checkpoint in an error that does not contradict one: $message',
  async (error) => {
    const files = { ...splitting.files, get: () => Promise.reject(error) };
    const { advance, close } = await openAgent({ ...splitting, files });
    await expect(advance().finally(close)).rejects.toBe(error);
  },
);
