// The heads that commands store, and compare with later.
import { readdirSync, readFileSync, statSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient, type Client } from '../../src/client/index-node.ts';
import { type SignedSnapshotJson } from '../../src/core/protocol/proofs/proof.ts';
import { EARLIER_ROOTS_MAX, thinRoots } from '../../src/server/replay/stored-head.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runClient, runCommand, runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { clientCommand } from './client.ts';
import { forgetHeads, openHeads } from './heads-file.ts';

// Commands compare responses and files with the head that an earlier command has stored.
describe('commands', () => {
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
        const real = await saveFiles(log, 'real');
        const forged = await saveFiles(fork, 'forged');
        await run(log, 'get', ...heads);
        for (const file of real) expect((await verify(file)).exitCode).toBe(0);
        for (const file of forged) expect((await verify(file)).exitCode).toBe(1);
        expect((await verify(real[0]!)).err).not.toContain('stored head');
        await run(log, 'add', '--event', 'later', ...heads);
        expect((await verify(real[0]!)).err).toMatch(/not checked: .*stored head/);
        for (const file of [...real, ...forged])
          expect(JSON.parse((await verify([...file, '--json'])).out)).toHaveProperty(
            'verdict.notChecked',
            expect.arrayContaining(['stored-head']),
          );

        await getFromOtherKey(log.directory, '--forget', ...heads);
        const ran = await verify(forged[0]!);
        expect([ran.exitCode, ran.err]).toEqual([
          2,
          expect.stringContaining('the stored head is for the key'),
        ]);
      }),
    ));

  it('names the public key that it takes from a node on loopback, once', () =>
    withMemoryServer(async ({ url, vkey }) => {
      const { err } = await runQed(['rules', 'set', '--preset', 'audit', '-e', url, '-k', API_KEY]);
      expect(err.match(/^No --trust.*/gm)).toEqual([`No --trust: using the node's own public key, ${vkey}`]);
    }));
});

// Clients that share a heads file compare their heads, also if they run at the same time.
describe('the heads file', () => {
  const TRUST = parseTrust(logTransport().vkey);

  /** Returns a client that has loaded the stored head. */
  async function open({ url, vkey }: MemoryServer, directory?: string): Promise<Client> {
    const headStore = directory ? openHeads(join(directory, 'heads.json'), parseTrust(vkey)) : undefined;
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY, headStore });
    await client.head();
    return client;
  }

  it('rejects a fork of a head stored meanwhile', () =>
    withMemoryServer((log) =>
      withMemoryServer(async (fork) => {
        const { directory } = log;
        const running = await open(fork, directory);
        await (await open(log, directory)).add('real');
        await (await open(fork)).addBulk(['a', 'b', 'c']);
        for (const _retry of [0, 1])
          expect(await codeOfPromise(running.snapshot())).toBe('consistency-mismatch');
        expect((await (await open(log, directory)).snapshot()).verified).toBe(true);
      }),
    ));

  it.each([
    ['another key', 'vkey-unknown'],
    ['its own key', 'note-unsigned'],
  ])("rejects another key's head that was stored meanwhile under %s", (_, code) =>
    withMemoryServer(async (log) => {
      const running = await open(log, log.directory);
      const other = logTransport({ seed: 2 });
      other.log('forged');
      const trust = parseTrust(code === 'vkey-unknown' ? other.vkey : log.vkey);
      const headStore = openHeads(join(log.directory, 'heads.json'), trust);
      await createClient({
        endpoints: [log.url],
        trust: other.vkey,
        transport: other.transport,
        headStore,
      }).snapshot();
      expect(await codeOfPromise(running.add('real'))).toBe(code);
    }),
  );

  it('lets clients of an honest log take turns, despite a stale lock', () =>
    withMemoryServer(async (log) => {
      const lock = join(log.directory, 'heads.json.00000000.new');
      writeFileSync(lock, '');
      utimesSync(lock, 0, 0);
      const clients = await Promise.all([0, 1, 2].map(() => open(log, log.directory)));
      for (const round of [0, 1, 2, 3]) {
        const added = await Promise.all(clients.map((client, i) => client.add(`${round} ${i}`)));
        expect(added.map(({ verified }) => verified)).toEqual([true, true, true]);
      }
      expect(await (await open(log, log.directory)).head()).toMatchObject({ snapshot: { version: 11 } });
    }));

  it('does not let a suspended command write after its lock was taken over', () =>
    withTempDir(async (directory) => {
      const path = join(directory, 'heads.json');
      const heads = openHeads(path, TRUST);
      const suspended = {
        toJSON() {
          for (const name of readdirSync(directory)) utimesSync(join(directory, name), 0, 0);
          void heads.save({ checkpoint: 'verified meanwhile' } as SignedSnapshotJson);
          return { checkpoint: 'never compared' };
        },
      };
      expect(() => heads.save(suspended as unknown as SignedSnapshotJson)).toThrow('could not be written');
      expect(await heads.load()).toEqual({ checkpoint: 'verified meanwhile' });
      expect(readdirSync(directory)).toEqual(['heads.json']);
    }));

  it('writes through a symbolic link', () =>
    withTempDir(async (directory) => {
      const path = join(directory, 'heads.json');
      const link = join(directory, 'link');
      forgetHeads(path, TRUST);
      symlinkSync(path, link);
      await openHeads(link, TRUST).save({ checkpoint: 'shared' } as SignedSnapshotJson);
      expect(await openHeads(path, TRUST).load()).toEqual({ checkpoint: 'shared' });
    }));

  it('keeps a bounded number of earlier roots, more densely near the head', () => {
    const head = 5_000;
    let roots: { size: number }[] = [];
    for (let size = 1; size < head; size++) roots = thinRoots([...roots, { size }], size + 1);
    expect(roots).toHaveLength(EARLIER_ROOTS_MAX);
    for (const lag of [1, 5, 50, 500, 4_000]) {
      const { size } = roots.findLast((root) => root.size <= head - lag)!;
      expect(head - lag - size).toBeLessThan(lag / 4);
    }
  });
});
