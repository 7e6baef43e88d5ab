// Clients that share a heads file compare their heads, also if they run at the same time.
import { readdirSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { createClient, type Client } from '../../src/client/index-node.ts';
import { type SignedSnapshotJson } from '../../src/protocol/proofs/proof.ts';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { parseTrust } from '../../src/verify/trust.ts';
import { EARLIER_ROOTS_MAX, thinRoots } from '../../src/replay/stored-head.ts';
import { forgetHeads, openHeads } from './heads-file.ts';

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
    const [path, link] = [join(directory, 'heads.json'), join(directory, 'link')];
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
