import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readNodeOptions, type StartFlags } from './flags.ts';

it.each([
  ['disk/data', 'link'],
  ['link/data', 'disk'],
])('rejects --path %s inside --raftpath %s through a symbolic link', async (path, raftpath) => {
  const root = await mkdtemp(join(tmpdir(), 'qed-flags-'));
  try {
    await mkdir(join(root, 'disk'));
    await symlink('disk', join(root, 'link'));
    const flags = { path: join(root, path), raftpath: join(root, raftpath) } as StartFlags;
    await expect(readNodeOptions(flags)).rejects.toThrow('must not be or contain the data directory');
  } finally {
    await rm(root, { recursive: true });
  }
});

describe('etcd endpoints', () => {
  const read = (endpoints: string, more = {}) =>
    readNodeOptions({
      path: 'data',
      'archive-every': '1s',
      'etcd-endpoints': [endpoints],
      ...more,
    } as unknown as StartFlags);

  it.each(['http://etcd:2379', 'etcd:2379', 'https://a:2379,HTTP://10.0.0.1:2379'])(
    'rejects %s without --etcd-allow-http',
    async (endpoints) => {
      await expect(read(endpoints)).rejects.toThrow('does not use TLS');
      expect((await read(endpoints, { 'etcd-allow-http': true })).etcd).toBeDefined();
    },
  );

  it.each(['https://etcd:2379', 'http://127.0.0.1:2379'])('accepts %s', async (endpoint) =>
    expect((await read(endpoint)).etcd?.endpoints).toEqual([endpoint]),
  );
});
