import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { retentionCommand } from '../../../cmd/retention/retention.ts';
import { memoryObjectStore, type MemoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { storeContains } from '../../../testutils/fixtures/store-contents.ts';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { runCommand } from '../../../testutils/fixtures/run-client.ts';
import { add, isReady, joining, OPERATOR_KEY, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { copyArchive } from '../../archive/copy/copy-archive.ts';
import { trustKey } from '../../verify/trust.ts';
import { type Server } from '../../server/server.ts';
import { statusOf } from '../../server/node-status.ts';
import { eraseEvents } from '../erasure/service.ts';
import { setRetention } from './service.ts';

const YEAR_MS = 365 * 86_400_000;
const isIn = (store: MemoryObjectStore) => storeContains(store, 'payment');
const isOn = async ({ node }: Server) => (await node.reader.payloads([1]))[0] !== undefined;

it('deletes nothing from any node or archive after a start a year ahead, until one confirmation', () =>
  withTestCluster(async ({ start, stop }) => {
    let ahead = 0;
    const now = () => Date.now() + ahead;
    const [store, copy] = [memoryObjectStore(), memoryObjectStore()];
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
