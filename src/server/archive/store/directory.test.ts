import { createHook } from 'node:async_hooks';
import { existsSync } from 'node:fs';
import fs, { chmod, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { memoryObjectStore } from '../../../../testutils/fakes/memory-object-store.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { openDirectory } from './directory.ts';
import { collect, describeObjectStore } from './object-store.suite.ts';
import { type ObjectStore } from './object-store.ts';

describeObjectStore('memory', (work) => {
  const store = memoryObjectStore();
  return work(store, store);
});

describeObjectStore('a directory', (work) =>
  withTempDir((path) => work(openDirectory(join(path, 'a', 'b')), openDirectory(join(path, 'a', 'b')))),
);

describe('without hard links, as on exFAT', () => {
  const failLinks = (code: string) =>
    jest.spyOn(fs, 'link').mockRejectedValue(Object.assign(new Error(code), { code }));
  afterEach(() => jest.restoreAllMocks());

  describeObjectStore('a directory', (work) => {
    failLinks('EPERM');
    return withTempDir((path) => work(openDirectory(path), openDirectory(path)));
  });

  it.each(['ENOTSUP', 'ENOSYS', 'EISDIR'])('creates an object after %s, but not after a disk error', (code) =>
    withTempDir(async (path) => {
      const store = openDirectory(path);
      failLinks(code);
      expect(await store.create('entries/1', Uint8Array.of(1))).toBe(true);
      failLinks('EIO');
      await expect(store.create('entries/2', Uint8Array.of(1))).rejects.toThrow('EIO');
      expect(await collect(store.list(''))).toEqual(['entries/1']);
    }),
  );
});

it.each([
  [0o755, ['750', '640']],
  [0o700, ['700', '600']],
])('derives file modes from the top directory and ignores the umask (%#)', (mode, expected) =>
  withTempDir(async (path) => {
    await chmod(path, mode);
    const umask = process.umask(0o077);
    try {
      await openDirectory(path).create('payloads/1', Uint8Array.of(1));
    } finally {
      process.umask(umask);
    }
    const names = ['payloads', 'payloads/1'];
    const found = await Promise.all(names.map((name) => stat(join(path, name))));
    expect(found.map((one) => (one.mode & 0o777).toString(8))).toEqual(expected);
  }),
);

it.each(['create', 'swap'] as const)('syncs a new folder and its entry in %s', (method) =>
  withTempDir(async (path) => {
    const store = openDirectory(path);
    const name = 'state/1';
    const handle = await fs.open(path);
    const prototype = Object.getPrototypeOf(handle) as typeof handle;
    await handle.close();
    const synced: [number, boolean][] = [];
    const original = Object.getOwnPropertyDescriptor(prototype, 'sync')!;
    prototype.sync = async function (this: typeof handle) {
      synced.push([(await this.stat()).ino, existsSync(join(path, name))]);
    };
    await store[method](name, Uint8Array.of(1), undefined).finally(() =>
      Object.defineProperty(prototype, 'sync', original),
    );
    expect(synced).toContainEqual([(await stat(path)).ino, false]);
    expect(synced.at(-1)).toEqual([(await stat(join(path, name, '..'))).ino, true]);
  }),
);

it('removes the temporary files of a crashed writer when it takes over', () =>
  withTempDir(async (path) => {
    const crashed = openDirectory(path);
    const tag = await crashed.swap('manifest', Uint8Array.of(1), undefined);
    const temporary = async () => (await fs.readdir(path)).filter((name) => name.startsWith('.new-'));
    const original = fs.rm;
    fs.rm = () => Promise.resolve();
    await crashed.create('payloads/1', Uint8Array.of(1)).finally(() => (fs.rm = original));
    await openDirectory(path).swap('manifest', Uint8Array.of(2), 'stale');
    expect(await temporary()).toHaveLength(1);
    await openDirectory(path).swap('manifest', Uint8Array.of(2), tag);
    expect(await temporary()).toEqual([]);
  }));

// Each call waits for a turn of the event loop, and an import on a busy host makes those long.
it('writes a large object with as few file system calls as a small one', () =>
  withTempDir(async (path) => {
    const store = openDirectory(path);
    await store.create('payloads/0', Uint8Array.of(1));
    async function countCalls(bytes: number): Promise<number> {
      let calls = 0;
      const hook = createHook({ init: (_id, type) => void (calls += Number(type === 'FSREQPROMISE')) });
      hook.enable();
      await store.create(`payloads/${bytes}`, new Uint8Array(bytes)).finally(() => hook.disable());
      return calls;
    }
    const small = await countCalls(1);
    expect(small).toBeGreaterThan(0);
    expect(await countCalls(4 * 1024 * 1024)).toBe(small);
  }));

it('lists only valid names', () =>
  withTempDir(async (path) => {
    await fs.mkdir(join(path, 'a/old copy'), { recursive: true });
    for (const name of ['.hidden', '0', '0~', 'old copy/0']) await fs.writeFile(join(path, 'a', name), '');
    expect((await collect(openDirectory(path).list('a/'))).sort()).toEqual(['a/0']);
  }));

describe('a symbolic link in a directory', () => {
  const bytes = Uint8Array.of(1);
  const write = (store: ObjectStore) => store.swap('state/one', bytes, undefined);

  it.each<[string, string, (store: ObjectStore) => Promise<unknown>]>([
    ['manifest', 'key', (store) => store.get('manifest')],
    ['payloads', '', (store) => store.get('payloads/key')],
    ['state', '', write],
    ['state', '', (store) => store.remove('state/key')],
    ['entries', '', (store) => store.create('entries/0/000', bytes)],
    ['entries', '', (store) => store.getRange('entries/key', 0, 1)],
    ['.lock', 'key', write],
    ['.lock', 'missing', write],
  ])('is not followed at %s (%#)', (link, target, operation) =>
    withTempDir(async (path) => {
      const archive = join(path, 'archive');
      const outside = join(path, 'outside');
      await fs.mkdir(outside);
      await fs.writeFile(join(outside, 'key'), 'secret');
      await fs.mkdir(join(archive, link, '..'), { recursive: true });
      await fs.symlink(join(outside, target), join(archive, link));
      await expect(operation(openDirectory(archive))).rejects.toMatchObject({ code: 'store-failed' });
      expect(await fs.readdir(outside)).toEqual(['key']);
      expect(await fs.readFile(join(outside, 'key'), 'utf8')).toBe('secret');
    }),
  );

  it('is not followed if it replaces a directory that was written before', () =>
    withTempDir(async (path) => {
      const store = openDirectory(join(path, 'archive'));
      await store.create('entries/0/000', bytes);
      await fs.rename(join(path, 'archive/entries'), join(path, 'outside'));
      await fs.symlink(join(path, 'outside'), join(path, 'archive/entries'));
      await expect(store.create('entries/0/001', bytes)).rejects.toMatchObject({ code: 'store-failed' });
      expect(await fs.readdir(join(path, 'outside/0'))).toEqual(['000']);
    }));

  it('may name the archive itself', () =>
    withTempDir(async (path) => {
      await fs.mkdir(join(path, 'archive'));
      await fs.symlink('archive', join(path, 'link'));
      const store = openDirectory(join(path, 'link'));
      await write(store);
      expect((await store.get('state/one'))?.bytes).toEqual(bytes);
      await store.remove('state/one');
    }));
});
