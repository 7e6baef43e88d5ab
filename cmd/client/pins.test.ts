// Clients that share a pins file compare their heads, also if they run at the same time.
import { readdirSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { addRotate } from '../rotate.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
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
