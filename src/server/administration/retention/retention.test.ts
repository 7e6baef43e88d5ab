// Retention policies, and the clock on which they depend.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { retentionCommand } from '../../../../cmd/retention/retention.ts';
import {
  memoryObjectStore,
  type MemoryObjectStore,
} from '../../../../testutils/fakes/memory-object-store.ts';
import { administrators, clientOf, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { runCommand } from '../../../../testutils/fixtures/run-client.ts';
import {
  add,
  isReady,
  joining,
  OPERATOR_KEY,
  withTestCluster,
} from '../../../../testutils/fixtures/servers.ts';
import { storeContains } from '../../../../testutils/fixtures/store-contents.ts';
import { testDisks } from '../../../../testutils/fixtures/test-node.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { copyArchive } from '../../archive/copy/copy-archive.ts';
import { QedError } from '../../../core/base/errors.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { SKEW_MS } from '../../../core/protocol/limits.ts';
import { statusOf } from '../../api/node-status.ts';
import { type Server } from '../../api/server.ts';
import { decodeLogItem } from '../../state/record.ts';
import { trustKey } from '../../../core/verify/trust.ts';
import { eraseEvents } from '../erasure/service.ts';
import { retentionResponse } from './routes.ts';
import { setRetention } from './service.ts';

describe('policies', () => {
  const DAY_MS = 86_400_000;
  /** Longer than the interval of the purge task. */
  const SETTLE_MS = 600;
  let time: number;
  const now = (): number => time;
  beforeEach(() => {
    time = Date.now();
  });

  it('expires only events logged under the policy, and only after the permitted skew', () =>
    withApi({ now }, async (api) => {
      const client = clientOf(api, { now });
      await client.add('before the policy');
      retentionResponse.parse((await postAs(api, '', '/retention', { lifetimeMs: 1_000 })).json());
      await client.add('under the policy');
      time += SKEW_MS;
      await sleep(SETTLE_MS);
      expect(await client.event(2)).toMatchObject({ payloadStatus: 'present' });
      time += 5_000;
      await until('the payload is deleted', () => !api.state.payloads.has(2));
      expect(await client.event(2)).toMatchObject({ payloadStatus: 'expired', verified: true });
      expect(await client.event(0)).toMatchObject({ payloadStatus: 'present' });
      expect(await client.membership('under the policy')).toMatchObject({ exists: true, version: 2 });
    }));

  it('deletes nothing until a cutoff commits, and obeys a hold that is ordered before it', () =>
    withApi({ now }, async (api) => {
      await setRetention(api.node, { lifetimeMs: 1_000 });
      await clientOf(api, { now }).add('held');
      const { submit } = api.engine;
      const delayed: Uint8Array[] = [];
      const delay = (record: Uint8Array) =>
        'cutoff' in decodeLogItem(record) ? delayed.push(record) > 0 : submit(record);
      Object.assign(api.engine, { submit: delay });
      time += DAY_MS;
      await until('a cutoff is proposed', () => delayed.length > 0);
      await setRetention(api.node, { hold: true });
      Object.assign(api.engine, { submit });
      submit(delayed[0]!);
      await until('expiry has run', () => !api.state.maintenance.isExpiryDue(time));
      expect(api.state.payloads.has(1)).toBe(true);
      await setRetention(api.node, { hold: false });
      await until('the payload is deleted', () => !api.state.payloads.has(1));
    }));

  it('reports a failing deletion as a metric', () =>
    withApi({ now }, async (api) => {
      const failing = () => api.metrics.registry.getSingleMetricAsString('qed_purge_failing');
      await setRetention(api.node, { lifetimeMs: 1_000 });
      await clientOf(api, { now }).add('expires');
      expect(await failing()).toMatch(/ 0$/);
      Object.assign(api.engine, { submit: () => false });
      time += DAY_MS;
      await until('the failure is reported', async () => (await failing()).endsWith(' 1'));
    }));

  it('reports expired payloads that an unhealthy node keeps as a metric', () =>
    withApi({ now }, async (api) => {
      const isReported = async () =>
        (await api.metrics.registry.getSingleMetricAsString('qed_purge_failing')).endsWith(' 1');
      await setRetention(api.node, { lifetimeMs: 1_000 });
      await clientOf(api, { now }).add('expires');
      api.node.health.reportWriteFailure(new QedError('store-failed', 'the disk is full'));
      time += DAY_MS;
      await until('the skipped expiry is reported', isReported);
      expect(api.state.payloads.has(1)).toBe(true);
    }));

  it('rejects an erasure under a hold, and for seven days after the minimum age is lowered', () =>
    withApi({ now }, async (api) => {
      const erase = () => codeOfPromise(eraseEvents(api.node, { ranges: [[0, 0]], reason: 'r' }));
      await clientOf(api, { now }).add('a');
      for (const change of [
        { hold: true },
        { hold: false, minimumAgeMs: 90 * DAY_MS },
        { minimumAgeMs: 0 },
      ]) {
        await setRetention(api.node, change);
        expect(await erase()).toBe('system-event-rejected');
      }
      time += 7 * DAY_MS;
      expect(await erase()).toBe('accepted');
    }));

  it.each([undefined, 'acme'])(
    'merges concurrent partial changes, and keeps only its own hold: tenant %s',
    (tenant) =>
      withApi({}, async ({ node }) => {
        await setRetention(node, { tenant: 'other', hold: false });
        const changes = [{ hold: true }, { tenant, lifetimeMs: 2 }, { tenant, minimumAgeMs: 1 }];
        const results = await Promise.all(changes.map((change) => setRetention(node, change)));
        expect(node.reader.version).toBe(4);
        expect(results.find(({ version }) => version === 4)?.policy).toEqual({
          hold: tenant === undefined,
          lifetimeMs: 2,
          minimumAgeMs: 1,
        });
      }),
  );

  it('sets policies from the command line, and shows them verified', () =>
    withApi({ api: { access: administrators('ada') } }, async ({ app, node }) => {
      const url = await app.listen({ host: '127.0.0.1', port: 0 });
      const run = (line: string) =>
        runCommand(retentionCommand, ['retention', ...line.split(' '), '-e', url, '-k', 'ada']);
      const show = async (flags = ''): Promise<unknown> =>
        JSON.parse((await run(`show --json --vkey ${node.identity.signer.vkey}${flags}`)).out);
      for (const line of ['set', 'set --lifetime 1', 'set --lifetime 0d'])
        expect((await run(line)).exitCode).toBe(64);
      expect((await run('set --lifetime 365d --minimum-age 90d')).exitCode).toBe(0);
      await run('set --tenant acme --lifetime forever --minimum-age 0');
      expect((await run('set --hold')).out).toMatch(/these IDs keep their own .*: [0-9a-f]{32}\n/);
      const held = { lifetimeMs: 365 * DAY_MS, minimumAgeMs: 90 * DAY_MS, hold: true };
      expect(await show()).toMatchObject({
        verified: true,
        policy: held,
        history: [{ version: 0, writer: 'local:ada' }, { version: 3 }],
      });
      expect(await show(' --tenant other')).toMatchObject({ verified: true, policy: held });
      expect(await show(' --tenant acme')).toMatchObject({
        verified: true,
        policy: { lifetimeMs: 0, minimumAgeMs: 0, hold: false },
        minimumAgeInForceMs: 90 * DAY_MS,
        heldBy: 3,
      });
      expect((await run('set --tenant other --lifetime 400d')).exitCode).toBe(0);
      await run('set --no-hold');
      expect(await show(' --tenant other')).toMatchObject({ heldBy: null, logWideHolds: [{ hold: false }] });
      expect((await run(`show --vkey ${testDisks().identity.signer.vkey}`)).exitCode).toBe(1);
    }));
});

describe('a clock jump', () => {
  const YEAR_MS = 365 * 86_400_000;
  const isIn = (store: MemoryObjectStore) => storeContains(store, 'payment');
  const isOn = async ({ node }: Server) => (await node.reader.payloads([1]))[0] !== undefined;

  it('deletes nothing from any node or archive after a start a year ahead, until one confirmation', () =>
    withTestCluster(async ({ start, stop }) => {
      let ahead = 0;
      const now = () => Date.now() + ahead;
      const store = memoryObjectStore();
      const copy = memoryObjectStore();
      const options = { now, archive: { store, everyMs: 50 } };
      const first = await start('a', options);
      await until('a is ready', () => isReady(first));
      await setRetention(first.node, { lifetimeMs: YEAR_MS / 2 });
      await add(first, 'payment');
      await stop(first);

      ahead = YEAR_MS;
      const a = await start('a', options);
      await until('a is ready', () => isReady(a));
      expect((await add(a, 'dated a year ahead')).status).toBe(201);
      const b = await start('b', { ...options, ...joining(a) });
      await until('b has the log', () => isReady(b));
      const trust = trustKey(a.node.identity.signer.verifier);
      const backUp = () => copyArchive({ from: store, to: copy, trust, now });
      await backUp();
      const copies = async () => [await isOn(a), await isOn(b), isIn(store), isIn(copy)];
      for (const { node } of [a, b])
        expect([await node.expiryCutoff(), node.clock.error()?.code]).toEqual([0, 'clock-wrong']);
      expect(await copies()).toEqual([true, true, true, true]);

      await b.node.clock.confirm(now());
      await until('every copy expires', async () => {
        await backUp();
        return !(await copies()).includes(true);
      });
    }));

  it('dates events correctly during a jump, and confirms only a clock that the caller shares', () =>
    withTestCluster(async ({ start, stop, path }) => {
      let ahead = 0;
      const options = { now: () => Date.now() + ahead };
      let server = await start('a', options);
      const confirm = async () =>
        (
          await runCommand(retentionCommand, [
            'retention',
            'confirm-clock',
            '--date',
            new Date().toISOString().slice(0, 10),
            '-e',
            server.addresses.httpAddr!,
            '-k',
            OPERATOR_KEY,
          ])
        ).exitCode;
      expect(await confirm()).toBe(0);
      ahead = YEAR_MS;
      for (const version of [0, 1]) {
        expect((await add(server, 'during')).status).toBe(201);
        expect(server.node.reader.entry(version).time).toBeLessThan(Date.now() + 60_000);
        expect(await confirm()).not.toBe(0);
        await stop(server);
        // Like a recovery from an archive.
        if (version === 1) await rm(join(path, 'a', 'clock.json'));
        server = await start('a', options);
        await until('it is ready', () => isReady(server));
        expect(await server.node.expiryCutoff()).toBe(0);
      }
      ahead = 0;
      await until('expiry resumes', async () => (await server.node.expiryCutoff()) > 0);
    }));

  it('erases nothing while the clock or the log is ahead, and reports both', () =>
    withTestCluster(async ({ start }) => {
      let ahead = 0;
      const server = await start('a', { now: () => Date.now() + ahead });
      const { node } = server;
      await until('it is ready', () => isReady(server));
      await setRetention(node, { minimumAgeMs: YEAR_MS / 100 });
      await add(server, 'payment');
      const attempt = async () => [
        await codeOfPromise(eraseEvents(node, { ranges: [[1, 1]], reason: 'on request' })),
        (await statusOf(node, { software: '' })).warnings[0]?.message,
      ];
      ahead = YEAR_MS / 20;
      const during = await attempt();
      await add(server, 'dated ahead');
      ahead = 0;
      expect([during, await attempt()]).toEqual([
        ['clock-wrong', expect.stringContaining('expiry is paused')],
        ['clock-wrong', expect.stringContaining('the log is dated in the future')],
      ]);
      expect(await isOn(server)).toBe(true);
    }));

  it('confirms no shared clock unless the administrator states its date', () =>
    withTestCluster(async ({ start }) => {
      const { addresses } = await start('a');
      const words = ['retention', 'confirm-clock', '-e', addresses.httpAddr!, '-k', OPERATOR_KEY];
      for (const date of [[], ['--date', '2025-01-01'], ['--date', 'today']]) {
        const { exitCode, err } = await runCommand(retentionCommand, [...words, ...date]);
        expect(exitCode).not.toBe(0);
        expect(err).toMatch(/clock shows \d{4}-.*permanently deletes/s);
      }
    }));
});
