// Simulates the tracker's driver with failed writes, power failures and withheld or forged proofs.
import { QedError } from '../../../src/core/base/errors.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { crashDisk, memoryDisk, openMemoryStore } from '../../../src/server/storage/memory.ts';
import { tileBytes } from '../../../src/core/trees/history/tlog-tiles.ts';
import { verifyEvidence } from '../../../src/core/verify/evidence/verify.ts';
import { logOf } from '../../../testutils/fakes/stub-log.ts';
import { seededRandom, testSeed, type Random } from '../../../testutils/fixtures/random.ts';
import { NATIVE, signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { type AlertInput } from '../alerts/alerts.ts';
import { type LogClient } from '../log/log-client.ts';
import { HeadTracker } from './head-tracker.ts';
import { trustKey, type PastKey } from '../../../src/core/verify/trust.ts';
import { seedCount } from '../../../testutils/fixtures/seeds.ts';

const SIZE = 12;
const logs = [logOf(SIZE), logOf(SIZE, 7)];
const { trust } = logs[0]!;
const signed = logs.map((log) =>
  log.snapshots.map(({ version }) => parseSignedSnapshot(log.signedSnapshot(version))),
);

function createWorld(random: Random, earlier: readonly SignedSnapshot[] = []) {
  const disk = memoryDisk();
  const alerts: AlertInput[] = [];
  /** `error` is the response to every request for a proof that ends at the last version. */
  const faults: { rate: number; error?: QedError } = { rate: 0 };
  const fails = () => random.chance(faults.rate);
  const withheld = () => Promise.reject(new QedError('version-unknown', 'withheld'));
  const clients = logs.map((log): Pick<LogClient, 'covering' | 'incremental' | 'tile' | 'failover'> => ({
    covering: withheld,
    failover: () => undefined,
    incremental(start, end) {
      if (faults.error && end === SIZE - 1) return Promise.reject(faults.error);
      if (fails()) return withheld();
      return Promise.resolve(fails() ? { start, end, hashes: [] } : log.incremental(start, end));
    },
    tile: (name) => Promise.resolve(tileBytes(log.balloon.view, name)),
  }));

  function restart(past: readonly PastKey[] = []): Promise<HeadTracker> {
    crashDisk(disk, random.below(2));
    const store = openMemoryStore(disk);
    return HeadTracker.open({
      trust: { ...trustKey(trust.log), past },
      log: trust.log,
      primitives: NATIVE,
      state: {
        ...store,
        write: (...args) =>
          fails() ? Promise.reject(new QedError('store-closed', 'injected')) : store.write(...args),
      },
      raise: (alert) => void alerts.push(alert),
      conditions: { set: () => undefined, open: () => [], waited: () => ({}) },
      now: () => 0,
      provers: () => clients.map((client, at) => ({ url: `node${at}`, client })),
      before: (version) => Promise.resolve(earlier.findLast(({ snapshot }) => snapshot.version <= version)),
      onFailure: () => undefined,
      signal: new AbortController().signal,
    });
  }

  return { faults, restart, forks: () => alerts.filter(({ kind }) => kind === 'tampering') };
}

async function untilSaved(action: () => Promise<unknown>): Promise<void> {
  try {
    await action();
  } catch (error) {
    if (!(error instanceof QedError) || error.message !== 'injected') throw error;
    await untilSaved(action);
  }
}

const seed = testSeed();
it(`proves every fork that it saw once, and accuses no honest log (seed ${seed})`, async () => {
  const random = seededRandom(seed);
  for (let run = 0; run < seedCount(40); run++) {
    const { faults, restart, forks } = createWorld(random);
    const forkAt = run % 4 === 0 ? -1 : random.below(4);
    let tracker = await restart();
    faults.rate = 0.4;
    for (let turn = 0; turn < 4; turn++) {
      const one = random.pick(signed[Number(turn === forkAt)]!);
      await untilSaved(() => (random.chance(0.5) ? tracker.save(one) : tracker.verify(one)));
      if (random.chance(0.4)) tracker = await restart();
    }
    faults.rate = 0;
    tracker = await restart();
    await tracker.retry();
    expect([forks().length > 0, tracker.unproven()]).toEqual([forkAt >= 0, 0]);
    for (const { evidence } of forks()) expect(verifyEvidence(evidence, trust, NATIVE).conclusive).toBe(true);
  }
});

it.each([1, 2, 3, 4, 8])('has conclusive evidence of a fork from size %i', async (size) => {
  const { restart, forks } = createWorld(seededRandom(1));
  const tracker = await restart();
  await tracker.verify(signed[0]![size - 1]!);
  await tracker.verify(signed[1]![SIZE - 1]!);
  expect(verifyEvidence(forks()[0]?.evidence, trust, NATIVE).conclusive).toBe(true);
});

it.each([
  ['decline, it proves a fork from an earlier snapshot', 'version-unknown', undefined, 1],
  ['are unreachable, it returns the error and keeps the head', 'unreachable', 'unreachable', 0],
] as const)('if all nodes %s', async (_, code, outage, forkCount) => {
  const { faults, restart, forks } = createWorld(seededRandom(1), [signed[0]![8]!]);
  const tracker = await restart();
  await tracker.verify(signed[0]![SIZE - 1]!);
  faults.error = new QedError(code, 'no proof');
  expect((await tracker.verify(signed[1]![9]!))?.code).toBe(outage);
  expect([forks().length, tracker.unproven()]).toEqual([forkCount, 1 - forkCount]);
});

it.each([
  ['has a head if it continues', logs[0]!, signed[0]!.at(-1)],
  ['has no head if it contradicts', logs[1]!, undefined],
])('a recovered log %s the past root', async (_, { snapshots }, head) => {
  const verifier = signedLog([], { origin: 'example.org/old', seed: 2 }).trust.log;
  const past = { verifier, size: 5, root: snapshots[4]!.historyDigest, isRevoked: false };
  const tracker = await createWorld(seededRandom(1)).restart([past]);
  await tracker.verify(signed[0]!.at(-1)!);
  await tracker.link();
  expect(tracker.head).toEqual(head);
});
