// Directory backend. A new file is written to a temporary name, synced and hard-linked into place,
// which is atomic and never overwrites. Replacements take a lock that is released on process exit.
// The owner of an archive is not trusted, so symbolic links below the top directory are rejected.
import { randomBytes } from 'node:crypto';
import fs from 'node:fs/promises';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { renameDurably, syncDirectory } from '../base/atomic-file.ts';
import { nodeClock } from '../base/clock.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { QedError } from '../base/errors.ts';
import { makeDirectory } from '../base/make-directory.ts';
import { diskError } from '../storage/disk.ts';
import {
  checkPath,
  FILE_BYTES_MAX,
  type Condition,
  type File,
  type WritableFiles,
} from '../storage/archive-files.ts';
import { createIoLimit } from './store/io-limit.ts';
import { PRIVATE } from './chunks.ts';
import { openUnlinked, tryLock, withSafePath } from './store/untrusted-paths.ts';

/** Dotfiles are not part of the archive. */
const TEMP_PREFIX = '.new-';
/** The temporary name of a private file includes its path. */
const NAME_SEPARATOR = '+';
/** New tiles and chunks become durable in batches, before the file that refers to them. */
const BULK = new RegExp(`^(?:tile|${PRIVATE}/[^/]+)/`);
const LOCK = '.lock';
const LOCK_TRIES = 200;
const LOCK_PAUSE_MS = 50;
/** Age at which a temporary file is considered abandoned. */
const ABANDONED_MS = 24 * 60 * 60 * 1000;

/**
 * Node.js runs all file I/O on four threads. Archive directories share two of them, so that a hung
 * volume cannot block the WAL and the database.
 */
const limit = createIoLimit({ concurrency: 2, timeoutMs: 30_000, clock: nodeClock });

export function openDirectory(path: string): WritableFiles {
  const root = resolve(path);
  /** Directories with entries that have not been synced yet. */
  const touched = new Set<string>();
  const made = new Set<string>();

  const isPrivate = (target: string): boolean => relative(root, target).split(sep)[0] === PRIVATE;

  /**
   * Files inherit the read permissions of the top directory, because the umask of a node would hide
   * them from a web server. Private files are never world-readable.
   */
  async function inheritMode(file: fs.FileHandle, target: string, mask: number): Promise<void> {
    const mode = (await fs.stat(root)).mode & mask & (isPrivate(target) ? ~0o007 : ~0);
    // Some network file systems have fixed modes.
    await file.chmod(mode).catch(ignore('EPERM', 'ENOTSUP'));
  }

  async function makeFolder(path: string): Promise<void> {
    if (made.has(path)) return;
    if (path === root) {
      const first = await makeDirectory(root, 0o777);
      for (let one = root; first !== undefined && one.length >= first.length; one = dirname(one))
        touched.add(dirname(one));
    } else {
      await makeFolder(dirname(path));
      await withSafePath(root, path, async (safe) => {
        await fs.mkdir(safe).catch(ignore('EEXIST'));
        touched.add(dirname(path));
        const folder = await openUnlinked(safe, path);
        await inheritMode(folder, path, 0o2775).finally(() => folder.close());
      });
    }
    made.add(path);
  }

  /** Writes and syncs a temporary file. */
  async function writeTemporary(target: string, bytes: Uint8Array): Promise<string> {
    const suffix = isPrivate(target) ? relative(root, target).split(sep) : [];
    const path = join(root, [`${TEMP_PREFIX}${encodeHex(randomBytes(8))}`, ...suffix].join(NAME_SEPARATOR));
    const file = await fs.open(path, 'wx', 0o600);
    try {
      await inheritMode(file, target, 0o644);
      await file.writeFile(bytes);
      await file.datasync();
    } catch (error) {
      await fs.rm(path, { force: true });
      throw error;
    } finally {
      await file.close();
    }
    return path;
  }

  async function create(path: string, bytes: Uint8Array): Promise<boolean> {
    let temporary: string | undefined;
    try {
      const source = (temporary = await writeTemporary(path, bytes));
      await withSafePath(root, path, (safe) => fs.link(source, safe));
      return true;
    } catch (error) {
      // `removeSuperseded` removes the temporary file of a writer that has lost the race.
      if (codeOf(error) === 'EEXIST' || (codeOf(error) === 'ENOENT' && (await exists(path)))) return false;
      throw error;
    } finally {
      if (temporary !== undefined) await fs.rm(temporary, { force: true });
    }
  }

  /**
   * A crashed writer leaves a copy of a chunk, which erasures would miss. Once the chunk exists,
   * only the holder of the lock can need a temporary file for it.
   */
  async function removeSuperseded(): Promise<void> {
    for (const name of await fs.readdir(root)) {
      const [prefix, ...target] = name.split(NAME_SEPARATOR);
      if (!prefix!.startsWith(TEMP_PREFIX) || target.length === 0) continue;
      if (!(await exists(join(root, ...target)))) continue;
      await fs.rm(join(root, name), { force: true });
      touched.add(root);
    }
  }

  /** Earlier files are durable before this write, and it is durable when the call returns. */
  async function commit(path: string, bytes: Uint8Array, condition: Condition): Promise<boolean> {
    const unlock = await lock();
    try {
      if (typeof condition === 'object' && (await read(path))?.tag !== condition.tag) return false;
      await removeSuperseded();
      await syncTouched();
      if (condition === 'new') {
        const isWritten = await create(path, bytes);
        await syncDirectory(dirname(path));
        return isWritten;
      }
      await withSafePath(root, path, async (safe) => renameDurably(await writeTemporary(path, bytes), safe));
      return true;
    } finally {
      await unlock();
    }
  }

  async function syncTouched(): Promise<void> {
    for (const directory of Array.from(touched)) {
      // Removed first, because a concurrent write may touch it again.
      touched.delete(directory);
      await syncDirectory(directory).catch((error: unknown) => {
        touched.add(directory);
        throw error;
      });
    }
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

  function read(target: string): Promise<File | undefined> {
    return withSafePath(root, target, (safe) => readFile(safe, target)).catch(
      ignore('ENOENT', 'ENOTDIR', 'EISDIR'),
    );
  }

  async function* walk(prefix: string): AsyncGenerator<string> {
    const entries = await run(`list ${prefix}`, () =>
      fs.readdir(join(root, prefix), { withFileTypes: true }).catch((error: unknown) => {
        if (codeOf(error) === 'ENOENT') return [];
        throw error;
      }),
    );
    for (const entry of entries) {
      if (entry.name.startsWith('.')) continue;
      if (entry.isDirectory()) yield* walk(`${prefix}${entry.name}/`);
      else yield prefix + entry.name;
    }
  }

  async function put(path: string, bytes: Uint8Array, condition: Condition): Promise<boolean> {
    const target = join(root, path);
    await makeFolder(dirname(target));
    if (condition !== 'new' || !BULK.test(path)) return commit(target, bytes, condition);
    const isWritten = await create(target, bytes);
    // Also if the file exists: its writer may have crashed before syncing.
    touched.add(dirname(target));
    return isWritten;
  }

  function run<Result>(action: string, operation: () => Promise<Result>): Promise<Result> {
    const description = `${action} in the archive ${root}`;
    return limit(description, operation).catch((error: unknown) => {
      throw diskError(description, error);
    });
  }

  return {
    name: path,
    async get(path) {
      checkPath(path);
      return run(`read ${path}`, () => read(join(root, path)));
    },
    async put(path, bytes, condition) {
      checkPath(path);
      return run(`write ${path}`, () => put(path, bytes, condition));
    },
    list: walk,
    async remove(path) {
      checkPath(path);
      await run(`remove ${path}`, () =>
        withSafePath(root, join(root, path), (safe) => fs.rm(safe)).catch(ignore('ENOENT')),
      );
    },
    removeTemporary: (now) => run('remove temporary files', () => removeUnfinished(root, now)),
    close: () => Promise.resolve(),
  };
}

function exists(path: string): Promise<boolean> {
  return fs.access(path).then(
    () => true,
    () => false,
  );
}

/** Removes temporary files left by crashed writers. */
async function removeUnfinished(root: string, now: number): Promise<number> {
  let removed = 0;
  for (const name of await fs.readdir(root).catch(() => [])) {
    const path = join(root, name);
    if (!name.startsWith(TEMP_PREFIX) || (await fs.stat(path)).mtimeMs > now - ABANDONED_MS) continue;
    await fs.rm(path, { force: true });
    removed += 1;
  }
  return removed;
}

async function readFile(path: string, name: string): Promise<File> {
  const file = await openUnlinked(path, name);
  try {
    const { size } = await file.stat();
    if (size > FILE_BYTES_MAX) throw new QedError('archive-damaged', `${name} has ${size} bytes`);
    const bytes = new Uint8Array(size);
    // `readFile` would stat the file again and read until EOF.
    for (let at = 0; at < size;) {
      const { bytesRead } = await file.read(bytes, at, size - at, at);
      if (bytesRead === 0) throw new QedError('archive-damaged', `${name} was truncated while being read`);
      at += bytesRead;
    }
    return {
      bytes,
      get tag() {
        return encodeHex(nativeDigest(bytes));
      },
    };
  } finally {
    await file.close();
  }
}

function ignore(...codes: readonly string[]): (error: unknown) => undefined {
  return (error) => {
    if (!codes.includes(codeOf(error))) throw error;
    return undefined;
  };
}

function codeOf(error: unknown): string {
  return typeof error === 'object' && error !== null && 'code' in error ? String(error.code) : '';
}
