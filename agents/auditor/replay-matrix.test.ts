// Runs every rule violation through all four callers of the replay pipeline.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { copyVerdict } from '../../src/archive/copy-verdict.ts';
import { QedError, type ErrorCode } from '../../src/base/errors.ts';
import { concatAll } from '../../src/crypto/encoding.ts';
import { encodeHeaderPage, encodePayloadPage } from '../../src/node/recovery/catch-up-protocol.ts';
import { createCatchUpServer } from '../../src/node/recovery/catch-up-server.ts';
import { catchUp } from '../../src/node/recovery/catch-up.ts';
import { restore } from '../../src/node/recovery/restore.ts';
import { isOwed } from '../../src/node/read/withheld-payloads.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { openReplica } from '../../src/replay/audit-replica.ts';
import { type PayloadReader } from '../../src/replay/log-source.ts';
import { openStateMachine } from '../../src/state/open-state-machine.ts';
import { openMemoryStore } from '../../src/storage/memory.ts';
import { tileBytes } from '../../src/trees/history/tlog-tiles.ts';
import { forgedLog } from '../../testutils/adversarial/forgeries/forged-log.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { payloadRequest, applyRecord } from '../../testutils/fixtures/records.ts';
import { batchOf, type SignedLog, NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { checkNoneRejected, openFullCoverage, type FullOptions } from './full-coverage.ts';
import { type AuditOptions, audit } from './one-shot/audit.ts';
import { createRateLimiter } from './rate-limiter.ts';
import { TABLES } from '../../src/features/tables.ts';
import { verifyEvidence } from '../../src/protocol/evidence/verify.ts';
import { versionsFrom } from '../../src/state/payloads.ts';
import { type Files } from '../../src/storage/archive-files.ts';
import { entryAt } from '../../src/trees/history/reader.ts';
import { erasureOf, readersOf, retention } from '../../testutils/fixtures/replay-inputs.ts';
import { forgedEvents } from '../../testutils/adversarial/forgeries/forged-events.ts';
import { ruleViolations, type Scenario } from '../../testutils/adversarial/forgeries/rule-violations.ts';
import { type AuditScope } from './private-data.ts';

const { hash } = NATIVE;
const { signal } = new AbortController();

function build({ batches, forge = {}, signs, serves, servesPrivate, payload }: Scenario) {
  const honest = signedLog(batches);
  const change = (of: SignedLog, how: Scenario['signs']) =>
    forgedLog(of, (entry, version) => (how && version === 1 ? how(entry) : entry));
  const signer = change(forgedEvents(honest, forge), signs);
  const [changed = -1, replacement] = payload ?? [];
  const { stored } = honest.state;
  if (replacement && typeof replacement === 'object')
    stored.set(changed, { ...stored.get(changed)!, ...replacement });
  else stored.delete(changed);
  const { state } = signer;
  const unsigned = servesPrivate ? forgedEvents(honest, servesPrivate).state : state;
  const erasedBy = (version: number) =>
    version === changed && typeof replacement === 'number' ? replacement : state.payloads.erasedBy(version);
  const served = {
    ...change(signer, serves),
    state: { ...unsigned, payloads: { ...state.payloads, erasedBy } },
  };
  const get: Files['get'] = (path) =>
    filesOfLog(/^(checkpoint|tile\/\d)/.test(path) ? signer : served).get(path);
  const { size } = honest.balloon;
  const snapshotAt = (version: number) => parseSignedSnapshot(signer.signedSnapshot(version));
  const files = { ...filesOfLog(signer), get };
  return {
    log: honest.trust.log,
    signed: snapshotAt(size - 1),
    snapshotAt,
    size,
    batches,
    served,
    files,
    readers: readersOf(() => served),
  };
}

type Forged = ReturnType<typeof build>;
/** The problems that a caller reports. */
type Reported = readonly {
  readonly code?: ErrorCode | undefined;
  readonly message: string;
  readonly evidence?: unknown;
}[];

const openState = () => openStateMachine({ tables: TABLES, store: openMemoryStore(), hash, durable: false });
const unexpected = (): Promise<never> => Promise.reject(new Error('unexpected request'));

const auditOf = ({ log, files, readers }: Forged, options: Partial<AuditOptions> = {}) =>
  audit({ files, readers, log, hash, others: [], now: Date.now, onProgress: () => undefined, ...options });

async function openAgent(
  { log, signed, served, files, readers }: Forged,
  scope: AuditScope = {},
  saved: Partial<Pick<FullOptions, 'replica' | 'state' | 'statePath'>> = {},
) {
  const alerts: AlertInput[] = [];
  const raise = (alert: AlertInput): void => void alerts.push(alert);
  const coverage = openFullCoverage({
    log,
    raise,
    signal,
    onSigned: () => undefined,
    files,
    readers,
    ...scope,
    primitives: NATIVE,
    conditions: watchConditions({ raise, clear: () => undefined, now: Date.now }),
    client: {
      tile: (name) => Promise.resolve(tileBytes(served.balloon.view, name)),
      covering: () => Promise.resolve(signed),
      latest: () => Promise.resolve(signed),
      failover: () => undefined,
      published: unexpected,
      incremental: unexpected,
      membership: unexpected,
      entry: unexpected,
    },
    limiter: createRateLimiter({
      widthMax: 1,
      slowMs: Infinity,
      now: Date.now,
      sleep: () => Promise.resolve(),
    }),
    prove: () => Promise.resolve(undefined),
    replica: await openReplica({ hash, publicOnly: scope.publicOnly, onEvent: () => undefined }),
    state: openMemoryStore(),
    below: () => 0,
    keepsFiles: true,
    statePath: saved.statePath,
    ...saved,
  });
  return { coverage, alerts };
}

async function runAgent(forged: Forged, ends: readonly number[], scope?: AuditScope): Promise<Reported> {
  const { coverage, alerts } = await openAgent(forged, scope);
  const problems = await reported(async () => {
    for (const version of ends) await coverage.advance(forged.snapshotAt(version));
    return alerts;
  });
  // The agent cosigns exactly the sizes for which it has a root.
  expect(coverage.rootAt(forged.size) === undefined).toBe(problems.length > 0);
  await coverage.close();
  return problems;
}

function reported(run: () => Promise<Reported>): Promise<Reported> {
  return run().catch((error: unknown) => {
    if (error instanceof QedError) return [error];
    throw error;
  });
}

const summary = ([problem]: Reported): string =>
  problem ? `${problem.code}: ${problem.message}` : 'accepted';

const callers = {
  async 'catch-up'({ log, signed, size, batches, served, readers }: Forged): Promise<Reported> {
    const [remote, local] = [await openState(), await openState()];
    for (const [at, input] of batches.entries()) {
      const { index, time, ...request } = batchOf(at + 1, input);
      await applyRecord(remote, index, { time, requests: [request] });
    }
    const serve = createCatchUpServer({ state: remote, sign: () => signed, reach: () => Promise.resolve() });
    async function fetch(path: string): Promise<Uint8Array> {
      const [what, , to] = path.split('/');
      const next = Number(to);
      if (what === 'entries')
        return concatAll(versionsFrom(0, size).map((version) => entryAt(served.balloon.view, version)));
      if (what === 'headers') return encodeHeaderPage(await readers.headers.items(0, next));
      const rows = [...served.state.stored.values()].filter(({ version }) => version < next);
      return what === 'events' ? encodePayloadPage({ next, rows }) : (await serve(path))!;
    }
    await catchUp({ ...NATIVE, state: local, peers: [{ nodeId: 'peer', fetch }], index: 1, log, signal });
    expect(local.balloon.snapshot).toEqual(signed.snapshot);
    const missing = await local.payloads.withheld(0, size);
    return missing
      .filter((version) => isOwed(local, version, Date.now()))
      .map((version) => ({
        code: 'payload-withheld',
        message: `${version}`,
      }));
  },
  restore: ({ log, files, size }: Forged): Promise<Reported> =>
    withTempDir(async (directory) => {
      const restored = await restore({ tables: TABLES, files, log, hash, path: join(directory, 'data') });
      expect(restored.size).toBe(size);
      return copyVerdict({ ...restored, from: 0 }, 'payloads').checks.filter(
        ({ status }) => status !== 'verified',
      );
    }),
  async audit(forged: Forged, scope?: AuditScope): Promise<Reported> {
    const result = await auditOf(forged, scope);
    const problems = result.checks.filter(({ status }) => status !== 'verified');
    const isIncomplete = /^(payload-withheld|erasure-time|format-unsupported)/.test(summary(problems));
    if (problems[0]) expect(result.status).toBe(isIncomplete ? 'incomplete' : 'failed');
    return problems;
  },
  agent: (forged: Forged, scope?: AuditScope) => runAgent(forged, [forged.size - 1], scope),
  // Predecessors of links are in earlier segments, and tombstones name erasures beyond the head.
  'agent, batch by batch': (forged: Forged, scope?: AuditScope) =>
    runAgent(
      forged,
      forged.served.snapshots.map(({ version }) => version),
      scope,
    ),
};

describe.each(Object.entries(callers))('%s', (caller, run) => {
  for (const [name, scenario, expected, byCaller] of ruleViolations)
    it(`judges ${name}`, async () => {
      const forged = build(scenario);
      const problems = await reported(() => run(forged));
      expect(summary(problems)).toMatch(byCaller?.[caller] ?? expected);
      if (caller === 'catch-up' || caller === 'restore' || byCaller?.[caller]) return;
      const proven = problems.flatMap(({ evidence }) =>
        evidence === undefined
          ? []
          : verifyEvidence(JSON.parse(JSON.stringify(evidence)), { log: forged.log }, NATIVE),
      );
      expect(proven).toMatchObject(scenario.evidence ? [{ kind: scenario.evidence, conclusive: true }] : []);
    });
});

const event = payloadRequest(['event'], { labels: [['a']] });

describe('without a read key', () => {
  const denied = { items: () => Promise.reject(new QedError('unauthorized', 'no API key')) };
  const locked = (scenario: Scenario): Forged => ({
    ...build(scenario),
    readers: { headers: denied, payloads: denied },
  });

  it('an audit is incomplete unless only public checks are requested', async () => {
    const forged = locked({ batches: [event] });
    const { status, checks } = await auditOf(forged);
    expect(status).toBe('incomplete');
    expect(checks.find(({ name }) => name === 'headers')?.message).toContain('--public-only');
    const result = await auditOf(forged, { publicOnly: true });
    expect([result.status, result.notChecked[0]]).toEqual([
      'verified',
      expect.stringContaining('label index'),
    ]);
    expect(summary(await callers.agent(forged))).toMatch(/^unauthorized.*--public-only/);
    expect(await callers.agent(forged, { publicOnly: true })).toEqual([]);
  });

  it('an audit still fails on a public rule', async () => {
    const forged = locked({ batches: [event], forge: { 0: { entry: { hyperDigest: new Uint8Array(32) } } } });
    expect((await auditOf(forged)).status).toBe('failed');
    expect(summary(await callers.agent(forged, { publicOnly: true }))).toMatch(/^hyper-mismatch/);
  });
});

it.each([
  ['a false count', { publicOnly: true }],
  ['a false derived label', { skipsPayloads: true }],
])('finds %s that an earlier audit with %j skipped', (name, scope) =>
  withTempDir(async (statePath) => {
    const forged = build(ruleViolations.find(([one]) => one === name)![1]);
    expect((await auditOf(forged, { ...scope, statePath })).status).toBe('verified');
    expect((await auditOf(forged, { statePath })).status).toBe('failed');
  }),
);

it('remembers a false derived label when its payload is no longer read', () =>
  withTempDir(async (statePath) => {
    const forged = build(ruleViolations.find(([one]) => one === 'a false derived label')![1]);
    const agentPath = join(statePath, 'agent');
    for (const scope of [{}, { skipsPayloads: true }]) {
      expect((await auditOf(forged, { ...scope, statePath })).status).toBe('failed');
      const { coverage, alerts } = await openAgent(forged, scope, { statePath: agentPath });
      expect(await coverage.advance(forged.signed)).toBe('stopped');
      expect([alerts, coverage.rootAt(forged.size)]).toMatchObject([[{ code: 'log-invalid' }], undefined]);
      // The first write fails, and is retried.
      mkdirSync(agentPath, { recursive: true });
      await coverage.close();
    }
    expect(() => checkNoneRejected(agentPath)).toThrow('--sample');
  }));

it('reports the four counts, also in a repeated incremental audit', () =>
  withTempDir(async (statePath) => {
    const forged = build({
      batches: [event, event, event, erasureOf(1), retention({ lifetimeMs: 1 }), event],
      payload: [2, null],
    });
    forged.served.state.stored.delete(5);
    const payloads = { present: 1, erased: 1, expired: 1, withheld: 1 };
    for (let run = 0; run < 2; run++)
      expect(await auditOf(forged, { statePath })).toMatchObject({ status: 'incomplete', payloads });
  }));

it('accepts payloads that are erased or expire during the audit', async () => {
  const forged = build({
    batches: [event, retention({ lifetimeMs: 60_000 }), event, erasureOf(0)],
    payload: [2, null],
  });
  let [published, clock] = [filesOfLog(forged.served, 3), forged.signed.snapshot.time];
  const items: PayloadReader['items'] = (from, to) => {
    [published, clock] = [forged.files, clock + 60_000];
    return forged.readers.payloads.items(from, to);
  };
  const files: Files = { ...published, get: (path) => published.get(path) };
  const result = await auditOf(forged, {
    files,
    readers: { ...forged.readers, payloads: { items } },
    now: () => clock,
  });
  expect(result).toMatchObject({
    status: 'verified',
    size: 4,
    payloads: { erased: 1, expired: 1, withheld: 0 },
  });
});

it('resumes cosigning once a withheld payload is served', async () => {
  const forged = build({ batches: [event, event], payload: [1, null] });
  const { coverage, alerts } = await openAgent(forged);
  await expect(coverage.advance(forged.signed)).rejects.toMatchObject({ code: 'payload-withheld' });
  const { stored } = forged.served.state;
  stored.set(1, { ...stored.get(0)!, version: 1 });
  expect([await coverage.advance(forged.signed), coverage.size, alerts]).toEqual(['grown', 2, []]);
});

it.each(['audit', 'agent'] as const)('the %s requires an expired payload under a hold', async (caller) => {
  const lifetimeMs = 60_000;
  const [free, held] = [retention({ lifetimeMs }), retention({ lifetimeMs, hold: true })];
  const judge = async (...batches: Scenario['batches']) =>
    summary(await callers[caller](build({ batches, payload: [1, null] })));
  expect(await judge(free, event)).toBe('accepted');
  expect(await judge(held, event)).toMatch(/^payload-withheld/);
  expect(await judge(free, event, held)).toMatch(/^payload-withheld/);
  expect(await judge(held, event, free)).toBe('accepted');
  expect(await judge(retention({ lifetimeMs: 1 }), event, held)).toBe('accepted');
  const postdated = { ...held, time: Date.now() + 3_600_000 };
  expect(await judge(free, event, postdated)).toMatch(/^payload-withheld/);
});

it('reports a missing payload whose hold was hidden behind an old head', async () => {
  const lifetimeMs = 60_000;
  const [free, held] = [retention({ lifetimeMs }), retention({ lifetimeMs, hold: true })];
  const forged = build({ batches: [free, event, held, free], payload: [1, null] });
  const saved = { replica: await openReplica({ hash, onEvent: () => undefined }), state: openMemoryStore() };
  const first = await openAgent(forged, {}, saved);
  await first.coverage.advance(forged.snapshotAt(1));
  expect([first.coverage.rootAt(2) !== undefined, first.alerts]).toEqual([true, []]);

  // A public replay has its own replica, which starts empty, but shares the state.
  const publicOnly = await openAgent(forged, { publicOnly: true }, { state: saved.state });
  expect(await publicOnly.coverage.advance(forged.snapshotAt(1))).toBe('grown');

  const { coverage, alerts } = await openAgent(forged, {}, saved);
  await coverage.advance(forged.snapshotAt(2));
  expect(alerts).toMatchObject([{ kind: 'outage', code: 'payload-withheld' }]);
  expect(coverage.rootAt(3)).toBeUndefined();
  await coverage.advance(forged.snapshotAt(3));
  expect(coverage.rootAt(4)).toBeDefined();
});
