import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readListeners, readNodeOptions, readSoleWriter, type StartFlags } from './flags.ts';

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

it('has a public listener only with --public-addr, and never on another port', () => {
  const read = (flags: object) => readListeners(flags as StartFlags, { keys: [] }).public;
  expect(read({})).toBeUndefined();
  expect(read({ 'public-addr': ':8880' })).toMatchObject({
    address: { port: 8880 },
    allowPortFallback: false,
  });
  expect(() => read({ 'public-addr': '8880' })).toThrow('--public-addr: "8880" is not an address');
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

describe('--sole-writer', () => {
  const usual = {
    'sole-writer': true,
    archive: 's3://audit/log',
    'private-key': 'key.pem',
    'archive-every': '5s',
  };
  const read = (more: object, env = {}) =>
    readSoleWriter({ ...usual, ...more } as unknown as StartFlags, env);

  it("takes the command of a recovery from the service's definition", () => {
    expect(read({}, { QED_RECOVER_COMMAND: './recover' })).toEqual({ recoverCommand: './recover' });
    expect(read({ 'sole-writer': undefined })).toBeUndefined();
  });

  it.each([
    [{ 'join-addr': [':8700'] }, 'cannot be combined'],
    [{ engine: 'etcd' }, 'cannot be combined'],
    [{ archive: 'none' }, 'requires --archive'],
    [{ 'private-key': undefined }, 'requires --archive and --private-key'],
    [{ 'archive-every': '61s' }, 'at most 60 s'],
  ])('refuses %j', (more, message) => {
    expect(() => read(more)).toThrow(message);
  });
});
