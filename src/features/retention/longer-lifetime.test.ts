// What a change of the lifetime means for the events before it.
import { retentionCommand } from '../../../cmd/retention/retention.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { runCommand } from '../../../testutils/fixtures/run-client.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { SINCE_VERSION } from '../../base/versions.ts';
import { retentionChange } from '../../client/admin/setting-changes.ts';
import { applyChange } from '../../client/admin/submit.ts';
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
const hold = (scope = {}) => set({ hold: true, ...scope });
const lift = (scope = {}) => set({ hold: false, ...scope });
const wait = (hours: number) => () => Promise.resolve((time += hours * HOUR_MS));

beforeEach(async () => {
  time = Date.now();
  api = await openTestApi({ storePayloads: true, now: () => time, api: { access: administrators('k') } });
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
  ['a lowered default that it has left', 'required', [lifetime(5, ALL), wait(3), lift(), lifetime(1, ALL)]],
  ['a second raise', 'required', [lifetime(5), wait(4), lifetime(9), wait(8)]],
  ['a second raise that comes too late', 'deletable', [lifetime(5), wait(5), lifetime(9)]],
  ['a repeated raise', 'required', [lifetime(5), wait(3), lifetime(5), wait(1)]],
  ['the end of a repeated raise', 'deletable', [lifetime(5), wait(3), lifetime(5), wait(2)]],
  ['a raise and another setting', 'required', [lifetime(5), wait(3), set({ minimumAgeMs: 1 })]],
  ['a raise and a lifted hold', 'required', [lifetime(5), wait(3), hold(), lift()]],
  ['a raise that a hold continues', 'required', [lifetime(5), wait(3), hold(ALL), wait(9)]],
  ['a hold that a raise continues', 'required', [hold(ALL), wait(3), lifetime(5), lift(ALL)]],
  ['a hold after the end of a raise', 'optional', [lifetime(5), wait(5), hold()]],
  ['a raise after its expiry', 'deletable', [wait(2), lifetime(FOREVER)]],
  ['a raise that is partly undone', 'required', [lifetime(FOREVER), wait(3), lifetime(5), wait(1)]],
  [
    'the end of a raise that is partly undone',
    'deletable',
    [lifetime(FOREVER), wait(3), lifetime(5), wait(2)],
  ],
  ['a raise that is undone', 'deletable', [wait(1), lifetime(9), wait(1), lifetime(2)]],
  ['a raise that is undone and repeated', 'deletable', [lifetime(9), wait(3), lifetime(2), lifetime(9)]],
  ['a shorter lifetime', 'required', [lifetime(1), wait(1.5)]],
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

it('still allows an erasure', async () => {
  await lifetime(FOREVER)();
  await eraseEvents(api.node, { ranges: [[version, version]], reason: 'request', tenant: 'acme' });
  expect(api.state.payloads.has(version)).toBe(false);
});

it('refuses only a longer lifetime until every node supports it', async () => {
  Object.assign(api.node.cluster, { version: () => SINCE_VERSION.keepUntil - 1 });
  expect((await post({ lifetimeMs: FOREVER })).json()).toMatchObject({ code: 'system-event-rejected' });
  expect(api.node.reader.version).toBe(version);
  for (const step of [hold(), lifetime(2), lifetime(1)])
    expect((await step()).policy).not.toHaveProperty('keepUntil');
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

  /** Makes the node log its next policy with this `keepUntil`. */
  function logNextWith(keepUntil: number | undefined): void {
    const { writer } = api.node;
    const { addSystemEvent } = writer;
    const altered: typeof addSystemEvent = (type, value, ...rest) => {
      Object.assign(writer, { addSystemEvent });
      return addSystemEvent(type, { ...value, keepUntil }, ...rest);
    };
    Object.assign(writer, { addSystemEvent: altered });
  }

  it('says what each change means for earlier events', async () => {
    for (const [line, expected] of [
      ['set --lifetime forever', 'Earlier events that have not expired are kept forever.'],
      ['show', 'Earlier events that have not expired are kept forever.'],
      ['set --lifetime 9h --yes', 'Earlier events are no longer kept forever, but at least until 2'],
      ['set --lifetime 2h --yes', 'Those past their original expiry are deleted now'],
      ['set --lifetime 1h', 'Earlier events keep their expiry.'],
    ] as const) {
      const { exitCode, out } = await run(line);
      expect([exitCode, out]).toEqual([0, expect.stringContaining(expected)]);
    }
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

  it('says how to keep earlier events during an upgrade', async () => {
    Object.assign(api.node.cluster, { version: () => SINCE_VERSION.keepUntil - 1 });
    const { exitCode, err } = await run('set --lifetime 9h');
    expect([exitCode, err]).toEqual([2, expect.stringContaining('qed retention set --hold')]);
    expect(err).not.toContain('may or may not');
  });

  it('does not confirm a date that the node has not logged', async () => {
    logNextWith(time + 1);
    expect((await run('set --lifetime 9h')).exitCode).toBe(2);
  });

  it('reports a raise that extends nothing, which setting the lifetime again repairs', async () => {
    logNextWith(undefined);
    const send = async ({ path }: { readonly path: string }) => {
      const response = await postAs(api, 'k', path, { lifetimeMs: FOREVER });
      const { policy, ...rest } = retentionResponse.parse(response.json());
      return { ...rest, policy: { ...policy, keepUntil: undefined } };
    };
    const client = clientOf(api, { apiKey: 'k' });
    const change = retentionChange(undefined, { lifetimeMs: FOREVER });
    const { verdict } = await applyChange({ client, send, reconnect: () => client }, change);
    expect(verdict).toMatchObject({ status: 'incomplete', checks: [{ code: 'upgrade-required' }] });
    expect((await run('show')).out).toContain('set the lifetime again');
    expect((await run('set --lifetime forever')).out).toContain('are kept forever');
    expect(retentionAt(api.state, version, time + 9 * HOUR_MS)).toBe('required');
  });
});
