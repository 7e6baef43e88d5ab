// A file that only a retired key has signed is never verified without a proof that it is a prefix.
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { formatPrivateKey } from '../../src/crypto/keys.ts';
import { runClient, runCommand } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withTestServer, type TestServer } from '../../testutils/fixtures/test-server.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { addClient } from '../client.ts';
import { addRotate } from '../rotate.ts';

async function run({ url, vkey }: TestServer, ...args: string[]): Promise<string> {
  const ran = await runClient([...args, '-e', url, '--vkey', vkey, '-k', API_KEY]);
  expect(ran).toMatchObject({ exitCode: 0 });
  return ran.out;
}

/** Appends an event and saves each kind of file. Returns the arguments that verify them. */
async function saveFiles(log: TestServer, event: string): Promise<readonly string[][]> {
  const path = (kind: string): string => join(log.directory, `${event}.${kind}`);
  await run(log, 'add', '--event', event);
  await run(log, 'membership', '--event', event, '--save', path('json'), '--save-tlog-proof', path('tlog'));
  await run(log, 'export', '-o', path('export'));
  expect(statSync(path('json')).mode & 0o077).toBe(0);
  writeFileSync(path('escaped'), readFileSync(path('json'), 'utf8').replaceAll('—', '\\u2014'));
  return [[path('json')], [path('escaped')], [path('export')], [path('tlog'), '--event', event]];
}

it('verifies a file of a retired key only if the key file or the log confirms it', () =>
  withTestServer((log) =>
    withTestServer(async (attacker) => {
      const [older, last] = [await saveFiles(log, 'older'), await saveFiles(log, 'last')];
      const forged = [...(await saveFiles(attacker, 'one')), ...(await saveFiles(attacker, 'two'))];
      writeFileSync(join(dirname(log.logKeyPath), 'key-2.pem'), formatPrivateKey(keyOfSeed(2)), {
        mode: 0o600,
      });
      await runCommand(addRotate, ['rotate', '--stolen', '--mgmt-endpoint', log.url, '-k', API_KEY]);
      const keyFile = join(log.directory, 'log.vkey');
      writeFileSync(keyFile, await run(log, 'vkey'));
      await until('the rotation is published', async () =>
        (await (await fetch(`${log.url}/checkpoint`)).text()).includes('\n3\n'),
      );

      const online = ['--confirm-with', log.url];
      for (const [files, flags, exitCode, code] of [
        [last, [], 0, undefined],
        [older, [], 2, 'key-retired'],
        [older, online, 0, undefined],
        [forged, [], 2, 'key-retired'],
        [forged, ['--confirm-with', attacker.url], 2, 'key-retired'],
        [forged, online, 1, 'retired-key-misused'],
      ] as const) {
        for (const file of files) {
          const ran = await runClient(['verify', ...file, '--vkey', keyFile, '--json', ...flags]);
          expect(JSON.parse(ran.out)).toMatchObject(
            code ? { verified: false, error: { code } } : { verified: true },
          );
          expect(ran.exitCode).toBe(exitCode);
        }
      }

      // From here on, the caller passes only the retired key.
      async function verify(file: readonly string[], ...flags: string[]): Promise<object> {
        const args = ['client', 'verify', ...file, '--vkey', attacker.vkey, '--json', ...flags];
        const { out, exitCode } = await runCommand(addClient, args, { configHome: log.directory });
        return { exitCode, ...(JSON.parse(out) as object) };
      }
      const incomplete = (code: string) => ({ exitCode: 2, error: { code } });
      // The source is empty at first, and then has a checkpoint but no rotations.
      const source = ['--confirm-with', attacker.directory];
      expect(await verify(forged[0]!, ...source)).toMatchObject(incomplete('vkey-unknown'));
      writeFileSync(
        join(attacker.directory, 'checkpoint'),
        await (await fetch(`${log.url}/checkpoint`)).text(),
      );
      expect(await verify(forged[0]!, ...source)).toMatchObject(incomplete('vkey-unknown'));
      expect(await verify(older[0]!, ...online)).toMatchObject({ exitCode: 0 });

      // A client of a remote log records the rotation in the default pins.
      await run(log, 'get', '--pins', join(log.directory, 'qed', 'pins.json'));
      expect(await verify(forged[0]!)).toMatchObject(incomplete('key-retired'));
      expect(await verify(older[0]!, ...online)).toMatchObject({ exitCode: 0 });
    }),
  ));

/** Returns the new vkey, and a file with it and the rotation. */
async function rotate(log: TestServer, seed: number): Promise<readonly [string, string]> {
  const key = formatPrivateKey(keyOfSeed(seed));
  writeFileSync(join(dirname(log.logKeyPath), 'key-2.pem'), key, { mode: 0o600 });
  await runCommand(addRotate, ['rotate', '--stolen', '--mgmt-endpoint', log.url, '-k', API_KEY]);
  const [text, file] = [await run(log, 'vkey'), join(log.directory, 'log.vkey')];
  writeFileSync(file, text);
  return [text.split('\n')[0]!, file];
}

/** Forwards requests, but removes the signatures of the given key from checkpoints. */
async function withoutSignatures(log: TestServer, vkey: string, work: (url: string) => Promise<void>) {
  const strip = (name: string, value: unknown) =>
    name === 'checkpoint' && typeof value === 'string'
      ? value.replaceAll(/^— \S+ (\S+)\n/gm, (line, signature: string) =>
          Buffer.from(signature, 'base64').toString('hex', 0, 4) === vkey.split('+')[1] ? '' : line,
        )
      : value;
  const server = createServer((request, reply) => {
    void readText(request).then(async (body) => {
      const headers = { 'api-key': API_KEY, 'content-type': 'application/json' };
      const response = await fetch(log.url + request.url!, {
        headers,
        ...(body && { method: 'POST', body }),
      });
      reply.writeHead(response.status, { 'content-type': 'application/json' });
      return reply.end(JSON.stringify(await response.json(), strip));
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  try {
    await work(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  } finally {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  }
}

it('prints only the current key and its whole chain if a proxy hides a signature', () =>
  withTestServer(async (log) => {
    const old = log.vkey;
    await run(log, 'add', '--event', 'a');
    writeFileSync(join(dirname(log.logKeyPath), 'key-2.pem'), formatPrivateKey(keyOfSeed(2)), {
      mode: 0o600,
    });
    await runCommand(addRotate, ['rotate', '--mgmt-endpoint', log.url, '-k', API_KEY]);
    const next = (await run(log, 'vkey')).split('\n')[0]!;
    const print = (url: string, vkey: string) =>
      runClient(['vkey', '-e', url, '--vkey', vkey, '--no-discover', '--json']);
    await withoutSignatures(log, next, async (url) => {
      const { exitCode, out } = await print(url, old);
      expect([exitCode, JSON.parse(out)]).toMatchObject([2, { error: { code: 'key-retired' } }]);
    });
    await withoutSignatures(log, old, async (url) => {
      const { exitCode, out } = await print(url, next);
      expect([exitCode, JSON.parse(out)]).toMatchObject([0, { vkey: next, earlier: [old] }]);
    });
  }));

it('keeps the stored head when the user passes the new vkey', () =>
  withTestServer((log) =>
    withTestServer(async (fork) => {
      const pins = ['--pins', join(log.directory, 'pins.json')];
      const get = async ({ url }: TestServer, vkey: string, ...flags: string[]) =>
        (await runClient(['get', '-e', url, '--vkey', vkey, '-k', API_KEY, ...pins, ...flags])).exitCode;
      await run(log, 'add', '--event', 'real', ...pins);
      await run(fork, 'add', '--event', 'forged');
      const [[next], [forged, file]] = [await rotate(log, 2), await rotate(fork, 3)];
      expect([await get(fork, forged), await get(fork, file)]).toEqual([1, 1]);
      expect((await runClient(['series', '-e', fork.url, '--vkey', file, ...pins])).exitCode).toBe(2);
      expect(await get(log, next)).toBe(0);
      expect(await get(fork, forged)).not.toBe(0);
      expect(await get(fork, forged, '--forget')).toBe(0);
    }),
  ));

it('remembers a rotation in a cursor that has delivered nothing', () =>
  withTestServer((log) =>
    withTestServer(async (attacker) => {
      const tail = ['tail', '--label', 'a', '--cursor', join(log.directory, 'cursor')];
      await run(log, 'add', '--event', 'real');
      await run(attacker, 'add', '--event', 'forged', '--label', 'a');
      await rotate(log, 2);
      await run(log, ...tail);
      const ran = await runClient([...tail, '-e', attacker.url, '--vkey', log.vkey, '-k', API_KEY]);
      expect(ran).toMatchObject({ exitCode: 2, err: expect.stringContaining('key-retired') as string });
      expect(ran.out).not.toContain('forged');
    }),
  ));

it('compares a file with the stored head', () =>
  withTestServer((log) =>
    withTestServer(async (fork) => {
      const pins = ['--pins', join(log.directory, 'pins.json')];
      const verify = (file: readonly string[]) => runClient(['verify', ...file, '--vkey', log.vkey, ...pins]);
      const [real, forged] = [await saveFiles(log, 'real'), await saveFiles(fork, 'forged')];
      await run(log, 'get', ...pins);
      for (const file of real) expect((await verify(file)).exitCode).toBe(0);
      for (const file of forged) expect((await verify(file)).exitCode).toBe(1);
      expect((await verify(real[0]!)).out).not.toContain('stored head');
      await run(log, 'add', '--event', 'later', ...pins);
      expect((await verify(real[0]!)).out).toMatch(/Not checked: .*stored head/);
      for (const file of [...real, ...forged])
        expect(JSON.parse((await verify([...file, '--json'])).out)).toHaveProperty(
          'verdict.notChecked',
          expect.arrayContaining(['consistency with the stored head']),
        );

      // A client that has only ever used the new key stores no rotation.
      const [next] = await rotate(log, 2);
      await run({ ...log, vkey: next }, 'get', '--forget', ...pins);
      const ran = await verify(forged[0]!);
      expect([ran.exitCode, ran.err]).toEqual([2, expect.stringContaining('no proven rotation')]);
    }),
  ));
