// What a change of the lifetime means for the events before it.
import { retentionCommand } from '../../../../cmd/retention/retention.ts';
import { administrators, clientOf, postAs } from '../../../../testutils/fixtures/api-client.ts';
import { runCommand } from '../../../../testutils/fixtures/run-client.ts';
import { openTestApi, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { NO_POLICY, retentionChange } from '../../../client/admin/setting-changes.ts';
import { applyChange } from '../../../client/admin/submit.ts';
import { type LoggedExtension } from '../../../core/protocol/system-events/log-view.ts';
import { retentionEvent } from '../../../core/protocol/system-events/retention.ts';
import { randomSeed } from '../../state/request.ts';
import { retentionAt } from '../../state/retention.ts';
import { eraseEvents } from '../erasure/service.ts';
import { retentionResponse } from './routes.ts';
import { setRetention } from './service.ts';

const HOUR_MS = 3_600_000;
const FOREVER = 0;
const ALL = { tenant: undefined };
let api: TestApi;
let time: number;
/** An event of the tenant acme, logged with a lifetime of two hours. */
let version: number;

const post = (change: object) => postAs(api, 'k', '/retention', { tenant: 'acme', ...change });
const set = (change: object) => async () => retentionResponse.parse((await post(change)).json());
const lifetime = (hours: number, scope = {}) => set({ lifetimeMs: hours * HOUR_MS, ...scope });
const lower = (hours: number, scope = {}) => lifetime(hours, { confirmDeletion: true, ...scope });
const minimumAge = (hours: number, scope = {}) => set({ minimumAgeMs: hours * HOUR_MS, ...scope });
const add = (tenant: string) => () =>
  clientOf(api, { apiKey: 'k', now: () => time }).add('later', { tenant });
const hold = (scope = {}) => set({ hold: true, ...scope });
const lift = (scope = {}) => set({ hold: false, ...scope });
const wait = (hours: number) => () => Promise.resolve((time += hours * HOUR_MS));

beforeEach(async () => {
  time = Date.now();
  api = await openTestApi({ now: () => time, api: { access: administrators('k') } });
  await lifetime(2, ALL)();
  ({ version } = await clientOf(api, { apiKey: 'k' }).add('invoice', { tenant: 'acme' }));
});
afterEach(() => api.close());

it.each([
  ['a raise', 'required', [wait(1), lifetime(5), wait(4)]],
  ['the end of a raise', 'deletable', [wait(1), lifetime(5), wait(5)]],
  ['a raise to forever', 'required', [lifetime(FOREVER), wait(20)]],
  ['a raise of the default', 'required', [lifetime(5, ALL), wait(4)]],
  ['a raise of a default that it does not inherit', 'deletable', [lifetime(2), lifetime(5, ALL), wait(3)]],
  ["another tenant's raise", 'deletable', [lifetime(5, { tenant: 'globex' }), wait(3)]],
  ['a lowered default that it has left', 'required', [lifetime(5, ALL), wait(3), lift(), lower(1, ALL)]],
  ['a second raise', 'required', [lifetime(5), wait(4), add('acme'), lifetime(9), wait(8)]],
  ['two raises without an event between', 'required', [lifetime(5), wait(4), lifetime(9), wait(4)]],
  ['the end of those raises', 'deletable', [lifetime(5), wait(4), lifetime(9), wait(5)]],
  ['a second raise that comes too late', 'deletable', [lifetime(5), wait(5), lifetime(9)]],
  ['a repeated raise', 'required', [lifetime(5), wait(3), lifetime(5), wait(1)]],
  ['the end of a repeated raise', 'deletable', [lifetime(5), wait(3), lifetime(5), wait(2)]],
  ['a raise and another setting', 'required', [lifetime(5), wait(3), set({ minimumAgeMs: 1 })]],
  ['a raise and a lifted hold', 'required', [lifetime(5), wait(3), hold(), lift()]],
  ['a raise that a hold continues', 'required', [lifetime(5), wait(3), hold(ALL), wait(9)]],
  ['a hold that a raise continues', 'required', [hold(ALL), wait(3), lifetime(5), lift(ALL)]],
  ['a hold after the end of a raise', 'optional', [lifetime(5), wait(5), hold()]],
  ['a raise after its expiry', 'deletable', [wait(2), lifetime(FOREVER)]],
  ['a raise that is partly undone', 'required', [lifetime(FOREVER), wait(3), lower(5), wait(1)]],
  ['the end of a raise that is partly undone', 'deletable', [lifetime(FOREVER), wait(3), lower(5), wait(2)]],
  ['a raise that is undone', 'deletable', [wait(1), lifetime(9), wait(1), lower(2)]],
  ['a raise that is undone and repeated', 'deletable', [lifetime(9), wait(3), lower(2), lifetime(9)]],
  ['a shorter lifetime', 'required', [lifetime(1), wait(1.5)]],
  ['a cut below the minimum age', 'required', [lifetime(9), minimumAge(5), wait(3), lower(2), wait(1)]],
  ['the end of that minimum age', 'deletable', [lifetime(9), minimumAge(5), wait(3), lower(2), wait(2)]],
  ['two cuts below the minimum age', 'required', [lifetime(9), minimumAge(5), wait(3), lower(2), lower(1)]],
  [
    'a cut that sets a minimum age',
    'required',
    [lifetime(9), wait(3), lower(2, { minimumAgeMs: 5 * HOUR_MS })],
  ],
  ['a cut of both settings', 'required', [lifetime(9), minimumAge(9), wait(3), minimumAge(0), lower(2)]],
  [
    'a cut below an inherited minimum age',
    'required',
    [lifetime(9, ALL), minimumAge(9, ALL), wait(3), lower(2, { minimumAgeMs: 0 })],
  ],
  [
    'a cut of the default below its minimum age',
    'required',
    [lifetime(9, ALL), minimumAge(9, ALL), wait(3), lower(2, ALL)],
  ],
  [
    'a cut below a minimum age beyond the raise',
    'deletable',
    [lifetime(5), minimumAge(9), lifetime(2), wait(5)],
  ],
  ['a corrected typo', 'deletable', [wait(1.5), lifetime(1), lifetime(2), lifetime(2), wait(1)]],
  ['a corrected default', 'deletable', [wait(1.5), lifetime(1, ALL), lift(ALL), lifetime(2, ALL), wait(1)]],
  ['a typo beside other tenants', 'deletable', [wait(1.5), lifetime(1), add('globex'), lifetime(2), wait(1)]],
  [
    'a mistyped default that no event inherited',
    'deletable',
    [lift({ tenant: 'globex' }), wait(1.5), lifetime(1, ALL), add('globex'), lifetime(2, ALL), wait(1)],
  ],
  ['a typo with an event', 'required', [wait(1.5), lifetime(1), add('acme'), lifetime(2), wait(1)]],
  ['a typo that is corrected to a raise', 'required', [lifetime(1), lifetime(5), wait(4)]],
])('after %s, an earlier payload is %s', async (_name, expected, steps) => {
  for (const step of steps) await step();
  expect(retentionAt(api.state, version, time)).toBe(expected);
});

it('serves an earlier payload until the longer lifetime ends, and then deletes it unprompted', async () => {
  const client = clientOf(api, { apiKey: 'k', now: () => time });
  const other = await client.add('of the default tenant');
  expect((await lifetime(5)()).policy.keepUntil).toBe(time + 5 * HOUR_MS);
  await wait(3)();
  await until('expiry has run', () => !api.state.payloads.has(other.version));
  expect(await client.event(version)).toMatchObject({ payloadStatus: 'present' });
  await wait(3)();
  await until('the payload is deleted', () => !api.state.payloads.has(version));
  expect(await client.event(version)).toMatchObject({ payloadStatus: 'expired', verified: true });
});

it('logs the same policy for a retry, although the first took time to commit', async () => {
  await wait(1)();
  const { clock } = api.node;
  const early = jest.spyOn(clock, 'now').mockReturnValueOnce(time - 5);
  const change = { lifetimeMs: 5 * HOUR_MS };
  const first = await setRetention(api.node, change).finally(() => early.mockRestore());
  expect((await setRetention(api.node, change)).policy).toEqual(first.policy);
});

it.each([
  ['its own', {}, {}],
  ['an inherited', ALL, {}],
  ['the default', ALL, ALL],
])('refuses to shorten %s extension without a confirmation', async (_name, raised, lowered) => {
  const before = await lifetime(9, raised)();
  for (const confirmDeletion of [undefined, false]) {
    const response = await post({ lifetimeMs: 5 * HOUR_MS, confirmDeletion, ...lowered });
    expect([response.statusCode, response.json()]).toMatchObject([409, { code: 'confirmation-required' }]);
  }
  expect(api.node.reader.version).toBe(before.version);
});

it('needs a confirmation to release what a lapsed minimum age has kept', async () => {
  for (const step of [lifetime(900), minimumAge(900), lifetime(2), minimumAge(0)]) await step();
  for (let day = 0; day < 8; day++) await api.node.clock.confirm(await wait(24)());
  for (const step of [lifetime(2), lower(3)]) await step();
  expect(retentionAt(api.state, version, time)).toBe('required');
  await lower(3)();
  expect(retentionAt(api.state, version, time)).toBe('deletable');
});

it('needs no confirmation for a tenant that began after the default was raised', async () => {
  await lifetime(9, ALL)();
  await add('globex')();
  for (const tenant of ['globex', 'initech']) {
    const { policy } = await clientOf(api, { apiKey: 'k' }).setRetention({ tenant, lifetimeMs: HOUR_MS });
    expect(policy).toEqual({ ...NO_POLICY, lifetimeMs: HOUR_MS });
  }
});

it.each([undefined, 'acme'])(
  'does not verify a confirmation that a proxy has added for %s',
  async (tenant) => {
    await lifetime(9, ALL)();
    const wanted = { lifetimeMs: HOUR_MS };
    const send = async ({ path }: { readonly path: string }): Promise<unknown> =>
      (await postAs(api, 'k', path, { ...wanted, tenant, confirmDeletion: true })).json();
    const client = clientOf(api, { apiKey: 'k' });
    const { verdict } = await applyChange(
      { client, send, reconnect: () => client },
      retentionChange(tenant, wanted),
    );
    expect(verdict.status).toBe('incomplete');
  },
);

it.each([
  [-1, 'incomplete'],
  [0, 'verified'],
  [1, 'incomplete'],
])('judges a response whose bound a proxy has moved by %i as %s', async (offset, status) => {
  const wanted = { lifetimeMs: 9 * HOUR_MS };
  async function send({ path }: { readonly path: string }): Promise<unknown> {
    const response = retentionResponse.parse((await postAs(api, 'k', path, wanted)).json());
    response.policy.extensions![0]!.before += offset;
    return response;
  }
  const client = clientOf(api, { apiKey: 'k' });
  const connection = { client, send, reconnect: () => client };
  expect((await applyChange(connection, retentionChange(undefined, wanted))).verdict.status).toBe(status);
});

it('merges the latest extensions of a full list, and loses none', async () => {
  const plan = (hours: number) =>
    setRetention(api.node, { tenant: 'acme', lifetimeMs: hours * HOUR_MS, isPlanChange: true });
  for (let hours = 30; hours > 10; hours--) {
    const added = await add('acme')();
    const { extensions } = (await plan(hours)).policy;
    expect(extensions).toHaveLength(Math.min(31 - hours, 16));
    await plan(2);
    expect(retentionAt(api.state, added.version, time + hours * HOUR_MS - 1)).toBe('required');
  }
});

it('still allows an erasure', async () => {
  await lifetime(FOREVER)();
  await eraseEvents(api.node, { ranges: [[version, version]], reason: 'request', tenant: 'acme' });
  expect(api.state.payloads.has(version)).toBe(false);
});

describe('qed retention', () => {
  let url: string;
  beforeEach(async () => {
    url = await api.app.listen({ host: '127.0.0.1', port: 0 });
  });
  function run(line: string) {
    const connection = ['-e', url, '-k', 'k', '--vkey', api.node.identity.signer.vkey];
    return runCommand(retentionCommand, ['retention', ...line.split(' '), ...connection]);
  }

  /** Makes the node log its next policy with this extension. */
  function logNextWith(extension: LoggedExtension): void {
    const { writer } = api.node;
    const { addSystemEvent } = writer;
    const altered: typeof addSystemEvent = (type, value, ...rest) => {
      Object.assign(writer, { addSystemEvent });
      return addSystemEvent(type, { ...value, keepUntil: extension.until, extensions: [extension] }, ...rest);
    };
    Object.assign(writer, { addSystemEvent: altered });
  }

  it('says what each change means for earlier events', async () => {
    for (const [line, expected] of [
      ['set --lifetime forever', 'Earlier events that have not expired are kept forever.'],
      ['show', 'Earlier events that have not expired are kept forever.'],
      ['set --lifetime 9h --yes', 'has been shortened. Events before version 3 that have not expired'],
      ['set --lifetime 2h --yes', 'Those past their original expiry are deleted now'],
      ['set --lifetime 1h', 'Earlier events keep their expiry.'],
    ] as const) {
      const { exitCode, out } = await run(line);
      expect([exitCode, out]).toEqual([0, expect.stringContaining(expected)]);
    }
  });

  it('announces no deletion to a tenant that began after the default was raised', async () => {
    await lifetime(9, ALL)();
    await add('globex')();
    const { exitCode, out } = await run('set --tenant globex --lifetime 1h');
    expect([exitCode, out]).toEqual([0, expect.stringContaining('Earlier events keep their expiry.')]);
  });

  it('ends no extension without --yes, because a mistyped lifetime would be final', async () => {
    await run('set --lifetime 730d');
    const before = api.node.reader.version;
    const { exitCode, err } = await run('set --lifetime 36m');
    expect([exitCode, err]).toEqual([64, expect.stringContaining('--yes')]);
    expect(api.node.reader.version).toBe(before);
    for (const line of ['--lifetime 730d', '--lifetime 1095d', '--lifetime forever', '--no-hold'])
      expect((await run(`set ${line}`)).exitCode).toBe(0);
    expect((await run('set --lifetime 1095d')).exitCode).toBe(64);
  });

  it('does not confirm a date that the node has not logged', async () => {
    logNextWith({ until: time + 10 * HOUR_MS });
    expect((await run('set --lifetime 9h')).exitCode).toBe(2);
  });

  it('shows what happens to old and to new events after a trial', async () => {
    const plan = (hours: number) =>
      setRetention(api.node, { tenant: 'acme', lifetimeMs: hours * HOUR_MS, isPlanChange: true });
    const raise = await plan(9);
    await plan(2);
    expect((await run('show --tenant acme')).out.split('\n').slice(1, 3)).toEqual([
      'New events expire 2h after they are logged.',
      expect.stringMatching(
        `^Events before version ${raise.version} that have not expired are kept at least until .* UTC. Later events keep the expiry`,
      ),
    ]);
  });

  it('keeps the meaning of a keepUntil without a bound, and bounds it at the next change', async () => {
    const policy = {
      ...NO_POLICY,
      lifetimeMs: 2 * HOUR_MS,
      keepUntil: time + 9 * HOUR_MS,
      salt: randomSeed(),
    };
    await api.node.writer.addSystemEvent(retentionEvent, policy, undefined, 'acme');
    expect((await run('show --tenant acme')).out).toContain('That includes new events');
    const covered = await add('acme')();
    await setRetention(api.node, { tenant: 'acme', lifetimeMs: 2 * HOUR_MS, isPlanChange: true });
    const later = await add('acme')();
    const judged = [covered, later].map((one) => retentionAt(api.state, one.version, time + 3 * HOUR_MS));
    expect(judged).toEqual(['required', 'deletable']);
  });

  it('repairs a raise that has extended nothing when the lifetime is set again', async () => {
    const policy = { ...NO_POLICY, tenant: null, salt: randomSeed() };
    await api.node.writer.addSystemEvent(retentionEvent, policy);
    expect((await run('show')).out).not.toContain('are kept');
    expect((await run('set --lifetime forever')).out).toContain('are kept forever');
    expect(retentionAt(api.state, version, time + 9 * HOUR_MS)).toBe('required');
  });
});
