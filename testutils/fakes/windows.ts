// Gives this process the known restrictions of Windows. It is no substitute for a run there.
import fs from 'node:fs';
import { resolve } from 'node:path';
// Loads the native module while `process.platform` is still true.
import 'classic-level';

const UV_FS_O_EXLOCK = 0x1000_0000;

export const systemError = (code: string): Error => Object.assign(new Error(code), { code });

/** Applies to each test of the file, and restores all mocks after it. */
export function useWindows(): void {
  const { platform } = process;
  beforeEach(() => {
    if (platform === 'win32') return;
    Object.defineProperty(process, 'platform', { value: 'win32' });
    restrictPaths();
    restrictOpenFiles();
  });
  afterEach(() => {
    jest.restoreAllMocks();
    Object.defineProperty(process, 'platform', { value: platform });
  });
}

/** Paths are normalized as text, so `file/.` exists. Creating a link needs a privilege. */
function restrictPaths(): void {
  const { existsSync } = fs;
  jest.spyOn(fs, 'existsSync').mockImplementation((path) => existsSync(resolve(String(path))));
  jest.spyOn(fs.promises, 'symlink').mockRejectedValue(systemError('EPERM'));
}

/** Directories and read-only handles cannot be synced, and a file can be opened exclusively. */
function restrictOpenFiles(): void {
  const { fsyncSync } = fs;
  jest.spyOn(fs, 'fsyncSync').mockImplementation((descriptor) => {
    if (fs.fstatSync(descriptor).isDirectory()) throw systemError('EPERM');
    fsyncSync(descriptor);
  });

  const { open } = fs.promises;
  const exclusive = new Map<fs.PathLike, fs.promises.FileHandle>();
  jest.spyOn(fs.promises, 'open').mockImplementation(async (path, flags = 'r', mode) => {
    const holder = exclusive.get(path);
    // A closed handle has the descriptor -1.
    if (holder && holder.fd !== -1) throw systemError('EBUSY');
    const isExclusive = typeof flags === 'number' && (flags & UV_FS_O_EXLOCK) !== 0;
    const file = await open(path, isExclusive ? flags & ~UV_FS_O_EXLOCK : flags, mode);
    if (isExclusive) exclusive.set(path, file);
    if (flags === 'r') file.sync = file.datasync = () => Promise.reject(systemError('EPERM'));
    return file;
  });
}
