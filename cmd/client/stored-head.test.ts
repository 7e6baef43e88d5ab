// Commands compare responses and files with the head that an earlier command has stored.
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runClient, runCommand, runQed } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { clientCommand } from './client.ts';

async function run({ url, vkey }: MemoryServer, ...args: string[]): Promise<string> {
  const ran = await (args[0] === 'search' ? runQed : runClient)([
    ...args,
    '-e',
    url,
    '--vkey',
    vkey,
    '-k',
    API_KEY,
  ]);
  expect(ran).toMatchObject({ exitCode: 0 });
  return ran.out;
}

/** Appends an event and saves each kind of file. Returns the arguments that verify them. */
async function saveFiles(log: MemoryServer, event: string): Promise<readonly string[][]> {
  const path = (kind: string): string => join(log.directory, `${event}.${kind}`);
  await run(log, 'add', '--event', event);
  await run(log, 'membership', '--event', event, '--save', path('json'), '--save-tlog-proof', path('tlog'));
  await run(log, 'search', '--save', path('export'));
  expect(statSync(path('json')).mode & 0o077).toBe(0);
  writeFileSync(path('escaped'), readFileSync(path('json'), 'utf8').replaceAll('—', '\\u2014'));
  return [[path('json')], [path('escaped')], [path('export')], [path('tlog'), '--event', event]];
}

/** Queries a log with the origin of the test server, but another key. */
function getFromOtherKey(configHome: string, ...flags: string[]) {
  const { log, transport, vkey } = logTransport({ seed: 2 });
  log('forged');
  const args = ['client', 'get', '--vkey', vkey, '--no-discover', ...flags];
  return runCommand(clientCommand, args, { configHome, network: { transport } });
}

it('rejects another key of an origin with a stored head, except on loopback or with --forget', () =>
  withMemoryServer(async (log) => {
    const heads = ['--heads', join(log.directory, 'qed', 'heads.json')];
    await run(log, 'add', '--event', 'real', ...heads);
    for (const flags of [heads, ['-e', 'http://log.example']]) {
      const { exitCode, err } = await getFromOtherKey(log.directory, ...flags);
      expect([exitCode, err]).toEqual([2, expect.stringContaining('the stored head is for the key')]);
    }
    const local = await getFromOtherKey(log.directory);
    expect([local.exitCode, local.err]).toEqual([
      0,
      expect.stringContaining('known under another public key'),
    ]);
    expect(await getFromOtherKey(log.directory, ...heads)).toMatchObject({ exitCode: 2 });
    expect(await run(log, 'get', ...heads)).toContain('Version: 0');
    await run(log, 'get', '--forget', ...heads);
    expect(await getFromOtherKey(log.directory, '--forget', ...heads)).toMatchObject({ exitCode: 0 });
  }));

it('stores the head in a cursor that has delivered nothing', () =>
  withMemoryServer((log) =>
    withMemoryServer(async (attacker) => {
      const feed = ['search', 'label:a', '--cursor', join(log.directory, 'cursor')];
      await run(log, 'add', '--event', 'real');
      await run(attacker, 'add', '--event', 'forged', '--label', 'a');
      await run(log, ...feed);
      const ran = await runQed([...feed, '-e', attacker.url, '--vkey', log.vkey, '-k', API_KEY]);
      expect(ran).toMatchObject({
        exitCode: 1,
        err: expect.stringContaining('consistency-mismatch') as string,
      });
      expect(ran.out).not.toContain('forged');
    }),
  ));

it('compares a file with the stored head', () =>
  withMemoryServer((log) =>
    withMemoryServer(async (fork) => {
      const heads = ['--heads', join(log.directory, 'heads.json')];
      const verify = (file: readonly string[]) =>
        runClient(['verify', ...file, '--vkey', log.vkey, ...heads]);
      const [real, forged] = [await saveFiles(log, 'real'), await saveFiles(fork, 'forged')];
      await run(log, 'get', ...heads);
      for (const file of real) expect((await verify(file)).exitCode).toBe(0);
      for (const file of forged) expect((await verify(file)).exitCode).toBe(1);
      expect((await verify(real[0]!)).err).not.toContain('stored head');
      await run(log, 'add', '--event', 'later', ...heads);
      expect((await verify(real[0]!)).err).toMatch(/not checked: .*stored head/);
      for (const file of [...real, ...forged])
        expect(JSON.parse((await verify([...file, '--json'])).out)).toHaveProperty(
          'verdict.notChecked',
          expect.arrayContaining(['consistency with the stored head']),
        );

      await getFromOtherKey(log.directory, '--forget', ...heads);
      const ran = await verify(forged[0]!);
      expect([ran.exitCode, ran.err]).toEqual([2, expect.stringContaining('the stored head is for the key')]);
    }),
  ));

it('names the public key that it takes from a node on loopback, once', () =>
  withMemoryServer(async ({ url, vkey }) => {
    const { err } = await runQed(['rules', 'set', '--preset', 'audit', '-e', url, '-k', API_KEY]);
    expect(err.match(/^No --trust.*/gm)).toEqual([`No --trust: using the node's own public key, ${vkey}`]);
  }));
