import { once } from 'node:events';
import { existsSync } from 'node:fs';
import fs, { chmod, stat } from 'node:fs/promises';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { memoryFiles } from '../../../testutils/fakes/memory-files.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { type WritableFiles } from '../../storage/archive-files.ts';
import { openDirectory } from './directory.ts';
import { describeFiles, pathsOf } from './files.suite.ts';
import { openBucket } from './s3.ts';

describeFiles('memory', (work) => {
  const files = memoryFiles();
  return work(files, files);
});

describeFiles('a directory', (work) =>
  withTempDir((path) => work(openDirectory(join(path, 'a', 'b')), openDirectory(join(path, 'a', 'b')))),
);

it.each([
  [0o755, ['755', '644', '750', '640']],
  [0o700, ['700', '600', '700', '600']],
])('derives file modes from the top directory and ignores the umask (%#)', (mode, expected) =>
  withTempDir(async (path) => {
    await chmod(path, mode);
    const umask = process.umask(0o077);
    try {
      for (const name of ['tile/0/000', 'private/000/0'])
        await openDirectory(path).put(name, Uint8Array.of(1), 'new');
    } finally {
      process.umask(umask);
    }
    const names = ['tile', 'tile/0/000', 'private', 'private/000/0'];
    const found = await Promise.all(names.map((name) => stat(join(path, name))));
    expect(found.map((one) => (one.mode & 0o777).toString(8))).toEqual(expected);
  }),
);

it.each(['checkpoint', 'notes/one'])('makes a new %s durable after the tiles', (name) =>
  withTempDir(async (path) => {
    const files = openDirectory(path);
    await files.put('tile/0/000', Uint8Array.of(1), 'new');
    const handle = await fs.open(path);
    const prototype = Object.getPrototypeOf(handle) as typeof handle;
    await handle.close();
    const synced: [number, boolean][] = [];
    const original = Object.getOwnPropertyDescriptor(prototype, 'sync')!;
    prototype.sync = async function (this: typeof handle) {
      synced.push([(await this.stat()).ino, existsSync(join(path, name))]);
    };
    await files
      .put(name, Uint8Array.of(1), 'new')
      .finally(() => Object.defineProperty(prototype, 'sync', original));
    expect(synced).toContainEqual([(await stat(join(path, 'tile/0'))).ino, false]);
    expect(synced.at(-1)).toEqual([(await stat(join(path, name, '..'))).ino, true]);
  }),
);

it('removes the temporary copy of a chunk that a crashed writer left', () =>
  withTempDir(async (path) => {
    const [files, chunk] = [openDirectory(path), 'private/payloads/000/0'];
    const temporary = async () => (await fs.readdir(path)).filter((name) => name.startsWith('.new-'));
    const original = fs.rm;
    fs.rm = () => Promise.resolve();
    await files.put(chunk, Uint8Array.of(1), 'new').finally(() => (fs.rm = original));
    expect(await temporary()).toHaveLength(1);
    await files.put(chunk, Uint8Array.of(2), { tag: (await files.get(chunk))!.tag });
    expect(await temporary()).toEqual([]);
  }));

it('lists every file of a directory except dotfiles', () =>
  withTempDir(async (path) => {
    await fs.mkdir(join(path, 'a/old copy'), { recursive: true });
    for (const name of ['.hidden', '0', '0~', 'old copy/0']) await fs.writeFile(join(path, 'a', name), '');
    expect((await pathsOf(openDirectory(path).list('a/'))).sort()).toEqual(['a/0', 'a/0~', 'a/old copy/0']);
  }));

describe('the list of a bucket', () => {
  async function listOf(body: string): Promise<string[]> {
    const server = createServer((_request, response) => response.end(body));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const credentials = () => Promise.resolve(undefined);
    const location = { bucket: 'b', prefix: 'p', region: 'r', endpoint, credentials };
    const files = openBucket(location, { isConditional: true });
    return pathsOf(files.list('a/')).finally(() => files.close().then(() => server.close()));
  }

  it('has every object except dotfiles and folder markers', async () => {
    const keys = ['', '.hidden', '0', '0 (1)', 'b/'].map((name) => `<Key>p/a/${name}</Key>`);
    expect(await listOf(`<ListBucketResult>${keys.join('')}</ListBucketResult>`)).toEqual(['a/0', 'a/0 (1)']);
  });

  it.each([
    '<html></html>',
    '<ListBucketResult><Key>p/a/0</Key>',
    '<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>',
  ])('is rejected if it is %s', (body) =>
    expect(listOf(body)).rejects.toMatchObject({ code: 'store-failed' }),
  );
});

describe('a symbolic link in a directory', () => {
  const bytes = Uint8Array.of(1);
  const write = (files: WritableFiles) => files.put('notes/one', bytes, 'new');

  it.each<[string, string, (files: WritableFiles) => Promise<unknown>]>([
    ['next', 'key', (files) => files.get('next')],
    ['private', '', (files) => files.get('private/key')],
    ['notes', '', write],
    ['notes', '', (files) => files.remove('notes/key')],
    ['tile', '', (files) => files.put('tile/0/000', bytes, 'new')],
    ['tile', '', (files) => files.get('tile/key')],
    ['.lock', 'key', write],
    ['.lock', 'missing', write],
  ])('is not followed at %s (%#)', (link, target, operation) =>
    withTempDir(async (path) => {
      const [archive, outside] = [join(path, 'archive'), join(path, 'outside')];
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
      const files = openDirectory(join(path, 'archive'));
      await files.put('tile/0/000', bytes, 'new');
      await fs.rename(join(path, 'archive/tile'), join(path, 'outside'));
      await fs.symlink(join(path, 'outside'), join(path, 'archive/tile'));
      await expect(files.put('tile/0/001', bytes, 'new')).rejects.toMatchObject({ code: 'store-failed' });
      expect(await fs.readdir(join(path, 'outside/0'))).toEqual(['000']);
    }));

  it('may name the archive itself', () =>
    withTempDir(async (path) => {
      await fs.mkdir(join(path, 'archive'));
      await fs.symlink('archive', join(path, 'link'));
      const files = openDirectory(join(path, 'link'));
      await write(files);
      expect((await files.get('notes/one'))?.bytes).toEqual(bytes);
      await files.remove('notes/one');
    }));
});
