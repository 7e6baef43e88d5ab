// Clients that share a pins file compare their heads, also if they run at the same time.
import { readdirSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { addClient } from '../client.ts';
import { addRotate } from '../rotate.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { disksOf, openTestSeries } from '../../testutils/fixtures/series.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { openTestApi } from '../../testutils/fixtures/test-node.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { runClient, runCommand } from '../../testutils/fixtures/run-client.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { API_KEY, withTestServer, type TestServer } from '../../testutils/fixtures/test-server.ts';
import { createClient, type Client } from '../../src/client/client.ts';
import { type SavedHead } from '../../src/client/verified-head.ts';
import { formatPrivateKey } from '../../src/crypto/keys.ts';
import { openPins } from '../../src/tools/pinned-keys.ts';

/** Returns a client that has loaded the stored head. */
async function open({ url, vkey }: TestServer, directory?: string): Promise<Client> {
  const headStore = directory ? openPins(join(directory, 'pins.json')).headStore(vkey) : undefined;
  const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY, headStore });
  await client.head();
  return client;
}

async function rotate(log: TestServer, seed: number): Promise<void> {
  const key = formatPrivateKey(keyOfSeed(seed));
  writeFileSync(join(dirname(log.logKeyPath), 'key-2.pem'), key, { mode: 0o600 });
  await runCommand(addRotate, ['rotate', '--stolen', '--mgmt-endpoint', log.url, '-k', API_KEY]);
}

it.each([false, true])('rejects a fork of a head stored meanwhile; rotated: %s', (isRotated) =>
  withTestServer((log) =>
    withTestServer(async (fork) => {
      const { directory } = log;
      const running = await open(fork, directory);
      await (await open(log, directory)).add('real');
      await (await open(fork)).addBulk(['a', 'b', 'c']);
      if (isRotated) {
        await Promise.all([rotate(log, 2), rotate(fork, 3)]);
        await (await open(log, directory)).snapshot();
      }
      for (const _retry of [0, 1])
        expect(await codeOfPromise(running.snapshot())).toBe('consistency-mismatch');
      expect((await (await open(log, directory)).snapshot()).verified).toBe(true);
    }),
  ),
);

it('rejects a head if one of another key of the log was stored meanwhile', () =>
  withTestServer((log) =>
    withTestServer(async (thief) => {
      await Promise.all([(await open(log)).add('real'), (await open(thief)).add('forged')]);
      await rotate(log, 2);
      const { vkey } = await (await open(log)).info();
      const running = await open(thief, log.directory);
      await (await open({ ...log, vkey }, log.directory)).snapshot();
      expect(await codeOfPromise(running.snapshot())).toBe('vkey-unknown');
    }),
  ));

it('lets clients of an honest log take turns, across a rotation and a stale lock', () =>
  withTestServer(async (log) => {
    const lock = join(log.directory, 'pins.json.00000000.new');
    writeFileSync(lock, '');
    utimesSync(lock, 0, 0);
    const clients = await Promise.all([0, 1, 2].map(() => open(log, log.directory)));
    for (const round of [0, 1, 2, 3]) {
      if (round === 2) await rotate(log, 2);
      const added = await Promise.all(clients.map((client, i) => client.add(`${round} ${i}`)));
      expect(added.map(({ verified }) => verified)).toEqual([true, true, true]);
    }
    expect(await (await open(log, log.directory)).head()).toMatchObject({ snapshot: { version: 12 } });
  }));

it('does not let a suspended command write after its lock was taken over', () =>
  withTempDir(async (directory) => {
    const path = join(directory, 'pins.json');
    const heads = openPins(path).headStore('log');
    const suspended = {
      toJSON() {
        for (const name of readdirSync(directory)) utimesSync(join(directory, name), 0, 0);
        void heads.save({ checkpoint: 'verified meanwhile' } as SavedHead);
        return { checkpoint: 'never compared' };
      },
    };
    expect(() => heads.save(suspended as unknown as SavedHead)).toThrow('could not be written');
    expect(await heads.load()).toEqual({ checkpoint: 'verified meanwhile' });
    expect(readdirSync(directory)).toEqual(['pins.json']);
  }));

it('writes through a symbolic link', () =>
  withTempDir(async (directory) => {
    const [path, link] = [join(directory, 'pins.json'), join(directory, 'link')];
    openPins(path).pin(['a'], 'log');
    symlinkSync(path, link);
    await openPins(link)
      .headStore('log')
      .save({ checkpoint: 'shared' } as SavedHead);
    expect(await openPins(path).headStore('log').load()).toEqual({ checkpoint: 'shared' });
  }));

it('compares the heads that are stored under two keys of a log', () =>
  withTestServer((log) =>
    withTestServer(async (fork) => {
      await Promise.all([(await open(log)).add('real'), (await open(fork)).addBulk(['a', 'b'])]);
      await Promise.all([rotate(log, 2), rotate(fork, 2)]);
      const { vkey } = await (await open(log)).info();
      await (await open({ ...log, vkey }, log.directory)).snapshot();
      expect(await codeOfPromise((await open(fork, log.directory)).snapshot())).toBe('consistency-mismatch');
      expect((await (await open(log, log.directory)).snapshot()).verified).toBe(true);
    }),
  ));

it('accepts the old vkey with a head of the new one, if the log proves the rotation', () =>
  withTestServer((log) =>
    withTestServer(async (thief) => {
      await Promise.all([(await open(log)).add('real'), (await open(thief)).add('forged')]);
      await rotate(log, 2);
      const { vkey } = await (await open(log)).info();
      await (await open({ ...log, vkey }, log.directory)).snapshot();
      const flags = ['--vkey', log.vkey, '--pins', join(log.directory, 'pins.json'), '-k', API_KEY];
      expect((await runClient(['list', '-e', thief.url, ...flags])).err).toContain('no proven rotation');
      expect((await runClient(['list', '-e', log.url, ...flags])).exitCode).toBe(0);
    }),
  ));

it('rejects a successor whose stored head is for another key', () =>
  withTempDir(async (configHome) => {
    const series = await openTestSeries();
    try {
      const first = series.logs[0]!;
      await first.add('one');
      const next = await series.rollOver();
      const current = disksOf('example.org/2', 9);
      const real = await openTestApi({ disks: current });
      series.hosts.set('real.example.org', injectTransport(real.app));
      const options = { configHome, network: { transport: series.transport } };
      const run = (...args: string[]) => runCommand(addClient, ['client', ...args], options);
      const { vkey } = current.identity.signer;
      const added = await run(
        'add',
        '--event',
        'x',
        '--no-send-events',
        '-e',
        'http://real.example.org',
        '--vkey',
        vkey,
      );
      await real.close();
      expect(added).toMatchObject({ exitCode: 0 });
      const result = await run(
        'series',
        '--event',
        'x',
        '-e',
        `${first.url},${next.url}`,
        '--vkey',
        first.vkey,
      );
      expect(result).toMatchObject({
        exitCode: 2,
        err: expect.stringContaining('no proven rotation') as string,
      });
    } finally {
      await series.close();
    }
  }));
