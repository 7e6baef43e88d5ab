// What an API key with the scope `application` can do to retention, also in the hands of a thief.
import { administrators, clientOf, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { runQed } from '../../../../testutils/fixtures/run-client.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { hasCode } from '../../../core/base/errors.ts';
import { type LogView } from '../../../core/protocol/system-events/log-view.ts';
import { effectivePolicy, holdOn, minimumAgeAt } from '../../../core/protocol/system-events/retention.ts';
import { tenantIdOf } from '../../../core/protocol/tenant.ts';
import { retentionAt } from '../../state/retention.ts';
import { createPlanChangeLimit, PLAN_CHANGES_PER_HOUR, TENANT_PLAN_CHANGES_PER_HOUR } from './plan-change.ts';
import { setRetention } from './service.ts';

const DAY_MS = 86_400_000;
const tenant = 'acme';
const days = (count: number) => ({ lifetimeMs: count * DAY_MS });

function withApplication(work: (api: TestApi, apiKey: string) => Promise<void>) {
  return withApi({ api: { access: administrators('admin') } }, async (api) => {
    const created = await postAs(api, 'admin', '/keys', { name: 'shop', scopes: ['application'] });
    await work(api, created.json<{ key: string }>().key);
  });
}

it('changes a plan in both directions, and verifies that the downgrade keeps earlier events', () =>
  withApplication(async (api, apiKey) => {
    await setRetention(api.node, { ...days(30), minimumAgeMs: DAY_MS, hold: true });
    const client = clientOf(api, { apiKey, allowIncomplete: false });
    await client.add('invoice', { tenant });
    const { keepUntil, extensions } = (await client.setRetention({ tenant, ...days(365) })).policy;
    expect(keepUntil).toBeGreaterThan(Date.now() + 364 * DAY_MS);
    const lowered = await client.setRetention({ tenant, ...days(90) });
    expect(lowered).toMatchObject({ verified: true, unaffectedTenants: [] });
    expect(lowered.policy).toEqual({ ...days(90), minimumAgeMs: DAY_MS, hold: false, keepUntil, extensions });
    expect(await client.getRetention({ tenant })).toMatchObject({ policy: { tenant }, heldBy: 1 });

    const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
    const connection = ['-e', url, '--trust', api.node.identity.signer.vkey, '-k', apiKey];
    const set = await runQed(['retention', 'set', '--tenant', tenant, '--lifetime', '30d', ...connection]);
    expect(set).toMatchObject({ exitCode: 0, out: expect.stringContaining('kept at least until') as string });
  }));

it('refuses everything else with a hint, and logs nothing', () =>
  withApplication(async (api, apiKey) => {
    async function expectRefusal(change: object, status: number, text: RegExp): Promise<void> {
      const { version } = api.node.reader;
      const response = await postAs(api, apiKey, '/retention', change);
      expect([response.statusCode, api.node.reader.version]).toEqual([status, version]);
      expect(response.body).toMatch(text);
    }
    for (const count of [365, 0])
      await expectRefusal({ tenant, ...days(count) }, 403, /forever.*shortest plan/);
    await setRetention(api.node, days(30));
    await setRetention(api.node, { tenant, ...days(7) });
    await expectRefusal({ tenant, ...days(29) }, 403, /default of 30d.*shortest plan/);
    await expectRefusal({ tenant, lifetimeMs: 365 }, 403, /lifetime of 365ms.*in milliseconds/);
    await expectRefusal({ tenant, lifetimeMs: 0 }, 403, /lifetime of 0.*scope admin/);
    // The second is 30 days in nanoseconds.
    for (const count of [10_959, 30_000_000])
      await expectRefusal({ tenant, ...days(count) }, 403, /30 years.*in milliseconds/);
    await expectRefusal(days(90), 403, /default policy.*Name a tenant/);
    for (const more of [{ hold: false }, { hold: true }, { minimumAgeMs: 0 }])
      await expectRefusal({ tenant, ...days(90), ...more }, 403, /hold or a minimum age.*admin/);
    await expectRefusal({ tenant, ...days(90), confirmDeletion: true }, 403, /Omit confirmDeletion/);
    await expectRefusal({ tenant }, 400, /lifetimeMs is missing/);
    await expectRefusal({ tenant, ...days(90), isPlanChange: false }, 400, /isPlanChange/);
  }));

it("allows 30 years, or the log's default if that is longer", () =>
  withApplication(async (api, apiKey) => {
    const statusOf = async (count: number) =>
      (await postAs(api, apiKey, '/retention', { tenant, ...days(count) })).statusCode;
    await setRetention(api.node, days(30));
    expect(await statusOf(10_958)).toBe(201);
    await setRetention(api.node, days(20_000));
    expect([await statusOf(20_000), await statusOf(20_001)]).toEqual([201, 403]);
  }));

it('limits the rate of each tenant, but not of administrators, and counts no refusal', () =>
  withApplication(async (api, apiKey) => {
    const set = (name: string, count: number, key = apiKey) =>
      postAs(api, key, '/retention', { tenant: name, ...days(count) });
    /** Sends one plan after another, and returns how many were logged. */
    async function countLogged(name: string, ...plans: number[]): Promise<number> {
      let logged = 0;
      for (let count = 0; count < 2 * TENANT_PLAN_CHANGES_PER_HOUR; count++)
        if ((await set(name, plans[count % plans.length]!)).statusCode === 201) logged++;
      return logged;
    }
    await setRetention(api.node, days(30));
    expect(await countLogged('flipping', 0)).toBe(0);
    expect(await countLogged('flipping', 365, 30)).toBe(TENANT_PLAN_CHANGES_PER_HOUR);
    const { statusCode, headers, body } = await set('flipping', 90);
    expect([statusCode, Number(headers['retry-after']) > 0]).toEqual([429, true]);
    expect(body).toContain('20 plans for one tenant per hour');
    expect((await set('flipping', 90, 'admin')).statusCode).toBe(201);
    expect(await countLogged('repeating', 365)).toBe(TENANT_PLAN_CHANGES_PER_HOUR / 2);
    expect((await set('repeating', 30)).statusCode).toBe(201);
  }));

it('leaves half of the limit to changes, however many tenants repeat their plans', () => {
  const admit = createPlanChangeLimit(() => 0);
  for (const isRepeat of [true, false]) {
    for (let count = 0; count < PLAN_CHANGES_PER_HOUR / 2; count++) admit(`t${count}`, isRepeat);
    expect(() => admit(tenant, isRepeat)).toThrow('1000 plans per hour');
  }
});

it("charges no other tenant for a refused plan, and admits that plan after the error's delay", () => {
  let time = 0;
  const admit = createPlanChangeLimit(() => time);
  for (let count = 0; count < TENANT_PLAN_CHANGES_PER_HOUR; count++) admit(tenant, false);
  for (let count = 0; count < PLAN_CHANGES_PER_HOUR; count++)
    expect(() => admit(tenant, false)).toThrow(expect.objectContaining({ retryAfterSeconds: 180 }) as Error);
  admit('globex', false);
  time = 180_000;
  admit(tenant, false);
});

it('admits a burst of one hour, however long it has been idle, and then the steady rate', () => {
  let time = 0;
  const admit = createPlanChangeLimit(() => time);
  for (const [waitMs, admitted] of [
    [0, PLAN_CHANGES_PER_HOUR],
    [36_000, 10],
    [DAY_MS, PLAN_CHANGES_PER_HOUR],
  ] as const) {
    time += waitMs;
    for (let count = 0; count < admitted; count++) admit(`t${count}`, false);
    expect(() => admit(tenant, false)).toThrow('per hour');
  }
});

const TENANTS = ['acme', 'globex', 'initech'];
const LATER_DAYS = [0, 0.5, 1, 2, 3, 5, 6.9, 8, 13, 21, 34, 1_000];
const STEPS = 60;

/** What a view promises from `time` on: which payloads stay, and what prevents an erasure. */
function promisesOf({ state }: TestApi, view: LogView, versions: readonly number[], time: number) {
  const log = { entries: state.entries, payloads: state.payloads, view };
  const times = LATER_DAYS.map((count) => time + count * DAY_MS);
  return {
    kept: times.flatMap((at) =>
      versions.flatMap((version) => {
        const retention = retentionAt(log, version, at);
        const grades = { required: ['required', 'optional'], optional: ['optional'], deletable: [] };
        return grades[retention].map((grade) => `version ${version} is ${grade} at ${at}`);
      }),
    ),
    erasure: TENANTS.map((name) => {
      const id = tenantIdOf(state.tenantOf(name));
      return [holdOn(view, id)?.version, times.map((at) => minimumAgeAt(effectivePolicy(view, id), at))];
    }),
  };
}

it.each(seedList(8, testSeed()))('never lets a logged event go sooner, with seed %i', (seed) => {
  const random = seededRandom(seed);
  let time = Date.now();
  return withApi({ now: () => time }, async (api) => {
    const { node } = api;
    const { writer, reader } = node;
    const { addSystemEvent } = writer;
    const versions: number[] = [];
    let planChanges = 0;

    async function record(): Promise<void> {
      await writer.add(payloadRequest([`event ${versions.length}`], { tenants: [random.pick(TENANTS)] }));
      versions.push(reader.version!);
    }
    function administer(): Promise<unknown> {
      const change = random.pick([
        days(random.pick([1, 2, 5, 20])),
        { minimumAgeMs: random.pick([0, 3, 10]) * DAY_MS },
        { hold: random.chance(0.4) },
      ]);
      const scope = random.chance(0.6) ? undefined : random.pick(TENANTS);
      return setRetention(node, { ...change, tenant: scope, confirmDeletion: true });
    }
    // An administrator or an event can come between the decision and its commit.
    const watched: typeof addSystemEvent = async (type, value, credential, ...rest) => {
      if (credential !== 'shop') return addSystemEvent(type, value, credential, ...rest);
      if (random.chance(0.4)) await random.pick([administer, administer, record])();
      const before = promisesOf(api, reader.view, versions, time);
      const added = await addSystemEvent(type, value, credential, ...rest);
      const after = promisesOf(api, reader.view, versions, time);
      expect(before.kept.filter((promise) => !after.kept.includes(promise))).toEqual([]);
      expect(after.erasure).toEqual(before.erasure);
      planChanges++;
      return added;
    };
    Object.assign(writer, { addSystemEvent: watched });
    async function changePlan(): Promise<void> {
      const change = { tenant: random.pick(TENANTS), ...days(random.pick([0, 1, 2, 2, 5, 5, 20, 30])) };
      await setRetention(node, { ...change, isPlanChange: true }, 'shop').catch((error: unknown) => {
        if (!hasCode(error, 'forbidden')) throw error;
      });
    }
    const wait = () => Promise.resolve((time += random.pick([0.25, 1, 4]) * DAY_MS));

    await setRetention(node, days(2));
    await record();
    for (let step = 0; step < STEPS; step++)
      await random.pick([record, record, administer, administer, changePlan, changePlan, wait])();
    expect(planChanges).toBeGreaterThan(0);
  });
});
