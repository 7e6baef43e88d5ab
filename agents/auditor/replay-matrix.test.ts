// Rule violations, scopes and missing payloads, as the callers of the replay pipeline report them.
import { mkdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { QedError } from '../../src/core/base/errors.ts';
import { type PayloadReader } from '../../src/server/replay/log-source.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type Files } from '../../src/server/storage/archive-files.ts';
import { erasureOf, retention } from '../../testutils/fixtures/replay-inputs.ts';
import { ruleViolations, type Scenario } from '../../testutils/adversarial/forgeries/rule-violations.ts';
import {
  auditOf,
  build,
  callers,
  openAgent,
  summary,
  testViolations,
  type Forged,
} from './replay-matrix.suite.ts';

testViolations('fast');

const event = payloadRequest(['event'], { labels: [['a']] });

it('logs the progress of an agent', async () => {
  const { advance, lines, close } = await openAgent(build({ batches: [event, event] }));
  await advance().finally(close);
  expect(lines.at(-1)).toBe('verified 2 of 2 events');
});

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
    expect([result.status, result.caveats[0]]).toEqual(['verified', 'private-data']);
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
      const { agent, advance, alerts, close } = await openAgent(forged, scope, agentPath);
      // The first write fails, and is retried.
      const obstacle = mkdirSync(join(agentPath, scope.skipsPayloads ? '' : 'rejected.txt'), {
        recursive: true,
      });
      expect(await advance()).toBe(false);
      expect([alerts, agent.rootAt(forged.size)]).toMatchObject([[{ code: 'log-invalid' }], undefined]);
      if (obstacle !== undefined) rmdirSync(obstacle);
      await close();
    }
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
  let published = filesOfLog(forged.served, 3);
  let clock = forged.signed.snapshot.time;
  const items: PayloadReader['items'] = (from, to) => {
    published = forged.files;
    clock = clock + 60_000;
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
  const { agent, advance, alerts } = await openAgent(forged);
  await expect(advance()).rejects.toMatchObject({ code: 'payload-withheld' });
  const { stored } = forged.served.state;
  stored.set(1, { ...stored.get(0)!, version: 1 });
  expect([await advance(), agent.size, alerts]).toEqual([true, 2, []]);
});

it.each(['audit', 'agent'] as const)('the %s requires an expired payload under a hold', async (caller) => {
  const lifetimeMs = 60_000;
  const free = retention({ lifetimeMs });
  const held = retention({ lifetimeMs, hold: true });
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

it.each(['audit', 'agent'] as const)('the %s requires a payload under a longer lifetime', async (caller) => {
  const short = retention({ lifetimeMs: 60_000 });
  const raised = retention({ keepUntil: Date.now() + 3_600_000 });
  const judge = async (...batches: Scenario['batches']) =>
    summary(await callers[caller](build({ batches, payload: [1, null] })));
  expect(await judge(short, event, raised)).toMatch(/^payload-withheld/);
  expect(await judge(short, event, raised, short)).toBe('accepted');
  expect(await judge(short, event, retention({ keepUntil: Date.now() - 1 }))).toBe('accepted');
  expect(await judge(short, event, retention({ lifetimeMs: 0 }))).toBe('accepted');
  expect(await judge(retention({ lifetimeMs: 1 }), event, raised)).toBe('accepted');
  const until = Date.now() + 3_600_000;
  const bounded = (before: number) => retention({ keepUntil: until, extensions: [{ before, until }] });
  expect(await judge(short, event, bounded(2))).toMatch(/^payload-withheld/);
  expect(await judge(short, event, bounded(1))).toBe('accepted');
});

it('reports a missing payload whose hold was hidden behind an old head', () =>
  withTempDir(async (statePath) => {
    const lifetimeMs = 60_000;
    const free = retention({ lifetimeMs });
    const held = retention({ lifetimeMs, hold: true });
    const forged = build({ batches: [free, event, held, free], payload: [1, null] });
    for (const publicOnly of [false, true]) {
      const earlier = await openAgent(forged, { publicOnly }, statePath);
      await earlier.advance(forged.snapshotAt(1));
      expect([earlier.agent.rootAt(2) !== undefined, earlier.alerts]).toEqual([true, []]);
      await earlier.close();
    }

    const { agent, advance, alerts, close } = await openAgent(forged, {}, statePath);
    await advance(forged.snapshotAt(2));
    expect(alerts).toMatchObject([{ kind: 'outage', code: 'payload-withheld' }]);
    expect(agent.rootAt(3)).toBeUndefined();
    await advance(forged.snapshotAt(3));
    expect(agent.rootAt(4)).toBeDefined();
    await close();
  }));

it('reports a missing payload whose hold was hidden from the previous audit', () =>
  withTempDir(async (statePath) => {
    const lifetimeMs = 60_000;
    const free = retention({ lifetimeMs });
    const held = retention({ lifetimeMs, hold: true });
    async function judge(...batches: Scenario['batches']): Promise<string> {
      const { checks } = await auditOf(build({ batches, payload: [1, null] }), { statePath });
      return summary(checks.filter(({ status }) => status !== 'verified'));
    }
    expect(await judge(free, event)).toBe('accepted');
    expect(await judge(free, event, held)).toMatch(
      /^payload-withheld: .*as expired, but a hold .* covers it/,
    );
  }));
