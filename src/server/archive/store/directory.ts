// Directory backend. A new file is written to a temporary name, synced and hard-linked into place,
// which is atomic and never overwrites. A swap takes a lock that is released on process exit.
// A file system without hard links, such as exFAT, gets its new files by a rename under that lock.
// The owner of an archive is not trusted, so symbolic links below the top directory are rejected.
import { randomUUID } from 'node:crypto';
import fs from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { renameDurably, syncDirectory, writeAll } from '../../../core/base/atomic-file.ts';
import { nodeClock } from '../../../core/base/clock.ts';
import { QedError } from '../../../core/base/errors.ts';
import { fieldOf } from '../../../core/base/json.ts';
import { makeDirectory } from '../../../core/base/make-directory.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { diskError } from '../../storage/disk.ts';
import { createIoLimit } from './io-limit.ts';
import { checkName, isObjectName, OBJECT_BYTES_MAX, type ObjectStore } from './object-store.ts';
import { openUnlinked, tryLock, withSafePath } from './untrusted-paths.ts';

const TEMP_PREFIX = '.new-';
const LOCK = '.lock';
const LOCK_TRIES = 200;
const LOCK_PAUSE_MS = 50;
/** How Linux, macOS, FUSE and Windows report that a file system has no hard links. */
const NO_HARD_LINKS: readonly unknown[] = ['EPERM', 'ENOTSUP', 'ENOSYS', 'EISDIR'];

/**
 * Node.js runs all file I/O on four threads. Archive directories share two of them, so that a hung
 * volume cannot block the WAL and the database.
 */
const limit = createIoLimit({ concurrency: 2, timeoutMs: 30_000, clock: nodeClock });

export function openDirectory(path: string): ObjectStore {
  const root = resolve(path);
  const ownPrefix = `${TEMP_PREFIX}${randomUUID()}-`;
  const durableFolders = new Set<string>();
  let lastSwapped: string | undefined;

  /** The top directory, and not the umask of a node, decides whether the group has access. */
  async function inheritMode(file: fs.FileHandle, mask: number): Promise<void> {
    // Some network file systems have fixed modes.
    await file.chmod((await fs.stat(root)).mode & mask).catch(ignore('EPERM', 'ENOTSUP'));
  }

  async function makeFolder(path: string): Promise<void> {
    if (durableFolders.has(path)) return;
    if (path === root) {
      const first = await makeDirectory(root, 0o777);
      for (let one = root; first !== undefined && one.length >= first.length; one = dirname(one))
        await syncDirectory(dirname(one));
    } else {
      await makeFolder(dirname(path));
      await withSafePath(root, path, async (safe) => {
        await fs.mkdir(safe).catch(ignore('EEXIST'));
        const folder = await openUnlinked(safe, path);
        await inheritMode(folder, 0o2770).finally(() => folder.close());
      });
      await syncDirectory(dirname(path));
    }
    durableFolders.add(path);
  }

  async function write<Result>(
    target: string,
    bytes: Uint8Array,
    install: (temporary: string, target: string) => Promise<Result>,
  ): Promise<Result> {
    const temporary = join(root, ownPrefix + randomUUID());
    const file = await fs.open(temporary, 'wx', 0o600);
    try {
      await inheritMode(file, 0o640);
      await writeAll(file, bytes);
      await file.datasync();
      return await withSafePath(root, target, (safe) => install(temporary, safe));
    } finally {
      await file.close();
      await fs.rm(temporary, { force: true });
    }
  }

  /** Returns false, changing nothing, if the target exists. */
  async function installIfAbsent(temporary: string, target: string): Promise<boolean> {
    try {
      await fs.link(temporary, target);
      return true;
    } catch (error) {
      const code = fieldOf(error, 'code');
      if (code === 'EEXIST') return false;
      if (!NO_HARD_LINKS.includes(code)) throw error;
    }
    const unlock = await lock();
    try {
      if (await fs.lstat(target).catch(ignore('ENOENT'))) return false;
      await renameDurably(temporary, target);
      return true;
    } finally {
      await unlock();
    }
  }

  async function create(target: string, bytes: Uint8Array): Promise<boolean> {
    await makeFolder(dirname(target));
    if (!(await write(target, bytes, installIfAbsent))) {
      const found = await read(target);
      if (!found || Buffer.compare(found, bytes) !== 0) return false;
    }
    // Also if the file existed: its writer may have crashed before syncing.
    await syncDirectory(dirname(target));
    return true;
  }

  async function swap(target: string, bytes: Uint8Array, tag?: string): Promise<string | undefined> {
    await makeFolder(dirname(target));
    const unlock = await lock();
    try {
      const found = await read(target);
      if ((found && tagOf(found)) !== tag) return undefined;
      if (tag === undefined || tag !== lastSwapped) await removeAbandoned();
      await write(target, bytes, renameDurably);
      lastSwapped = tagOf(bytes);
      return lastSwapped;
    } finally {
      await unlock();
    }
  }

  /** The temporary files of earlier writers can hold payloads, which erasures would miss. */
  async function removeAbandoned(): Promise<void> {
    for (const name of await fs.readdir(root))
      if (name.startsWith(TEMP_PREFIX) && !name.startsWith(ownPrefix))
        await fs.rm(join(root, name), { force: true });
  }

  /** Retries, because the lock is only held briefly. */
  async function lock(): Promise<() => Promise<void>> {
    for (let tries = 0; tries < LOCK_TRIES; tries++) {
      const unlock = await tryLock(join(root, LOCK));
      if (unlock) return unlock;
      await wait(LOCK_PAUSE_MS);
    }
    throw new QedError('store-locked', `the archive ${root} is locked by another writer`);
  }

  function read(target: string, offset = 0, length = Infinity): Promise<Uint8Array | undefined> {
    return withSafePath(root, target, async (safe) => {
      const file = await openUnlinked(safe, target);
      return readRange(file, target, offset, length).finally(() => file.close());
    }).catch(ignore('ENOENT', 'ENOTDIR', 'EISDIR'));
  }

  async function remove(target: string): Promise<boolean> {
    await withSafePath(root, target, async (safe) => {
      await fs.rm(safe);
      await syncDirectory(dirname(target));
    }).catch(ignore('ENOENT'));
    return true;
  }

  async function* list(prefix: string): AsyncGenerator<string> {
    const entries = await run('list objects', () =>
      fs.readdir(join(root, prefix), { withFileTypes: true }).catch(ignore('ENOENT')),
    );
    for (const entry of entries ?? []) {
      if (!isObjectName(entry.name)) continue;
      if (entry.isDirectory()) yield* list(`${prefix}${entry.name}/`);
      else yield prefix + entry.name;
    }
  }

  function run<Result>(action: string, operation: () => Promise<Result>): Promise<Result> {
    const description = `${action} in the archive ${root}`;
    return limit(description, operation).catch((error: unknown) => {
      // A folder may have been deleted, which a retry must repair.
      durableFolders.clear();
      throw diskError(description, error);
    });
  }

  async function access<Result>(
    verb: string,
    name: string,
    operation: (target: string) => Promise<Result>,
  ): Promise<Result> {
    checkName(name);
    return run(`${verb} ${name}`, () => operation(join(root, name)));
  }

  return {
    name: path,
    async get(name) {
      const bytes = await access('read', name, read);
      if (!bytes) return undefined;
      return {
        bytes,
        get tag() {
          return tagOf(bytes);
        },
      };
    },
    getRange: (name, offset, length) => access('read', name, (target) => read(target, offset, length)),
    create: (name, bytes) => access('write', name, (target) => create(target, bytes)),
    swap: (name, bytes, tag) => access('write', name, (target) => swap(target, bytes, tag)),
    list,
    async *listOldVersions() {
      // A directory keeps none.
    },
    remove: (name) => access('delete', name, remove),
    checkWritable: () => run('write', () => makeFolder(root).then(() => fs.access(root, fs.constants.W_OK))),
    close: () => Promise.resolve(),
  };
}

async function readRange(
  file: fs.FileHandle,
  name: string,
  offset: number,
  length: number,
): Promise<Uint8Array> {
  const { size } = await file.stat();
  const count = Math.max(0, Math.min(length, size - offset));
  if (count > OBJECT_BYTES_MAX) throw new QedError('archive-damaged', `${name} has ${size} bytes`);
  const bytes = new Uint8Array(count);
  for (let at = 0; at < count;) {
    const { bytesRead } = await file.read(bytes, at, count - at, offset + at);
    if (bytesRead === 0) return bytes.subarray(0, at);
    at += bytesRead;
  }
  return bytes;
}

function tagOf(bytes: Uint8Array): string {
  return encodeHex(nativeDigest(bytes));
}

function ignore(...codes: readonly unknown[]): (error: unknown) => undefined {
  return (error) => {
    if (!codes.includes(fieldOf(error, 'code'))) throw error;
    return undefined;
  };
}
