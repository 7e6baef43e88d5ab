import { existsSync, mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import {
  add,
  has,
  isReady,
  joining,
  withTestCluster,
  type TestCluster,
} from '../../../../testutils/fixtures/servers.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { freePort } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { COPY_MARK, MANIFEST } from '../../archive/object-names.ts';
import { archiveFiles } from '../../archive/open-archive.ts';
import { type ServerOptions } from '../../api/server.ts';
import { stateOf } from './directory-state.ts';

async function archivedLog({ start }: TestCluster) {
  const store = memoryObjectStore();
  const archive = { store, everyMs: 20 };
  const server = await start('old', { archive });
  await until('it is added', async () => (await add(server, 'one')).status === 201);
  await until('it is archived', () => manifestIn(store)?.size === 1);
  return { store, archive, server };
}

it('refuses to create a log beside an archived one, and writes nothing', () =>
  withTestCluster(async (cluster) => {
    const { store, archive, server } = await archivedLog(cluster);
    await cluster.stop(server);
    const path = join(cluster.path, 'a');
    mkdirSync(join(path, 'lost+found'), { recursive: true });
    async function expectRefusal(message: RegExp, more: Partial<ServerOptions> = {}): Promise<void> {
      store.calls.length = 0;
      await expect(cluster.start('a', { archive, ...more })).rejects.toThrow(message);
      expect(readdirSync(path)).toEqual(['lost+found']);
      expect(store.calls.filter(({ method }) => method !== 'get' && method !== 'list')).toEqual([]);
    }
    await expectRefusal(/holds the log log$/);
    await expectRefusal(/holds the log log$/, { logKeyPath: undefined });
    const addresses = [`127.0.0.1:${await freePort()}`];
    await expectRefusal(/holds the log log$/, { join: { addresses, isTls: false, foundsAfterMs: 10 } });
    await recoverIn(cluster, 'old', { archive: store });
    await expectRefusal(/holds the log log\/2, under another signing key/);
    await expectRefusal(/holds the log log\/2$/, newKey(cluster));
    store.content.set(MANIFEST, Uint8Array.of(0xff));
    await expectRefusal(/already holds/);
    store.content.delete(MANIFEST);
    await expectRefusal(/already holds/);
    store.content.set(COPY_MARK, new Uint8Array(0));
    await expectRefusal(/is a copy/);
  }));

it.each(['get', 'list'])('creates nothing until the archive has answered a %s', (failing) =>
  withTestCluster(async ({ start, path }) => {
    const store = memoryObjectStore();
    const archive = { store, everyMs: 20 };
    const stop = new AbortController();
    let failures = 0;
    store.onCall = ({ method }) => {
      if (method !== failing || ++failures > 3) return undefined;
      if (failures === 2) stop.abort();
      return 'lost';
    };
    await expect(start('a', { archive, signal: stop.signal })).rejects.toThrow('aborted');
    expect(existsSync(join(path, 'a'))).toBe(false);
    const server = await start('a', { archive });
    await until('it is added', async () => (await add(server, 'one')).status === 201);
  }),
);

it('joins a cluster whose archive has the log', () =>
  withTestCluster(async (cluster) => {
    const { archive, server } = await archivedLog(cluster);
    const b = await cluster.start('b', { archive, ...joining(server) });
    await until('b has the log', () => isReady(b) && has(b, 'one'));
  }));

it('neither serves nor locks the directory at any step of a recovery', () =>
  withTestCluster(async (cluster) => {
    const { store, archive, server } = await archivedLog(cluster);
    await cluster.stop(server);
    const path = join(cluster.path, 'a');
    const outcomes = new Set<string>();
    let restarts = Promise.resolve();
    async function restart(): Promise<void> {
      outcomes.add(`${stateOf(path)}: ${await codeOfPromise(cluster.start('a', { archive }))}`);
    }
    const watched = memoryObjectStore(store.content);
    watched.onCall = () => (restarts = restarts.then(restart)).then(() => undefined);
    await recoverIn(cluster, 'a', { from: archiveFiles(watched), archive: watched, acceptsDataLoss: true });
    const files = () =>
      readdirSync(path, { recursive: true, encoding: 'utf8' }).map((name) => [
        name,
        statSync(join(path, name)).mtimeMs,
      ]);
    const before = files();
    await restart();
    expect([...outcomes]).toEqual([
      'undefined: archive-foreign',
      'restoring: node-mismatch',
      'recovered: node-mismatch',
    ]);
    expect(await codeOfPromise(cluster.start('a', { archive, logKeyPath: undefined }))).toBe('key-missing');
    expect(files()).toEqual(before);
    const recovered = await cluster.start('a', { archive, ...newKey(cluster) });
    await until('it is added', async () => (await add(recovered, 'two')).status === 201);
    expect(has(recovered, 'one')).toBe(true);
  }));
